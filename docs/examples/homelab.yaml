# A complete Spec with comments: five Proxmox hosts and a k3s cluster of servers.
# To check it: hlctl validate -f docs/examples/homelab.yaml
apiVersion: homelab/v1
name: homelab

protect: [100-103, 116]          # VMIDs that homelab never touches
vmids: 200-299                   # for guests without a vmid
templates: 9000-9099             # for templates, from which guests are cloned
heal: off                        # auto: the controller repairs guests without being asked

networks:
  lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1, dns: [192.0.2.1]}
  wan: {subnet: 198.51.100.0/24}
  iot: {subnet: 203.0.113.0/24, vlan: 30, mtu: 1500}

hosts:
  pve:
    address: 192.0.2.122       # an IP address, no DNS name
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
    storage: {disks: local, images: local, snippets: local}   # directory storage only
    limits: {cpus: 1, images: 50MiB/s}                        # it overheats; images limits their transfer to and from this host
  rapid-civet:
    address: 192.0.2.11
    enabled: false               # switched off for months: ignored

images:
  noble:
    url: https://cloud-images.ubuntu.com/noble/current/noble-server-cloudimg-amd64.img
    checksums: https://cloud-images.ubuntu.com/noble/current/SHA256SUMS   # or sha256: <hex>, or sha512
    # mirrors: [https://mirror.example.org/noble.img]        # other addresses of the same file
  # drivers:                     # an ISO file; for a guest with cdrom: drivers
  #   type: iso                  # stored on the host's iso storage, or images if there is none
  #   url: file:///srv/drivers.iso

defaults:                        # for every guest
  image: noble
  clone: auto                    # linked where two guests share an image | linked | full | off
  user: ubuntu
  sshKeys: [~/.ssh/id_ed25519.pub]     # a file on your machine, or the key itself
  networks: [lan]
  disk: 50GiB
  onboot: true
  # cloudInit is for new guests, in cloud-init's own format, or the name of a file (./common.yaml).
  # A guest's key replaces the same key here, and a key without a value removes it. users,
  # ssh_authorized_keys, ssh_import_id, write_files, bootcmd and runcmd are added to homelab's own.
  # "default" is the user above. Keys that could lock the agent out (hostname, ssh_keys...) or format
  # a data disk again are refused. The message says what to write instead.
  # cloudInit:
  #   timezone: Europe/Berlin
  #   users: [default, {name: me, ssh_authorized_keys: ["ssh-ed25519 AAAA…"]}]
  onUnhealthy: recreate          # recreate | repair | restart | report; guests without k3s: restart, unless their own entry says recreate
  timeouts: {boot: 5m, cloudInit: 10m, join: 10m, unwellAfter: 60s, soak: 30s, drain: 60s}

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
      - {slot: scsi1, storage: bulk, size: 200GiB, mount: /srv/bulk}   # kept when the guest is recreated or deleted. For local volumes, give each node one at /var/lib/rancher/k3s/storage
    cloudInit: {packages: [nfs-common]}
    pci: ["0000:b3:00.0,pcie=1"]
    onUnhealthy: report          # has data: only report problems
    backup: exclude              # Proxmox leaves its disks out of backups
    k3s: {role: server, name: k3s-vm-pumped-piglet-gpu, labels: {gpu: nvidia}}

  k3s-vm-still-fawn:
    host: still-fawn
    vmid: 108
    cpus: 4
    memory: 24GiB
    disk: 700GiB
    networks: [{network: lan, ip: 192.0.2.212/24}]     # without ip: DHCP. mac: sets the MAC address
    usb: ["18d1:9302,usb3=1"]
    hookscript: local:snippets/gpu-reset.sh
    startup: {order: 3, up: 60}
    tags: [gpu]
    verify: ["test -e /dev/dri/renderD128"]              # must succeed before the guest counts as ready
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
    memory: 30%                  # of the memory that the host has free when the VM is created
    state: stopped               # a cold standby: created, but not started and not in the cluster
    onboot: false
    k3s: {role: server}

k3s:
  version: v1.35.0+k3s1          # change it to upgrade the cluster
  # existing:                    # to join an existing cluster
  #   server: ubuntu@192.0.2.210
  #   hostKey: "ssh-ed25519 AAAA…"
  endpoint: 192.0.2.79         # your load balancer or virtual IP, if there is one
  source: {script: https://get.k3s.io}   # or files on the hosts: {script: …, binary: …, images: …}
  config:                        # the same on every server
    disable: [servicelb]
    write-kubeconfig-mode: "0644"
    tls-san: [k3s.homelab]
