package specs

import (
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Usage says what exists under the names of guests.
type Usage struct {
	Guests map[string]records.Guest
	// Retained returns the guests whose disks were last seen in VMs of their own. Such a guest may have no record.
	Retained func() map[string]RetainedDisks
}

// RetainedDisks describes the disks that are retained for a guest.
type RetainedDisks struct {
	DataDisks bool
	// Until is when the last of its old system disks may be freed.
	Until time.Time
}

// inUse reports whether a guest may have a VM or data disks.
func (u Usage) inUse(guest string) bool {
	rec, recorded := u.Guests[guest]
	hasVM := recorded && rec.Lifecycle().VM != records.VMDeleted
	return hasVM || rec.Placeholder.VMID != 0 || u.Retained()[guest].DataDisks
}

// isKnown reports whether anything at all is left of a guest.
func (u Usage) isKnown(guest string) bool {
	_, recorded := u.Guests[guest]
	_, retained := u.Retained()[guest]
	return recorded || retained
}

func (u Usage) guestNames() []string {
	return slices.AppendSeq(slices.Collect(maps.Keys(u.Guests)), maps.Keys(u.Retained()))
}

// Scope is the Specs of a fleet as a request for one of them sees them.
type Scope struct {
	*Set
	// Own is the stored version of the request's Spec, or a new one.
	Own *Spec
	Use Usage
}

// ScopeOf returns the scope of a request for sp, which may be nil for the default Spec.
func (s *Set) ScopeOf(sp *spec.Spec, use Usage) Scope {
	return Scope{s, s.StoredVersionOf(sp, use), use}
}

// unrecordedOwner returns the Spec to which the guests without an owner count. A Spec from an earlier release owns all of
// them, because that release recorded only the guests of other Specs.
func (s *Set) unrecordedOwner() *Spec {
	if i := slices.IndexFunc(s.All, func(one *Spec) bool { return one.IsStored() && !one.RecordsDropped }); i >= 0 {
		return s.All[i]
	}
	return nil
}

// ownerOf is Owner, with the guests that an earlier release did not record.
func (s *Set) ownerOf(guest string) *Spec {
	if owner := s.owners[guest]; owner != nil {
		return owner
	}
	return s.unrecordedOwner()
}

// guestsOf returns the names that a Spec owns.
func (s *Set) guestsOf(one *Spec, use Usage) []string {
	names := one.Guests()
	if one == s.unrecordedOwner() {
		names = append(names, use.guestNames()...)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(guest string) bool { return s.ownerOf(guest) != one })
}

// HasResources reports whether a Spec may have a VM or data disks.
func (s *Set) HasResources(one *Spec, use Usage) bool {
	return slices.ContainsFunc(s.guestsOf(one, use), use.inUse)
}

// SupersededSpecs returns the other Specs that have nothing left, and whose guests' names sp takes. They end when sp is stored.
func (sc Scope) SupersededSpecs(sp *spec.Spec) (all []*Spec) {
	for _, one := range sc.All {
		takes := func(guest string) bool { return sp.Guests[guest] != nil }
		if one != sc.Own && slices.ContainsFunc(one.listedGuests(), takes) && !sc.HasResources(one, sc.Use) {
			all = append(all, one)
		}
	}
	return all
}

// Others returns the Specs that stay beside sp.
func (sc Scope) Others(sp *spec.Spec) []*Spec {
	if sc.Set == nil {
		return nil
	}
	gone := append(sc.SupersededSpecs(sp), sc.Own)
	return xslices.Without(sc.All, func(one *Spec) bool { return slices.Contains(gone, one) })
}

// GuestsOfOtherSpecs returns the guests that a request for sp must leave alone. A guest without an owner is among them, unless sp is the
// default, and the request does not sweep: it deletes nothing that it does not name.
func (sc Scope) GuestsOfOtherSpecs(sp *spec.Spec, sweeps bool) map[string]bool {
	if sc.Set == nil {
		return nil
	}
	keepsStrays := sc.Own == sc.Default && !sweeps
	if keepsStrays && !slices.ContainsFunc(sc.All, func(one *Spec) bool { return one != sc.Own }) {
		return nil
	}

	others := map[string]bool{}
	for _, guest := range slices.AppendSeq(sc.Use.guestNames(), maps.Keys(sc.owners)) {
		if owner := sc.ownerOf(guest); owner != sc.Own && (owner != nil || !keepsStrays) {
			others[guest] = true
		}
	}

	for name, g := range sp.Guests {
		delete(others, name)
		if sc.ownerOf(g.Was) == nil {
			delete(others, g.Was)
		}
	}
	return others
}

// OwnerlessGuests returns those of the guests that no Spec owns, sorted.
func (sc Scope) OwnerlessGuests(guests map[string]bool) []string {
	if sc.Set == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(guests)), func(guest string) bool { return sc.ownerOf(guest) != nil })
}

// IsOwnedByOtherSpec reports whether a guest is recorded as that of another Spec.
func (sc Scope) IsOwnedByOtherSpec(guest string) bool {
	return sc.Set != nil && sc.owners[guest] != nil && sc.owners[guest] != sc.Own
}

// Record returns the record of the own Spec, with the guests that are still its own once its text is that of sp. The guests
// that have left its file must stay its own, or the teardown of another Spec would destroy their disks.
func (sc Scope) Record(sp *spec.Spec, now time.Time) store.Spec {
	record := sc.Own.Spec
	record.DroppedGuests = sc.droppedGuests(sc.Own, sp)
	record.RecordsDropped = true
	if !sc.Own.IsStored() {
		record.Since = now
	}
	return record
}

func (sc Scope) droppedGuests(one *Spec, sp *spec.Spec) []string {
	return slices.DeleteFunc(sc.guestsOf(one, sc.Use), func(guest string) bool { return sp.Guests[guest] != nil || !sc.Use.isKnown(guest) })
}

// RecordsAfterRelease returns the records of the other Specs without the guests that sp takes from them. Such a guest has left
// its Spec, and has neither a VM nor data disks.
func (sc Scope) RecordsAfterRelease(sp *spec.Spec) (all []store.Spec) {
	takes := func(guest string) bool { return sp.Guests[guest] != nil }
	for _, one := range sc.Others(sp) {
		if one.IsStored() && slices.ContainsFunc(one.DroppedGuests, takes) {
			record := one.Spec
			record.DroppedGuests = xslices.Without(one.DroppedGuests, takes)
			all = append(all, record)
		}
	}
	return all
}

// OwnersToRecord returns the record of a Spec from an earlier release, with the guests that have left it. It must be stored
// before the record of a guest that was found by its mark, or that Spec would own it. ok is false if there is no such Spec.
func (sc Scope) OwnersToRecord() (record store.Spec, ok bool) {
	one := sc.unrecordedOwner()
	if one == nil || one.Written == nil {
		return store.Spec{}, false
	}
	record = one.Spec
	record.DroppedGuests = sc.droppedGuests(one, one.Written)
	record.RecordsDropped = true
	return record, true
}

// HasNothingLeft reports whether no guest of a Spec has a VM, or a disk that somebody could want back.
func (sc Scope) HasNothingLeft(one *Spec, now time.Time) bool {
	return !slices.ContainsFunc(sc.guestsOf(one, sc.Use), func(guest string) bool {
		return sc.Use.inUse(guest) || sc.Use.Retained()[guest].Until.After(now)
	})
}

// EndedSpecs returns the Specs that can be forgotten: they were destroyed or set aside, are not the default, and have nothing
// left that somebody could want back.
func (sc Scope) EndedSpecs(now time.Time) (all []*Spec) {
	for _, one := range sc.All {
		over := (one.Destroyed && !one.Temporary() && !sc.awaitsRebuild(one)) || one.SetAside
		if one != sc.Default && over && sc.HasNothingLeft(one, now) {
			all = append(all, one)
		}
	}
	return all
}
