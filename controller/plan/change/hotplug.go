package change

import (
	"regexp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/setting"
)

// A hotplugRule says when a running VM takes a change at once.
type hotplugRule struct {
	keys    []setting.Key
	options *regexp.Regexp // an empty match stands for the key or the device itself
	live    func(vm hotplugVM, c *homelabv1.Change) bool
}

func newHotplugRule(options string, live func(hotplugVM, *homelabv1.Change) bool, keys ...setting.Key) hotplugRule {
	return hotplugRule{keys, regexp.MustCompile("^(" + options + ")$"), live}
}

// hotplugRules follow vmconfig_hotplug_pending, vmconfig_update_net and vmconfig_update_disk in PVE::QemuServer. A
// setting without a rule costs what the Spec's reference says.
var hotplugRules = []hotplugRule{
	newHotplugRule(`cpulimit|cpuunits|migrate_downtime|migrate_speed|pool|protection|shares|vmstatestorage`, always, setting.Options, setting.Pool),
	newHotplugRule(`firewall|link_down|rate|trunks`, always, setting.NIC),
	newHotplugRule(`(iops|m?bps)(_\w+)?|backup|replicate|shared`, always, setting.SystemDisk, setting.DataDisk),
	// With 0, the VM has no balloon device.
	newHotplugRule(`balloon`, func(_ hotplugVM, c *homelabv1.Change) bool { return c.GetFrom() != "0" && c.GetTo() != "0" }, setting.Options),
	newHotplugRule(`hotplug`, func(_ hotplugVM, c *homelabv1.Change) bool {
		both := c.GetFrom() + c.GetTo()
		return !strings.Contains(both, "cpu") && !strings.Contains(both, "memory")
	}, setting.Options),
	newHotplugRule(`tablet`, func(vm hotplugVM, _ *homelabv1.Change) bool { return vm.canHotPlug("usb") }, setting.Options),
	newHotplugRule(``, func(vm hotplugVM, _ *homelabv1.Change) bool {
		return vm.canHotPlug("usb") && usbSystems.MatchString(vm.have.GetOptions()["ostype"]) && !withoutXHCI.MatchString(vm.have.GetMachine())
	}, setting.USB),
	// Another bridge or VLAN, and a larger disk, need no new device.
	newHotplugRule(``, func(vm hotplugVM, c *homelabv1.Change) bool {
		return setting.Parse(c).Op == setting.Modify || vm.canHotPlug("network")
	}, setting.NIC),
	newHotplugRule(``, func(vm hotplugVM, c *homelabv1.Change) bool {
		return setting.Parse(c).Op != setting.Add || vm.canHotPlug("disk")
	}, setting.SystemDisk, setting.DataDisk),
}

var (
	usbSystems  = regexp.MustCompile(`^(l26|win(8|10|11))$`)
	withoutXHCI = regexp.MustCompile(`-([2-6]\.\d+|7\.0)\b`) // machine versions before 7.1
)

func always(hotplugVM, *homelabv1.Change) bool { return true }

// hotplugVM is a VM before and after a change.
type hotplugVM struct{ have, target *homelabv1.Hardware }

// canHotPlug reports whether the VM's setting hotplug has a kind of device, whenever that setting itself changes.
func (vm hotplugVM) canHotPlug(kind string) bool {
	return hotPlugs(vm.have, kind) && hotPlugs(vm.target, kind)
}

func hotPlugs(hw *homelabv1.Hardware, kind string) bool {
	return slices.Contains(parse.HotPlugged(hw.GetOptions()["hotplug"]), kind)
}

// cost returns the cost of a change that has the given cost in the Spec's reference.
func (vm hotplugVM) cost(c *homelabv1.Change, usual homelabv1.ChangeCost) homelabv1.ChangeCost {
	parsed := setting.Parse(c)
	switch i := slices.IndexFunc(hotplugRules, func(r hotplugRule) bool { return parsed.Is(r.keys...) && r.options.MatchString(parsed.Option) }); {
	case i < 0:
		return usual
	case hotplugRules[i].live(vm, c):
		return homelabv1.ChangeCost_CHANGE_COST_LIVE
	}
	return homelabv1.ChangeCost_CHANGE_COST_RESTART
}

// NeedsStop reports whether a change that costs a restart cannot wait in Proxmox for the next start. Proxmox unplugs
// an interface for a new MTU or number of queues, which breaks the guest's routes and flannel. With CPU or memory
// hotplug it tries at once, and fails unless the guest cooperates.
func NeedsStop(c *homelabv1.Change, have *homelabv1.Hardware) bool {
	if c.GetCost() != homelabv1.ChangeCost_CHANGE_COST_RESTART {
		return false
	}
	switch parsed := setting.Parse(c); parsed.Key {
	case setting.NIC:
		return !parsed.IsIP()
	case setting.DataDisk:
		return parsed.IsDevice(setting.DataDisk)
	case setting.CPUs:
		return hotPlugs(have, "cpu")
	case setting.Memory:
		return hotPlugs(have, "memory")
	}
	return false
}
