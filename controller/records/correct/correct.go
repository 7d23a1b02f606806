// Package correct makes the records of guests agree with what was seen. A record may be missing, come from an older
// backup, or lag because the result of a step was lost. The package is pure. It stands beside package records because it
// needs the planner's assessment, which reads the records.
//
// FromMarks comes first. The caller then probes the guests that it has found, and calls FromProbes.
package correct

import (
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// Result says what FromMarks has corrected.
type Result struct {
	// Guests names the corrected records that are to be stored.
	Guests []string
	// FormerNames are the names whose stored records belong to a VM with another name by now.
	FormerNames []string
	// HostsToProbe has the hosts on which a corrected guest runs.
	HostsToProbe map[string]bool
}

// FromMarks corrects want.Guests, in place, from the VMs with our verified mark. It skips the guests of other Specs.
func FromMarks(want assess.Desired, seen assess.Observed, now time.Time) Result {
	c := &markCorrector{want: want, seen: seen, marked: markedVMs(want, seen), HostsToProbe: map[string]bool{}}
	c.correctNames()
	st := assess.Of(want, seen, now)
	c.correctSpecGuests(st)
	c.recordPlaceholders(st.Placeholders())
	c.correctDroppedGuests(st.Fleet)
	return c.Result
}

// Writes returns the writes that store the corrected records of guests, and delete the records under their former names.
func Writes(guests map[string]records.Guest, corrected, formerNames []string) (all []records.Write) {
	for _, name := range corrected {
		if rec := guests[name]; rec.UUID != "" {
			all = append(all, records.Put(rec))
		} else { // only the guest's placeholder VM was found
			all = append(all, records.Update(name, func(stored *records.Guest) {
				rec.Generation = stored.Generation
				*stored = rec
			}))
		}
	}
	for _, name := range formerNames {
		all = append(all, records.Delete(name))
	}
	return all
}

// markCorrector holds the state of one call of FromMarks.
type markCorrector struct {
	Result
	want   assess.Desired
	seen   assess.Observed
	marked []records.MarkedVM
}

// markedVMs returns our VMs on the Spec's hosts that answer. The VMs of an old observation may be gone.
func markedVMs(want assess.Desired, seen assess.Observed) (all []records.MarkedVM) {
	for _, host := range want.Spec.HostNames() {
		for _, vm := range currentObservation(seen.Hosts[host]).GetVms() {
			m, err := mark.Parse(vm.GetMark())
			if err != nil || mark.IsRetired(vm.GetMark()) {
				continue
			}
			if owner := want.VerifyMark(vm, m.Guest); owner.Ours {
				all = append(all, records.MarkedVM{Fleet: want.Fleet, Guest: m.Guest, Host: host, VM: vm, Generation: owner.Generation})
			}
		}
	}
	return all
}

// currentObservation returns a host's observation if that is current, and otherwise nil.
func currentObservation(h inventory.Observed) *homelabv1.Observation {
	if !h.Answers() {
		return nil
	}
	return h.Observation
}

func (c *markCorrector) setRecord(rec records.Guest) {
	c.want.Guests[rec.Name] = rec
	c.Guests = append(c.Guests, rec.Name)
}

// recoveredRecord returns the record of a VM that no record describes.
func (c *markCorrector) recoveredRecord(f records.MarkedVM) records.Guest {
	rec := f.Record(c.want.Spec, c.want.Guests[f.Guest])
	rec.Stale = true
	return rec
}

// isVMGone reports whether the host of a record shows that it has no such VM.
func (c *markCorrector) isVMGone(rec records.Guest) bool {
	o := currentObservation(c.seen.Hosts[rec.Host])
	return fact.IsYes(o.GetVmsKnown()) && rec.VMIn(o) == nil
}

// correctNames moves records to the name in the mark of their VM. The names differ if a rename was interrupted, or if
// the records or the VM are from before a rename. The record stays under a name of the Spec as well, so that the
// planner creates no second VM for it.
func (c *markCorrector) correctNames() {
	type vmKey struct {
		vmid int32
		uuid string
	}
	marked := make(map[vmKey]records.MarkedVM, len(c.marked))
	guests := c.want.Guests
	for _, f := range c.marked {
		marked[vmKey{f.VM.GetVmid(), f.VM.GetUuid()}] = f
	}

	for _, old := range slices.Sorted(maps.Keys(guests)) {
		rec := guests[old]
		f := marked[vmKey{rec.VMID, rec.UUID}]
		if f.Guest == "" || f.Guest == old || c.want.GuestsOfOtherSpecs[old] {
			continue
		}

		namesake := guests[f.Guest]
		free := namesake.UUID == "" || (namesake.Stale && c.isVMGone(namesake))
		if free && rec.Generation <= f.Generation {
			c.setRecord(rec.WithName(f.Guest))
		}
		if c.want.Spec.Guests[old] == nil {
			delete(guests, old)
			c.FormerNames = append(c.FormerNames, old)
		}
	}
}

// correctSpecGuests corrects the records of the Spec's guests: one may be missing, or name another VM or host.
func (c *markCorrector) correctSpecGuests(st *assess.State) {
	for _, g := range st.Guests {
		if g.VM == nil {
			continue
		}

		rec := c.want.Guests[g.Name]
		generation := g.Owner.Generation
		switch {
		case rec.UUID != "" && rec.Generation > generation:
			continue // the VM is an older copy, or its replacement is about to be created
		case rec.UUID != g.VM.GetUuid() || rec.Generation < generation:
			rec = c.recoveredRecord(records.MarkedVM{Fleet: c.want.Fleet, Guest: g.Name, Host: g.Want.Host, VM: g.VM, Generation: generation})
		case rec.VMID != g.VMID:
			// The VM was taken back after this record was written, or was restored under its former VMID.
			rec.Renumber(g.VMID, rec.VMID)
			rec.Host = g.Want.Host
		case rec.Host != g.Want.Host:
			// Proxmox moved the VM, and the Spec agrees or a repair starts the VM there.
			rec.MovedFrom = rec.Host
			rec.Host = g.Want.Host
		case !slices.Contains(c.Guests, g.Name): // correctNames has not moved it
			continue
		}

		rec.Name = g.Name
		c.setRecord(rec)
		if g.VM.GetPower() == homelabv1.Power_POWER_RUNNING {
			c.HostsToProbe[rec.Host] = true
		}
	}
}

// recordPlaceholders adds the placeholder VMs to the records of their guests. If the guest has no record and is not in the Spec, its
// placeholder VM is not stored.
func (c *markCorrector) recordPlaceholders(all []assess.PlaceholderVM) {
	for _, h := range all {
		rec, known := c.want.Guests[h.Guest]
		remembered := func(o assess.PlaceholderVM) bool {
			return o.Guest == h.Guest && o.VM.GetVmid() == rec.Placeholder.VMID && o.VM.GetUuid() == rec.Placeholder.UUID
		}
		if slices.ContainsFunc(all, remembered) || (known && rec.Host != h.Host) || c.want.GuestsOfOtherSpecs[h.Guest] {
			continue
		}

		rec.Name = h.Guest
		rec.Host = h.Host
		owner := c.want.VerifyMark(h.VM, assess.PlaceholderName(h.Guest))
		rec.Placeholder = records.PlaceholderVM{VMID: h.VM.GetVmid(), UUID: h.VM.GetUuid(), Generation: owner.Generation}
		c.want.Guests[h.Guest] = rec
		if known || c.want.Spec.Guests[h.Guest] != nil {
			c.setRecord(rec)
		}
	}
}

// correctDroppedGuests corrects the records of the guests that are not in the Spec. A guest needs the record of its VM to be removed.
func (c *markCorrector) correctDroppedGuests(fleet *inventory.Fleet) {
	isDropped := func(name string) bool {
		return c.want.Spec.Guests[name] == nil && !c.want.GuestsOfOtherSpecs[name] && !assess.IsAuxiliaryVM(name)
	}

	for _, f := range c.marked {
		old := c.want.Guests[f.Guest]
		outdated := old.Stale && len(fleet.Ours[f.Guest]) == 1 && old.Generation <= f.Generation
		switch sameVM := old.UUID == f.VM.GetUuid() && old.Generation == f.Generation; {
		case !isDropped(f.Guest):
		case old.UUID == "", outdated && !sameVM:
			c.setRecord(c.recoveredRecord(f))
		case outdated && old.Host != f.Host:
			old.MovedFrom = old.Host
			old.Host = f.Host
			c.setRecord(old)
		}
	}

	for name, rec := range c.want.Guests {
		vanished := rec.Stale && rec.UUID != "" && len(fleet.Unseen)+len(fleet.Ours[name]) == 0 && c.isVMGone(rec)
		hasLeftSpec := isDropped(name) && !slices.Contains(c.want.Unclaimed, name)
		if vanished && hasLeftSpec && rec.Lifecycle().VM != records.VMDeleted { // it was deleted after the backup
			rec.Deleted = true
			c.setRecord(rec)
		}
	}
}
