package assess

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
)

// Outdated is what a guest gets only with a new system disk.
type Outdated struct {
	Image   bool // its image's name stands for another digest now
	Changes []*homelabv1.Change
}

// Any reports whether the guest waits for a new system disk.
func (o Outdated) Any() bool { return o.Image || len(o.Changes) > 0 }

// Role returns the change of the guest's role in the cluster, or nil.
func (o Outdated) Role() *homelabv1.Change {
	if i := slices.IndexFunc(o.Changes, func(c *homelabv1.Change) bool { return setting.Parse(c).Is(setting.K3sRole) }); i >= 0 {
		return o.Changes[i]
	}
	return nil
}

// Outdated returns what a guest is known to lack until it is recreated.
func (st *State) Outdated(g *Guest) Outdated {
	o := Outdated{Image: st.Images.Outdated(g)}
	if !g.SettingsKnown() {
		return o
	}
	for _, c := range slices.Concat(st.Drift(g).Hardware(), st.Drift(g).GuestSettings()) {
		leavesCluster := setting.Parse(c).Is(setting.K3sRole) && !setting.Parse(c).HasNewValue() // that needs no new disk
		if c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RECREATE && !leavesCluster {
			o.Changes = append(o.Changes, c)
		}
	}
	return o
}

// SettingsKnown reports whether the record proves with which settings the system disk was created. It does not after
// an adoption or an undo, or if it was lost. The stored Spec may be older than the VM of a stale record.
func (g *Guest) SettingsKnown() bool {
	return g.FullyRecorded() && !g.Adopted() && !g.Record.Stale
}
