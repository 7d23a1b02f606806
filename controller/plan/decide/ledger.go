package decide

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// ledger collects the decisions and notes of one plan, and answers questions about them.
type ledger struct {
	result      Result
	policy      policy
	checkSafety func(*Decision) blocker.Reason // admitOutage
	// guests and servers are those of the State, as the decisions so far leave them.
	guests, servers []*assess.Guest

	hosts   map[string]*inventory.Host
	byGuest map[string][]*Decision // an index, without which a plan takes quadratic time
	shared  map[string]*Decision   // fetches, templates and their rollbacks, which several guests may need
	demoted string                 // a voter that the plan recreates as something else

	deletedVoters []*Decision // the deletions of an apply that take a voter out of etcd
	stuckVoter    string      // a dead voter whose deletion is blocked
}

func newLedger(st *assess.State) *ledger {
	l := &ledger{
		policy: policyOf(st.Desired), guests: slices.Clone(st.Guests), servers: slices.Clone(st.Servers),
		hosts: st.Fleet.Hosts, byGuest: map[string][]*Decision{}, shared: map[string]*Decision{},
	}
	for _, g := range st.Guests {
		switch {
		case g.Target == nil:
		case l.policy.omits(SpecChanged):
			l.replaceGuest(assess.MovingTo(g, nil))
		case st.Desired.Operation == nil && awaitsRejoin(st, g):
			l.note(g, explainPendingRejoin("the move to "+g.Target.Name))
			l.replaceGuest(assess.MovingTo(g, nil))
		}
	}
	return l
}

// add passes a decision through the policy, and records it unless the policy omits it. The rule that made the
// decision may complete it through the returned pointer, but must not change its Kind or Blocked.
func (l *ledger) add(d Decision) *Decision { return l.admit(&d) }

// admit is add for a decision that was prepared earlier.
func (l *ledger) admit(d *Decision) *Decision {
	if l.policy.omits(d.Cause) {
		return d
	}
	if reason := l.policy.checkPostponed(*d); reason.Blocks() {
		return l.block(d.Guest, d.Kind, reason)
	}
	switch reason := l.checkSafety(d); {
	case !reason.Blocks():
	case d.Guest == nil:
		l.noteHost(d.Host.Name, reason)
		return d
	default:
		return l.block(d.Guest, d.Kind, reason)
	}

	if d.Becomes != nil {
		l.replaceGuest(d.Becomes)
	}
	return l.record(d)
}

func (l *ledger) record(d *Decision) *Decision {
	l.result.Decisions = append(l.result.Decisions, d)
	if d.Guest != nil {
		l.byGuest[d.Guest.Name] = append(l.byGuest[d.Guest.Name], d)
	}
	return d
}

// replaceGuest puts next in the place of the guest with its name. A linear search would make a plan quadratic.
func (l *ledger) replaceGuest(next *assess.Guest) {
	for _, list := range [][]*assess.Guest{l.guests, l.servers} {
		if i, ok := slices.BinarySearchFunc(list, next.Name, func(g *assess.Guest, name string) int { return cmp.Compare(g.Name, name) }); ok {
			list[i] = next
		}
	}
}

// block records that something does not happen to a guest, with a note that says why.
func (l *ledger) block(g *assess.Guest, kind Kind, reason blocker.Reason) *Decision {
	l.noteOn(g.Name, g.Want.Host, reason)
	return l.record(&Decision{Guest: g, Kind: kind, Blocked: reason})
}

// skip leaves a guest alone without a note.
func (l *ledger) skip(g *assess.Guest) {
	l.record(&Decision{Guest: g, Blocked: blocker.Info("not part of this plan")})
}

// requireConfirmation makes a person type a name before the plan runs.
func (l *ledger) requireConfirmation(name string) { l.result.ByName = append(l.result.ByName, name) }

// noteOn adds a note about a guest, a host, or both.
func (l *ledger) noteOn(guest, host string, reason blocker.Reason) {
	n := reason.Note(guest, host)
	if h := l.hosts[host]; reason.Kind == homelabv1.NoteKind_NOTE_KIND_SKIPPED && h != nil && h.Obs == nil {
		n.Cause = homelabv1.Cause_CAUSE_HOST_SILENT
	}
	if l.policy.showsNotesFor(guest) {
		l.result.Notes = append(l.result.Notes, n)
	}
}

func (l *ledger) note(g *assess.Guest, reason blocker.Reason) { l.noteOn(g.Name, g.Host.Name, reason) }

func (l *ledger) noteHost(host string, reason blocker.Reason) { l.noteOn("", host, reason) }

func (l *ledger) noteFleet(reason blocker.Reason) { l.noteOn("", "", reason) }

// lastDecision returns the guest's latest decision that is not blocked and that matches, or nil.
func (l *ledger) lastDecision(g *assess.Guest, match func(*Decision) bool) *Decision {
	for _, d := range slices.Backward(l.byGuest[g.Name]) {
		if !d.Blocked.Blocks() && match(d) {
			return d
		}
	}
	return nil
}

// actsOn reports whether the plan does anything with the guest.
func (l *ledger) actsOn(g *assess.Guest) bool {
	return l.lastDecision(g, func(*Decision) bool { return true }) != nil
}

// has reports whether the plan has a decision of one of the kinds for the guest.
func (l *ledger) has(g *assess.Guest, kinds ...Kind) bool {
	return l.lastDecision(g, func(d *Decision) bool { return slices.Contains(kinds, d.Kind) }) != nil
}

// startsGuest reports whether the plan starts, resumes or resets the guest, or migrates it while it runs.
func (l *ledger) startsGuest(g *assess.Guest) bool {
	return l.lastDecision(g, func(d *Decision) bool { return d.Starts }) != nil
}

// revives reports whether the plan starts the VM that has the guest's k3s, rather than a new one.
func (l *ledger) revives(g *assess.Guest) bool {
	return g.VM != nil && l.startsGuest(g) && !l.has(g, Recreate)
}

func (l *ledger) boots(g *assess.Guest) bool {
	return l.lastDecision(g, func(d *Decision) bool { return d.Boots }) != nil
}

func (l *ledger) joins(g *assess.Guest) bool { return l.lastDecision(g, (*Decision).Joins) != nil }

// endsWithJoin reports whether the guest's latest decision is its join, apart from the labels that follow a join.
func (l *ledger) endsWithJoin(g *assess.Guest) bool {
	d := l.lastDecision(g, func(d *Decision) bool { return d.Kind != Label })
	return d != nil && d.Joins()
}

// updatesK3s reports whether the plan restarts the guest's k3s with the Spec's version and settings.
func (l *ledger) updatesK3s(g *assess.Guest) bool {
	return l.lastDecision(g, func(d *Decision) bool { return d.Restarting != nil && d.Restarting.K3s != "" }) != nil
}

// freesPlaceholder reports whether the plan destroys a placeholder VM that belongs to no guest of the Spec.
func (l *ledger) freesPlaceholder(placeholder *homelabv1.VirtualMachine) bool {
	return slices.ContainsFunc(l.result.Decisions, func(d *Decision) bool { return d.Kind == FreePlaceholder && d.PlaceholderVM.VM == placeholder })
}

// renamesPlaceholder reports whether the plan gives a placeholder VM its guest's new name.
func (l *ledger) renamesPlaceholder(placeholder *homelabv1.VirtualMachine) bool {
	return slices.ContainsFunc(l.result.Decisions, func(d *Decision) bool {
		return d.Renaming != nil && slices.ContainsFunc(d.Renaming.Placeholders, func(at inventory.Place) bool { return at.VM == placeholder })
	})
}

// isBlocked reports whether any decision for the guest is blocked.
func (l *ledger) isBlocked(g *assess.Guest) bool {
	return slices.ContainsFunc(l.byGuest[g.Name], func(d *Decision) bool { return d.Blocked.Blocks() })
}

// isBlockedInPlace is isBlocked, but ignores a move that is refused. Such a guest goes on working where it is.
func (l *ledger) isBlockedInPlace(g *assess.Guest) bool {
	return slices.ContainsFunc(l.byGuest[g.Name], func(d *Decision) bool {
		return d.Blocked.Blocks() && (d.Kind != Migrate || d.Blocked.Kind != homelabv1.NoteKind_NOTE_KIND_REFUSED)
	})
}

// blockReason returns why a decision of that kind is blocked for the guest, or the zero Reason.
func (l *ledger) blockReason(g *assess.Guest, kind Kind) blocker.Reason {
	for _, d := range l.byGuest[g.Name] {
		if d.Kind == kind && d.Blocked.Blocks() {
			return d.Blocked
		}
	}
	return blocker.Reason{}
}

// isIdle reports whether the plan does nothing so far.
func (l *ledger) isIdle() bool {
	return !slices.ContainsFunc(l.result.Decisions, func(d *Decision) bool { return !d.Blocked.Blocks() })
}

// policy holds decisions back. The ledger applies it to every decision, and a rule may ask it beforehand.
type policy struct {
	// heal is true if the controller acts by itself. It then repairs unhealthy guests where they are and with
	// the settings that they have. Everything else waits for a person.
	heal bool
	// noRestart is the flag --no-restart.
	noRestart bool
	// only limits the plan to one guest, unless it is empty.
	only string
}

func policyOf(want assess.Desired) policy {
	return policy{heal: want.HealOnly, noRestart: want.NoRestart}
}

// omits reports whether decisions with that cause are dropped without a note.
func (pol policy) omits(c Cause) bool {
	if c == Cleanup {
		return pol.heal || pol.only != ""
	}
	return pol.heal && c == SpecChanged
}

// checkPostponed returns why a decision is left for a later apply. A repair is never postponed: its guest is down already.
func (pol policy) checkPostponed(d Decision) blocker.Reason {
	switch {
	case !pol.noRestart, d.Cause != SpecChanged && d.Cause != AddressChanged:
	case d.Disrupts == RestartsK3s:
		return blocker.Info("k3s needs a restart (postponed by --no-restart)")
	case d.Disrupts == StopsVM && d.Guest.NotStopped():
		return blocker.Info(d.Reason + " (postponed by --no-restart)")
	}
	return blocker.Reason{}
}

// showsNotesFor reports whether the plan includes notes about a guest. The empty name stands for hosts and the cluster.
func (pol policy) showsNotesFor(guest string) bool { return pol.only == "" || pol.only == guest }

// coversGuest reports whether an apply may decide anything for the guest.
func coversGuest(p *planner, g *assess.Guest) bool {
	return p.policy.showsNotesFor(g.Name) && (!p.policy.heal || needsHealing(p, g))
}

// needsHealing reports whether heal looks after a guest: it is unhealthy, no person wanted that, and it worked
// before, is needed for the quorum, or has a fault that calls for a repair.
func needsHealing(p *planner, g *assess.Guest) bool {
	switch health := g.Condition.Health; {
	case slices.Contains(p.Desired.Drained[p.Desired.HostInMaintenance].Guests, g.Name):
		return false // the update that stopped the guest starts and checks it
	case g.VM == nil, g.Situation == assess.Unfinished:
		// A guest that has no record of a recreation and no placeholder VM was destroyed on purpose, or never created.
		missing := g.Situation == assess.Absent || g.Situation == assess.HalfBuilt || g.Situation == assess.Unfinished
		disksWait := len(g.Placeholders) > 0 && !g.Record.Lifecycle().Stop.IsRecorded()
		return missing && g.Lost == nil && (g.Record.Recreating || disksWait)
	case health == assess.Healthy, health == assess.Standby, g.Restored(), g.VM.GetHibernated():
		return false
	case g.Record.Recreating:
		return true
	case g.Want.IsK3sNode() && !g.Record.Lifecycle().InCluster() && !g.Record.ReadyAt.IsZero():
		return false // a person ran hlctl k3s remove
	case g.Situation == assess.Stopped && wasStoppedByUser(p, g):
		return false
	case g.WasHealthy(), g.Blocked.Blocks(), g.Off() && g.HasClusterData() && p.ClusterExists && !p.Cluster.HasQuorum():
		return true
	}

	r := chooseRepair(p, g)
	repairs := r.kind != Nothing && r.kind != Start
	return r.blocked.Blocks() || repairs
}

// healsCordon reports whether heal lifts the cordon of a healthy guest, which it otherwise leaves alone. The Node itself must
// say that the cordon is ours: a record may be older than a person's cordon. A drained host allows no change.
func healsCordon(p *planner, g *assess.Guest) bool {
	leftBehind := g.Condition.Health == assess.Healthy && p.Node(g).GetOwnCordon()
	return p.policy.heal && leftBehind && !checkUsable(p, g).Blocks()
}

// wasStoppedByUser reports whether somebody stopped the guest with hlctl, or shut it down in Proxmox while its
// host kept running.
func wasStoppedByUser(p *planner, g *assess.Guest) bool {
	if stop := g.Record.Lifecycle().Stop; stop.IsRecorded() {
		return stop == records.KeptOff && !slices.Contains(p.Desired.Drained[g.Host.Name].Guests, g.Name)
	}
	return p.WasShutDownByUser(g)
}
