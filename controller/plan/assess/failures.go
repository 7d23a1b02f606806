package assess

import (
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// Failures counts the unhealthy guests and unreachable hosts, for the safety limit. Guests and hosts that are off
// on purpose do not count.
type Failures struct {
	Unhealthy   []string // the unhealthy guests, sorted, of Guests in all
	Guests      int
	Unreachable []string // the hosts that do not answer, of Hosts in all
	Hosts       int
}

func countFailures(st *State) (f Failures) {
	for _, g := range st.Guests {
		if !g.HostInService() {
			continue
		}
		if offOnPurpose := g.Host.Drained || g.Want.IsStandby() || g.Record.Lifecycle().Stop.IsRecorded(); offOnPurpose {
			continue
		}
		f.Guests++
		if hasFailed(g) {
			f.Unhealthy = append(f.Unhealthy, g.Name)
		}
	}

	for _, h := range st.Fleet.SortedHosts {
		if !h.InService() || h.Drained {
			continue
		}
		f.Hosts++
		if h.Obs == nil {
			f.Unreachable = append(f.Unreachable, h.Name)
		}
	}
	return f
}

func unhealthyNodes(st *State) []*Guest {
	return xslices.Without(st.Guests, func(g *Guest) bool {
		counts := g.Want.IsK3sNode() && g.Record.Lifecycle().InCluster() && g.HostInService()
		return !counts || g.Condition.Health == Healthy
	})
}

// hasFailed reports whether a guest shows a fault now, or showed one when it was last observed. A guest that
// was healthy before its host became unreachable does not count, because the host does.
func hasFailed(g *Guest) bool {
	switch c := g.Condition; c.Health {
	case Unhealthy:
		return isFault(g, c.Signal)
	case Unknown, Booting:
		if c.Health == Booting && (g.Probe != nil || g.VM == nil) {
			return false
		}
		return g.Situation != Absent && slices.ContainsFunc(g.History, func(s Symptom) bool { return isFault(g, s.Signal) })
	case Healthy, Standby:
	}
	return false
}

// isFault reports whether a signal counts as a failure. An adopted VM that was never reachable has not failed.
func isFault(g *Guest, s Signal) bool {
	neverReached := s == SignalUnreachable && !g.everAnswered()
	noAccess := g.Record.Generation == 0 && (s == SignalSSHRefused || neverReached)
	return slices.Contains(allSignals, s) && !noAccess
}

// everAnswered reports whether the guest was ever seen booted. While its VM cannot be seen, the history is that of its last VM.
func (g *Guest) everAnswered() bool {
	if g.VM == nil {
		return slices.ContainsFunc(g.History, func(s Symptom) bool { return s.Signal == SignalHealthy })
	}
	return g.wasHealthyAfter(time.Time{})
}

// MaxAttempts is how often a repair is tried before a person must decide.
const MaxAttempts = 3

// Attempts counts the repairs with one action since the guest was last healthy.
func (g *Guest) Attempts(do homelabv1.Action) (n int) {
	for _, a := range g.Record.Attempts {
		if a.Action == do {
			n++
		}
	}
	return n
}

// HasStartWorked reports whether the guest has kept running for twice the time in which a repair must succeed. That ends the count of its
// starts, because no node can become healthy while its cluster is down.
func (st *State) HasStartWorked(g *Guest) bool {
	if g.Situation != Booted || g.Attempts(homelabv1.Action_ACTION_START) == 0 {
		return false
	}
	return st.Now.Sub(g.lastStart(st.Now)) > 2*(g.bootTimeout()+g.Want.Timeouts.Join)
}

// CheckRepairSuspended returns why a guest is no longer repaired automatically.
func CheckRepairSuspended(g *Guest) blocker.Reason {
	return checkAttempts(g).WithPrefix("repair is suspended: ")
}

func checkAttempts(g *Guest) blocker.Reason {
	n := FailedRecreations(g)
	if n < MaxAttempts {
		return blocker.Reason{}
	}
	return blocker.Refused(fmt.Sprintf("the guest was recreated %d times and never became healthy", n)).With(remediation.ForRepairSuspended(g.Name)...)
}

// WhyRepairSuspended says why the repair of an unhealthy guest is suspended, or returns "".
func (g *Guest) WhyRepairSuspended() string {
	if g.Condition.Health != Unhealthy {
		return ""
	}
	return checkAttempts(g).Line()
}

// FailedRecreations counts the recreations in a row after which the guest never became healthy.
func FailedRecreations(g *Guest) int {
	if g.Record.Generation <= 1 || !g.Record.ReadyAt.IsZero() || g.Record.Began.IsZero() {
		return 0
	}
	return g.Record.Failures + 1
}
