package discover

import (
	"net/netip"

	"github.com/homeiac/homelab/internal/pveparse"
)

// Host describes one Proxmox host.
type Host struct {
	// Name is the node's name in lower case, which is a valid name in a Spec.
	Name string
	// Node and Cluster are the names in Proxmox. Cluster is empty for a standalone host.
	Node, Cluster string
	// Version is the version of Proxmox VE.
	Version string
	CPUs    int
	// Memory and the part of it that is in use are in bytes.
	Memory, UsedMemory int64
	// Machine is the kernel's name of the architecture, such as x86_64, or empty.
	Machine string
	// NoKVM means that the CPU offers no hardware virtualization. NoQuorum means that /etc/pve is read-only.
	NoKVM, NoQuorum bool
	// Hidden says which of the lists below may be incomplete.
	Hidden Hidden
	// ClusterAddress is the host's address in its Proxmox cluster. It is zero for a standalone host.
	ClusterAddress netip.Addr
	// Addresses are the host's IPv4 and IPv6 addresses, without loopback and link-local ones.
	Addresses []netip.Addr
	// Bridges are the Linux bridges, Open vSwitch bridges and SDN VNets, sorted by name.
	Bridges []Bridge
	// Storages are the storages that are enabled on this host, sorted by name.
	Storages []Storage
	// Guests are the host's VMs, sorted by VMID.
	Guests     []Guest
	Containers []Container
	// Others are the other nodes of the Proxmox cluster.
	Others []Node
	// Warnings name what was skipped, and why.
	Warnings []string
}

// Bridge is a bridge to which Proxmox can connect a VM.
type Bridge struct {
	Name string // valid in a Spec
	// Nets are the networks in which the host has an address on this bridge.
	Nets []Net
}

// Net is an IPv4 network of a bridge.
type Net struct {
	VLAN    int // 0 for none
	Subnet  netip.Prefix
	Gateway netip.Addr // zero if the host has no gateway in this network
}

// Storage is one of Proxmox's storages.
type Storage struct {
	Name    string // valid in a Spec
	Type    string // dir, zfspool, lvmthin...: lower-case letters and digits
	Content []string
	Active  bool
	// Folder means that the storage is a directory of files.
	Folder bool
	Free   int64 // bytes
}

// Holds reports whether the storage allows a content type.
func (s Storage) Holds(content string) bool {
	for _, c := range s.Content {
		if c == content {
			return true
		}
	}
	return false
}

// Guest describes a VM by its configuration.
type Guest struct {
	VMID int
	// Title is the VM's name in Proxmox. It may be invalid in a Spec.
	Title    string
	Power    Power
	Template bool
	// Fleet is the fleet in the VM's mark, or empty.
	Fleet   string
	CPUs    int
	Memory  int64 // bytes
	OVMF    bool
	Q35     bool
	OnBoot  bool
	Disks   []Disk // the system disk first
	NICs    []NIC
	Devices []string // the keys of passed-through devices, such as hostpci0 and usb0
	// Config is the whole configuration. Its texts are not checked.
	Config *pveparse.Config
}

// Power is whether a VM runs.
type Power int

// The power is unknown if pvestatd does not report the VM.
const (
	PowerUnknown Power = iota
	PowerStopped
	PowerRunning
)

func (p Power) String() string { return []string{"power unknown", "stopped", "running"}[p] }

// Disk is a volume of a VM, other than a CD.
type Disk struct {
	Slot    string // scsi0
	Storage string // valid in a Spec; empty for a device or a path
	Size    int64  // bytes; 0 if the configuration has no size
}

// NIC is one interface of a VM.
type NIC struct {
	MAC    string // BC:24:11:00:00:01; empty if invalid
	Bridge string // empty for none
	VLAN   int
	// Address is the static address in the configuration, or zero.
	Address netip.Prefix
	// Seen is the MAC's address in the host's neighbour table, or zero.
	Seen netip.Addr
}

// Container is an LXC container. A Spec only mentions it in a comment.
type Container struct {
	VMID      int
	Title     string
	Addresses []netip.Addr
}

// Node is another node of the cluster.
type Node struct {
	Name    string
	Address netip.Addr // zero when it is not known
}
