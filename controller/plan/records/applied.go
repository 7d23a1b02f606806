package records

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// LastApplied is what the Spec wanted of the VM before. Of a VM from before that was recorded
// only its data disks are known, so nothing else is taken away from it.
func (r Guest) LastApplied() *homelabv1.Hardware {
	if r.Applied != nil {
		return r.Applied
	}
	old := &homelabv1.Hardware{}
	for _, d := range r.DataDisks {
		old.DataDisks = append(old.DataDisks, &homelabv1.Disk{Slot: d.Slot, Storage: d.Storage, SizeBytes: d.Size})
	}
	return old
}

// Changed records a step that made the changes in done. want is what the Spec wants, and had is what
// the VM had before the step. Earlier settings of the Spec stay in the record while a change is left
// for later: they would otherwise count as somebody else's, and never be taken away.
func (r *Guest) Changed(want, had *homelabv1.Hardware, done []*homelabv1.Change) {
	made := func(setting string) bool {
		return slices.ContainsFunc(done, func(c *homelabv1.Change) bool { return c.GetSetting() == setting })
	}
	applied := r.LastApplied()
	r.Applied = want
	if slices.ContainsFunc(change.Diff(change.Target(want, had, applied), had), func(c *homelabv1.Change) bool { return !made(c.GetSetting()) }) {
		r.Applied = change.Target(want, applied, nil)
	}
	r.DataDisks = slices.Clone(r.DataDisks)
	for _, d := range want.GetDataDisks() {
		if made(d.GetSlot()) || slices.ContainsFunc(had.GetDataDisks(), func(h *homelabv1.Disk) bool { return h.GetSlot() == d.GetSlot() }) {
			r.Hold(Disk{Slot: d.GetSlot(), Storage: d.GetStorage(), Size: d.GetSizeBytes()})
		}
	}
}

// Hold records that the guest's VM has a data disk of the Spec.
func (r *Guest) Hold(d Disk) {
	if i := slices.IndexFunc(r.DataDisks, func(old Disk) bool { return old.Slot == d.Slot }); i >= 0 {
		r.DataDisks[i] = d
		return
	}
	r.DataDisks = append(r.DataDisks, d)
}

// Release records that the data disks at the slots are no longer the guest's: they left the Spec, and
// its holder has them.
func (r *Guest) Release(slots []string) {
	r.DataDisks = slices.DeleteFunc(slices.Clone(r.DataDisks), func(d Disk) bool { return slices.Contains(slots, d.Slot) })
	if r.Applied != nil {
		r.Applied = proto.CloneOf(r.Applied)
		r.Applied.DataDisks = slices.DeleteFunc(r.Applied.GetDataDisks(), func(d *homelabv1.Disk) bool { return slices.Contains(slots, d.GetSlot()) })
	}
}
