# The input of TestEveryCommandAgainstEveryHazard. Each entry is laid over the sections of upkeep-fleet.txtar.
# VMs, Nodes and etcd members are mappings here, so that an entry can change one of them.
commands:
  apply:
    seen/pve1:
      vms: {cp-1: {hardware: &smaller {cpus: 1, memory_bytes: 4GiB, onboot: true, system_disk: {slot: scsi0, storage: local, size_bytes: 20GiB}, nics: [{bridge: vmbr0}]}}}
  apply-worker: {seen/pve1: {vms: {w-1: {hardware: *smaller}}}}
  apply-move: {homelab: {guests: {cp-1: {host: pve2}}}}
  apply-prune: {asked: {prune: true}, homelab: {guests: {nas: null}}}
  apply-prune-named: {asked: {prune: true, destroy: [nas]}, homelab: {guests: {nas: null}}}
  apply-repair: &notReady
    cluster: {nodes: {nodes: {cp-1: {ready: "no"}}}}
    history: {cp-1: [{signal: node-not-ready, since: "12:40"}]}
    homelab: &heals {guests: {cp-1: {onUnhealthy: restart}}}
  heal-k3s: {<<: *notReady, asked: {heal: true}}
  heal-dead-k3s: {asked: {heal: true}, homelab: *heals, seen/pve1: &dead {looks: {cp-1: {k3s: {server_active: "no k3s_dead: failed"}}}}}
  heal-reset: {<<: *notReady, asked: {heal: true}, remembered: {guests: {cp-1: {tried: ["restart 13:00"]}}}}
  restart: {asked: {operation: {kind: restart, guest: cp-1}}}
  restart-force: {asked: {operation: {kind: restart, guest: cp-1, force: true}}}
  restart-worker: {asked: {operation: {kind: restart, guest: w-1}}}
  restart-nas: {asked: {operation: {kind: restart, guests: [nas, w-1]}}}
  stop: {asked: {operation: {kind: stop, guest: cp-1}}}
  stop-nas: {asked: {operation: {kind: stop, guest: nas}}}
  stop-nas-and-user: {asked: {operation: {kind: stop, guests: [nas, w-1]}}}
  stop-all: {asked: {operation: {kind: stop, everyone: true}}}
  recreate: {asked: {operation: {kind: recreate, guest: cp-1}}}
  recreate-outdated: {asked: {operation: {kind: recreate-outdated}}, remembered: {guests: {cp-1: {image: noble cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd}}}}
  delete: {asked: {operation: {kind: delete, guest: cp-1}}}
  undo:
    asked: {operation: {kind: undo, guest: cp-1}}
    remembered: {guests: {cp-1: {generation: 2}}}
    seen/pve1:
      vms:
        cp-1: {generation: 2, disks: &disk [{slot: scsi0, storage: local, size_bytes: 20GiB}]}
        kept: {vmid: 200, guest: "kept@cp-1@1795615200@11111111-0000-4000-8000-000000000201", power: stopped, disks: *disk}
  remove: {asked: {operation: {kind: remove, guest: cp-1}}}
  rejoin: {asked: {operation: {kind: rejoin, guest: cp-1}}}
  upgrade: {asked: {operation: {kind: upgrade}}, homelab: {k3s: {version: v1.35.1+k3s1}}}
  restore: {asked: {operation: {kind: restore}, snapshot: {name: before, at: "11:00", version: v1.35.0+k3s1}}}
  new-cluster: {asked: {operation: {kind: forget-cluster}}}
  destroy: {asked: {operation: {kind: destroy}}}
  update-named: {asked: {upkeep: {guests: [cp-1]}}, inspection: &updates {guests: {cp-1: {updates: 1, names: [libc6]}}}}
  update-all: {asked: {upkeep: {guests: [cp-1], everyone: true}}, inspection: *updates}
  update-despite: {asked: {upkeep: {guests: [cp-1], everyone: true, despite: [tank, canary]}}, inspection: *updates}
  window: {asked: &window {operation: {kind: update, guests: [cp-1], everyone: true, upkeep: {windowcloses: 2026-11-22T15:00:00Z}}}, inspection: *updates}
  window-idle: {asked: *window}
  drain: {asked: {operation: {kind: drain, host: pve1}}}
  drain-despite: {asked: {operation: {kind: drain, host: pve1, despite: [tank]}}}
  drain-migrate-server: {asked: &migrate {operation: {kind: drain, host: pve1, migrate: true}}, seen/pve1: {vms: {w-1: &gpu {hardware: {pci: [gpu]}}}}}
  drain-migrate-worker: {asked: *migrate, seen/pve1: {vms: {cp-1: *gpu}}}
  drain-migrate-stopped:
    asked: *migrate
    seen/pve1: {vms: {w-1: {hardware: {options: {cpu: host}}}}}
  drain-without-quorum: {asked: {operation: {kind: drain, host: pve1, withoutquorum: true}}}
  reboot: {asked: {upkeep: {hosts: [pve1], reboots: true}}}
  reboot-despite: {asked: {upkeep: {hosts: [pve1], reboots: true, despite: [tank, canary, "", "201"]}}}
  update-hosts:
    asked: {operation: {kind: host-turn, host: pve1, guests: [cp-1], everyone: true, upkeep: {reboot: {bootid: first, begins: true}}}}

# The scene a/b is a change of the scene a. A scene without a slash is a change of calm.
scenes:
  calm:
    cluster:
      nodes:
        nodes:
          cp-1: &server {name: cp-1, server: true, ready: "yes", version: v1.35.0+k3s1}
          cp-2: {<<: *server, name: cp-2}
          cp-3: {<<: *server, name: cp-3, address: 192.168.4.3}
          w-1: {<<: *server, name: w-1, server: false}
      etcd:
        members:
          cp-1: {id: a1, name: cp-1-00000001, healthy: "yes"}
          cp-2: {id: a2, name: cp-2-00000002, healthy: "yes"}
          cp-3: {id: a3, name: cp-3-00000003, healthy: "yes"}
    seen/pve1: {vms: {cp-1: {vmid: 201, guest: cp-1, process_started: "08:30:00"}, w-1: {vmid: 204, guest: w-1}, nas: {vmid: 205, guest: nas}}}
    seen/pve2: {vms: {cp-2: {vmid: 202, guest: cp-2}}}
    seen/pve3: {vms: {cp-3: {vmid: 203, guest: cp-3}}}

  etcd-quorum:
    cluster: {nodes: {nodes: {cp-3: {ready: "no"}}}, etcd: {members: {cp-3: {healthy: "no"}}}}
    seen/pve3: {vms: {cp-3: {power: stopped}}, looks: null}
    homelab: {guests: {cp-3: {onUnhealthy: report}}}
  etcd-quorum/stopped-on-purpose: {only: [restart], remembered: {guests: {cp-3: {resting: true}}}}
  etcd-quorum/stopped-on-purpose/standby: {homelab: {guests: {cp-3: {state: stopped, onboot: false}}}}
  etcd-quorum/stopped-on-purpose/starting: {seen/pve3: {vms: {cp-3: {power: running}}}}
  etcd-quorum/old-address:
    only: [restart]
    cluster: {etcd: {members: {cp-1: {peer_urls: ["https://192.168.4.50:2380"]}}}}
    seen/pve1: {looks: {cp-1: {addresses: [192.168.4.51/24]}}}
  etcd-quorum/old-address/not-ready: {cluster: {nodes: {nodes: {cp-1: {ready: "no"}}}}}
  etcd-quorum/second-failure: {only: [drain-without-quorum], cluster: {etcd: {members: {cp-2: {healthy: "no"}}}}}
  etcd-quorum/lost:
    only: [restart, restart-worker, drain, reboot]
    cluster: &silent {nodes: {known: unknown}, etcd: {known: unknown}}
    seen/pve2: {vms: {cp-2: {power: stopped}}, looks: null}
  etcd-quorum/lost/back: &back
    cluster: {nodes: {known: "yes", nodes: {cp-3: {ready: "yes"}}}, etcd: {known: "yes", members: {cp-3: {healthy: "yes"}}}}
    seen/pve2: {vms: {cp-2: {power: running}}, looks: {cp-2: {member: true}}}
    seen/pve3: {vms: {cp-3: {power: running}}, looks: {cp-3: {member: true}}}
  etcd-quorum/lost/back-without-the-server: {<<: *back, only: [restart], seen/pve1: *dead}
  silent-api: {cluster: {nodes: {known: unknown}}}
  silent-etcd: {only: [restart, restart-worker, drain, reboot], cluster: {etcd: {known: unknown}}}
  full-etcd: {only: [reboot], cluster: {etcd: {alarms: [NOSPACE]}}}
  full-etcd/no-nodes-run: {seen/pve1: {vms: {cp-1: {power: stopped}, w-1: {power: stopped}}, looks: {cp-1: null, w-1: null}}}
  etcd-without-leader: {only: [restart, restart-worker], cluster: {etcd: {known: "no: no leader"}}}
  two-clusters: {only: [restart], seen/pve3: {looks: {cp-3: {k3s: {etcd: {cluster_id: c2}}}}}}
  no-cluster:
    only: [reboot]
    remembered: {cluster: null}
    seen/pve1: {looks: {cp-1: {member: false}, w-1: {member: false}}}
    seen/pve2: {looks: {cp-2: {member: false}}}
    seen/pve3: {looks: {cp-3: {member: false}}}
  server-stopped: {only: [restart, restart-worker, drain, reboot], seen/pve1: {vms: {cp-1: {power: stopped}}, looks: {cp-1: null}}}
  server-stopped/silent: {cluster: *silent}
  server-stopped/silent/worker-stopped: {seen/pve1: {vms: {w-1: {power: stopped}}, looks: {w-1: null}}}
  host-unreachable: {only: [reboot], seen/pve1: {state: silent}}

  cluster-pause:
    homelab: {guests: {cp-3: null}}
    remembered: {guests: {cp-3: null}}
    cluster: {nodes: {nodes: {cp-3: null}}, etcd: {members: {cp-3: null}}}
    seen/pve3: &empty {vms: null, looks: null}
  cluster-pause/silent: {only: [reboot], cluster: *silent}
  cluster-pause/booting: {only: [restart], seen/pve1: {looks: {cp-1: {booted: "no"}}}}
  cluster-pause/pending-address: {only: [restart, update-named], remembered: {guests: {cp-1: {inside: {net0.ip: 192.168.4.12/24>192.168.4.99/24}}}}}
  cluster-pause/other-address:
    only: [restart, update-named]
    remembered: {guests: {cp-1: {inside: {net0.ip: 192.168.4.12/24}}}}
    homelab: {guests: {cp-1: {networks: [{network: lan, ip: 192.168.4.99/24}]}}}
  cluster-pause/only-server:
    only: [restart, restart-worker, drain, reboot]
    homelab: {guests: {cp-2: null}}
    remembered: {guests: {cp-2: null}}
    cluster: {nodes: {nodes: {cp-2: null}}, etcd: {members: {cp-2: null}}}
    seen/pve2: *empty
  cluster-pause/only-server/sqlite: {cluster: {datastore: sqlite, etcd: null}}
  cluster-pause/only-server/silent-etcd: {only: [restart], cluster: {etcd: {known: unknown}}}
  cluster-pause/only-server/worker-cordoned: {cluster: {nodes: {nodes: {w-1: {cordoned: true}}}}}

  moved-server: {only: [drain, reboot], seen/pve3: *empty, seen/pve1: {vms: {cp-3: {vmid: 203, guest: cp-3}}}}
  moved-server/by-ha: {seen/pve1: {vms: {cp-3: {ha_managed: true}}}}
  moved-server/stopped: {seen/pve1: {vms: {cp-3: {power: stopped}}}}
  moved-nas: {only: [reboot], homelab: {guests: {nas: {host: pve2}}}, remembered: {guests: {nas: {host: pve2}}}}
  server-awaits-adoption: {only: [reboot], remembered: {guests: {cp-3: null}}, seen/pve3: *empty, seen/pve1: {vms: {cp-3: {vmid: 103, name: cp-3}}}}
  unadopted-server:
    only: [reboot]
    homelab: {guests: {cp-3: null}}
    remembered: {guests: {cp-3: null}}
    seen/pve3: *empty
    seen/pve1: {vms: {cp-3: {vmid: 103, name: old, addresses: [192.168.4.3]}}}
  unadopted-server/by-name: {seen/pve1: {vms: {cp-3: {name: cp-3, addresses: null}}}}
  unadopted-server/namesake: {seen/pve1: {vms: {cp-3: {name: cp-3, addresses: [192.168.4.99]}}}}
  unadopted-server/stopped-copy: {seen/pve1: {vms: {cp-3: {power: stopped}}}}
  unadopted-server/cordoned: {cluster: {nodes: {nodes: {cp-3: {cordoned: true}}}}}
  unadopted-server/learner: {cluster: {etcd: {members: {cp-3: {learner: true}}}}}
  unadopted-server/guest-without-a-role: {seen/pve1: {vms: {cp-3: null, nas: {addresses: [192.168.4.3]}}}}
  namesake-of-a-guest: {only: [reboot], seen/pve1: {vms: {copy: {vmid: 103, name: cp-3}}}}
  other-spec:
    only: [reboot]
    other: {guests: {trial: {host: pve2, k3s: {role: server}}}}
    seen/pve1: {vms: {trial: {vmid: 250, guest: trial}}}
  other-spec/at-home: {other: {guests: {trial: {host: pve1}}}}
  other-spec/migrated-by-a-drain: {remembered: {guests: {trial: {host: pve1, vmid: 250}}}}
  other-spec/no-node: {other: {guests: {trial: {k3s: null}}}}
  other-spec/dropped: {other: {guests: {trial: null}}}
  undrained-node:
    seen/pve1: {looks: {cp-1: {k3s: {installation: {role: server, node_name: old, ca_hash: abc}}}}}
    cluster: {nodes: {nodes: {old: {<<: *server, name: old, server: false}}}}

  storage:
    inspection: &tank {hosts: {pve1: {providers: [{storage: tank, server: nas, addresses: [192.168.4.9]}]}}}
    seen/pve1: {vms: {cp-1: {addresses: [192.168.4.9]}}}
    seen/pve2: &user {vms: {db: {vmid: 120, name: db, volumes: &onTank [{volid: "tank:disk-0", slot: scsi0}]}}}
  storage/protected: {only: [drain, reboot], seen/pve1: {vms: {cp-1: {ha_managed: true}}}}
  storage/paused: {only: [restart], seen/pve1: {vms: {cp-1: {power: paused}}}}
  storage/hangs:
    cluster: {nodes: {nodes: {cp-1: {ready: "no"}}}, etcd: {members: {cp-1: {healthy: "no"}}}}
    only: [restart]
    seen/pve1: {vms: {cp-1: {guest_agent: "no: timeout", process: "yes"}}, looks: {cp-1: {ssh: "no: timeout", ssh_why: timeout, guest_agent: "no: timeout", booted: "no"}}}
    history: {cp-1: [{signal: silent, since: "13:00"}, {signal: well, since: "09:00", last: "12:59"}]}
  storage/start-order:
    only: [reboot]
    seen/pve1: {vms: {cp-1: {hardware: {startup: {order: 1}}}, late: {vmid: 121, volumes: *onTank}}}
  storage/used-by-a-container: {only: [reboot], inspection: {hosts: {pve1: {residents: [{vmid: 110, container: true, node: pve1, running: true, storages: [tank]}]}}}}
  storage/served-by-a-container:
    only: [reboot]
    inspection: {hosts: {pve1: {residents: [{vmid: 110, container: true, node: pve1, running: true, addresses: [192.168.4.9]}]}}}
    seen/pve1: {vms: {cp-1: {addresses: null}, late: {vmid: 121, volumes: *onTank}}}
  storage-of-own-guest:
    only: [apply-prune, apply-prune-named, restart-nas, stop-nas, stop-nas-and-user, stop-all, destroy, drain]
    inspection: *tank
    seen/pve1:
      observation: {storages: [{name: local, type: dir, active: "yes", content: [images, snippets, iso], space_known: "yes", total_bytes: 500GiB, free_bytes: 200GiB}, {name: tank, type: nfs, active: "yes"}]}
      vms: {nas: {addresses: [192.168.4.9]}, w-1: {volumes: *onTank}}
  cannot-start: {seen/pve1: {vms: {cp-1: {drives: [{slot: ide0, volid: "gone:iso/a.iso", cdrom: true}]}}}}
  caution: {inspection: *tank, seen/pve2: *user}
  caution/unused: {only: [reboot], seen/pve2: {vms: {db: null}}}

  blocked-kernel:
    maintenance: {guest/canary: &failed {state: failed, suspect: {kernel: "6.9"}}}
    inspection: {guests: {cp-1: &waits {reboot_needed: for kernel 6.9, next_kernel: "6.9"}}}
  blocked-kernel/awaited: {only: [restart, update-named, reboot, update-hosts], maintenance: {guest/canary: {state: rebooting}}}
  kernel-on-trial: {only: [reboot, update-all], maintenance: {guest/canary: {state: rebooting, trial: {kernel: "6.9"}}}, inspection: {guests: {cp-1: *waits}}}
  kernel-of-the-host: {only: [reboot], maintenance: {guest/canary: *failed}, inspection: {hosts: {pve1: {packages: *waits}}}}
  blocked-kernel/own: {only: [restart, update-named, reboot, update-hosts], maintenance: {guest/canary: null, guest/cp-1: *failed}}
  blocked-kernel/host: {only: [restart, update-named, reboot, update-hosts], inspection: {guests: {cp-1: {reboot_needed: null}}, hosts: {pve1: {packages: *waits}}}}
  blocked-kernel/host/own: {maintenance: {guest/canary: null, host/pve1: *failed}}

  proxmox-quorum: {inspection: {hosts: {pve1: {votes: {total: 2}}}}}
  ha-reset: {inspection: {hosts: {pve1: {votes: {total: 2}, watchdogs: {armed: [pve2]}}}}}
  ha-reset/unknown-votes: {only: [reboot], inspection: {hosts: {pve1: {votes: {known: unknown}}}}}
  proxmox-quorum/no-votes-left: {only: [reboot], inspection: {hosts: {pve1: {votes: {total: 1}}}}}
  proxmox-quorum/most-votes: {only: [reboot], inspection: {hosts: {pve1: {votes: {own: 2, total: 3}}}}}
  proxmox-quorum/ha-migrates: {only: [reboot], inspection: {hosts: {pve1: {watchdogs: {armed_by_shutdown: true}}}}}
  qdevice: {only: [reboot], inspection: {hosts: {pve1: {providers: [{server: pve1, here: "yes"}]}}}}
