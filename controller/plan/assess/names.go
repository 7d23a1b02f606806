package assess

import (
	"strings"

	"github.com/homeiac/homelab/internal/pve/mark"
)

// HolderName returns the name in the mark of a guest's placeholder VM.
func HolderName(guest string) string { return "holder@" + guest }

// HeldGuest is the reverse of PlaceholderName. ok is false for any other name.
func HeldGuest(name string) (guest string, ok bool) { return strings.CutPrefix(name, "holder@") }

// IsAuxiliaryVM reports whether the name in a mark belongs to a placeholder VM, a template or a retained disk.
func IsAuxiliaryVM(name string) bool {
	_, placeholder := HeldGuest(name)
	_, template := mark.TemplateOf(name)
	_, kept := mark.KeptOf(name)
	return placeholder || template || kept
}
