# What the examples leave out.
apiVersion: homelab/v1
name: home
was: house
heal: auto
updates: {window: "sun 03:00-06:00 Europe/Berlin"}
networks:
  lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1, range: 192.0.2.20-192.0.2.49, search: [example.org]}
hosts:
  pve1: {bridges: {lan: vmbr0}, storage: {disks: local, images: local, snippets: local}, limits: {newGuests: 2}}
images:
  noble: {url: "https://example.org/noble.img", mirrors: ["https://mirror.example.org/noble.img"]}
  drivers: {type: iso, url: "file:///srv/drivers.iso"}
defaults: {image: noble, cpus: 2, memory: 2GiB, disk: 10GiB, keep: 48h, timeouts: {verify: 5m}}
guests:
  server:
    was: first
    host: pve1
    cdrom: drivers
    networks: [{network: lan, ip: 192.0.2.10/24, mac: "BC:24:11:00:00:01"}]
    disk: {size: 20GiB, backup: exclude}
    dataDisks: [{slot: scsi1, storage: disks, size: 1GiB, backup: include, options: {ssd: true}}]
    startup: {down: 30}
    k3s: {role: server, taints: ["a=b:NoSchedule"], config: {debug: true}}
  worker: {count: 2, hosts: [pve1], k3s: {role: agent}}
k3s:
  version: v1.35.0+k3s1
  checkUpdates: false
  verify: ["true"]
  endpoint: {vip: 192.0.2.9, interface: eth0}
  region: home
  registries: /etc/homelab/registries.yaml
  env: {HTTPS_PROXY: "http://192.0.2.1:3128"}
  servers: {labels: {tier: control}}
  agents: {labels: {tier: work}}
  snapshots: {every: 6h, keep: 5}
backups:
  folder: /mnt/pve/nas/homelab
  s3: {url: "https://s3.example.org/bucket/homelab", credentials: /var/lib/homelab/s3.env}
  keep: 7
