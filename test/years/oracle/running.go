package oracle

import "slices"

// excuse is an exception that applies to a guest.
type excuse struct {
	Exception
	isHeld bool // it outlasts a start of the guest
}

// Excuse lets a guest be off until its next start.
func (o *Oracle) Excuse(name string, e Exception) {
	g := o.guests[name]
	g.excuses = append(g.excuses, excuse{Exception: e})
}

// HoldExcuse lets a guest be off, even after a start, until release is called and the guest runs.
func (o *Oracle) HoldExcuse(name string, e Exception) (release func()) {
	g := o.guests[name]
	held := excuse{Exception: e, isHeld: true}
	g.excuses = append(g.excuses, held)
	return func() { g.excuses[slices.Index(g.excuses, held)].isHeld = false }
}

// EndExcuse says that an exception no longer applies to a guest.
func (o *Oracle) EndExcuse(name string, e Exception) {
	g := o.guests[name]
	g.excuses = slices.DeleteFunc(g.excuses, func(other excuse) bool { return other.Exception == e })
}

// SeeRunning says that a guest runs with its latest write, which ends its excuses.
func (o *Oracle) SeeRunning(name string) {
	g := o.guests[name]
	g.excuses = slices.DeleteFunc(g.excuses, func(e excuse) bool { return !e.isHeld })
}

// SeeOff judges a guest that is off, although the time of a promise has passed.
func (o *Oracle) SeeOff(name string, p Promise) {
	if p == ComesBack || len(o.guests[name].excuses) == 0 {
		o.reportf(p, "%s does not run", name)
	}
}

// StopVoters judges a command that has stopped some healthy etcd members. FewServers is its exception.
func (o *Oracle) StopVoters(voters, healthyBefore, stopped int) {
	hadQuorum := 2*healthyBefore > voters
	hasQuorum := 2*(healthyBefore-stopped) > voters
	if voters > 2 && hadQuorum && !hasQuorum {
		o.reportf(Quorum, "%d of %d healthy etcd members are stopped, in a cluster of %d", stopped, healthyBefore, voters)
	}
}

// ChangeOnQuietDay judges a change that homelab has made although nothing has happened.
func (o *Oracle) ChangeOnQuietDay(what string) {
	o.reportf(QuietDays, "homelab changes something on a quiet day: %s", what)
}
