package importer

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/spec"
)

// uncheckedNote marks an entry that a later import may replace, because its VM was off or had no QEMU guest agent.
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

// Imported returns the Spec without the guests that can be imported again.
func (f File) Imported() *spec.Spec {
	if f.Spec == nil {
		return nil
	}
	sp := *f.Spec
	sp.Guests = maps.Clone(sp.Guests)
	maps.DeleteFunc(sp.Guests, func(name string, g *spec.Guest) bool {
		return g.K3s == nil && g.VMID != 0 && f.findUnchecked(name) != nil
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

// cutEntry removes the entry of a guest from the file. It returns the keys to keep, which the user may have added.
func (f *File) cutEntry(name string) *yaml.Node {
	span := f.findUnchecked(name)
	if span == nil {
		return block()
	}

	entry := get(get(f.root, "guests"), name)
	remove(entry, []string{"state"})
	f.Text = slices.Concat(f.Text[:span[0]], f.Text[span[1]:])
	return entry
}
