package change

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// Hardware returns the VM that the Spec wants for a guest on a host. macs and memory are the recorded MAC
// addresses and bytes. They apply where the Spec gives no fixed value.
func Hardware(sp *spec.Spec, host *spec.Host, g *spec.Guest, macs []string, memory int64) (*homelabv1.Hardware, error) {
	disks, ok := host.Storage("disks")
	if !ok {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "guest %s: hosts.%s.storage.disks is not set", g.Name, host.Name)
	}

	h := &homelabv1.Hardware{
		Name: g.Name, Cpus: int32(g.CPUs), MemoryBytes: Memory(g, memory), Machine: g.Machine,
		SystemDisk: &homelabv1.Disk{Slot: diskslot.System, Storage: disks, SizeBytes: g.Disk, Options: g.DiskOptions},
		Pci:        g.PCI, Usb: g.USB, Hookscript: g.HookScript, Tags: g.Tags,
		Onboot: g.OnBoot, ExcludeFromBackup: !g.Backup, Options: g.Options, Firmware: homelabv1.Firmware_FIRMWARE_SEABIOS,
	}
	if g.Firmware == spec.FirmwareOVMF {
		h.Firmware = homelabv1.Firmware_FIRMWARE_OVMF
	}
	if s := g.Startup; s.Order != nil || s.Up != nil || s.Down != nil {
		h.Startup = &homelabv1.Startup{Order: valueOrZero(s.Order), Ordered: s.Order != nil, UpSeconds: valueOrZero(s.Up), DownSeconds: valueOrZero(s.Down)}
	}

	for _, d := range g.DataDisks {
		storage, ok := host.Storage(d.Storage)
		if !ok {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "guest %s: hosts.%s.storage.%s is not set", g.Name, host.Name, d.Storage)
		}
		h.DataDisks = append(h.DataDisks, &homelabv1.Disk{Slot: d.Slot, Storage: storage, SizeBytes: d.Size, Options: d.Options})
	}
	setBackups(h, g)

	gateway := false
	for i, n := range g.NICs {
		network := sp.Networks[n.Network]
		bridge, ok := host.Bridge(n.Network)
		if network == nil || !ok {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "guest %s: hosts.%s.bridges.%s is not set", g.Name, host.Name, n.Network)
		}

		nic := &homelabv1.Nic{
			Bridge: bridge, Mac: n.MAC, Vlan: int32(network.VLAN), Mtu: int32(network.MTU), Network: n.Network, Options: n.Options,
		}
		if i < len(macs) && nic.GetMac() == "" {
			nic.Mac = macs[i]
		}
		if network.Subnet.IsValid() {
			nic.Subnet = network.Subnet.String()
		}
		if n.Address.IsValid() {
			nic.Address = n.Address.String()
			// One default route: two would send answers the wrong way.
			if network.Gateway.IsValid() && !gateway {
				nic.Gateway = network.Gateway.String()
				gateway = true
			}
		}
		h.Nics = append(h.Nics, nic)
	}

	h.Dns = Resolvers(sp, g)
	h.Search = searchDomains(sp, g)
	return h, nil
}

func valueOrZero(n *int) int32 {
	if n == nil {
		return 0
	}
	return int32(*n)
}

// Memory returns a guest's memory in bytes, or 0 for a percentage that is not resolved yet. A resolved
// percentage keeps its recorded size, so it never drifts with the host's memory.
func Memory(g *spec.Guest, remembered int64) int64 {
	if g.Memory.Percent > 0 {
		return remembered
	}
	return g.Memory.Bytes
}

// Protection is the option for Proxmox's protection flag.
const Protection = "protection"

// Protects reports whether options switch the protection flag on.
func Protects(options map[string]string) bool {
	return options[Protection] != "" && parse.SameValue(Protection, options[Protection], "1")
}

// ProtectionChange returns the change that switches the protection flag on.
func ProtectionChange() *homelabv1.Change {
	return &homelabv1.Change{Setting: "options." + Protection, To: "1", Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE}
}

// SetsProtection reports whether a change switches the protection flag on.
func SetsProtection(c *homelabv1.Change) bool {
	return setting.Parse(c).IsOption(setting.Options, Protection) && parse.SameValue(Protection, c.GetTo(), "1")
}
