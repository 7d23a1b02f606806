package importer

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/spec"
)

// uncheckedNote marks an entry that a later import may complete, because its VM was off or had no QEMU guest agent.
const uncheckedNote = "could not check the VM for k3s: "

// findUnchecked returns where the entry of a guest begins and ends in the file, with its comments, if it has the uncheckedNote.
func (f File) findUnchecked(name string) []int {
	for indent := " "; len(indent) <= 8; indent += " " {
		entry := regexp.MustCompile(fmt.Sprintf(`(?m)(^%[1]s#.*\n)*^%[1]s# %[2]s.*\n(%[1]s#.*\n)*%[1]s%[3]s:.*\n((\s*#.*\n|\s*\n)*%[1]s .*\n?)*`, indent, uncheckedNote, name))
		if span := entry.FindIndex(f.Text); span != nil {
			return span
		}
	}
	return nil
}

// SpecWithoutUnchecked returns the Spec without the guests that can be imported again.
func (f File) SpecWithoutUnchecked() *spec.Spec {
	if f.Spec == nil {
		return nil
	}
	sp := *f.Spec
	sp.Guests = maps.Clone(sp.Guests)
	maps.DeleteFunc(sp.Guests, func(name string, g *spec.Guest) bool {
		return g.VMID != 0 && f.findUnchecked(name) != nil
	})
	return &sp
}

// GuestOf returns the name that the file has for a VM, or "".
func (f File) GuestOf(vm VM) string {
	for name, g := range cmp.Or(f.Spec, &spec.Spec{}).Guests {
		if g.Host == vm.Host.GetName() && g.VMID == int(vm.GetVmid()) {
			return name
		}
	}
	return ""
}

// cutEntry moves the entry that an earlier import wrote for a guest from the file into the guest.
func (f *File) cutEntry(g *Guest) {
	span := f.findUnchecked(g.Name)
	if span == nil {
		return
	}

	guests := valueOfKey(f.root, "guests")
	g.earlier = valueOfKey(guests, g.Name)
	for line := range strings.Lines(guests.Content[keyIndex(guests, g.Name)].HeadComment) {
		if !strings.Contains(line, uncheckedNote) {
			g.comments = append(g.comments, strings.TrimPrefix(strings.TrimSpace(line), "# "))
		}
	}
	f.Text = slices.Concat(f.Text[:span[0]], f.Text[span[1]:])
}

// completeEarlierEntry adds the missing keys to the guest's earlier entry. Its values stay, because the user may have edited them.
func (g *Guest) completeEarlierEntry() {
	if g.earlier == nil {
		return
	}

	removePath(g.earlier, []string{"state"}) // the VM runs now
	for _, disk := range cmp.Or(valueOfKey(g.earlier, "dataDisks"), sequenceNode()).Content {
		if slot := valueOfKey(disk, "slot"); slot != nil && valueOfKey(disk, "mount") == nil {
			g.writeMount(disk, slot.Value)
		}
	}
	g.entry = mergeMappings(g.earlier, mergeMappings(g.entry, g.earlier)) // in the earlier order, and with its comments
}
