package assess

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/controller/plan/inventory"
)

// FormatPlaces lists VMs as "VM 201 on pve1, VM 202 on pve2".
func FormatPlaces(list []inventory.Place) string {
	words := make([]string, len(list))
	for i, p := range list {
		words[i] = fmt.Sprintf("VM %d on %s", p.VM.GetVmid(), p.Host)
	}
	return strings.Join(words, ", ")
}

// InBrackets returns " (name)", or nothing for an empty name.
func InBrackets(name string) string {
	if name == "" {
		return ""
	}
	return " (" + name + ")"
}

// JoinOrNone joins words with spaces, and returns "none" for no words.
func JoinOrNone(words []string) string {
	if len(words) == 0 {
		return "none"
	}
	return strings.Join(words, " ")
}

// ShortDigest returns the first twelve digits of a digest.
func ShortDigest(sha256 string) string { return sha256[:min(12, len(sha256))] }

// NoFreeVMIDText says that the Spec's range of VMIDs is used up.
func (st *State) NoFreeVMIDText() string {
	return fmt.Sprintf("no VMID is free in vmids: %d-%d (%s)", st.Spec.VMIDs.First, st.Spec.VMIDs.Last, st.KeyPosition("vmids"))
}
