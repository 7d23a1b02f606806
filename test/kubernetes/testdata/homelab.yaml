apiVersion: homelab/v1
name: homelab
vmids: 201-299
networks:
  lan: {subnet: 10.77.0.0/24, gateway: 10.77.0.254}
hosts:
  pve1: {address: 10.77.0.1, bridges: {lan: vmbr0}}
  pve2: {address: 10.77.0.2, bridges: {lan: vmbr0}}
  pve3: {address: 10.77.0.3, bridges: {lan: vmbr0}}
images:
  debian: {url: "file:/run/site/lab/files/lab.img"}
defaults:
  image: debian
  user: debian
  sshKeys: ["@KEY@"]
  cloudInit: {final_message: up}
  cpus: 2
  memory: 4GiB
  disk: 8GiB
  onUnhealthy: recreate
  timeouts: {soak: 5s, drain: 60s, verify: 2m}
guests:
  server-1: {host: pve1, networks: [{network: lan, ip: 10.77.0.101/24}], k3s: {role: server}}
  server-2: {host: pve2, networks: [{network: lan, ip: 10.77.0.102/24}], k3s: {role: server}}
  server-3: {host: pve3, networks: [{network: lan, ip: 10.77.0.103/24}], k3s: {role: server}}
  worker-1: {host: pve1, networks: [{network: lan, ip: 10.77.0.104/24}], k3s: {role: agent}}
  worker-2: {host: pve2, networks: [{network: lan, ip: 10.77.0.105/24}], k3s: {role: agent}}
k3s:
  version: v1.34.0+k3s1
  source:
    script: /run/site/lab/files/install-stand-in.sh
    binary: /run/site/lab/files/stand-in
    images: /run/site/lab/files/app.tar
