// Package specs knows the stored Specs of a fleet, and what each of them owns. Guest names are unique in a fleet, so a
// Spec owns the guests that it lists and those that have left it. Its automatically assigned values, cluster, images and
// unfinished goal are stored under its id.
//
// A guest that is known only from the mark on its VM has no owner, because the mark names no Spec. Any Spec may claim it.
// Until then it is shown with the default Spec, and is deleted only by its name.
package specs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// ErrNone is the error of a call that needs a Spec, before the first apply.
var ErrNone = errdefs.Errorf(errdefs.ErrNotFound, "no Spec was applied yet; %v", remediation.Apply.To("start with", "-f", "homelab.yaml"))

// Spec is one Spec of the fleet. Callers share it, and must not modify it.
type Spec struct {
	// Spec is the stored record. Only ID is set for a new Spec, and only ID and DroppedGuests for one that was set aside.
	store.Spec
	Name string
	// Written is the parsed text, and Complete also has the automatically assigned values. They are the same unless the Spec
	// is short. Complete is nil if the Spec is new, was set aside, or is too new for this program.
	Written, Complete *spec.Spec
	// SetAside is true if an earlier release kept only its name, its guests, and the Endpoint that its servers share.
	SetAside bool
	Endpoint string
	// Goals are its unfinished goals.
	Goals []*goal.Goal
	// FailedGoals block only update windows. The latest comes last.
	FailedGoals []goal.Goal
}

// IsStored reports whether the store has the Spec's text.
func (s *Spec) IsStored() bool { return len(s.Text) > 0 }

// Temporary reports whether it is the Spec of hlctl selftest. That is never the default, and is in no status and no backup.
func (s *Spec) Temporary() bool { return s.Name == spec.SelftestName }

// Guests returns the names that the Spec lists, and those that have left it.
func (s *Spec) Guests() []string { return slices.Concat(s.DroppedGuests, s.listedGuests()) }

// HasUnfinishedWork reports whether a goal or a restore has not ended.
func (s *Spec) HasUnfinishedWork() bool { return len(s.Goals) > 0 || s.DiscardedFor != "" }

// GoalIDs returns the IDs of the unfinished goals.
func (s *Spec) GoalIDs() (ids []string) {
	for _, g := range s.Goals {
		ids = append(ids, g.ID)
	}
	return ids
}

// Goal returns the unfinished goal with an ID, or nil.
func (s *Spec) Goal(id string) *goal.Goal {
	if i := slices.Index(s.GoalIDs(), id); i >= 0 {
		return s.Goals[i]
	}
	return nil
}

// RestoringSnapshot returns the snapshot of a restore that has not got past its first phase, or "". s may be nil.
func (s *Spec) RestoringSnapshot() string {
	if s == nil {
		return ""
	}
	for _, g := range s.Goals {
		if g.Operation.Is(assess.OpRestore) {
			return g.Operation.Snapshot.GetName()
		}
	}
	return s.DiscardedFor
}

// listedGuests returns the guests in the Spec's text, with their earlier names.
func (s *Spec) listedGuests() (names []string) {
	if s.Written == nil {
		return nil
	}
	for name, g := range s.Written.Guests {
		names = append(names, name)
		if g.Was != "" {
			names = append(names, g.Was)
		}
	}
	return names
}

func (s *Spec) listsGuest(guest string) bool {
	return s.Written != nil && s.Written.Guests[guest] != nil
}

// Set is the Specs of a fleet at one moment. Callers share it, and must not modify it.
type Set struct {
	// All has the oldest first. Those that were set aside follow, and then the temporary one.
	All []*Spec
	// Default is the Spec that commands mean if they name none. Before the first apply, it is an empty one that All lacks.
	Default *Spec

	owners map[string]*Spec // by guest
	stored store.Default
}

// NewSet returns the set of Specs.
func NewSet(all []*Spec, stored store.Default) *Set {
	s := &Set{All: slices.Clone(all), owners: map[string]*Spec{}, stored: stored}
	slices.SortFunc(s.All, func(a, b *Spec) int {
		return cmp.Or(compareBool(a.Temporary(), b.Temporary()), compareBool(a.SetAside, b.SetAside), a.Since.Compare(b.Since), cmp.Compare(a.ID, b.ID))
	})

	own := func(one *Spec, guests []string) {
		for _, guest := range guests {
			s.owners[guest] = one
		}
	}
	// Of several claims to a name, the later one here counts.
	for _, one := range s.All {
		own(one, one.listedGuests())
	}
	for _, one := range slices.Backward(s.All) {
		own(one, one.DroppedGuests)
	}
	for _, one := range s.All {
		own(one, slices.DeleteFunc(one.listedGuests(), func(guest string) bool { return !one.listsGuest(guest) }))
	}

	s.Default = cmp.Or(defaultAmong(s.All, stored.ID), &Spec{})
	return s
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// Managed returns the Specs that can be planned, the default first.
func (s *Set) Managed() (all []*Spec) {
	for _, one := range s.All {
		switch {
		case one.Complete == nil:
		case one == s.Default:
			all = slices.Insert(all, 0, one)
		default:
			all = append(all, one)
		}
	}
	return all
}

// Permanent is Managed without the temporary Spec.
func (s *Set) Permanent() []*Spec { return slices.DeleteFunc(s.Managed(), (*Spec).Temporary) }

// OnHost returns the Specs that use a host, the default first.
func (s *Set) OnHost(host string) []*Spec {
	return slices.DeleteFunc(s.Managed(), func(one *Spec) bool { return one.Complete.Hosts[host] == nil || !one.Complete.Hosts[host].Enabled })
}

// HasSeveral reports whether a command must say which Spec it means.
func (s *Set) HasSeveral() bool { return len(s.Permanent()) > 1 }

// Owner returns the Spec of a guest, or nil.
func (s *Set) Owner(guest string) *Spec { return s.owners[guest] }

// ByName returns the Spec with a name, or nil.
func (s *Set) ByName(name string) *Spec {
	if i := slices.IndexFunc(s.All, func(one *Spec) bool { return name != "" && one.Name == name }); i >= 0 {
		return s.All[i]
	}
	return nil
}

// Choose returns the Spec that a call means: the one with the name, or else the owner of the guests, or else the default.
// name may be empty. The result has no Complete before the first apply.
func (s *Set) Choose(name string, guests ...string) (*Spec, error) {
	chosen := s.ByName(name)
	by := ""
	if chosen == nil && name != "" {
		return nil, s.unknownSpecError(name)
	}

	for _, guest := range guests {
		switch owner := s.owners[guest]; {
		case owner == nil || owner == chosen:
		case chosen == nil:
			chosen = owner
			by = guest
		case by == "":
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s is a guest of Spec %s, not of %s; leave out --spec", guest, owner.Name, name)
		default:
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s is a guest of Spec %s, and %s of Spec %s; use one command for each Spec", by, chosen.Name, guest, owner.Name)
		}
	}

	if chosen != nil && chosen.SetAside {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "an earlier release set Spec %s aside, and did not keep its text\n  %v",
			chosen.Name, remediation.Apply.To("to manage it again, apply its file", "-f", "FILE"))
	}
	return cmp.Or(chosen, s.Default), nil
}

func (s *Set) unknownSpecError(name string) error {
	var names []string
	for _, one := range s.All {
		names = append(names, one.Name)
	}
	if len(names) == 0 {
		return ErrNone
	}
	return errdefs.Errorf(errdefs.ErrNotFound, "there is no Spec %s (there are %s); %v", name, strings.Join(names, ", "), remediation.Status.See())
}

// StoredVersionOf returns the Spec of which sp is a version, or a new Spec. That is the Spec with sp's name, or else the one
// in sp's key "was", or else the one whose guests sp has. CheckTakeover says whether that is allowed. A nil sp is the default.
func (s *Set) StoredVersionOf(sp *spec.Spec, use Usage) *Spec {
	if sp == nil {
		return s.Default
	}
	if known := cmp.Or(s.ByName(sp.Name), s.ByName(sp.Was)); known != nil {
		return known
	}
	if sp.Name == spec.SelftestName {
		return &Spec{ID: spec.SelftestName, Name: sp.Name}
	}
	if s.Default.Name == "" { // there is none, or this program cannot read it
		return s.Default
	}
	if taken := s.takenNames(sp, nil, use); len(taken) > 0 && !taken[0].owner.SetAside {
		return taken[0].owner
	}
	return &Spec{ID: s.freeID(sp.Name), Name: sp.Name}
}

// freeID returns the id of a new Spec. It depends only on the name, because an operation can store records before an
// apply stores the Spec.
func (s *Set) freeID(name string) store.SpecID {
	id := store.SpecID(name)
	for n := 2; slices.ContainsFunc(s.All, func(one *Spec) bool { return one.ID == id }); n++ {
		id = store.SpecID(fmt.Sprint(name, ".", n))
	}
	return id
}

// MayHeal reports whether heal may act on a Spec. One that came from a backup may be older than what its user wants.
// An unfinished goal stops heal, except for an update or a reboot that is only waiting.
func (s *Spec) MayHeal() bool {
	if s.Complete == nil || s.Complete.Heal != spec.HealAuto || s.Recovered || s.DiscardedFor != "" {
		return false
	}
	return !slices.ContainsFunc(s.Goals, func(g *goal.Goal) bool {
		return !g.RestoresVMs && (!g.IsMaintenance() || g.Obstacle == "")
	})
}

// HostInMaintenance returns the host that an unfinished update or reboot has reached, or "".
func (s *Spec) HostInMaintenance() string {
	for _, g := range s.Goals {
		if g.IsMaintenance() && g.Operation.Host != "" {
			return g.Operation.Host
		}
	}
	return ""
}
