package assess

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// The fixes that several rules offer.

// EditKeyFix returns the fix that changes a key of the Spec. It adds the key's place to the text.
func (st *State) EditKeyFix(key, format string, args ...any) remediation.Fix {
	return remediation.Edit(key, "", fmt.Sprintf(format, args...)+" ("+st.KeyPosition(key)+")")
}

// SetKeyFix returns the fix that gives a key of the Spec a value. before introduces it, and may be empty.
func (st *State) SetKeyFix(before, key, value string) remediation.Fix {
	w := st.EditKeyFix(key, "%sset %s to %s", before, key, value)
	w.Value = value
	return w
}

// CorrectKeyFix returns the advice to change the value of a key.
func (st *State) CorrectKeyFix(key string) remediation.Fix {
	text := fmt.Sprintf("nothing was changed; set %s to a suitable value in %s", st.Spec.SourceKey(key), st.KeyPosition(key))
	return remediation.Edit(key, "", text).Then(remediation.Plan)
}

// RetireVMFix returns the fix that makes a VM stop being a guest, and keeps its disks. Deleting the description deletes the mark.
func RetireVMFix(host, which, vmid, guest string) remediation.Fix {
	return remediation.OnHost(host, "to retire "+which+" and keep its disks, stop it and run", "qm set %s --onboot 0 --name old-%s --delete description", vmid, guest)
}

// RenameFix returns the fix that declares that a guest is an old one under another name.
func RenameFix(guest, old string) remediation.Fix {
	return remediation.Edit("guests."+guest+".was", old, fmt.Sprintf("if it is the same guest under another name, add was: %s to guests.%s", old, guest))
}

// RenameOrDeleteFixes returns the two fixes for an old guest that is in the way of a new one.
func RenameOrDeleteFixes(guest, old string) []remediation.Fix {
	return []remediation.Fix{RenameFix(guest, old), remediation.Delete.To("else", old)}
}

// DeleteSnapshotsFix returns the fix that deletes the snapshots of a guest's VM.
func DeleteSnapshotsFix(g *Guest, purpose string) remediation.Fix {
	return remediation.OnHost(g.Host.Name, purpose, "qm delsnapshot %d NAME", g.VMID)
}

// ExplainOtherSpec refuses a guest of a Spec with another name. before begins the text, and may be empty.
func ExplainOtherSpec(before string) blocker.Reason {
	return blocker.Refused(before + "a guest of another Spec, so it is not changed").With(remediation.Status.To("to see which Spec"))
}

// ClusterDownFixes are the fixes for an unreachable cluster that no start brings back.
var ClusterDownFixes = []remediation.Fix{
	remediation.K3sStatus.To("to see why"), remediation.RestoreSnapshot("if too many servers are beyond repair"),
}

// DisableHostFix is the fix that lets homelab continue without a host.
var DisableHostFix = remediation.Edit("hosts", "", "if a host is permanently gone, set hosts.NAME.enabled: false in the Spec")

// AddCNIFix is the fix for a cluster without a network plugin.
var AddCNIFix = remediation.Edit("k3s.manifests", "", "add a CNI such as Cilium to k3s.manifests").Then(remediation.Apply)

// ChangeVIPFix returns the fix for a virtual IP that a machine has as its own.
func (st *State) ChangeVIPFix() remediation.Fix {
	if st.VIPProvider != "" && st.VIPTaken == st.VIPProvider {
		return st.EditKeyFix("k3s.endpoint", "to keep using that address, write \"endpoint: %s\" without vip", st.Spec.K3s.VIP).Then(remediation.Apply)
	}
	return st.EditKeyFix("k3s.endpoint.vip", "choose a free address outside the DHCP range").Then(remediation.Apply)
}

// AddSpecToFixes makes the fixes in a text of the status name the Spec, if the fleet has several.
func (st *State) AddSpecToFixes(text remediation.Text) remediation.Text {
	if len(st.Desired.Others) == 0 {
		return text
	}
	return text.ForSpec(st.Spec.Name)
}
