package assess

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// The fixes that several rules offer.

// Edit returns the fix that changes a key of the Spec. It adds the key's place to the text.
func (st *State) Edit(key, format string, args ...any) remediation.Way {
	return remediation.Edit(key, "", fmt.Sprintf(format, args...)+" ("+st.At(key)+")")
}

// Set returns the fix that gives a key of the Spec a value. before introduces it, and may be empty.
func (st *State) Set(before, key, value string) remediation.Way {
	w := st.Edit(key, "%sset %s to %s", before, key, value)
	w.Value = value
	return w
}

// Correct returns the advice to change the value of a key.
func (st *State) Correct(key string) remediation.Way {
	text := fmt.Sprintf("nothing was changed; set %s to a suitable value in %s", st.Spec.SourceKey(key), st.At(key))
	return remediation.Edit(key, "", text).Then(remediation.Plan)
}

// OldAgent refuses what the agent of a host cannot do. what continues "is too old".
func OldAgent(host, what string) blocker.Reason {
	return blocker.Refused("the host agent of " + host + " is too old " + what).With(UpgradeAgent(host))
}

// UpgradeAgent returns the fix that installs a newer agent on a host.
func UpgradeAgent(host string) remediation.Way {
	return remediation.UpgradeHosts.To("to upgrade it", host)
}

// Retire returns the fix that makes a VM stop being a guest, and keeps its disks. Deleting the description deletes the mark.
func Retire(host, which, vmid, guest string) remediation.Way {
	return remediation.OnHost(host, "to retire "+which+" and keep its disks, stop it and run", "qm set %s --onboot 0 --name old-%s --delete description", vmid, guest)
}

// Rename returns the fix that declares that a guest is an old one under another name.
func Rename(guest, old string) remediation.Way {
	return remediation.Edit("guests."+guest+".was", old, fmt.Sprintf("if it is the same guest under another name, add was: %s to guests.%s", old, guest))
}

// RenameOrDelete returns the two fixes for an old guest that is in the way of a new one.
func RenameOrDelete(guest, old string) []remediation.Way {
	return []remediation.Way{Rename(guest, old), remediation.Delete.To("else", old)}
}

// DeleteSnapshots returns the fix that deletes the snapshots of a guest's VM.
func DeleteSnapshots(g *Guest, purpose string) remediation.Way {
	return remediation.OnHost(g.Host.Name, purpose, "qm delsnapshot %d NAME", g.VMID)
}

// OfAnotherSpec refuses a guest of a Spec with another name. before begins the text, and may be empty.
func OfAnotherSpec(before string) blocker.Reason {
	return blocker.Refused(before + "a guest of another Spec, so it is not changed").With(remediation.Status.To("to see which Spec"))
}

// IfClusterStaysDown are the fixes for an unreachable cluster that no start brings back.
var IfClusterStaysDown = []remediation.Way{
	remediation.K3sStatus.To("to see why"), remediation.RestoreSome("if too many servers are beyond repair"),
}

// DisableHost is the fix that lets homelab continue without a host.
var DisableHost = remediation.Edit("hosts", "", "if a host is permanently gone, set hosts.NAME.enabled: false in the Spec")

// AddCNI is the fix for a cluster without a network plugin.
var AddCNI = remediation.Edit("k3s.manifests", "", "add a CNI such as Cilium to k3s.manifests").Then(remediation.Apply)

// OtherVIP returns the fix for a virtual IP that a machine has as its own.
func (st *State) OtherVIP() remediation.Way {
	if st.VIPProvider != "" && st.VIPTaken == st.VIPProvider {
		return st.Edit("k3s.endpoint", "to keep using that address, write \"endpoint: %s\" without vip", st.Spec.K3s.VIP).Then(remediation.Apply)
	}
	return st.Edit("k3s.endpoint.vip", "choose a free address outside the DHCP range").Then(remediation.Apply)
}

// Advise makes the fixes in a text of the status name the Spec, if the fleet has several.
func (st *State) Advise(text remediation.Text) remediation.Text {
	if len(st.Desired.Others) == 0 {
		return text
	}
	return text.ForSpec(st.Spec.Name)
}
