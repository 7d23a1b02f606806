package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// addEtcdWithout adds what the cluster loses while one guest is down. A cluster without a quorum has nothing left to lose.
func (o *outage) addEtcdWithout(g *Guest) {
	st := o.st
	idle := g.Uses.Old != "" && !st.IsHealthyVoter(g) // its k3s cannot run with its old address
	if !st.InCluster(g) || st.Quorum.IsCertainlyLost() || idle || g.IsDown() {
		return
	}

	l, why := st.CheckLeave(g)
	voteUnknown := g.Want.IsServer() && !fact.IsYes(st.Cluster.Etcd) && len(st.Cluster.Servers()) > 1
	unknownToCluster := !l.Any() && fact.IsYes(st.Cluster.API) && !voteUnknown
	onlyServer := l.Member != nil && st.Cluster.Voters == 1
	oneOfTwo := l.LeavesBeforeStop && g.Situation == Booted
	switch off := votersStoppedOnPurpose(st); {
	case unknownToCluster:
	case o.LeavesOff != nil && l.Votes() && !why.Blocks():
		o.addStoppedEtcdMember(g, l.Member)
	case onlyServer, oneOfTwo && !o.NeedsQuorum:
		o.add(ClusterPause, "", blocker.Refused("the Kubernetes API is unavailable while this server "+o.absenceText()+", because the cluster has fewer than three servers"))
	case len(off) > 0:
		o.add(EtcdQuorum, "", why.With(remediation.Start.To("first start the servers that are off", off...)))
	default:
		o.add(EtcdQuorum, "", why)
	}
}

func (o *outage) absenceText() string {
	if o.LeavesOff != nil {
		return "is off"
	}
	return "restarts"
}

// addStoppedEtcdMember adds what etcd loses with a server that stays off, together with the other servers of the same command.
func (o *outage) addStoppedEtcdMember(g *Guest, member *homelabv1.EtcdMember) {
	others := xslices.Without(o.st.Quorum.Voters, func(s *Guest) bool { return s.Name == g.Name || !o.LeavesOff(s) })
	left := o.st.Quorum.Without(others).WithStopped(member)

	hazard := Caution
	text := "a stopped server still counts towards the etcd quorum (" + left.ForecastText() + ")"
	if !left.HasQuorum() {
		hazard = EtcdQuorum
		text += ", so etcd loses its quorum and Kubernetes goes down"
	}
	o.add(hazard, "", blocker.Refused(text).With(remediation.Remove.To("to remove it from the cluster first", g.Name)))
}

// votersStoppedOnPurpose returns the voters that were stopped on purpose, and may be started.
func votersStoppedOnPurpose(st *State) (names []string) {
	for _, s := range st.Quorum.Voters {
		if s.Situation == Stopped && s.Record.Lifecycle().Stop.IsRecorded() && !s.Want.IsStandby() {
			names = append(names, s.Name)
		}
	}
	return names
}

// addEtcdWithoutHost adds what the cluster loses while all tenants of a host are down.
func (o *outage) addEtcdWithoutHost(tenants []tenant) {
	st := o.st
	servers, left, votes := countServers(st, tenants)
	hasPods := slices.ContainsFunc(tenants, func(t tenant) bool { return t.Guest != nil && st.InCluster(t.Guest) && !t.Guest.IsDown() })
	names := strings.Join(servers, ", ")
	until := " until " + o.Host.Name + " is back"

	hazard := EtcdQuorum
	if othersAreHealthy := left.Up+votes == left.Voters; othersAreHealthy {
		hazard = ClusterPause
	}

	switch unreachable := st.WhyClusterUnreachable(); {
	case hasPods && st.Cluster.IsEtcdFull():
		o.add(EtcdQuorum, "", blocker.Refused("no pod can move to another host until etcd accepts writes again"))
	case hasPods && len(servers) == 0 && unreachable != "":
		o.add(EtcdQuorum, "", blocker.Skipped("no pod can move to another host now: "+unreachable))
	case len(servers) == 0, st.Quorum.IsCertainlyLost():
	case st.Cluster.CheckJoin().Blocks():
		o.add(EtcdQuorum, "", st.Cluster.CheckJoin().WithPrefix("it is unknown whether the cluster works without "+names+": "))
	case left == cluster.Tally{Voters: 1}:
		o.add(hazard, "", blocker.Refused(names+" is the only server, so the Kubernetes API is unavailable"+until))
	case !left.HasQuorum():
		o.add(hazard, "", blocker.Refused(fmt.Sprintf("without %s, etcd has no quorum (%s), so the Kubernetes API is unavailable%s", names, left.ForecastText(), until)))
	case left.Spare() == 0:
		o.addCaution(fmt.Sprintf("etcd cannot tolerate another server failure%s (%s)", until, left.ForecastText()))
	}
}

// countServers returns the running servers among the tenants, etcd's tally without the tenants, and their number of votes.
// etcd may still count a server as healthy that has just stopped.
func countServers(st *State, tenants []tenant) (running []string, left cluster.Tally, votes int) {
	left = st.Cluster.Tally()
	for _, t := range tenants {
		name := t.node.GetName()
		member := st.Cluster.EtcdMember(name, nil)
		isOwnServer := t.owner != nil && t.owner.HasClusterData() && st.InCluster(t.owner)
		if isOwnServer {
			name = t.owner.Name
			member = st.EtcdMember(t.owner)
		}

		if member != nil && !member.GetLearner() {
			left = left.WithStopped(member)
			votes++
		}
		if t.Runs && (isOwnServer || t.node.GetServer()) {
			running = append(running, name)
		}
	}
	slices.Sort(running)
	return running, left, votes
}
