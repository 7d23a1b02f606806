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
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// Diff lists the differences between a VM's target (see Target) and its current hardware, in the order of the
// Spec's reference. It returns nil if have is nil.
func Diff(target, have *homelabv1.Hardware) []*homelabv1.Change {
	if have == nil {
		return nil
	}

	l := changeList{vm: hotplugVM{have, target}}
	l.addIfDifferent("cpus", "cpus", strconv.Itoa(int(have.GetCpus())), strconv.Itoa(int(target.GetCpus())))
	if want := target.GetMemoryBytes(); want != 0 && want != have.GetMemoryBytes() { // 0 is an unresolved percentage
		l.addIfDifferent("memory", "memory", human.Size(have.GetMemoryBytes()), human.Size(want))
	}
	l.compareNICs(target.GetNics(), have.GetNics())
	l.compareDisk("disk", target.GetSystemDisk(), have.GetSystemDisk())
	l.compareDataDisks(target.GetDataDisks(), have.GetDataDisks())

	l.addIfDifferent("firmware", "firmware", firmwareText(have), firmwareText(target))
	l.addIfDifferent("machine", "machine", have.GetMachine(), target.GetMachine())
	l.addIfDifferent("pci", "pci", normalizeDevices(have.GetPci()), normalizeDevices(target.GetPci()))
	l.addIfDifferent("usb", "usb", normalizeDevices(have.GetUsb()), normalizeDevices(target.GetUsb()))
	l.addIfDifferent("hookscript", "hookscript", have.GetHookscript(), target.GetHookscript())
	l.addIfDifferent("startup", "startup", startupText(have.GetStartup()), startupText(target.GetStartup()))
	l.addIfDifferent("tags", "tags", joinSortedWords(have.GetTags()), joinSortedWords(target.GetTags()))
	l.compareOptions("options", "options.", target.GetOptions(), have.GetOptions())
	l.addIfDifferent("onboot", "onboot", strconv.FormatBool(have.GetOnboot()), strconv.FormatBool(target.GetOnboot()))
	l.compareArchives(target, have)
	return l.changes
}

// changeList collects the changes of one VM.
type changeList struct {
	vm      hotplugVM
	changes []*homelabv1.Change
}

// costs maps the change classes of the Spec's reference to costs.
var costs = map[spec.Class]homelabv1.ChangeCost{
	spec.Live: homelabv1.ChangeCost_CHANGE_COST_LIVE, spec.Restart: homelabv1.ChangeCost_CHANGE_COST_RESTART,
	spec.Recreate: homelabv1.ChangeCost_CHANGE_COST_RECREATE, spec.Immutable: homelabv1.ChangeCost_CHANGE_COST_REFUSED,
}

// addIfDifferent adds a change if the values differ. hotplugRules or the class of the Spec key determine the cost.
func (l *changeList) addIfDifferent(setting, key, from, to string) {
	if from != to {
		l.add(setting, from, to, l.vm.cost(&homelabv1.Change{Setting: setting, From: from, To: to}, costs[spec.GuestKey(key).Change]))
	}
}

func (l *changeList) add(setting, from, to string, cost homelabv1.ChangeCost) {
	l.changes = append(l.changes, &homelabv1.Change{Setting: setting, From: from, To: to, Cost: cost})
}

// compareNICs compares interfaces by position. It ignores addresses, which cloud-init sets.
func (l *changeList) compareNICs(target, have []*homelabv1.Nic) {
	for i := range max(len(target), len(have)) {
		setting := "net" + strconv.Itoa(i)
		switch {
		case i >= len(have):
			l.addIfDifferent(setting, "networks", "", nicText(target[i]))
		case i >= len(target):
			l.addIfDifferent(setting, "networks", nicText(have[i]), "")
		default:
			if target[i].GetMtu() != have[i].GetMtu() {
				l.add(setting, nicText(have[i]), nicText(target[i]), homelabv1.ChangeCost_CHANGE_COST_RESTART)
			} else {
				l.addIfDifferent(setting, "networks", nicText(have[i]), nicText(target[i]))
			}
			l.compareOptions("networks[].options", setting+".", target[i].GetOptions(), have[i].GetOptions())
		}
	}
}

func nicText(n *homelabv1.Nic) string {
	text := n.GetBridge()
	if n.GetVlan() != 0 {
		text += fmt.Sprintf(", VLAN %d", n.GetVlan())
	}
	if n.GetMtu() != 0 {
		text += fmt.Sprintf(", MTU %d", n.GetMtu())
	}
	return text
}

func (l *changeList) compareDataDisks(target, have []*homelabv1.Disk) {
	for _, d := range target {
		switch h := findDisk(have, d.GetSlot()); {
		case h == nil:
			l.addIfDifferent(d.GetSlot(), "dataDisks", "", diskText(d))
		case h.GetStorage() != d.GetStorage():
			l.addIfDifferent(d.GetSlot()+".storage", "dataDisks[].storage", h.GetStorage(), d.GetStorage())
		default:
			l.compareDisk("dataDisks[]", d, h)
		}
	}

	for _, d := range have {
		if findDisk(target, d.GetSlot()) == nil {
			l.add(d.GetSlot(), diskText(d), "", homelabv1.ChangeCost_CHANGE_COST_RESTART)
		}
	}
}

// HasSize reports whether a disk has the wanted size. It may be larger up to the next whole GiB, because Proxmox creates
// data disks in that unit. A Spec cannot express a part of a MiB, so hlctl import rounds such a size up to that GiB.
func HasSize(has, wanted int64) bool {
	isExpressible := has%(1<<20) == 0
	return ceilGiB(has) == ceilGiB(wanted) && (wanted <= has || !isExpressible)
}

// compareDisk compares size and options.
func (l *changeList) compareDisk(key string, want, have *homelabv1.Disk) {
	if have.GetSizeBytes() != 0 && have.GetSizeBytes() != want.GetSizeBytes() {
		from, to := DiskSizes(have.GetSizeBytes(), want.GetSizeBytes())
		w := want.GetSizeBytes()
		h := have.GetSizeBytes()
		switch {
		case HasSize(h, w):
		case w > h:
			l.addIfDifferent(want.GetSlot(), key+".size", from, to)
		default:
			l.add(want.GetSlot(), from, to, homelabv1.ChangeCost_CHANGE_COST_REFUSED)
		}
	}
	l.compareOptions(key+".options", want.GetSlot()+".", want.GetOptions(), have.GetOptions())
}

// DiskSizes formats the sizes of a disk before and after a change. It uses a smaller unit if rounding would hide the difference.
func DiskSizes(before, after int64) (from, to string) {
	from = human.Size(before)
	to = human.Size(after)
	if from != to {
		return from, to
	}
	if (before|after)%(1<<30) == 0 {
		return fmt.Sprintf("%d GiB", ceilGiB(before)), fmt.Sprintf("%d GiB", ceilGiB(after))
	}
	return fmt.Sprintf("%d MiB", before>>20), fmt.Sprintf("%d MiB", after>>20)
}

func diskText(d *homelabv1.Disk) string {
	return human.Size(d.GetSizeBytes()) + " on " + d.GetStorage()
}

func ceilGiB(bytes int64) int64 { return (bytes + 1<<30 - 1) >> 30 }

func (l *changeList) compareOptions(key, prefix string, target, have map[string]string) {
	if maps.Equal(target, have) {
		return
	}
	all := maps.Clone(have)
	if all == nil {
		all = map[string]string{}
	}
	maps.Copy(all, target)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !parse.SameValue(name, have[name], target[name]) {
			l.addIfDifferent(prefix+name, key, have[name], target[name])
		}
	}
}

func firmwareText(h *homelabv1.Hardware) string {
	if h.GetFirmware() == homelabv1.Firmware_FIRMWARE_OVMF {
		return string(spec.FirmwareOVMF)
	}
	return string(spec.FirmwareSeaBIOS)
}

func startupText(s *homelabv1.Startup) string {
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

// normalizeDevices normalizes a device list for comparison: it sorts each device's settings and adds the PCI domain.
func normalizeDevices(list []string) string {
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

func joinSortedWords(list []string) string {
	list = slices.Clone(list)
	slices.Sort(list)
	return strings.Join(slices.Compact(list), " ")
}
