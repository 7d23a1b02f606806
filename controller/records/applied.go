package records

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// LastApplied returns the hardware that was last applied from the Spec, plus every data disk that the VM got,
// including disks from its placeholder VM. An old record without Applied yields only the data disks, so no other
// setting is removed from that VM.
func (r Guest) LastApplied() *homelabv1.Hardware {
	var more []*homelabv1.Disk
	for _, d := range r.DataDisks {
		if !slices.ContainsFunc(r.Applied.GetDataDisks(), func(a *homelabv1.Disk) bool { return a.GetSlot() == d.Slot }) {
			more = append(more, &homelabv1.Disk{Slot: d.Slot, Storage: d.Storage, SizeBytes: d.Size})
		}
	}
	if r.Applied != nil && len(more) == 0 {
		return r.Applied
	}
	all := &homelabv1.Hardware{DataDisks: more}
	proto.Merge(all, r.Applied)
	return all
}

// RecordHardwareChanges records a step that made the changes in done. want is the Spec's hardware, and had is the VM's
// hardware before the step. While a change is postponed, the record keeps the Spec's earlier settings.
// Otherwise they would count as manual settings and never be removed.
func (r *Guest) RecordHardwareChanges(want, had *homelabv1.Hardware, done []*homelabv1.Change) {
	made := func(name string) bool {
		return slices.ContainsFunc(done, func(c *homelabv1.Change) bool { return c.GetSetting() == name })
	}
	applied := r.LastApplied()
	r.Applied = want
	if slices.ContainsFunc(change.Diff(change.Target(want, had, applied), had), func(c *homelabv1.Change) bool { return !made(c.GetSetting()) }) {
		r.Applied = change.Union(want, applied)
	}
	r.DataDisks = slices.Clone(r.DataDisks)
	for _, d := range want.GetDataDisks() {
		if made(d.GetSlot()) || slices.ContainsFunc(had.GetDataDisks(), func(h *homelabv1.Disk) bool { return h.GetSlot() == d.GetSlot() }) {
			r.setDataDisk(Disk{Slot: d.GetSlot(), Storage: d.GetStorage(), Size: d.GetSizeBytes()})
		}
	}
}

// AttachDisks records that the disks at the slots have come from the placeholder VM. wanted are the Spec's data disks.
func (r *Guest) AttachDisks(slots []string, wanted []Disk) {
	r.DataDisks = slices.Clone(r.DataDisks)
	for _, d := range wanted {
		if slices.Contains(slots, d.Slot) {
			r.setDataDisk(d)
		}
	}
}

func (r *Guest) setDataDisk(d Disk) {
	if i := slices.IndexFunc(r.DataDisks, func(old Disk) bool { return old.Slot == d.Slot }); i >= 0 {
		r.DataDisks[i] = d
		return
	}
	r.DataDisks = append(r.DataDisks, d)
}

// ReleaseDisks records that the data disks at the slots were removed from the Spec and moved to the placeholder VM.
func (r *Guest) ReleaseDisks(slots []string) {
	r.DataDisks = xslices.Without(r.DataDisks, func(d Disk) bool { return slices.Contains(slots, d.Slot) })
	if r.Applied != nil {
		r.Applied = proto.CloneOf(r.Applied)
		r.Applied.DataDisks = slices.DeleteFunc(r.Applied.GetDataDisks(), func(d *homelabv1.Disk) bool { return slices.Contains(slots, d.GetSlot()) })
	}
}

// recordAppliedSettings writes into rec the settings of the Spec that a step has given the VM.
func (r *Run) recordAppliedSettings(rec *Guest, s *homelabv1.Step) {
	g := r.sp.Guests[s.GetGuest()]
	if g == nil {
		return
	}

	here := *g
	here.Host = s.GetHost() // also when the Spec moves the guest
	adopts := s.GetAction() == homelabv1.Action_ACTION_ADOPT
	have := r.VM(s).GetHardware()
	want, err := change.Hardware(r.sp, r.sp.Hosts[here.Host], g, rec.MACs, rec.MemoryBytes)
	switch {
	case err != nil, adopts && !hasOwnSettings(have, want, g):
	case len(s.GetChanges()) > 0:
		rec.RecordHardwareChanges(want, have, s.GetChanges())
	default:
		rec.Applied = want
		rec.DataDisks = DataDisks(r.sp, &here)
	}

	inside := change.GuestSettings(r.sp, g)
	for _, c := range s.GetChanges() {
		name := c.GetSetting()
		switch parsed := setting.Parse(c); {
		case rec.GuestSettings == nil:
		case parsed.Is(setting.Packages) && rec.Packages != nil:
			rec.Packages = new(*rec.Packages)
			rec.Packages.Names = slices.Concat(rec.Packages.Names, strings.Fields(c.GetTo()))
		case parsed.IsAddress():
			rec.GuestSettings[name] = change.MarkPending(rec.GuestSettings[name])
		case parsed.IsInGuest():
			rec.GuestSettings[name] = inside[name]
		}
	}
}

// hasOwnSettings reports whether an adopted VM has all settings of the guest's own entry in the Spec. If so, a
// setting that later leaves the entry is removed from the VM, as from a VM that we created.
func hasOwnSettings(have, want *homelabv1.Hardware, g *spec.Guest) bool {
	return have != nil && !slices.ContainsFunc(change.Diff(change.Target(want, have, nil), have), func(c *homelabv1.Change) bool {
		return g.SetsKey(setting.Parse(c).Key.TopLevel())
	})
}
