apiVersion: homelab/v1
name: homelab

vmids: 201-299

networks:
  lan: {subnet: 127.9.1.0/24}

hosts:
  pve1: {address: 127.9.1.1, bridges: {lan: vmbr0}, storage: {disks: local, images: local, snippets: local}}
  pve2: {address: 127.9.1.2, bridges: {lan: vmbr0}, storage: {disks: local, images: local, snippets: local}}

images:
  noble: {url: "file:/var/lib/homelab/noble.img", sha256: 0000000000000000000000000000000000000000000000000000000000000000}

defaults:
  image: noble
  user: ubuntu
  sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIEdBUckw1ot4bvr9dMr38oCml/Zwi8KS2Ubs0otyUS79 admin@laptop"]
  networks: [lan]
  disk: 10GiB
  memory: 2GiB
  cpus: 2

guests:
  k3s-1: {host: pve1, k3s: {role: server}}
  k3s-2: {host: pve1, k3s: {role: agent}}
  k3s-3: {host: pve2, k3s: {role: agent}}

k3s:
  version: v1.35.0+k3s1
  source: {script: https://get.k3s.io}
