package discover

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/hardware"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// addGuests adds the guests that have a configuration. seen is the host's neighbour table.
func (h *Host) addGuests(own []resource, configs []*parse.Config, seen map[string]netip.Addr) {
	for i, r := range own {
		switch c := configs[i]; {
		case c == nil:
		case r.Type == kindContainer:
			h.Containers = append(h.Containers, describeContainer(int(r.VMID), r.Name, c))
		default:
			h.Vms = append(h.Vms, describeVM(r, c, seen))
		}
	}
}

// describeVM describes a VM. Its addresses are the static ones of its configuration, and those at which the host has seen it.
func describeVM(r resource, c *parse.Config, seen map[string]netip.Addr) *homelabv1.VirtualMachine {
	for _, section := range []parse.Section{c.Main, c.Pending} {
		for key, value := range section.Keys {
			section.Keys[key] = replaceUnprintable(value)
		}
	}

	vm := &homelabv1.VirtualMachine{
		Vmid: int32(r.VMID), Name: Sanitize(cmp.Or(c.Name(), r.Name)), Uuid: c.UUID(), Mark: replaceUnprintable(c.Mark()),
		Template: c.IsTemplate(), HalfBuilt: c.HalfBuilt() || c.CloneBegun(), Onboot: c.OnBoot(),
		Cpus: int32(number(c.CPUs()).inRangeOrZero(4096)), MemoryBytes: number(c.MemoryBytes()).inRangeOrZero(maxBytes),
		Hardware: hardware.Of(int32(r.VMID), c), Readable: fact.Yes(""),
	}
	vm.OtherSettings = hardware.OtherSettings(c, vm.GetHardware())

	switch r.Status {
	case "running":
		vm.Power = homelabv1.Power_POWER_RUNNING
	case "stopped":
		vm.Power = homelabv1.Power_POWER_STOPPED
	default: // apply would start a guest that lacks the key state
		vm.Readable = fact.Unknown("Proxmox does not report the VM's power state; on the host: systemctl status pvestatd")
	}

	for _, n := range c.NICs() {
		ipconfig := parse.Options(c.Main.Keys["ipconfig"+strconv.Itoa(n.Index)], "ip")
		static, _ := netip.ParsePrefix(ipconfig["ip"])
		for _, a := range []netip.Addr{static.Addr(), seen[n.MAC]} {
			if isReachableAddress(a) && !slices.Contains(vm.GetAddresses(), a.String()) {
				vm.Addresses = append(vm.Addresses, a.String())
			}
		}
	}
	return vm
}

// replaceUnprintable replaces the characters that could end a comment or command a terminal. Unlike Sanitize, it keeps the rest of a
// value, which may go into a Spec.
func replaceUnprintable(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsPrint(r):
			return r
		case unicode.IsSpace(r):
			return ' '
		}
		return '?'
	}, text)
}

func describeContainer(vmid int, name string, c *parse.Config) Container {
	keys := c.Main.Keys
	ct := Container{VMID: vmid, Title: Sanitize(cmp.Or(keys["hostname"], name))}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		ip := parse.Options(keys[key], "name")["ip"]
		if p, err := netip.ParsePrefix(ip); err == nil && strings.HasPrefix(key, "net") && isReachableAddress(p.Addr()) {
			ct.Addresses = append(ct.Addresses, p.Addr())
		}
	}
	return ct
}

// neighbours returns the IPv4 address of each MAC in the host's neighbour table. A MAC with several addresses gets
// none.
func (o outputs) neighbours() map[string]netip.Addr {
	var all []struct {
		Address string   `json:"dst"`
		MAC     string   `json:"lladdr"`
		State   []string `json:"state"`
	}
	_ = o.decode(neighbors, &all) // without the table, no addresses are known

	seen := map[string]netip.Addr{}
	for _, n := range all {
		a, err := netip.ParseAddr(n.Address)
		mac := strings.ToUpper(n.MAC)
		usable := err == nil && a.Is4() && isReachableAddress(a)
		answered := macForm.MatchString(mac) && !slices.Contains(n.State, "FAILED")
		if !usable || !answered {
			continue
		}
		if _, twice := seen[mac]; twice {
			a = netip.Addr{}
		}
		seen[mac] = a
	}
	return seen
}
