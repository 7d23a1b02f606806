package specs

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// defaultAmong returns the Spec with the id, or else the oldest, or nil. A destroyed one counts only if all are destroyed.
func defaultAmong(all []*Spec, id store.SpecID) *Spec {
	all = xslices.Without(all, func(one *Spec) bool { return one.SetAside || one.Temporary() })
	if live := withoutDestroyed(all); len(live) > 0 {
		all = live
	}
	if len(all) == 0 {
		return nil
	}
	return all[max(0, slices.IndexFunc(all, func(one *Spec) bool { return one.ID == id }))]
}

func withoutDestroyed(all []*Spec) []*Spec {
	return xslices.Without(all, func(one *Spec) bool { return one.Destroyed })
}

// CheckDefaultUnchanged refuses a user's command that would mean the default, if that is not as the user has left it. That
// includes a fleet with one Spec, because somebody else may have destroyed the one that the user means.
func (s *Set) CheckDefaultUnchanged(user string) error {
	left, hasApplied := s.stored.LeftBy[user]
	moved := left != s.Default.ID
	if !hasApplied {
		moved = s.stored.MovedBy != "" && len(withoutDestroyed(s.Permanent())) > 1
	}
	if !moved || s.Default.Complete == nil {
		return nil
	}

	var flags []string
	for _, one := range s.Permanent() {
		flags = append(flags, "--spec "+one.Name)
	}
	return errdefs.Errorf(errdefs.ErrRefused, "nothing was done: %s has made %s the default Spec\n  to select a Spec, add %s\n  %v",
		cmp.Or(s.stored.MovedBy, "somebody else"), s.Default.Name, strings.Join(flags, " or "),
		remediation.Apply.To("or, to make a Spec your default", "-f", "FILE"))
}

// DefaultSetBy returns the record of the default once a user has made it the Spec with the id.
func (s *Set) DefaultSetBy(user string, id store.SpecID) store.Default {
	d := store.Default{ID: id, MovedBy: s.stored.MovedBy, LeftBy: map[string]store.SpecID{}}
	maps.Copy(d.LeftBy, s.stored.LeftBy)
	d.LeftBy[user] = id
	if s.Default.IsStored() && s.Default.ID != id {
		d.MovedBy = user
	}
	return d
}

// DefaultWithout returns the record of the default once a user has destroyed a Spec. A user that meant another Spec
// still does.
func (s *Set) DefaultWithout(user string, destroyed *Spec) store.Default {
	rest := slices.DeleteFunc(withoutDestroyed(s.All), func(one *Spec) bool { return one == destroyed })
	d := s.DefaultSetBy(user, cmp.Or(defaultAmong(rest, s.Default.ID), s.Default).ID)
	d.ID = s.Default.ID // see awaitsRebuild
	if left, hasApplied := s.stored.LeftBy[user]; !hasApplied || left != destroyed.ID {
		d.LeftBy = s.stored.LeftBy
	}
	return d
}

// awaitsRebuild reports whether a Spec was destroyed as the default, and no other file was applied since. It is not forgotten.
func (s *Set) awaitsRebuild(one *Spec) bool { return one.Destroyed && one.ID == s.stored.ID }

// TakesDefault reports whether any apply makes the own Spec the default, also one with --spec.
func (sc Scope) TakesDefault() bool {
	noneLives := !sc.Default.IsStored() || sc.Default.Destroyed
	return !sc.Own.Temporary() && (noneLives || sc.awaitsRebuild(sc.Own))
}
