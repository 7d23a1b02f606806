package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Quorum counts the cluster's voters without asking etcd. After a power cut the cluster answers nothing
// until enough servers run again, so the planner must know from VMs and records which ones to start.
type Quorum struct {
	// Voters are the guests that hold the cluster's data. That includes guests that the Spec dropped or
	// wants stopped, unless they have left the cluster.
	Voters []*Guest
	// TooFewRun is true if the cluster does not respond because too few voters run. If enough run, the cause is unknown.
	TooFewRun bool
	// Partitioned explains that the voters cannot find each other after changes of address. It is empty if they can.
	Partitioned blocker.Reason
	// Damaged explains that too few voters have readable etcd files for a quorum, or that their data conflicts. It is empty otherwise.
	Damaged blocker.Reason

	st *State
}

// Starts reports whether a plan starts a voter. Nil stands for a plan that starts none.
type Starts func(*Guest) bool

func (starts Starts) includes(g *Guest) bool { return starts != nil && starts(g) }

// HasClusterData reports whether a server holds the cluster's data, and therefore counts in the quorum.
func (g *Guest) HasClusterData() bool {
	if !g.Want.IsServer() || hasDiscardedClusterData(g.Record, g.Probe.GetK3S()) {
		return false
	}
	life := g.Record.Lifecycle()
	mayHaveVM := g.VM != nil || (g.Situation == Unseen && life.VM == records.HasVM)
	isUnrecorded := !g.Record.TrackedSinceCreation && life.Membership != records.RemovedFromCluster
	mayHaveJoined := mayHaveVM && isUnrecorded && !g.Want.IsStandby()
	return life.InCluster() || fact.IsYes(g.Probe.GetK3S().GetServerData()) || mayHaveJoined
}

func votersOf(st *State) (voters []*Guest) {
	for _, g := range st.Guests {
		if g.HasClusterData() {
			voters = append(voters, g)
		}
	}
	for _, name := range st.droppedNames {
		if r := st.Desired.Guests[name]; r.Lifecycle().InCluster() && r.Role == spec.RoleServer && !st.Desired.GuestsOfOtherSpecs[name] {
			voters = append(voters, droppedGuest(st, name))
		}
	}
	return voters
}

// recordedDatastore returns SQLite if the only server still exists and last used SQLite.
func (q *Quorum) recordedDatastore() homelabv1.Datastore {
	if len(q.Voters) == 1 && q.Voters[0].Record.SQLite && q.Voters[0].Situation != Absent && q.Voters[0].HostInService() {
		return homelabv1.Datastore_DATASTORE_SQLITE
	}
	return homelabv1.Datastore_DATASTORE_UNSPECIFIED
}

// Dropped returns the voters that are no longer in the Spec.
func (q *Quorum) Dropped() []*Guest {
	return xslices.Filter(q.Voters, func(g *Guest) bool { return q.st.byName[g.Name] == nil })
}

// Responds reports whether the guest runs and is not unreachable, so that its k3s may answer.
func (g *Guest) Responds() bool {
	return (g.Situation == StillBooting || g.Situation == Booted) && g.VM.GetPower() == homelabv1.Power_POWER_RUNNING && g.Condition.Signal != SignalUnreachable
}

// Running counts the voters that run, or that the plan starts.
func (q *Quorum) Running(starts Starts) cluster.Tally {
	t := cluster.Tally{Voters: len(q.Voters)}
	for _, g := range q.Voters {
		if g.Responds() || starts.includes(g) {
			t.Up++
		}
	}
	return t
}

// Count counts the voters that do not run or do not work. An unmanaged voter is either off or unseen.
func (q *Quorum) Count() (off, failed, unseen int) {
	for _, v := range q.st.UnmanagedVoters() {
		if fact.IsNo(v.Runs) {
			off++
		} else {
			unseen++
		}
	}

	for _, g := range q.Voters {
		switch c := g.Condition; {
		case g.Host == nil || g.Host.Obs == nil:
			unseen++
		case g.Off(), g.Situation == Absent:
			off++
		case c.Health == Unhealthy && slices.Contains([]Signal{SignalUnreachable, SignalK3sDown, SignalNotReady, SignalOldData, SignalOtherData}, c.Signal):
			failed++
		}
	}
	return off, failed, unseen
}

// Text describes the result of Running.
func (q *Quorum) Text(starts Starts) string {
	switch t := q.Running(starts); {
	case t.Voters == 1:
		return "the only server is not running"
	case t.HasQuorum():
		return "no other server is running"
	default:
		return fmt.Sprintf("%d of %d servers running, %d needed", t.Up, t.Voters, t.Needed())
	}
}

func (q *Quorum) tooFewRun() bool {
	st := q.st
	if !st.ClusterExists || st.Cluster.Split != "" || st.Cluster.HasQuorum() || len(q.Voters) == 0 {
		return false
	}
	return !q.Running(nil).HasQuorum() || !slices.ContainsFunc(st.Servers, (*Guest).Responds)
}

// IsStuck reports whether the voters are known not to form a quorum, however long they run.
func (q *Quorum) IsStuck() bool { return q.Partitioned.Blocks() || q.Damaged.Blocks() }

// IsRecovering reports whether a cluster that does not respond is worth waiting for: enough voters run or are started, and
// one of them has only just started.
func (q *Quorum) IsRecovering(starts Starts) bool {
	if c := q.st.Cluster; c.Split != "" || c.HasQuorum() || q.IsStuck() {
		return false
	}
	return q.Running(starts).HasQuorum() && slices.ContainsFunc(q.Voters, func(g *Guest) bool { return starts.includes(g) || q.JustStarted(g) })
}

// JustStarted reports whether a server started so recently that its k3s may not answer yet.
func (q *Quorum) JustStarted(s *Guest) bool {
	began := s.Host.Time(s.VM.GetProcessStarted())
	young := !began.IsZero() && q.st.Now.Sub(began) < s.bootTimeout()+s.Want.Timeouts.Join && !s.Record.ReadyAt.After(began)
	return s.Responds() && (s.Host.JustBooted() || young)
}

// checkPartitioned computes Partitioned. Servers know each other by their addresses in etcd. A server with a new address can
// still reach the servers that kept their addresses, and completes their quorum if they lack one vote at most.
func (q *Quorum) checkPartitioned() blocker.Reason {
	var moved, back []string
	var t cluster.Tally
	for _, s := range q.st.Servers {
		if !s.Record.Lifecycle().InCluster() {
			continue
		}
		t.Voters++
		if s.Uses.Old == "" {
			t.Up++
		} else {
			moved = append(moved, s.Name)
			back = append(back, s.Name+" "+s.Uses.Old)
		}
	}

	missing := t.Needed() - 1 - t.Up
	// Servers that have a quorum reach each other, whatever their addresses are.
	if missing <= 0 || q.st.Cluster.HasQuorum() {
		return blocker.Reason{}
	}

	fix := remediation.Manual("restore the old addresses (" + strings.Join(back[:missing], ", ") + ") in your DHCP server, or with the key ip in the Spec")
	for _, name := range moved[:missing] {
		fix = fix.Then(remediation.Restart, name)
	}
	return blocker.Refused(fmt.Sprintf("%d of %d servers have new addresses, so they cannot reach each other and etcd has no quorum", len(moved), t.Voters)).With(
		fix.Then(remediation.Apply), remediation.RestoreSnapshot("or, if the old network is gone"))
}

// CheckEnoughServers returns which servers the cluster still needs for a quorum, as a Skipped reason. That is zero if enough run or
// are started.
func (q *Quorum) CheckEnoughServers(starts Starts) blocker.Reason {
	switch {
	case q.st.Cluster.Lost != "":
		return q.st.Cluster.ExplainLost().As(blocker.Skipped)
	case q.Damaged.Blocks():
		return blocker.Skipped("etcd has no quorum until a snapshot is restored")
	case q.Partitioned.Blocks():
		return q.Partitioned.As(blocker.Skipped)
	case !q.TooFewRun || q.Running(starts).HasQuorum():
		return blocker.Reason{}
	}

	var absent, off []string
	for _, s := range q.Voters {
		switch {
		case s.Responds() || starts.includes(s):
		case s.VM.GetStaleLock():
			return s.CheckLockAndTasks(nil).As(blocker.Skipped).WithPrefix("etcd has no quorum without " + s.Name + ": ")
		case q.CheckOutvote(s).Blocks():
			return q.CheckOutvote(s).As(blocker.Skipped).WithPrefix("etcd has no quorum, and ")
		case s.Off():
			off = append(off, s.Name)
		case s.Host == nil || s.Host.Obs == nil:
			absent = append(absent, s.Name+" ("+s.Want.Host+" is unreachable)")
		default:
			absent = append(absent, s.Name)
		}
	}

	reason := blocker.Skipped(fmt.Sprintf("etcd has no quorum (%s); missing: %s", q.Text(starts), strings.Join(slices.Concat(off, absent), ", ")))
	switch {
	case len(off) > 0:
		return reason.With(remediation.Start.To("to start the stopped servers", off...))
	case len(q.st.UnseenHosts()) > 0:
		return reason.With(remediation.Manual("check that their hosts are powered on and reachable"), DisableHostFix.FollowedBy(remediation.RestoreSnapshot("and after that")), remediation.NewCluster.To("or, after that edit, to create an empty cluster"))
	case !q.HasBlockedVoter():
		return reason.With(ClusterDownFixes...)
	}
	return reason
}

// HasBlockedVoter reports whether a voter is in a situation that has advice of its own, such as a lost mark.
func (q *Quorum) HasBlockedVoter() bool {
	return slices.ContainsFunc(q.Voters, func(g *Guest) bool { return g.Blocked.Blocks() })
}

// Survivors returns the voters that may still have the cluster's data, and counts them against the voters that the cluster
// had. It omits guests on disabled and removed hosts, and guests for which isDiscarded returns true.
func (q *Quorum) Survivors(isDiscarded func(*Guest) bool) (left []*Guest, t cluster.Tally) {
	for _, s := range q.Voters {
		outOfSight := s.Situation != Absent && s.HostInService()
		if mayExist := s.VM != nil || outOfSight; mayExist && !isDiscarded(s) && !s.isWiped() {
			left = append(left, s)
		}
	}
	return left, cluster.Tally{Voters: max(len(q.Voters), q.st.Cluster.LastKnownVoters), Up: len(left)}
}

// isWiped reports whether a server that was healthy has since been seen without the cluster's data.
func (g *Guest) isWiped() bool {
	ready := g.Record.ReadyAt
	// A probe from before the server's join also shows no data.
	return g.Situation == Booted && fact.IsNo(g.Probe.GetK3S().GetServerData()) && !ready.IsZero() && g.Host.Time(g.Probe.GetAt()).After(ready)
}

// whyClusterLost says that a recorded cluster has too few servers left to ever answer again.
// Otherwise it returns "".
func (q *Quorum) whyClusterLost() string {
	st := q.st
	ours := st.Spec.K3s != nil && !st.JoinsExisting() && st.Desired.Cluster.GetCaHash() != ""
	if !ours || st.Cluster.Answers() || len(st.UnseenHosts())+len(st.UnmanagedVoters()) > 0 {
		return ""
	}
	switch _, t := q.Survivors(func(*Guest) bool { return false }); {
	case !t.HasQuorum() && slices.ContainsFunc(q.Voters, (*Guest).isWiped):
		return fmt.Sprintf("the cluster is lost: it needs the data of %d of its %d servers, but has the data of %d (an interrupted restore can cause this)", t.Needed(), t.Voters, t.Up)
	case t.Up == 0:
		return "the cluster is lost: all control plane nodes are gone"
	case !t.HasQuorum():
		return fmt.Sprintf("the cluster is lost: it needs %d of its %d servers, but has only %d left", t.Needed(), t.Voters, t.Up)
	}
	return ""
}

// Without returns etcd's own count of healthy voters while the guests are off.
func (q *Quorum) Without(off []*Guest) cluster.Tally {
	t := q.st.Cluster.Tally()
	for _, g := range off {
		if q.st.IsHealthyVoter(g) {
			t.Up--
		}
	}
	return t
}
