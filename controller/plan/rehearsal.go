package plan

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// RehearseRestore returns the obstacles that a restore of the snapshot would meet if Kubernetes were down now, or if the
// servers that homelab has built were gone too. It assumes that the user confirms all that a flag can confirm.
func RehearseRestore(st *assess.State, seen assess.Observed, snap *homelabv1.Snapshot) []*homelabv1.Note {
	want := st.Desired
	want.OutageAssumed = true
	want.NoRestart = true
	want.Unmanaged = st.Unmanaged
	want.Operation = &assess.Operation{Kind: assess.OpRestore, Snapshot: snap}
	for _, v := range st.UnmanagedVoters() {
		want.Operation.Despite = append(want.Operation.Despite, v.Name)
	}

	down := withKubernetesDown(seen)
	if obstacles := Obstacles(planWithoutDigest(want, down, st.Now)); len(obstacles) > 0 {
		return obstacles
	}

	for _, g := range st.Servers {
		isOurBuild := g.VM != nil && !g.Adopted() && !g.Record.HasAdoptedDisk()
		if isOurBuild && len(g.Renumbered) == 0 { // otherwise its restored copy would take its place
			assumeVMGone(down, g, "")
		}
	}
	obstacles := Obstacles(planWithoutDigest(want, down, st.Now))
	for _, n := range obstacles {
		n.Text = "if the servers' VMs were lost, " + n.GetText()
		n.Cause = homelabv1.Cause_CAUSE_ASSUMED_LOSS
	}
	return obstacles
}
