package parse

import (
	"regexp"
	"slices"
	"strings"
)

// Container holds the fields that we need from a container's configuration (lxc/N.conf).
type Container struct {
	// Name is the container's hostname.
	Name string
	// MemoryBytes is the memory limit. Proxmox's default is 512 MiB.
	MemoryBytes int64
	// OnBoot is true if the container starts when its host boots.
	OnBoot bool
	// Volumes are the volumes that the configuration refers to.
	Volumes []string
	// Paths are the host folders and devices that the container mounts.
	Paths []string
	// Addresses are its fixed IP addresses.
	Addresses []string
}

var mountKey = regexp.MustCompile(`^(rootfs|mp\d+|unused\d+)$`)

// LXC parses a container's configuration file, which has the same syntax as a VM's.
func LXC(text []byte) Container {
	c := VM(text)
	ct := Container{Name: c.Main.Keys["hostname"], MemoryBytes: parseMebibytes(c.Main.Keys["memory"], 512), OnBoot: c.OnBoot(), Addresses: c.FixedAddresses()}
	for _, s := range c.Sections() {
		for key, value := range s.Keys {
			if !mountKey.MatchString(key) {
				continue
			}
			switch volid := Options(value, "volume")["volume"]; {
			case Storage(volid) != "":
				ct.Volumes = append(ct.Volumes, volid)
			case strings.HasPrefix(volid, "/"):
				ct.Paths = append(ct.Paths, volid)
			}
		}
	}

	slices.Sort(ct.Volumes)
	ct.Volumes = slices.Compact(ct.Volumes)
	return ct
}
