// Package setting names the settings of a guest, and parses the changes to them. The protocol and the records have a setting as a
// dotted string, such as scsi1.backup. Only this package takes those strings apart. It is pure.
package setting

import (
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Key is the key of the Spec that a setting belongs to.
type Key string

// The keys that rules depend on. Any other key of a guest is a Key too.
const (
	CPUs       Key = "cpus"
	Memory     Key = "memory"
	NIC        Key = "networks"
	SystemDisk Key = "disk"
	DataDisk   Key = "dataDisks"
	Backup     Key = "backup"
	PCI        Key = "pci"
	USB        Key = "usb"
	Hookscript Key = "hookscript"
	Machine    Key = "machine"
	Startup    Key = "startup"
	Tags       Key = "tags"
	OnBoot     Key = "onboot"
	Pool       Key = "pool"
	Options    Key = "options" // Proxmox's own settings

	Image     Key = "image"
	CloudInit Key = "cloudInit"
	Packages  Key = "cloudInit.packages" // the new value is their names, separated by spaces
	SSHKeys   Key = "sshKeys"
	Gateway   Key = "gateway"
	DNS       Key = "dns"
	Search    Key = "search"

	K3sVersion    Key = "k3s.version"
	K3sRole       Key = "k3s.role"
	K3sName       Key = "k3s.name"
	K3sLabels     Key = "k3s.labels"
	K3sTaints     Key = "k3s.taints"
	K3sToken      Key = "k3s.token"
	K3sConfig     Key = "k3s.config"
	K3sEndpoint   Key = "k3s.endpoint"
	K3sManifest   Key = "k3s.manifests"
	K3sImage      Key = "k3s.images"
	K3sRegistries Key = "k3s.registries"
	K3sEnv        Key = "k3s.env"
	K3sKernel     Key = "k3s.kernel" // the sysctl file that protect-kernel-defaults requires
)

// TopLevel returns the key in a guest's entry that contains k, such as k3s for k3s.role.
func (k Key) TopLevel() string {
	top, _, _ := strings.Cut(string(k), ".")
	return top
}

// Setting is one setting of a guest.
type Setting struct {
	Key    Key
	Device string // scsi1 or net0, if the key has several devices
	Option string // such as backup, ip, or a key of k3s.config; empty for the key or the device itself
}

// ParseName parses the dotted name of a setting.
func ParseName(name string) Setting {
	first, option, _ := strings.Cut(name, ".")
	switch kind := strings.TrimRight(first, "0123456789"); {
	case Key(name) == Packages:
		return Setting{Key: Packages}
	case Key(first) == Options && Key(option) == Pool:
		return Setting{Key: Pool, Option: option}
	case first == "k3s":
		second, option, _ := strings.Cut(option, ".")
		return Setting{Key: Key("k3s." + second), Option: option}
	case first == "scsi0":
		return Setting{SystemDisk, first, option}
	case kind == "scsi", kind == "virtio", kind == "sata":
		return Setting{DataDisk, first, option}
	case kind == "net":
		return Setting{NIC, first, option}
	}
	return Setting{Key: Key(first), Option: option}
}

// Position returns the position of an interface among those of its guest, from 0.
func (s Setting) Position() int {
	position, _ := strconv.Atoi(strings.TrimPrefix(s.Device, "net"))
	return position
}

// Is reports whether the setting belongs to one of the keys.
func (s Setting) Is(keys ...Key) bool { return slices.Contains(keys, s.Key) }

// IsOption reports whether the setting is that option of the key.
func (s Setting) IsOption(key Key, option string) bool { return s.Key == key && s.Option == option }

// IsDevice reports whether the setting is a whole device of one of the keys, and not one of its options.
func (s Setting) IsDevice(keys ...Key) bool { return s.Is(keys...) && s.Option == "" }

// IsMount reports whether the setting is the folder of a data disk.
func (s Setting) IsMount() bool { return s.IsOption(DataDisk, "mount") }

// IsFileSystem reports whether the setting is the size of a data disk's file system.
func (s Setting) IsFileSystem() bool { return s.IsOption(DataDisk, "fileSystem") }

// IsIP reports whether the setting is the address of an interface.
func (s Setting) IsIP() bool { return s.IsOption(NIC, "ip") }

// IsAddress reports whether the setting is the address of an interface, or the gateway.
func (s Setting) IsAddress() bool { return s.IsIP() || s.Is(Gateway) }

// IsInGuest reports whether the setting is changed inside the guest. An address is changed in Proxmox too.
func (s Setting) IsInGuest() bool { return s.Is(SSHKeys, DNS, Search, Packages) || s.IsAddress() }

// IsK3sFile reports whether the setting is a file of k3s beside its config.yaml.
func (s Setting) IsK3sFile() bool {
	return s.IsLiveK3sFile() || s.Is(K3sRegistries, K3sEnv, K3sImage, K3sKernel)
}

// IsLiveK3sFile reports whether the setting is a file that k3s reads without a restart.
func (s Setting) IsLiveK3sFile() bool { return s.Is(K3sEndpoint, K3sManifest) }

// Op is what a change does to its setting.
type Op int

// The operations. Refresh is for a setting whose values are secret or unknown.
const (
	Refresh Op = iota
	Add
	Modify
	Remove
)

// Change is what a change of the protocol means.
type Change struct {
	Setting
	Op Op
	// Repeats is true if the value stays the same, because the result of an earlier attempt is unknown.
	Repeats bool
}

// Parse returns the meaning of a change.
func Parse(c *homelabv1.Change) Change {
	change := Change{Setting: ParseName(c.GetSetting()), Repeats: c.GetFrom() == c.GetTo()}
	switch {
	case c.GetFrom() != "" && c.GetTo() != "":
		change.Op = Modify
	case c.GetFrom() != "":
		change.Op = Remove
	case c.GetTo() != "":
		change.Op = Add
	}
	return change
}

// HasOldValue reports whether the setting had a known value before the change.
func (c Change) HasOldValue() bool { return c.Op == Modify || c.Op == Remove }

// HasNewValue reports whether the setting has a known value after the change.
func (c Change) HasNewValue() bool { return c.Op == Add || c.Op == Modify }

// ResizesDisk reports whether a disk gets another size.
func (c Change) ResizesDisk() bool { return c.IsDevice(SystemDisk, DataDisk) && c.Op == Modify }

// ResizesDataDisk reports whether a data disk gets another size.
func (c Change) ResizesDataDisk() bool { return c.ResizesDisk() && c.Is(DataDisk) }

// RemovesDataDisk reports whether a data disk leaves its guest.
func (c Change) RemovesDataDisk() bool { return c.IsDevice(DataDisk) && c.Op == Remove }

// Contains reports whether one of the changes belongs to the key.
func Contains(changes []*homelabv1.Change, key Key) bool {
	return slices.ContainsFunc(changes, func(c *homelabv1.Change) bool { return Parse(c).Is(key) })
}

// ContainsName reports whether one of the dotted names belongs to the key.
func ContainsName(names []string, key Key) bool {
	return slices.ContainsFunc(names, func(name string) bool { return ParseName(name).Is(key) })
}

// ContainsAddress reports whether one of the changes is that of an address or the gateway.
func ContainsAddress(changes []*homelabv1.Change) bool {
	return slices.ContainsFunc(changes, func(c *homelabv1.Change) bool { return Parse(c).IsAddress() })
}
