package spec

import (
	"strconv"

	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/calendar"
	"github.com/homeiac/homelab/internal/text/window"
)

// A Key describes one key of a Spec. The planner reads the change classes from Keys, and
// docs/reference/spec.md is generated from it.
type Key struct {
	// Path uses * for a name and [] for a list entry: guests.*.networks[].ip.
	Path string
	// Form describes the accepted values.
	Form Form
	// Description describes the key for the docs.
	Description string
	// Change is the class of a change to the key. It is empty if no guest depends on the key.
	Change Class
	// How adds details about the effect of a change.
	How string
}

// Keys lists all keys, in the order of docs/reference/spec.md. A guest's keys are also valid in defaults,
// except those in perGuestKeys.
var Keys = []Key{
	{Path: "apiVersion", Form: oneOf(APIVersion).required(), Description: "version of the Spec format"},
	{
		Path: "name", Form: textForm("name", "home", labelPattern).required(), Description: "name of the Spec",
		Change: Immutable, How: "a new name creates a second Spec, after confirmation. To rename a Spec, use `was`",
	},
	{
		Path: "was", Form: textForm("name", "lab", labelPattern),
		Description: "previous name, to rename the Spec", Change: Live,
		How: "the Spec keeps its guests and its cluster",
	},
	{Path: "protect", Form: vmidRange.list(), Description: "VMIDs that homelab never changes or uses", Change: Live},
	{
		Path: "vmids", Form: vmidRange.withDefault(DefaultVMIDs.String()),
		Description: "VMID range for guests without a `vmid`", Change: Live, How: "for new guests",
	},
	{
		Path: "templates", Form: vmidRange.withDefault(DefaultTemplates.String()),
		Description: "VMID range for templates", Change: Live, How: "for new templates",
	},
	{
		Path: "heal", Form: oneOf(HealOff, HealAuto).withDefault("off"),
		Description: "self-healing. With `auto`, the controller repairs unhealthy guests automatically", Change: Live,
	},
	{
		Path: "updates", Form: section,
		Description: "automatic package updates for guests",
	},
	{
		Path: "updates.window", Form: textForm("days, time and time zone", window.Example, nil).required(),
		Description: "[maintenance window](os-updates.md#maintenance-window) in which a guest's package update may start. Write the days as `daily`, `sat,sun` or `mon-fri`",
		Change:      Live,
	},

	{Path: "networks", Form: section.byName(), Description: "logical networks"},
	{
		Path: "networks.*.subnet", Form: textForm("subnet", "192.0.2.0/24", subnetForm),
		Description: "subnet in CIDR notation. By default, [detected from the hosts](assigned-values.md#what-comes-from-the-hosts)",
		Change:      Restart, How: "guests with an assigned address get a new one in the new subnet",
	},
	{
		Path:        "networks.*.range",
		Form:        orList(textForm("addresses", "192.0.2.20-192.0.2.49", addressRangeForm)),
		Description: "[addresses to assign](assigned-values.md#addresses) to guests without an `ip`: a range, a CIDR, or a list",
		Change:      Live, How: "for new guests",
	},
	{Path: "networks.*.gateway", Form: ipAddress, Description: "default gateway", Change: Restart, How: "for guests with a static address"},
	{
		Path: "networks.*.dns", Form: ipAddress.list(), Description: "DNS servers", Change: Live,
		How: "removing all DNS servers takes effect only when the guest is recreated",
	},
	{
		Path: "networks.*.search", Form: textForm("domain", "home.example.org", nil).list(),
		Description: "DNS search domains", Change: Live,
	},
	{Path: "networks.*.vlan", Form: numberForm(1, 4094), Description: "VLAN tag", Change: Live},
	{
		Path: "networks.*.mtu", Form: numberForm(BridgeMTU, 65520),
		Description: "MTU in bytes: at least 576, or `1` to use the bridge's MTU", Change: Restart,
	},

	{
		Path: "hosts", Form: section.byName(),
		Description: "Proxmox hosts, by the name of their host agent. Defaults to all hosts of the fleet",
	},
	{Path: "hosts.*.address", Form: ipAddress, Description: "the host's address, if it has several", Change: Live},
	{
		Path: "hosts.*.enabled", Form: yesNo.withDefault("true"),
		Description: "`false` skips the host and its guests", Change: Live,
	},
	{
		Path: "hosts.*.bridges", Form: textForm("bridge", "vmbr0", bridgePattern).byName(),
		Description: "the bridge for each network", Change: Live,
	},
	{
		Path: "hosts.*.storage", Form: textForm("storage", "local-zfs", storagePattern).byName(),
		Description: "the Proxmox storage for each purpose: `disks`, `images`, `snippets`, `iso`, or a name that you define",
		Change:      Live, How: "for new disks. Existing disks are not moved",
	},
	{Path: "hosts.*.reserve", Form: section, Description: "resources reserved for the host"},
	{
		Path: "hosts.*.reserve.memory", Form: sizeForm("2GiB"),
		Description: "reserved memory. Defaults to [1.5 GiB plus the ZFS cache](assigned-values.md#capacity)", Change: Live,
		How: "for new guests",
	},
	{Path: "hosts.*.reserve.cpus", Form: numberForm(0, 4096), Description: "reserved CPUs", Change: Live, How: "for new guests"},
	{Path: "hosts.*.limits", Form: section, Description: "limits on this host"},
	{Path: "hosts.*.limits.cpus", Form: numberForm(1, 4096), Description: "maximum number of CPUs per guest", Change: Live, How: "for new guests"},
	{Path: "hosts.*.limits.images", Form: textForm("rate", "50MiB/s", ratePattern), Description: "bandwidth limit for image transfers", Change: Live},
	{
		Path: "hosts.*.limits.newGuests", Form: numberForm(1, 4096),
		Description: "maximum number of new guests that are being created or booting at the same time. Defaults to 5 per CPU, of which 2 can be in creation",
		Change:      Live,
	},

	{Path: "images", Form: section.byName(), Description: "disk images and ISO files"},
	{
		Path: "images.*.type", Form: oneOf(ImageDisk, ImageISO).withDefault("disk"),
		Description: "cloud image or ISO file", Change: Live, How: "for new guests",
	},
	{
		Path: "images.*.url", Form: anyURL.requiredWithout("template"),
		Description: "download URL. Required unless `template` is set", Change: Live,
		How: "for new guests. Update existing guests with `hlctl guests recreate --outdated`",
	},
	{
		Path: "images.*.template", Form: numberForm(minVMID, maxVMID),
		Description: "VMID of [your own Proxmox template](guests.md#an-image-from-your-own-template), whose disk is copied",
		Change:      Live, How: "for new guests",
	},
	{
		Path: "images.*.host", Form: textForm("key of `hosts`", "pve1", nil),
		Description: "host of the template, if several hosts have a template with that VMID", Change: Live,
		How: "for new guests",
	},
	{Path: "images.*.mirrors", Form: anyURL.list(), Description: "alternative URLs for the same file", Change: Live},
	{
		Path: "images.*.checksums", Form: anyURL, Description: "URL of a checksum file, such as SHA256SUMS",
		Change: Live, How: "for new guests",
	},
	{
		Path: "images.*.sha256", Form: digestForm(64), Description: "checksum of the file", Change: Live,
		How: "for new guests",
	},
	{
		Path: "images.*.sha512", Form: digestForm(128), Description: "checksum of the file", Change: Live,
		How: "for new guests",
	},

	{Path: "defaults", Form: section, Description: "default settings for all guests"},
	{Path: "guests", Form: section.byName(), Description: "VMs"},
	{
		Path: "guests.*.count", Form: numberForm(0, maxCount),
		Description: "number of guests in a [node pool](assigned-values.md#counts), named NAME-1, NAME-2 and so on", Change: Live,
		How: "lowering the count deletes the guests with the highest numbers",
	},
	{
		Path: "guests.*.host", Form: textForm("key of `hosts`", "pve1", nil),
		Description: "host that runs the VM. By default, [assigned automatically](assigned-values.md#placement)", Change: Live,
		How: "the VM is migrated if possible. Otherwise, a node without data is recreated on the new host",
	},
	{
		Path: "guests.*.hosts", Form: textForm("key of `hosts`", "pve1", nil).list(),
		Description: "hosts on which the guest may be placed", Change: Live,
		How: "the guest moves if its host is removed from the list",
	},
	{
		Path: "guests.*.was", Form: textForm("name", "k3s-1", nil),
		Description: "previous name, to rename the guest", Change: Live,
		How: "the VM and its placeholder VMs are renamed. The node name changes only when the guest is recreated",
	},
	{
		Path: "guests.*.vmid", Form: numberForm(minVMID, maxVMID),
		Description: "Proxmox VMID. Defaults to the next free VMID in `vmids`", Change: Immutable,
		How: "a VM keeps its VMID",
	},
	{
		Path:        "guests.*.image",
		Form:        textForm("key of `images`, or a known name", "debian-13", nil).withDefault(DefaultImage),
		Description: "image for the system disk", Change: Recreate,
	},
	{
		Path:        "guests.*.clone",
		Form:        oneOf(CloneAuto, CloneLinked, CloneFull, CloneOff).withDefault("auto"),
		Description: "how the system disk is cloned from a template. `auto` uses a linked clone if several guests on a host share an image and the storage supports it, and otherwise imports the image", Change: Live, How: "for new guests",
	},
	{
		Path: "guests.*.cdrom", Form: textForm("key of `images`", "tools", nil), Description: "ISO file in the CD-ROM drive",
		Change: Recreate,
	},
	{
		Path: "guests.*.user", Form: textForm("name", "debian", userPattern).withDefault("ubuntu"),
		Description: "login user. Each built-in image has its own default", Change: Recreate,
	},
	{
		Path: "guests.*.sshKeys", Form: textForm("public key or file", "~/.ssh/id_ed25519.pub", nil).list(),
		Description: "authorized SSH keys. Defaults to your keys in `~/.ssh` or in your SSH agent", Change: Live,
		How: "keys that were added inside the guest are kept",
	},
	{
		Path: "guests.*.cloudInit", Form: orKeys(textForm("file", "./nfs.yaml", nil)),
		Description: "additional user-data: cloud-init keys such as `packages` and `write_files`, or a file that contains them",
		Change:      Recreate, How: "added packages are installed live",
	},
	{
		Path: "guests.*.networks", Form: textForm("key of `networks`", "lan", nil).list(),
		Description: "network interfaces, each a network name or a mapping with the keys below. The cluster uses the first interface. Optional if the Spec has only one network",
		Change:      Live, How: "to remove an interface or change its bridge. Adding an interface requires a restart. MAC addresses are kept",
	},
	{
		Path: "guests.*.networks[].network", Form: textForm("key of `networks`", "lan", nil).required(),
		Description: "network to connect to", Change: Live,
	},
	{
		Path:        "guests.*.networks[].ip",
		Form:        textForm("address", "192.0.2.11/24", nicForm).withDefault("dhcp"),
		Description: "IP address. By default, assigned from the network's `range`, if there is one", Change: Restart,
		How: "k3s is reconfigured for the new address",
	},
	{
		Path: "guests.*.networks[].mac", Form: textForm("MAC", "BC:24:11:00:00:01", nil),
		Description: "MAC address. By default, generated once", Change: Recreate,
	},
	{
		Path: "guests.*.networks[].options", Form: orNothing(anyValue("firewall: 1")).byName(),
		Description: "`qm` options for the interface", Change: Restart,
		How: "`firewall`, `link_down`, `rate` and `trunks` are live",
	},
	{
		Path: "guests.*.cpus", Form: numberForm(1, 4096).withDefault(strconv.Itoa(DefaultCPUs)),
		Description: "virtual CPUs", Change: Restart,
	},
	{
		Path:        "guests.*.memory",
		Form:        textForm("size or share", "4GiB", memoryForm).withDefault(FormatSize(DefaultMemory)),
		Description: "memory size, or a share of the host's free memory such as `30%`. The host must have that much memory free, or be able to reclaim it through `balloon`",
		Change:      Restart, How: "a percentage is calculated only when the VM is created",
	},
	{
		Path: "guests.*.disk", Form: sizeForm("50GiB").withDefault(FormatSize(DefaultDisk)),
		Description: "size of the system disk, or a mapping with the keys below", Change: Live,
	},
	{
		Path: "guests.*.disk.size", Form: sizeForm("50GiB").required(), Description: "size", Change: Live,
		How: "a disk can grow, but cannot shrink",
	},
	{
		Path: "guests.*.disk.options", Form: orNothing(anyValue("ssd: 1")).byName(),
		Description: "`qm` options for the disk", Change: Restart, How: "limits such as `mbps` are live",
	},
	{
		Path: "guests.*.disk.backup", Form: oneOf(BackupInclude, BackupExclude),
		Description: "whether Proxmox backups include this disk. Defaults to the guest's `backup`", Change: Live,
	},
	{
		Path: "guests.*.dataDisks", Form: section.list(), Description: "additional disks, which are kept when the guest is recreated",
		Change: Live,
		How:    "removing a disk requires a restart. A placeholder VM retains the disk until you add it to the Spec again",
	},
	{
		Path: "guests.*.dataDisks[].slot", Form: textForm("`scsi1` to `scsi30`", "scsi1", slotPattern),
		Description: "SCSI slot. Defaults to the next free slot", Change: Live,
	},
	{
		Path: "guests.*.dataDisks[].storage",
		Form: textForm("key of the host's `storage`", "disks", nil).withDefault("disks"), Description: "storage for the disk",
		Change: Immutable, How: "move the disk in Proxmox, then update the Spec",
	},
	{
		Path: "guests.*.dataDisks[].size", Form: sizeForm("200GiB").required(), Description: "size", Change: Live,
		How: "a disk can grow, but cannot shrink",
	},
	{
		Path: "guests.*.dataDisks[].mount", Form: textForm("folder", "/var/lib/longhorn", nil),
		Description: "mount point in the guest, mounted before k3s starts. An empty disk is formatted first",
		Change:      Live, How: "the data stays on the disk",
	},
	{
		Path: "guests.*.dataDisks[].options", Form: orNothing(anyValue("ssd: 1")).byName(),
		Description: "`qm` options for the disk", Change: Restart, How: "limits such as `mbps` are live",
	},
	{
		Path: "guests.*.dataDisks[].backup", Form: oneOf(BackupInclude, BackupExclude),
		Description: "whether Proxmox backups include this disk. Defaults to the guest's `backup`", Change: Live,
	},
	{
		Path: "guests.*.firmware", Form: oneOf(FirmwareSeaBIOS, FirmwareOVMF).withDefault("seabios"),
		Description: "VM firmware. Use `ovmf` for UEFI", Change: Recreate,
	},
	{Path: "guests.*.machine", Form: textForm("type", "q35", nil), Description: "machine type, in `qm` syntax", Change: Restart},
	{
		Path: "guests.*.pci", Form: textForm("device", "0000:01:00.0", nil).list(),
		Description: "PCI devices for passthrough, in `qm` syntax", Change: Restart,
	},
	{
		Path: "guests.*.usb", Form: textForm("device", "18d1:9302", nil).list(),
		Description: "USB devices for passthrough, in `qm` syntax. A new guest without `host` is placed only on a host where its devices are plugged in. Other guests start without them", Change: Live,
	},
	{
		Path: "guests.*.hookscript", Form: textForm("snippet", "local:snippets/NAME", hookPattern),
		Description: "script that Proxmox runs when the VM starts and stops", Change: Live,
	},
	{
		Path: "guests.*.startup", Form: textForm("`qm` syntax", "order=1,up=30", nil),
		Description: "start and shutdown order on the host, as text or as a mapping with the keys below", Change: Live,
	},
	{Path: "guests.*.startup.order", Form: orNothing(numberForm(0, 100000)), Description: "guests with a lower number start first", Change: Live},
	{
		Path: "guests.*.startup.up", Form: orNothing(numberForm(0, 86400)),
		Description: "delay before the next guest starts, in seconds", Change: Live,
	},
	{
		Path: "guests.*.startup.down", Form: orNothing(numberForm(0, 86400)),
		Description: "shutdown timeout, in seconds", Change: Live,
	},
	{Path: "guests.*.tags", Form: textForm("tag", "gpu", nil).list(), Description: "Proxmox tags", Change: Live},
	{
		Path: "guests.*.pool", Form: orNothing(textForm("name", "nightly", poolPattern)),
		Description: "existing Proxmox resource pool, for example to select VMs in a backup job",
		Change:      Live,
	},
	{
		Path: "guests.*.options", Form: orNothing(anyValue("cpuunits: 200")).byName(),
		Description: "other `qm set` options. An option without a value unsets the value from `defaults`",
		Change:      Restart,
		How:         "except for options that Proxmox applies to a running VM. Restricting `hotplug` can make changes to disks, interfaces and `usb` require a restart",
	},
	{
		Path: "guests.*.verify", Form: textForm("command", "test -e /dev/dri", nil).list(),
		Description: "health checks: commands that must succeed in the guest, before the next guest is interrupted",
		Change:      Live,
	},
	{
		Path: "guests.*.onboot", Form: yesNo.withDefault("true"),
		Description: "whether the VM starts when the host boots. A standby guest is not started", Change: Live,
	},
	{
		Path: "guests.*.backup", Form: oneOf(BackupInclude, BackupExclude).withDefault("include"),
		Description: "`exclude` omits the guest's disks from Proxmox backups", Change: Live,
	},
	{
		Path: "guests.*.state", Form: oneOf(StateRunning, StateStopped).withDefault("running"),
		Description: "desired power state. `stopped` makes the guest a cold standby", Change: Live,
	},
	{
		Path:        "guests.*.onUnhealthy",
		Form:        oneOf(PolicyRecreate, PolicyRepair, PolicyRestart, PolicyReport).withDefault("repair"),
		Description: "[repair policy](repair.md#repair-policies) for an unhealthy guest. Every policy except `report` can recreate a node",
		Change:      Live,
	},
	{
		Path: "guests.*.keep", Form: durationForm("12h").withDefault("7d"),
		Description: "how long the old system disk is retained after the guest is recreated or deleted. `0` deletes the disk immediately",
		Change:      Live, How: "from the next recreation or deletion",
	},
	{Path: "guests.*.timeouts", Form: section, Description: "timeouts and waiting periods"},
	{Path: "guests.*.timeouts.boot", Form: durationForm("3m").withDefault("5m"), Description: "how long to wait for the guest to respond after it starts", Change: Live},
	{
		Path: "guests.*.timeouts.cloudInit", Form: durationForm("20m").withDefault("10m"),
		Description: "how long to wait for cloud-init to finish", Change: Live,
	},
	{
		Path: "guests.*.timeouts.join", Form: durationForm("20m").withDefault("10m"),
		Description: "how long to wait for the node to join the cluster", Change: Live,
	},
	{
		Path: "guests.*.timeouts.unwellAfter", Form: durationForm("2m").withDefault("60s"),
		Description: "how long a guest can be unresponsive before it is considered unhealthy", Change: Live,
	},
	{
		Path: "guests.*.timeouts.soak", Form: durationForm("1m").withDefault("30s"),
		Description: "how long the guest must stay healthy before the next guest is changed", Change: Live,
	},
	{
		Path: "guests.*.timeouts.drain", Form: durationForm("10m").withDefault("60s"),
		Description: "how long to wait for pods to be evicted. See [what happens after the timeout](workloads.md#budgets)",
		Change:      Live,
	},
	{
		Path: "guests.*.timeouts.verify", Form: durationForm("2h").withDefault("2m"),
		Description: "how long to retry a failing `verify` or `k3s.verify` command, and to wait for a [failing workload](workloads.md#waiting-for-workloads)",
		Change:      Live,
	},
	{Path: "guests.*.k3s", Form: section, Description: "makes the guest a node of the cluster", Change: Recreate},
	{
		Path: "guests.*.k3s.role", Form: oneOf(RoleServer, RoleAgent).required(),
		Description: "`server` runs the control plane and etcd. `agent` is a worker", Change: Recreate,
	},
	{
		Path: "guests.*.k3s.name", Form: textForm("name", "k3s-1", labelPattern),
		Description: "node name. Defaults to the guest's name", Change: Recreate,
	},
	{
		Path: "guests.*.k3s.labels", Form: nodeLabel.byName(), Description: "node labels", Change: Live,
		How: "labels set outside homelab are kept",
	},
	{
		Path: "guests.*.k3s.taints", Form: taint.list(), Description: "node taints", Change: Live,
		How: "taints set outside homelab are kept",
	},
	{
		Path: "guests.*.k3s.config", Form: setting.byName(), Description: "k3s settings for this node only",
		Change: Live, How: "k3s is restarted, one node at a time",
	},

	{Path: "k3s", Form: section, Description: "cluster settings"},
	{
		Path:        "k3s.version",
		Form:        textForm("version, minor version or channel", "v1.35.0+k3s1", versionForm).withDefault("stable"),
		Description: "k3s release. A minor version or a channel is resolved once", Change: Live,
		How: "nodes are upgraded one at a time, servers first. A downgrade is refused",
	},
	{
		Path: "k3s.checkUpdates", Form: yesNo.withDefault("true"),
		Description: "whether the hosts check `update.k3s.io` daily for a newer patch and the next minor version, which `status` then shows. Disabled with `existing`, or with a custom `source` for the binary",
		Change:      Live,
	},
	{
		Path:        "k3s.overrideBudgets",
		Form:        oneOf(OverrideNever, OverrideOutsideWindows, OverrideAlways).withDefault("outside-windows"),
		Description: "when a guest may restart even though a [PodDisruptionBudget](workloads.md#budgets) blocks its drain",
		Change:      Live,
	},
	{
		Path: "k3s.verify", Form: textForm("command", "k3s kubectl get --raw /readyz", nil).list(),
		Description: "health checks: commands that must succeed on a server, [before and after](workloads.md#health-checks-in-a-rolling-update) a working node is interrupted",
		Change:      Live,
	},
	{Path: "k3s.existing", Form: section, Description: "joins the guests to a cluster that homelab did not create"},
	{
		Path: "k3s.existing.server", Form: textForm("login", "ubuntu@192.0.2.10", loginForm).required(),
		Description: "SSH login for a server of that cluster", Change: Immutable, How: "a Spec cannot switch to another cluster",
	},
	{
		Path: "k3s.existing.hostKey", Form: textForm("key", "ssh-ed25519 AAAA...", nil).required(),
		Description: "public SSH host key of that server", Change: Live,
	},
	{
		Path: "k3s.endpoint", Form: textForm("address or name", "k3s.example.org", nil),
		Description: "a load balancer or a virtual IP for the control plane (`vip`)", Change: Live,
		How: "k3s is restarted, one server at a time",
	},
	{
		Path: "k3s.endpoint.vip", Form: ipAddress.required(),
		Description: "virtual IP: an unused address in the servers' network. The servers need the kube-vip image to announce it",
		Change:      Live,
	},
	{
		Path: "k3s.endpoint.interface", Form: textForm("interface", "ens18", interfacePattern),
		Description: "interface for the virtual IP. Defaults to the interface of the default route", Change: Live,
	},
	{
		Path: "k3s.region", Form: textForm("name", "home", labelName),
		Description: "value of the label `topology.kubernetes.io/region` on all nodes. Also sets `topology.kubernetes.io/zone` to each node's host",
		Change:      Live, How: "the zone is updated when a guest moves",
	},
	{
		Path: "k3s.registries", Form: textForm("path", "/var/lib/homelab/registries.yaml", nil),
		Description: "content of k3s's `registries.yaml`, or its path on the hosts. Use a path if the file contains passwords", Change: Live,
		How: "k3s is restarted, one node at a time, also when the file on the host changes",
	},
	{Path: "k3s.registries.mirrors", Form: anyKeys, Description: "registry mirrors, in k3s's format", Change: Live},
	{Path: "k3s.registries.configs", Form: anyKeys, Description: "registry settings in k3s's format, without passwords", Change: Live},
	{
		Path: "k3s.env", Form: anyValue("HTTPS_PROXY: http://192.0.2.1:3128").byName(),
		Description: "environment variables for k3s. [Proxy settings](add-ons.md#a-proxy) also apply to downloads on the nodes",
		Change:      Live, How: "k3s is restarted, one node at a time",
	},
	{
		Path: "k3s.manifests", Form: orKeys(textForm("file or folder", "./manifests", nil)).list(),
		Description: "manifest files and folders that k3s deploys automatically. Subfolders are included", Change: Live,
		How: "objects removed from the files are deleted. Deleting an object that contains data requires `--destroy`",
	},
	{Path: "k3s.source", Form: section, Description: "download locations for k3s"},
	{
		Path: "k3s.source.script", Form: source.withDefault(DefaultScript), Description: "k3s install script",
		Change: Live, How: "for new nodes",
	},
	{
		Path: "k3s.source.releases", Form: httpsURL,
		Description: "mirror of the k3s releases, with the files in `download/VERSION/`. By default, [the hosts download k3s](k3s.md#where-k3s-comes-from) from GitHub",
		Change:      Live, How: "for new nodes and upgrades",
	},
	{
		Path: "k3s.source.binary", Form: source, Description: "custom k3s binary, used instead of the released binary",
		Change: Live, How: "for new nodes",
	},
	{
		Path: "k3s.source.images", Form: orList(archive),
		Description: "container image archives. `release`, the default for a new cluster, downloads k3s's own archive once for all nodes. To add other archives, list them after k3s's own",
		Change:      Live, How: "for new nodes. Additional archives also reach existing nodes, when their paths change",
	},
	{
		Path: "k3s.config", Form: setting.byName(), Description: "k3s settings for the whole cluster",
		Change: Live,
		How:    "k3s is restarted, one node at a time. The pod and service CIDRs cannot be changed",
	},
	{Path: "k3s.servers", Form: section, Description: "settings for all servers"},
	{Path: "k3s.servers.labels", Form: nodeLabel.byName(), Description: "node labels", Change: Live},
	{Path: "k3s.servers.taints", Form: taint.list(), Description: "node taints", Change: Live},
	{
		Path: "k3s.servers.config", Form: setting.byName(), Description: "k3s settings that override `k3s.config`",
		Change: Live, How: "k3s is restarted, one node at a time",
	},
	{Path: "k3s.agents", Form: section, Description: "settings for all workers"},
	{Path: "k3s.agents.labels", Form: nodeLabel.byName(), Description: "node labels", Change: Live},
	{Path: "k3s.agents.taints", Form: taint.list(), Description: "node taints", Change: Live},
	{
		Path: "k3s.agents.config", Form: setting.byName(), Description: "k3s settings that override `k3s.config`",
		Change: Live, How: "k3s is restarted, one node at a time",
	},
	{
		Path: "k3s.snapshots", Form: section,
		Description: "automatic etcd snapshots, each stored on two hosts",
	},
	{
		Path: "k3s.snapshots.every", Form: durationForm("1d").withDefault("12h"),
		Description: "interval between snapshots, at least `10m`. `0` disables them", Change: Live,
	},
	{
		Path: "k3s.snapshots.keep", Form: numberForm(1, 1000).withDefault("10"),
		Description: "number of this cluster's snapshots to keep on each host. Named snapshots are not deleted", Change: Live,
		How: "at the next snapshot",
	},

	{Path: "backups", Form: section, Description: "destinations for [backups](backups.md)"},
	{
		Path: "backups.storage", Form: textForm("Proxmox storage", "nas", storagePattern),
		Description: "storage for [a nightly Proxmox backup](volumes.md#the-backup-job) of all guests, and for homelab's own backups", Change: Live,
		How: "existing backups are not moved",
	},
	{
		Path: "backups.schedule", Form: textForm("schedule", "sun 01:00", calendar.Characters).withDefault(DefaultBackupSchedule),
		Description: "when Proxmox runs that job, in the syntax of its own backup jobs", Change: Live,
	},
	{
		Path: "backups.retention", Form: textForm("retention", "keep-daily=7,keep-monthly=6", backupjob.RetentionPattern),
		Description: "which archives of that job [homelab keeps](volumes.md#retention). Without it, the last one stays. The first is the " +
			"storage's, or else 3 daily and 2 weekly archives", Change: Live,
		How: "a lower one lists the archives that it deletes, and needs `--destroy`",
	},
	{
		Path: "backups.test", Form: oneOf(TestOff, TestWeekly, TestMonthly),
		Description: "how often the controller [tests the backups of volumes](volumes.md#test-the-backups). Defaults to `weekly` with " +
			"`backups.storage`, and otherwise to `off`", Change: Live,
	},
	{
		Path: "backups.folder", Form: textForm("path on a host", "/mnt/pve/nas/homelab", hostPathPattern),
		Description: "folder on a share or a USB disk, for homelab's own backups and no volume. It must contain the file `.homelab-backups`", Change: Live,
		How: "existing backups are not moved",
	},
	{Path: "backups.s3", Form: section, Description: "S3 bucket for homelab's own backups and no volume"},
	{
		Path:        "backups.s3.url",
		Form:        textForm("server, bucket and folder", "https://s3.example.org/bucket/homelab", bucketPattern).required(),
		Description: "URL of the bucket. The bucket name may be [part of the host name](backups.md#a-bucket)", Change: Live,
		How: "existing backups are not moved",
	},
	{
		Path:        "backups.s3.credentials",
		Form:        textForm("path on a host", "/var/lib/homelab/s3.env", hostPathPattern).required(),
		Description: "file with the access keys, inside the host agent's `fileRoots`", Change: Live,
	},
	{
		Path: "backups.keep", Form: numberForm(1, 1000).withDefault("14"),
		Description: "each destination keeps this many of homelab's own backups, plus one per day for this many days. It concerns no volume",
		Change:      Live, How: "at the next backup",
	},
}
