package spec

import (
	"maps"
	"reflect"
	"slices"
)

// Equal reports whether two guests have the same value in every field. An empty list equals a missing one.
func (g *Guest) Equal(o *Guest) bool {
	return g.Name == o.Name && g.Was == o.Was && g.Hostname == o.Hostname && g.Host == o.Host && g.VMID == o.VMID &&
		g.Image == o.Image && g.Clone == o.Clone && g.CDROM == o.CDROM && g.User == o.User &&
		slices.Equal(g.SSHKeys, o.SSHKeys) && slices.Equal(g.KeyFiles, o.KeyFiles) &&
		g.CloudInit == o.CloudInit && g.CloudInitFile == o.CloudInitFile && g.CloudInitDigest == o.CloudInitDigest &&
		slices.Equal(g.Packages.Names, o.Packages.Names) && g.Packages.Rest == o.Packages.Rest && g.Packages.Sources == o.Packages.Sources &&
		g.CloudInitNeedsNewerAgent == o.CloudInitNeedsNewerAgent && slices.EqualFunc(g.NICs, o.NICs, NIC.equal) &&
		g.CPUs == o.CPUs && g.Memory == o.Memory && g.Disk == o.Disk && maps.Equal(g.DiskOptions, o.DiskOptions) && g.DiskBackup == o.DiskBackup &&
		slices.EqualFunc(g.DataDisks, o.DataDisks, DataDisk.equal) && g.Firmware == o.Firmware && g.Machine == o.Machine &&
		slices.Equal(g.PCI, o.PCI) && slices.Equal(g.USB, o.USB) && g.HookScript == o.HookScript &&
		(g.Startup == o.Startup || reflect.DeepEqual(g.Startup, o.Startup)) && slices.Equal(g.Tags, o.Tags) && maps.Equal(g.Options, o.Options) &&
		slices.Equal(g.Verify, o.Verify) && g.OnBoot == o.OnBoot && g.Backup == o.Backup && g.State == o.State &&
		g.OnUnhealthy == o.OnUnhealthy && g.Timeouts == o.Timeouts && g.Keep == o.Keep &&
		(g.K3s == o.K3s || reflect.DeepEqual(g.K3s, o.K3s)) && maps.Equal(g.Own, o.Own)
}

func (n NIC) equal(o NIC) bool {
	return n.Network == o.Network && n.Address == o.Address && n.MAC == o.MAC && maps.Equal(n.Options, o.Options)
}

func (d DataDisk) equal(o DataDisk) bool {
	return d.Slot == o.Slot && d.Storage == o.Storage && d.Size == o.Size && maps.Equal(d.Options, o.Options) && d.Backup == o.Backup && d.Mount == o.Mount
}
