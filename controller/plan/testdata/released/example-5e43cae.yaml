apiVersion: homelab/v1
name: homelab
protect: [100-103, 116]
vmids: 200-299
templates: 9000-9099
heal: off
networks:
  lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1, dns: [192.0.2.1]}
  wan: {subnet: 198.51.100.0/24}
  iot: {subnet: 203.0.113.0/24, vlan: 30, mtu: 1500}
hosts:
  pve:
    address: 192.0.2.122
    bridges: {lan: vmbr25gbe, wan: vmbr0}
    storage: {disks: local-zfs, images: local, snippets: local}
    reserve: {memory: 2GiB, cpus: 1}
  still-fawn:
    address: 192.0.2.17
    bridges: {lan: vmbr0}
    storage: {disks: local-zfs, images: local, snippets: local}
    reserve: {memory: 4GiB}
  pumped-piglet:
    address: 192.0.2.175
    bridges: {lan: vmbr0, iot: vmbr0}
    storage: {disks: local-2TB-zfs, bulk: local-3TB, images: local, snippets: local}
    reserve: {memory: 8GiB}
  fun-bedbug:
    address: 192.0.2.172
    bridges: {lan: vmbr0}
    storage: {disks: local, images: local, snippets: local}
    limits: {cpus: 1, images: 50MiB/s}
  rapid-civet:
    address: 192.0.2.11
    enabled: false
images:
  noble:
    url: https://cloud-images.ubuntu.com/noble/current/noble-server-cloudimg-amd64.img
    checksums: https://cloud-images.ubuntu.com/noble/current/SHA256SUMS
defaults:
  image: noble
  clone: auto
  user: ubuntu
  sshKeys: [~/.ssh/id_ed25519.pub]
  networks: [lan]
  disk: 50GiB
  onboot: true
  onUnhealthy: recreate
  timeouts: {boot: 5m, cloudInit: 10m, join: 10m, unwellAfter: 60s, soak: 30s}
guests:
  k3s-vm-pumped-piglet:
    host: pumped-piglet
    vmid: 105
    cpus: 10
    memory: 48GiB
    disk: 1800GiB
    firmware: ovmf
    machine: q35
    dataDisks:
      - {slot: scsi1, storage: bulk, size: 200GiB}
    cloudInit:
      fs_setup:
        - {device: /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi1, filesystem: ext4, partition: auto, overwrite: false}
      mounts:
        - [/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi1, /srv/bulk]
    pci: ["0000:b3:00.0,pcie=1"]
    onUnhealthy: report
    backup: exclude
    k3s: {role: server, name: k3s-vm-pumped-piglet-gpu, labels: {gpu: nvidia}}
  k3s-vm-still-fawn:
    host: still-fawn
    vmid: 108
    cpus: 4
    memory: 24GiB
    disk: 700GiB
    networks: [{network: lan, ip: 192.0.2.212/24}]
    usb: ["18d1:9302,usb3=1"]
    hookscript: local:snippets/gpu-reset.sh
    startup: {order: 3, up: 60}
    tags: [gpu]
    verify: ["test -e /dev/dri/renderD128"]
    k3s: {role: server}
  k3s-vm-fun-bedbug:
    host: fun-bedbug
    vmid: 114
    cpus: 1
    memory: 4GiB
    k3s: {role: server, labels: {node-role.homelab/quorum-only: "true"}}
  k3s-vm-pve:
    host: pve
    vmid: 107
    cpus: 2
    memory: 30%
    state: stopped
    onboot: false
    k3s: {role: server}
k3s:
  version: v1.35.0+k3s1
  endpoint: 192.0.2.79
  source: {script: https://get.k3s.io}
  config:
    disable: [servicelb]
    write-kubeconfig-mode: "0644"
    tls-san: [k3s.homelab]
