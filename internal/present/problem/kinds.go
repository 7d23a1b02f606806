package problem

import "slices"

// Kinds lists all kinds, in the order of the manual.
var Kinds = slices.Concat(fleetKinds, clusterKinds)

// fleetKinds are the kinds about the controller, the hosts and the guests.
var fleetKinds = []KindInfo{
	{
		Kind: ControllerUnreachable, Check: CheckController, Severity: Critical, Delay: shortDelay,
		Meaning: "The controller is stopped, or port 8401 is blocked. Guests keep running, and only a second controller can notify you",
	},
	{
		Kind: HeartbeatFailed, Check: CheckController, Severity: Warning, Delay: longDelay,
		Meaning: "Three consecutive requests to the [heartbeat URL](monitoring.md#a-heartbeat) have failed",
	},
	{
		Kind: NotifyFailed, Check: CheckController, Severity: Warning, Delay: longDelay,
		Meaning: "A [notification](monitoring.md#notifications) could not be delivered. The controller tries again every minute",
	},
	{
		Kind: NotifyURLInvalid, Check: CheckController, Severity: Warning,
		Meaning: "The controller skips an invalid notification setting in `controller.yaml`",
	},
	{
		Kind: NoHosts, Check: CheckHosts, Severity: Warning, Delay: longDelay,
		Meaning: "The controller has not found any host agent",
	},
	{
		Kind: NoSpec, Check: CheckChanges, Severity: Info,
		Meaning: "No Spec has been applied yet",
	},
	{
		Kind: SpecSetAside, Check: CheckChanges, Severity: Warning, Delay: longDelay,
		Meaning: "The content of a Spec is not stored, so the Spec is not monitored, repaired or backed up",
	},
	{
		Kind: SpecRecovered, Check: CheckChanges, Severity: Warning, Delay: longDelay,
		Meaning: "The Spec was restored from a backup. Automatic repair and the deletion of old snapshots and backups wait for the next `apply`",
	},
	{
		Kind: GoalInterrupted, Check: CheckChanges, Severity: Warning, Delay: longDelay,
		Meaning: "The controller stopped during a command with several phases, and will resume the command",
	},
	{
		Kind: GoalFailed, Check: CheckChanges, Severity: Warning, Delay: shortDelay,
		Meaning: "A command with several phases has failed, so updates in the maintenance window are paused",
	},
	{
		Kind: WindowStopped, Check: CheckChanges, Severity: Warning, Delay: NotifiedWithRun,
		Meaning: "An update in the [maintenance window](os-updates.md#maintenance-window) has failed, so automatic updates are suspended",
	},
	{
		Kind: SelftestRuns, Check: CheckChanges, Severity: Info,
		Meaning: "[`hlctl selftest`](selftest.md) is running",
	},
	{
		Kind: SelftestLeft, Check: CheckChanges, Severity: Warning, Delay: longDelay,
		Meaning: "A selftest has left its guests behind",
	},
	{
		Kind: Paused, Check: CheckChanges, Severity: Info,
		Meaning: "A user ran `hlctl pause`, or hosts are being upgraded",
	},
	{
		Kind: VersionsDiffer, Check: CheckVersions, Topic: TopicHost, Severity: Critical, Delay: shortDelay,
		Meaning: "A host agent has [another version](install.md#one-version-at-a-time) than the controller, so its host is not managed. A warning " +
			"if `hlctl` has another version",
	},
	{
		Kind: CertificateExpires, Check: CheckCertificates, Topic: TopicCertificate, Severity: Warning,
		Meaning: "A certificate is overdue for renewal. Critical once it has expired",
	},
	{
		Kind: BackupOverdue, Check: CheckBackups, Severity: Warning, Delay: longDelay,
		Meaning: "A [backup of the fleet](backups.md) was not written, or did not reach a destination",
	},
	{
		Kind: CopiesOnOneHost, Check: CheckBackups, Severity: Info,
		Meaning: "One host has the only copy of the latest etcd snapshot. No other machine has a backup of the fleet, or a Proxmox backup of the only server. Reported only by `doctor`",
	},

	{
		Kind: HostUnreachable, Check: CheckHosts, Topic: TopicHost, Severity: Critical, Delay: shortDelay,
		Meaning: "The host is unreachable at the host agent's address",
	},
	{
		Kind: HostOverdue, Check: CheckHosts, Topic: TopicHost, Severity: Critical,
		Meaning: "The host is still unreachable 20 minutes after homelab rebooted it, or the reboot failed and its guests are still stopped",
	},
	{
		Kind: HostUnknown, Check: CheckHosts, Topic: TopicHost, Severity: Warning, Delay: longDelay,
		Meaning: "The Spec uses a host that has never connected, or was removed",
	},
	{
		Kind: AgentGone, Check: CheckHosts, Topic: TopicHost, Severity: Critical, Delay: shortDelay,
		Meaning: "The host is reachable, but the host agent does not respond",
	},
	{
		Kind: AgentExpired, Check: CheckHosts, Topic: TopicHost, Severity: Critical, Delay: shortDelay,
		Meaning: "The host agent's certificate has expired",
	},
	{
		Kind: AgentOtherRoot, Check: CheckHosts, Topic: TopicHost, Severity: Critical, Delay: shortDelay,
		Meaning: "The host agent has not received the new root certificate",
	},
	{
		Kind: PVEClusterDown, Check: CheckHosts, Topic: TopicHost, Severity: Critical, Delay: shortDelay,
		Meaning: "`/etc/pve` is not mounted",
	},
	{
		Kind: PVENoQuorum, Check: CheckHosts, Topic: TopicHost, Severity: Critical, Delay: shortDelay,
		Meaning: "The Proxmox cluster has [no quorum](outages.md#proxmox-has-no-quorum), and cannot start VMs",
	},
	{
		Kind: NoQDevice, Check: CheckHosts, Severity: Info,
		Meaning: "A Proxmox cluster of two hosts has no QDevice. Reported only by `doctor`",
	},
	{
		Kind: DriverBroken, Check: CheckHosts, Topic: TopicHost, Severity: Critical, Delay: shortDelay,
		Meaning: "The host agent cannot manage VMs",
	},
	{
		Kind: HostDrained, Check: CheckHosts, Topic: TopicHost, Severity: Info,
		Meaning: "A user or a running update has drained the host",
	},
	{
		Kind: HostBack, Check: CheckHosts, Topic: TopicHost, Severity: Warning, Delay: longDelay,
		Meaning: "A drained host has booted, but has not been undrained yet",
	},
	{
		Kind: ClockWrong, Check: CheckClocks, Severity: Warning, Delay: longDelay,
		Meaning: "The host's clock is off by more than a second, which blocks steps that change etcd",
	},
	{
		Kind: PortsClosed, Check: CheckFirewall, Severity: Warning, Delay: longDelay,
		Meaning: "The Proxmox firewall blocks a port that homelab needs",
	},
	{
		Kind: VXLANAtRisk, Check: CheckHosts, Severity: Info,
		Meaning: "A bug in qemu-server can break TCP between pods on different hosts",
	},
	{
		Kind: NoKVM, Check: CheckHosts, Severity: Warning,
		Meaning: "A host has no hardware virtualization, so its VMs cannot start",
	},
	{
		Kind: BridgeDown, Check: CheckHosts, Severity: Critical, Delay: shortDelay,
		Meaning: "A bridge that a guest uses is down",
	},
	{
		Kind: SubnetChanged, Check: CheckHosts, Severity: Critical, Delay: shortDelay,
		Meaning: "The guests or their gateway are no longer in the hosts' subnet, for example after [the router was replaced](outages.md#the-router-was-replaced)",
	},
	{
		Kind: GatewayDiffers, Check: CheckHosts, Severity: Info,
		Meaning: "The hosts now use a different gateway than the guests",
	},
	{
		Kind: RootFull, Check: CheckStorages, Severity: Warning,
		Meaning: "The host's root file system is more than 95 % full, which blocks new guests, images, snapshots and updates",
	},
	{
		Kind: StorageInactive, Check: CheckStorages, Topic: TopicStorage, Severity: Critical, Delay: shortDelay,
		Meaning: "A storage that contains a guest's disk is not active",
	},
	{
		Kind: StorageHangs, Check: CheckStorages, Topic: TopicStorage, Severity: Critical, Delay: shortDelay,
		Meaning: "A storage does not respond within 2 s. If its file server stays down, run `pvesm set STORAGE --disable 1`",
	},
	{
		Kind: StorageFull, Check: CheckStorages, Topic: TopicStorage, Severity: Critical,
		Meaning: "A storage has less than 2 % and less than 20 GiB free, or its thin pool cannot create volumes",
	},
	{
		Kind: StorageFilling, Check: CheckStorages, Topic: TopicStorage, Severity: Warning, Delay: longDelay,
		Meaning: "A storage has less than 10 % of its space or 20 % of its metadata free, or will be full within 14 days",
	},
	{
		Kind: StoragesUnknown, Check: CheckStorages, Severity: Info,
		Meaning: "Proxmox's `pvestatd` does not report the state and the free space of the storages",
	},
	{
		Kind: PoolSuspended, Check: CheckHardware, Topic: TopicPool, Severity: Critical,
		Meaning: "A ZFS pool does no I/O, so its storages are not active",
	},
	{
		Kind: PoolDegraded, Check: CheckHardware, Topic: TopicPool, Severity: Warning,
		Meaning: "A ZFS pool or an md array lacks a disk, or has errors",
	},
	{
		Kind: PoolRebuilding, Check: CheckHardware, Topic: TopicPool, Severity: Info,
		Meaning: "A ZFS pool or an md array is being rebuilt",
	},
	{
		Kind: DiskFailing, Check: CheckHardware, Severity: Warning,
		Meaning: "A disk fails its SMART health check, or has more than one pending sector",
	},
	{
		Kind: DiskWorn, Check: CheckHardware, Severity: Info,
		Meaning: "An NVMe disk has used up its rated writes",
	},
	{
		Kind: DiskErrors, Check: CheckHardware, Severity: Warning,
		Meaning: "The kernel has logged a failed read or write, or an error of ext4",
	},
	{
		Kind: OOMKill, Check: CheckHardware, Severity: Warning,
		Meaning: "The host ran out of memory, and its kernel killed a process",
	},
	{
		Kind: NICHangs, Check: CheckHardware, Severity: Warning,
		Meaning: "The kernel has logged that a network card stopped sending",
	},
	{
		Kind: CPUHot, Check: CheckHardware, Severity: Warning,
		Meaning: "For an hour, the CPU was within 10 °C of its limit at a load under 80 %. If it states no limit: 90 °C at a load under 25 %",
	},
	{
		Kind: USBMissing, Check: CheckHardware, Severity: Warning, Delay: shortDelay,
		Meaning: "A USB device of a running VM is not plugged in. The VM is a guest, or has `onboot`",
	},
	{
		Kind: OtherVMDown, Check: CheckHosts, Severity: Warning, Delay: 2 * shortDelay,
		Meaning: "An unmanaged VM or container with `onboot` is down, and nobody has stopped it in Proxmox since the host booted",
	},

	{
		Kind: GuestStopped, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "The VM crashed, or was stopped or hibernated",
	},
	{
		Kind: GuestPaused, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "The VM was suspended, or QEMU paused it after an I/O error",
	},
	{
		Kind: GuestHangs, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "The VM is running, but does not respond or does not finish booting",
	},
	{
		Kind: GuestAbsent, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "The guest's VM is missing or incomplete",
	},
	{
		Kind: GuestConflict, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "Another VM has the guest's name or VMID, or the guest's VM is on another host or exists twice",
	},
	{
		Kind: OldVM, Check: CheckGuests, Severity: Warning, Delay: shortDelay,
		Meaning: "A removed host is online again, and has an old VM with the guest's address",
	},
	{
		Kind: GuestCopy, Check: CheckGuests, Severity: Warning, Delay: shortDelay,
		Meaning: "A restored, cloned or retired copy of the guest is connected to the network, and starts at boot or runs (critical)",
	},
	{
		Kind: RepairSuspended, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "Repair is suspended, because recreating the guest three times did not help",
	},
	{
		Kind: GuestUnknown, Check: CheckGuests, Topic: TopicGuest, Severity: Warning, Delay: longDelay,
		Meaning: "The guest cannot be checked, usually because of another problem",
	},
	{
		Kind: GuestStarting, Check: CheckGuests, Topic: TopicGuest, Severity: Info,
		Meaning: "The guest is booting, or Proxmox is running a task on its VM",
	},
	{
		Kind: CannotStart, Check: CheckGuests, Severity: Warning, Delay: longDelay,
		Meaning: "The VM needs a storage, file, bridge or device that its host lacks",
	},
	{
		Kind: NeedsSnippets, Check: CheckGuests, Severity: Info,
		Meaning: "The VM still has its cloud-init drive, so its backups do not [start with Proxmox alone](../guide/recovery.md#restore-a-guest-with-proxmox-alone). Reported only by `doctor`",
	},
	{
		Kind: GuestLocked, Check: CheckGuests, Severity: Warning, Delay: shortDelay,
		Meaning: "An interrupted task has left the VM locked, so Proxmox neither starts nor backs up the VM",
	},
	{
		Kind: GuestBusy, Check: CheckGuests, Topic: TopicGuest, Severity: Info,
		Meaning: "A run is changing the guest. Critical if the guest was down before the run",
	},
	{
		Kind: SSHRefused, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "The guest refuses SSH connections. On Rocky and Alma, restart the unit `sshd` instead of `ssh`",
	},
	{
		Kind: WrongMachine, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "Another machine responds at the guest's address",
	},
	{
		Kind: WrongAddress, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "The guest has no address, or not the address that the Spec or the cluster expects",
	},
	{
		Kind: CloudInitFailed, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "cloud-init reported an error at first boot",
	},
	{
		Kind: DiskMissing, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "A data disk is no longer attached to the guest's VM. homelab does not replace it with an empty disk",
	},
	{
		Kind: DiskNotMounted, Check: CheckGuests, Topic: TopicGuest, Severity: Critical, Delay: shortDelay,
		Meaning: "A data disk is not mounted, so k3s does not start, or programs write to the system disk",
	},
	{
		Kind: K3sDown, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "k3s is not running in the guest, or the node is not Ready",
	},
	{
		Kind: NotK3sNode, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "The guest has not joined the cluster, or its etcd member is unhealthy",
	},
	{
		Kind: OldClusterData, Check: CheckGuests, Topic: TopicGuest, Severity: Critical,
		Meaning: "The guest has outdated cluster data, for example after a restore. A server that rejoins moves that data to `/var/lib/rancher/hl-old-server`",
	},
	{
		Kind: PartlyUnreachable, Check: CheckGuests, Severity: Warning, Delay: longDelay,
		Meaning: "The guest works, but SSH, the QEMU guest agent or the Kubernetes API does not respond",
	},
	{
		Kind: K3sAtRisk, Check: CheckGuests, Severity: Warning, Delay: longDelay,
		Meaning: "k3s works, but the guest's disk is nearly full, its clock is wrong, or the k3s certificates expire soon",
	},
	{
		Kind: ImagesOutdated, Check: CheckGuests, Severity: Info,
		Meaning: "Guests must be recreated to get a newer image, or a setting that applies only at first boot",
	},
	{
		Kind: UndeclaredNode, Check: CheckGuests, Severity: Warning,
		Meaning: "The guest is a node, but the Spec gives it no `k3s.role`, or a different role or node name",
	},
	{
		Kind: VerifyFailed, Check: CheckGuests, Severity: Warning,
		Meaning: "A `verify` or `k3s.verify` command has failed, so no other guest is interrupted",
	},
	{
		Kind: RebootNeeded, Check: CheckGuests, Severity: Info,
		Meaning: "A guest or a host needs a reboot to apply installed updates",
	},
	{
		Kind: RestartPostponed, Check: CheckGuests, Severity: Warning,
		Meaning: "Two or more maintenance windows have postponed the guest's restart, usually for a [PodDisruptionBudget](workloads.md#budgets)",
	},
	{
		Kind: UpdateFailed, Check: CheckGuests, Severity: Warning, Delay: shortDelay,
		Meaning: "[The update](os-updates.md#a-failed-update) of a guest or a host did not finish, or left the machine unhealthy",
	},
	{
		Kind: UpdateSkipped, Check: CheckGuests, Severity: Warning,
		Meaning: "The guest was not updated in the last three maintenance windows",
	},
	{
		Kind: NoRepository, Check: CheckGuests, Severity: Warning, Delay: longDelay,
		Meaning: "A host has no repository that provides Proxmox packages",
	},
	{
		Kind: InstallUnfinished, Check: CheckGuests, Severity: Warning, Delay: longDelay,
		Meaning: "A guest or a host has packages that are unpacked, but not configured",
	},
}
