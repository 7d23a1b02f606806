package assess

import (
	"strings"

	"github.com/homeiac/homelab/internal/pve/mark"
)

// PlaceholderName returns the name in the mark of a guest's placeholder VM.
func PlaceholderName(guest string) string { return "holder@" + guest }

// GuestOfPlaceholder is the reverse of PlaceholderName. ok is false for any other name.
func GuestOfPlaceholder(name string) (guest string, ok bool) {
	return strings.CutPrefix(name, "holder@")
}

// IsAuxiliaryVM reports whether the name in a mark belongs to a placeholder VM, a template, a retained disk or a retired VM.
func IsAuxiliaryVM(name string) bool {
	_, placeholder := GuestOfPlaceholder(name)
	_, template := mark.TemplateOf(name)
	_, retained := mark.ParseRetainedDisk(name)
	_, retired := mark.GuestOfRetired(name)
	return placeholder || template || retained || retired
}
