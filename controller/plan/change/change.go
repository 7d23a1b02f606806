// Package change compares the settings that a VM has with those that the Spec wants, and says
// what each difference costs. It is pure.
//
// Settings that the Spec does not name belong to the user: a second interface, a tag, the CPU type. Target
// keeps them. A setting is removed only if it came from the Spec, as in the three-way merge of kubectl apply.
package change

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/spec"
)

// Diff lists the differences between a VM's target (see Target) and its current hardware, in the order of the
// Spec's reference. It returns nil if have is nil.
func Diff(target, have *homelabv1.Hardware) []*homelabv1.Change {
	if have == nil {
		return nil
	}
	var l list
	l.differ("cpus", "cpus", fmt.Sprint(have.GetCpus()), fmt.Sprint(target.GetCpus()))
	if target.GetMemoryBytes() != 0 { // 0 is an unresolved percentage
		l.differ("memory", "memory", human.Size(have.GetMemoryBytes()), human.Size(target.GetMemoryBytes()))
	}
	l.nics(target.GetNics(), have.GetNics())
	l.disk("disk", target.GetSystemDisk(), have.GetSystemDisk())
	l.dataDisks(target.GetDataDisks(), have.GetDataDisks())
	l.differ("firmware", "firmware", firmware(have), firmware(target))
	l.differ("machine", "machine", have.GetMachine(), target.GetMachine())
	l.differ("pci", "pci", devices(have.GetPci()), devices(target.GetPci()))
	l.differ("usb", "usb", devices(have.GetUsb()), devices(target.GetUsb()))
	l.differ("hookscript", "hookscript", have.GetHookscript(), target.GetHookscript())
	l.differ("startup", "startup", startup(have.GetStartup()), startup(target.GetStartup()))
	l.differ("tags", "tags", words(have.GetTags()), words(target.GetTags()))
	l.options("options", "options.", target.GetOptions(), have.GetOptions(), liveOptions)
	l.differ("onboot", "onboot", fmt.Sprint(have.GetOnboot()), fmt.Sprint(target.GetOnboot()))
	l.differ("backup", "backup", backup(have), backup(target))
	return l
}

type list []*homelabv1.Change

// costs maps the change classes of the Spec's reference to costs.
var costs = map[spec.Class]homelabv1.ChangeCost{
	spec.Live: homelabv1.ChangeCost_CHANGE_COST_LIVE, spec.Restart: homelabv1.ChangeCost_CHANGE_COST_RESTART,
	spec.Recreate: homelabv1.ChangeCost_CHANGE_COST_RECREATE, spec.Fixed: homelabv1.ChangeCost_CHANGE_COST_REFUSED,
}

// differ adds a change if the values differ. The class of the Spec key determines the cost.
func (l *list) differ(setting, key, from, to string) {
	if from != to {
		l.add(setting, from, to, costs[spec.GuestKey(key).Change])
	}
}

func (l *list) add(setting, from, to string, cost homelabv1.ChangeCost) {
	*l = append(*l, &homelabv1.Change{Setting: setting, From: from, To: to, Cost: cost})
}

// nics compares interfaces by position. It ignores addresses, which cloud-init sets.
func (l *list) nics(target, have []*homelabv1.Nic) {
	for i := range max(len(target), len(have)) {
		setting := fmt.Sprintf("net%d", i)
		switch {
		case i >= len(have):
			l.differ(setting, "networks", "", nic(target[i]))
		case i >= len(target):
			l.differ(setting, "networks", nic(have[i]), "")
		default:
			if target[i].GetMtu() != have[i].GetMtu() {
				l.add(setting, nic(have[i]), nic(target[i]), homelabv1.ChangeCost_CHANGE_COST_RESTART)
			} else {
				l.differ(setting, "networks", nic(have[i]), nic(target[i]))
			}
			l.options("networks[].options", setting+".", target[i].GetOptions(), have[i].GetOptions(), liveNIC)
		}
	}
}

// Replugs reports whether Proxmox would unplug an interface for a change, such as a new MTU or number of
// queues (vmconfig_update_net). The guest's routes through the interface, and flannel, would stay broken.
func Replugs(c *homelabv1.Change) bool {
	return Key(c.GetSetting()) == "networks" && !IsAddress(c.GetSetting()) && c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART
}

// Releases reports whether a change removes a data disk from its guest.
func Releases(c *homelabv1.Change) bool {
	return Key(c.GetSetting()) == "dataDisks" && !strings.Contains(c.GetSetting(), ".") && c.GetTo() == ""
}

func nic(n *homelabv1.Nic) string {
	text := n.GetBridge()
	if n.GetVlan() != 0 {
		text += fmt.Sprintf(", VLAN %d", n.GetVlan())
	}
	if n.GetMtu() != 0 {
		text += fmt.Sprintf(", MTU %d", n.GetMtu())
	}
	return text
}

func (l *list) dataDisks(target, have []*homelabv1.Disk) {
	for _, d := range target {
		switch h := find(have, d.GetSlot()); {
		case h == nil:
			l.differ(d.GetSlot(), "dataDisks", "", disk(d))
		case h.GetStorage() != d.GetStorage():
			l.differ(d.GetSlot()+".storage", "dataDisks[].storage", h.GetStorage(), d.GetStorage())
		default:
			l.disk("dataDisks[]", d, h)
		}
	}
	for _, d := range have {
		if find(target, d.GetSlot()) == nil {
			l.add(d.GetSlot(), disk(d), "", homelabv1.ChangeCost_CHANGE_COST_RESTART)
		}
	}
}

// disk compares size and options. Proxmox makes disks of whole GiB, and an image can be a
// little larger than what was asked for.
func (l *list) disk(key string, want, have *homelabv1.Disk) {
	if have.GetSizeBytes() != 0 {
		from, to := DiskSizes(have.GetSizeBytes(), want.GetSizeBytes())
		switch w, h := gib(want.GetSizeBytes()), gib(have.GetSizeBytes()); {
		case w > h:
			l.differ(want.GetSlot(), key+".size", from, to)
		case w < h:
			l.add(want.GetSlot(), from, to, homelabv1.ChangeCost_CHANGE_COST_REFUSED)
		}
	}
	l.options(key+".options", want.GetSlot()+".", want.GetOptions(), have.GetOptions(), liveDisk)
}

// DiskSizes formats the sizes of a disk before and after a change. It uses GiB if rounding would hide the difference.
func DiskSizes(before, after int64) (from, to string) {
	if from, to = human.Size(before), human.Size(after); from != to {
		return from, to
	}
	return fmt.Sprintf("%d GiB", gib(before)), fmt.Sprintf("%d GiB", gib(after))
}

func disk(d *homelabv1.Disk) string { return human.Size(d.GetSizeBytes()) + " on " + d.GetStorage() }

func gib(bytes int64) int64 { return (bytes + 1<<30 - 1) >> 30 }

// Settings of qm that a running VM takes at once.
var (
	liveOptions = []string{"balloon", "migrate_downtime", "migrate_speed", "protection", "shares"}
	liveNIC     = []string{"firewall", "link_down", "rate", "trunks"}
	liveDisk    = []string{"iops", "iops_max", "iops_rd", "iops_wr", "mbps", "mbps_max", "mbps_rd", "mbps_wr", "replicate"}
)

func (l *list) options(key, prefix string, target, have map[string]string, live []string) {
	all := maps.Clone(have)
	if all == nil {
		all = map[string]string{}
	}
	maps.Copy(all, target)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if same(target[name], have[name]) {
			continue
		}
		cost := costs[spec.GuestKey(key).Change]
		if slices.Contains(live, name) {
			cost = homelabv1.ChangeCost_CHANGE_COST_LIVE
		}
		l.add(prefix+name, have[name], target[name], cost)
	}
}

// same compares two qm values. The order of properties does not matter, on and off equal 1 and 0, and a
// request to allocate a volume (local-lvm:1) matches any existing volume.
func same(want, have string) bool {
	if want == have {
		return true
	}
	w, h := parts(want), parts(have)
	for name, value := range w {
		if h[name] != value && !(allocates(value) && h[name] != "") {
			return false
		}
	}
	return len(w) > 0 && have != "" && (strings.Contains(want, ",") || strings.Contains(have, ",") || len(w) == len(h))
}

func allocates(value string) bool {
	storage, size, ok := strings.Cut(value, ":")
	return ok && storage != "" && size != "" && strings.Trim(size, "0123456789") == ""
}

// parts splits a qm value into its properties. The first may have no name.
func parts(value string) map[string]string {
	all := map[string]string{}
	for _, part := range strings.Split(value, ",") {
		name, v, named := strings.Cut(part, "=")
		if !named {
			name, v = "", part
		}
		switch v {
		case "on", "yes", "true":
			v = "1"
		case "off", "no", "false":
			v = "0"
		}
		all[name] = v
	}
	return all
}

func firmware(h *homelabv1.Hardware) string {
	if h.GetFirmware() == homelabv1.Firmware_FIRMWARE_OVMF {
		return string(spec.FirmwareOVMF)
	}
	return string(spec.FirmwareSeaBIOS)
}

func backup(h *homelabv1.Hardware) string {
	if h.GetExcludeFromBackup() {
		return "exclude"
	}
	return "include"
}

func startup(s *homelabv1.Startup) string {
	var all []string
	if s.GetOrdered() || s.GetOrder() != 0 {
		all = append(all, fmt.Sprintf("order %d", s.GetOrder()))
	}
	if s.GetUpSeconds() != 0 {
		all = append(all, fmt.Sprintf("up %d s", s.GetUpSeconds()))
	}
	if s.GetDownSeconds() != 0 {
		all = append(all, fmt.Sprintf("down %d s", s.GetDownSeconds()))
	}
	return strings.Join(all, ", ")
}

// devices normalizes a device list for comparison: it sorts each device's settings and adds the PCI domain.
func devices(list []string) string {
	var all []string
	for _, d := range list {
		address, rest, _ := strings.Cut(strings.TrimPrefix(d, "host="), ",")
		settings := strings.Split(rest, ",")
		slices.Sort(settings)
		if len(address) >= 5 && address[2] == ':' { // b3:00.0 is 0000:b3:00.0
			address = "0000:" + address
		}
		all = append(all, strings.TrimSuffix(address+","+strings.Join(settings, ","), ","))
	}
	return strings.Join(all, " ")
}

func words(list []string) string {
	list = slices.Clone(list)
	slices.Sort(list)
	return strings.Join(slices.Compact(list), " ")
}
