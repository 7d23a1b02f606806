package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// HasDeadOwner reports whether the request that has taken a guest out of service has ended.
func (st *State) HasDeadOwner(g *Guest) bool {
	owner := g.Record.Outage.Owner
	isClaimed := slices.ContainsFunc(st.Desired.Claims, func(c records.GuestClaim) bool { return c.Guest == g.Name && !c.Routine })
	return owner != "" && !slices.Contains(st.Desired.OpenRequests, owner) && !isClaimed
}

// OwesReturn reports whether the outage of a guest is still to be undone, as far as its record, its Spec and its VM show.
func (st *State) OwesReturn(g *Guest) bool {
	switch {
	case g.Want.IsStandby(), g.Host == nil, g.Lost != nil, st.Desired.DiscardedFor != "":
		return false
	case g.Host.Drained: // the end of the drain starts the guest
		return false
	case g.Record.Outage.MayLackDisks && len(g.Disks().InPlaceholder()) > 0:
		return false
	case g.Situation == Absent:
		return st.HasRetiredOriginal(g)
	case g.Situation == Stopped:
		return g.isOffSinceOutage() && g.Attempts(homelabv1.Action_ACTION_START) < MaxAttempts
	}
	return true
}

// isOffSinceOutage reports whether a request has stopped the guest's VM, and the VM has not run since. A start that has failed does not count.
func (g *Guest) isOffSinceOutage() bool {
	stoppedAt := g.Record.Outage.StoppedAt
	start, wasStarted := parse.ReadUPID(g.VM.GetLastStart())
	hasRun := wasStarted && start.Start.After(stoppedAt) && g.Record.StartFailure == ""
	return !stoppedAt.IsZero() && !hasRun
}

// IsInOpenMove reports whether a guest is stopped for a move whose request continues.
func (st *State) IsInOpenMove(g *Guest) bool {
	return g.SpecEntry != nil && g.Record.IsStoppedForMove() && slices.Contains(st.Desired.OpenRequests, g.Record.Outage.Owner)
}
