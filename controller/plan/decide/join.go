package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// joinNodes creates the cluster if there is none, and joins the guests that have not joined yet.
func joinNodes(p *planner, needs needs) {
	nodes := xslices.Without(p.guests, func(g *assess.Guest) bool { return !g.Want.IsK3sNode() || g.Host == nil || !g.Host.Want.Enabled })
	if len(nodes) == 0 || p.Spec.K3s == nil {
		return
	}
	reclaimsServer := slices.ContainsFunc(p.servers, func(g *assess.Guest) bool { return p.has(g, Reclaim) })
	if p.mayAdoptCluster() || (reclaimsServer && !fact.IsYes(p.Cluster.API)) {
		return // the next plan can ask the cluster
	}

	if p.Cluster.Lost != "" {
		p.noteFleet(p.Cluster.ExplainLost())
		for _, g := range nodes {
			if !p.isBlocked(g) {
				p.block(g, Join, blocker.Skipped("waiting for the new cluster"))
			}
		}
		return
	}
	if p.Cluster.Split != "" {
		p.noteFleet(p.Cluster.ExplainSplit())
	}
	if p.Cluster.FailedConversion.Blocks() {
		p.noteFleet(p.Cluster.FailedConversion)
	}
	if p.Cluster.IsEtcdFull() {
		blockJoinsWhileEtcdFull(p, nodes)
		return
	}

	if !p.ClusterExists {
		nodes = withSurvivorsFirst(p, nodes)
		if first, reason := initCluster(p, nodes); first == nil {
			for _, g := range nodes {
				if !p.isBlocked(g) || p.actsOn(g) {
					p.block(g, Join, reason)
				}
			}
			return
		}
	}

	joinAll(p, slices.DeleteFunc(nodes, func(g *assess.Guest) bool {
		rejoins := p.has(g, Recreate) && p.ClusterExists // as part of its recreation
		handledByOtherRule := p.has(g, Rename, Reclaim, Adopt) || needs[g.Name].follow != "" || needs[g.Name].newK3s
		hasNoSystem := g.AwaitsSystemDisk() && !p.has(g, Recreate)
		return rejoins || p.joins(g) || handledByOtherRule || hasNoSystem
	}))
	noteUnreachableCluster(p)
}

// noteUnreachableCluster says what a person can do if the cluster does not respond, and the plan does nothing about it.
func noteUnreachableCluster(p *planner) {
	told := slices.ContainsFunc(p.result.Notes, func(n *homelabv1.Note) bool {
		return n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WAITING || n.GetGuest()+n.GetHost() == ""
	})
	unreachable := p.ClusterExists && !fact.IsYes(p.Cluster.API)
	explained := told || len(p.Fleet.Unseen) > 0 || p.Quorum.HasBlockedVoter()
	if !unreachable || explained || !p.isIdle() {
		return
	}
	if p.Spec.K3s.Existing != nil && !slices.ContainsFunc(p.servers, func(g *assess.Guest) bool { return g.VM != nil }) {
		return // its servers are not ours
	}

	reason := blocker.Warning("the cluster does not respond, although enough servers are running")
	for _, g := range p.servers {
		if g.K3sDead() {
			reason = reason.With(remediation.Restart.To("k3s is not running on "+g.Name, g.Name))
		}
	}
	p.noteFleet(cmp.Or(p.Quorum.CheckEnoughServers(nil).As(blocker.Warning), reason.With(assess.ClusterDownFixes...)))
}

// joinAll joins those of the guests that need it, to the existing cluster or to the one that this plan creates.
func joinAll(p *planner, guests []*assess.Guest) {
	var joins []*Decision
	for _, g := range guests {
		if p.has(g, SetAside) {
			joins = append(joins, &Decision{Guest: g, Kind: Join, Cause: Missing, Reason: "as a new node", Joining: &Joining{}})
			continue
		}
		if p.ClusterExists && awaitQuorum(p, g) {
			continue
		}
		if stale, ok := decideJoin(p, g); ok {
			joins = append(joins, newJoinDecision(p, g, stale))
		}
	}

	strayVIP := checkStrayVIP(p)
	stranger := foreignLearner(p, joins)
	servers := 0
	for _, d := range joins {
		if d.Guest.Want.IsServer() && !d.Joining.Votes {
			servers++
		}
	}

	for _, d := range joins {
		g := d.Guest
		if strayVIP.Blocks() && !d.Joining.Returns {
			p.block(g, Join, strayVIP.WithPrefix("cannot join: "))
			continue
		}
		if p.VIPProvider != "" && g.Want.IsServer() { // a server brings our kube-vip with it
			p.block(g, Join, blocker.Refused("cannot join: k3s.endpoint.vip is the address of "+p.VIPProvider).With(p.ChangeVIPFix()))
			continue
		}
		if stranger != nil && g.Want.IsServer() {
			p.block(g, Join, blocker.Skipped(fmt.Sprintf("cannot join: servers join one at a time, and %s is still an etcd learner",
				cluster.MemberName(stranger))).With(cluster.AwaitLearnerFix))
			continue
		}

		if d.Departure != nil && d.Departure.Votes() && servers > 1 { // etcd accepts no new server while any voter is down
			p.add(Decision{Guest: g, Kind: RemoveStaleNode, Cause: Missing, Departure: d.Departure})
		}
		if hasOldClusterData(g) && !p.has(g, SetAside) && (!hasVote(p, g) || d.Departure != nil) {
			p.add(Decision{Guest: g, Kind: Clean, Cause: Interrupted})
		}
		if p.has(g, RemoveStaleNode) {
			d.Departure = nil
		}
		p.admit(d)
	}
}

// foreignLearner returns a learner in etcd that belongs to none of the joining servers, or nil. etcd allows only one
// learner, so no server can join beside it.
func foreignLearner(p *planner, joins []*Decision) *homelabv1.EtcdMember {
	for _, e := range p.Cluster.Members {
		if p.ClusterExists && e.GetLearner() && !slices.ContainsFunc(joins, func(d *Decision) bool { return d.Guest.Want.IsServer() && d.Guest.ClusterGuest().Owns(e) }) {
			return e
		}
	}
	return nil
}

// newJoinDecision returns the decision to join a guest. stale is what an earlier VM of it left in the cluster, or nil.
func newJoinDecision(p *planner, g *assess.Guest, stale *cluster.Removal) *Decision {
	d := &Decision{Guest: g, Kind: Join, Cause: Missing, Reason: "as worker", Joining: &Joining{}}
	if g.Want.IsServer() {
		d.Reason = "as server"
		d.Joining.Votes = g.Record.Lifecycle().InCluster() && hasVote(p, g) && stale == nil
		d.Joining.Learner = slices.ContainsFunc(p.Cluster.Members, func(e *homelabv1.EtcdMember) bool { return e.GetLearner() && g.ClusterGuest().Owns(e) })
	}

	if stale != nil {
		via, _ := healthyServer(p, g)
		d.Departure = &NodeRemoval{Removal: *stale, Via: via, Reason: "the " + stale.ObjectsText() + " of an earlier VM must be removed before the guest joins"}
		return d
	}
	if staysNode := p.InRecreation != nil && g.HasJoined(); !p.ClusterExists && !staysNode {
		return d
	}

	state, why := p.Membership(g)
	onlyHealthUnknown := state == cluster.Unknown && isMembershipKnown(p, g) && p.Cluster.Node(g.Want.NodeName()) != nil
	switch {
	case g.HasJoined(), state == cluster.Unhealthy, state == cluster.Healthy, onlyHealthUnknown:
		d.Reason = readyAgain
		d.Joining.Returns = true
	case why != "":
		d.Joining.Detail = ": " + why
	}
	if g.Want.IsServer() {
		d.Joining.Detail += " (" + p.Cluster.QuorumText() + ")"
	}
	return d
}

func hasVote(p *planner, g *assess.Guest) bool {
	e := p.EtcdMember(g)
	return e != nil && !e.GetLearner()
}

// hasOldClusterData reports whether the guest is a server that got an old system disk back, and has not joined with it yet.
func hasOldClusterData(g *assess.Guest) bool {
	if !g.Want.IsServer() || g.Record.Lifecycle().InCluster() || g.VM == nil {
		return false
	}
	recordIsCurrent := g.Record.UUID == g.VM.GetUuid() && g.Record.Generation == g.Owner.Generation
	return recordIsCurrent && g.Record.Disk.UUID != ""
}

// awaitQuorum handles a node of a cluster that has no quorum: it waits for the node's return, or notes which
// servers are missing. It reports whether it did either.
func awaitQuorum(p *planner, g *assess.Guest) bool {
	switch {
	case !g.Record.Lifecycle().InCluster(), p.isBlocked(g) && !p.actsOn(g), !g.Responds() && !p.startsGuest(g), checkStartPermitted(p, g).Blocks():
		return false
	case g.Want.IsServer() && g.Host.CheckClock().Blocks():
		return false // decideJoin reports it
	case p.Quorum.IsRecovering(p.revives):
		p.add(Decision{Guest: g, Kind: AwaitReady, Cause: Unhealthy, Reason: readyAgain})
		return true
	}

	missing := p.Quorum.CheckEnoughServers(p.revives)
	if missing.Blocks() {
		p.noteFleet(missing)
		p.block(g, Join, blocker.Skipped("waiting for etcd quorum"))
	}
	return missing.Blocks()
}

// decideJoin reports whether a guest is to join now, and says why not if it should. stale is what an earlier VM of it
// left in the cluster, or nil.
func decideJoin(p *planner, g *assess.Guest) (stale *cluster.Removal, ok bool) {
	refuse := func(reason blocker.Reason) (*cluster.Removal, bool) {
		p.block(g, Join, reason)
		return nil, false
	}

	if !p.ClusterExists {
		reason := checkK3sInstall(p, g)
		if reason.Blocks() && !p.isBlocked(g) {
			return refuse(reason.WithPrefix("cannot join: "))
		}
		return nil, !reason.Blocks()
	}

	remounted := (waitsForMount(g) || resumesMove(p, g)) && p.has(g, Mount)
	repaired := p.has(g, Resume, Reset, RestartK3s) || remounted
	state, why := p.Membership(g)
	// Without a record of its join, a guest's health does not show that its k3s is still starting.
	mayBeStarting := state == cluster.Unknown || (state == cluster.Unhealthy && !g.Record.Lifecycle().InCluster() && !g.K3sDead())
	switch {
	case p.isBlocked(g) && !p.actsOn(g):
		return nil, false
	case state == cluster.Healthy && (g.Situation == assess.Booted || g.Situation == assess.StillBooting):
		return nil, false
	case state == cluster.Stray:
		return refuse(blocker.Skipped(why).With(p.UnusableData(g).Fixes(g.Name)...).With(remediation.Apply.To("once it has booted")))
	case state == cluster.Stale:
		l, reason := checkStaleRemoval(p, g, why)
		if reason.Blocks() {
			return refuse(reason.WithPrefix("cannot join: "))
		}
		stale = &l
	case repaired && state == cluster.Unhealthy, repaired && state == cluster.Unknown && g.Record.Lifecycle().InCluster() && isMembershipKnown(p, g):
		// The repair brings it back.
	case mayBeStarting && g.ReadyBy().After(p.Now) && (isMembershipKnown(p, g) || p.Quorum.IsRecovering(nil)):
		return refuse(waitUntil(p, blocker.Waiting(why), g.ReadyBy()))
	case g.Situation == assess.Stopped:
	case state == cluster.Unhealthy && g.Condition.Health != assess.Booting && !g.Host.JustBooted():
		return refuse(blocker.Skipped(why).With(remediation.K3sLogs.To("to see why", g.Name), remediation.Rejoin.To("if the problem persists, rejoin it as a new node", g.Name)))
	case state == cluster.Unknown && !(g.Host.JustBooted() && g.Record.Lifecycle().InCluster() && isMembershipKnown(p, g)):
		return refuse(blocker.Skipped(why))
	}

	reason := cmp.Or(checkK3sInstall(p, g), p.Cluster.CheckJoin())
	switch {
	case reason.Blocks():
	case g.HasJoined() && stale == nil: // it only comes back, with its own settings
		reason = checkJoinVersion(p, g)
	default:
		reason = checkJoin(p, g)
	}
	if reason.Blocks() {
		return refuse(reason.WithPrefix("cannot join: "))
	}
	return stale, true
}

// isMembershipKnown reports whether the cluster can be asked about a node.
func isMembershipKnown(p *planner, g *assess.Guest) bool {
	return fact.IsYes(p.Cluster.API) && p.Cluster.Split == "" && (!g.Want.IsServer() || fact.IsYes(p.Cluster.Etcd))
}

// checkK3sInstall returns why k3s must not be installed in a guest now: the guest will not be reachable, or its host's
// clock is too far off for etcd.
func checkK3sInstall(p *planner, g *assess.Guest) blocker.Reason {
	var f blocker.Reasons
	switch why := cmp.Or(p.blockReason(g, RollBack), g.Blocked); {
	case p.isBlocked(g) && why.Blocks():
		f.Add(why)
	case p.isBlocked(g):
		f.Add(blocker.Skipped("the guest is not running"))
	case g.VM != nil:
		f.Add(cmp.Or(checkChangeable(p, g), p.CheckDeclared(g)))
	}
	if g.Situation != assess.Booted && !p.boots(g) && len(f) == 0 {
		f.Unknown("the guest will not be running")
	}

	if g.Want.IsServer() {
		f.Add(g.Host.CheckClock())
	}
	if !g.HasJoined() && g.Host != nil && g.Host.Obs != nil {
		assess.CheckK3sFiles(p.State, g, &f)
	}
	return f.Reason()
}

// joinGuest joins a guest to the cluster, or makes its k3s use its present address.
func joinGuest(p *planner, g *assess.Guest) blocker.Reason {
	switch {
	case !g.Want.IsK3sNode() || p.Spec.K3s == nil:
		return blocker.Refused("the guest is not a cluster node in the Spec")
	case !p.ClusterExists:
		return explainNoCluster()
	case g.Situation != assess.Booted:
		return blocker.Refused("the guest has not booted" + blocker.ReasonSuffix(g.Probe.GetBooted())).With(WakeFix("to start it", g))
	case g.Uses.Why != "":
		updateK3sAddresses(p, g, g.Uses.Why, nil)
	default:
		joinAll(p, []*assess.Guest{g})
	}
	return blocker.Reason{}
}

// checkJoin returns why the cluster would not accept a guest with the Spec's k3s. Every rule that makes a guest join
// asks this first.
func checkJoin(p *planner, g *assess.Guest) blocker.Reason {
	var f blocker.Reasons
	f.Add(checkDatastore(p, g))
	f.Add(checkJoinVersion(p, g))
	f.Add(checkCriticalSettings(p, g))
	if cmp.Or(g.SpecEntry, g.Want).IsServer() {
		f.Add(checkTokenRotation(p, g))
	}
	f.Add(checkUnmanagedVoters(p, g))
	return f.Reason()
}

// checkDatastore returns why the cluster's datastore does not let a guest join in the role that the Spec gives it.
func checkDatastore(p *planner, g *assess.Guest) blocker.Reason {
	switch next := cmp.Or(g.SpecEntry, g.Want); {
	case !next.IsK3sNode():
		return blocker.Reason{}
	case next.IsServer():
		return p.Cluster.CheckEtcd("joining a server")
	}
	return p.Cluster.CheckDatastore()
}

// checkUnmanagedVoters refuses a new server while a voter that belongs to no guest is down. etcd adds no member then.
func checkUnmanagedVoters(p *planner, g *assess.Guest) blocker.Reason {
	for _, e := range p.Cluster.Members {
		deadVoter := e.GetName() != "" && !e.GetLearner() && fact.IsNo(e.GetHealthy())
		removed := func(d *Decision) bool { return d.Departure.Member == e }
		if g.Want.IsServer() && deadVoter && !p.IsGuest(e) && !slices.ContainsFunc(p.deletedVoters, removed) {
			return blocker.Refused(fmt.Sprintf("etcd accepts no new server while the unmanaged etcd member %s is down", e.GetName())).With(
				remediation.Manual("start that machine"), remediation.Status.To("or see how to remove it"))
		}
	}
	return blocker.Reason{}
}

// checkJoinExisting returns why no VM is created for a new node of the cluster in k3s.existing. Only the server's
// answer shows whether that cluster can take nodes.
func checkJoinExisting(p *planner, g *assess.Guest) blocker.Reason {
	switch {
	case !g.Want.IsK3sNode() || p.Spec.K3s == nil || p.Spec.K3s.Existing == nil:
	case !p.Cluster.Answers() && !slices.ContainsFunc(p.guests, func(o *assess.Guest) bool { return o.Record.Lifecycle().InCluster() }):
		return blocker.Skipped("not created until the server in k3s.existing responds" + blocker.ReasonSuffix(p.Cluster.API))
	}
	return blocker.Reason{}
}

// checkJoinVersion refuses a join while another server runs another version of k3s, unless this plan updates that
// server. A server may join an upgrade that has begun: the upgrade cannot go on before that server is back.
func checkJoinVersion(p *planner, g *assess.Guest) blocker.Reason {
	if g.Want.IsServer() && upgradeHasBegun(p, g) {
		return blocker.Reason{}
	}

	for _, n := range p.Cluster.Servers() {
		if n.GetVersion() == "" || n.GetVersion() == p.Spec.K3s.Version {
			continue
		}
		other := p.GuestOfNode(n.GetName())
		if follows := other != nil && (other.Name == g.Name || p.updatesK3s(other)); follows || differsOnlyInPatch(p, n) {
			continue
		}
		reason := blocker.Refused(fmt.Sprintf("server %s runs k3s %s, but the Spec says %s; a node must join with the cluster's version", n.GetName(), n.GetVersion(), p.Spec.K3s.Version))
		return reason.With(versionMismatchFixes(p, g, n.GetVersion())...)
	}
	return blocker.Reason{}
}

// versionMismatchFixes returns the fixes for a join that is refused while a server still runs another version of k3s.
func versionMismatchFixes(p *planner, g *assess.Guest, has string) []remediation.Fix {
	upgrade := remediation.Apply.To("to upgrade the cluster first")
	fails := p.Node(g) != nil && g.Condition.Health != assess.Healthy
	switch begun := upgradeHasBegun(p, g); {
	case begun && fact.IsNo(p.EtcdMember(g).GetHealthy()):
		return []remediation.Fix{remediation.Remove.To("to remove the old etcd member, which blocks the upgrade", g.Name).Then(remediation.Apply)}
	case begun: // k3s does not go back
		return []remediation.Fix{upgrade}
	case fails && p.Node(g).GetVersion() == p.Spec.K3s.Version: // the new version may be the cause, and its Node forbids the old one
		remove := remediation.Remove.To("to go back, remove the only server that has the new version", g.Name)
		return []remediation.Fix{remove.FollowedBy(p.SetKeyFix("then ", "k3s.version", has)).Then(remediation.Apply).Then(remediation.Recreate, g.Name)}
	case fails || len(p.UnhealthyNodes) > 0:
		return []remediation.Fix{p.SetKeyFix("the upgrade requires healthy nodes; to repair them first, ", "k3s.version", has).Then(remediation.Apply)}
	}
	return []remediation.Fix{upgrade, p.SetKeyFix("if the version is wrong, ", "k3s.version", has)}
}

// differsOnlyInPatch reports whether a server of k3s.existing differs from the Spec only in its patch release. Kubernetes
// allows that, and no apply could end it.
func differsOnlyInPatch(p *planner, n *homelabv1.Node) bool {
	want, err1 := k3s.ParseVersion(p.Spec.K3s.Version)
	have, err2 := k3s.ParseVersion(n.GetVersion())
	foreign := p.JoinsExisting() && p.GuestOfNode(n.GetName()) == nil
	return foreign && err1 == nil && err2 == nil && want.SameDataFormat(have)
}

// upgradeHasBegun reports whether a server other than g has the Spec's version of k3s, and all others may get it.
func upgradeHasBegun(p *planner, g *assess.Guest) bool {
	begun := false
	for _, n := range p.Cluster.Servers() {
		switch v := n.GetVersion(); {
		case v == "", n.GetName() == g.Want.NodeName():
		case v == p.Spec.K3s.Version:
			begun = true
		case checkUpgrade(p, v).Blocks():
			return false
		}
	}
	return begun
}

// checkCriticalSettings refuses critical settings that no other server has, or will have after this plan. For a worker only
// cluster-cidr counts, which decides the addresses of its Node.
func checkCriticalSettings(p *planner, g *assess.Guest) blocker.Reason {
	next := g.SpecEntry
	if next == nil || !next.IsK3sNode() {
		return blocker.Reason{}
	}

	own, _ := p.Drift(g).CriticalSettings(next.K3s)
	keeps := keepsOwnSettings(p, g) && !p.Desired.Operation.Recreates()

	var reason blocker.Reason
	for _, s := range compareServers(p, g) {
		differ := slices.DeleteFunc(s.differ, func(d k3s.SettingChange) bool {
			// A cluster that another tool built has its own range, and its workers need not know it.
			concernsAgents := d.Key == "cluster-cidr" && (!s.foreign || d.To != "" || strings.Contains(d.From, ":"))
			hasItToo := keeps && isOwnSetting(g, d) && slices.Contains(own, d)
			return hasItToo || (!next.IsServer() && !concernsAgents)
		})
		if len(differ) == 0 {
			return blocker.Reason{}
		}
		reason = cmp.Or(reason, explainSettingMismatch(p, s, differ[0]))
	}
	return reason
}

// keepsOwnSettings reports whether a guest joins again with the settings that another tool gave it.
func keepsOwnSettings(p *planner, g *assess.Guest) bool {
	return g.Adopted() && g.KeepsInstallation() && !isDiscarded(p, g)
}

// isOwnSetting reports whether a guest differs from the Spec by a setting that no Spec has given it.
func isOwnSetting(g *assess.Guest, d k3s.SettingChange) bool {
	return d.To == "" && g.Record.K3s[d.Key] == ""
}

// comparedServer is a server with the shared settings in which it differs from the Spec after this plan.
type comparedServer struct {
	name    string
	foreign bool // no apply changes its settings
	differ  []k3s.SettingChange
}

// compareServers compares a guest's entry with each other server whose settings are known, whoever manages it.
func compareServers(p *planner, g *assess.Guest) (all []comparedServer) {
	for _, s := range p.servers {
		differ, known := p.Drift(s).CriticalSettings(g.SpecEntry.K3s)
		if s.Name != g.Name && known {
			differ = slices.DeleteFunc(differ, func(d k3s.SettingChange) bool { return p.updatesK3s(s) && k3s.WhyImmutable(d.Key) == "" })
			all = append(all, comparedServer{name: s.Name, foreign: s.HasForeignK3s(), differ: differ})
		}
	}

	for _, n := range p.UnmanagedServers() {
		if settings := n.GetSettingsYaml(); settings != "" {
			all = append(all, comparedServer{name: n.GetName(), foreign: true, differ: p.DiffSharedSettings(settings, g.SpecEntry.K3s, true)})
		}
	}
	return all
}

// explainSettingMismatch refuses a critical setting that the server s does not have.
func explainSettingMismatch(p *planner, s comparedServer, d k3s.SettingChange) blocker.Reason {
	key := assess.ConfigPrefix + d.Key
	text := action.ChangeText(&homelabv1.Change{Setting: key, From: d.From, To: d.To})
	correct := p.EditKeyFix(key, "set %s to %s to match %s", key, strings.ReplaceAll(d.From, " ", ", "), s.name)
	if d.From == "" {
		correct = p.EditKeyFix(key, "remove %s from the Spec", key)
	}
	correct.Value = strings.ReplaceAll(d.From, " ", ", ")
	if !p.Desired.Operation.Is(assess.OpRestore) {
		correct = correct.Then(remediation.Apply)
	}

	if why := k3s.WhyImmutable(d.Key); why != "" {
		return blocker.Refused("this change is not possible in this cluster (" + text + "): " + why).With(correct)
	}
	if s.foreign {
		return blocker.Refused(fmt.Sprintf("all servers must agree on %s, and the Spec differs from the server %s", d.Key, s.name)).With(correct)
	}
	correct.Purpose = "or " + correct.Purpose
	return blocker.Refused(fmt.Sprintf("k3s requires the same settings on all servers, and %s does not have this change yet: %s", s.name, text)).With(remediation.Apply.To("first update the existing servers"), correct)
}

// checkTokenRotation refuses to let a server leave or join after k3s token rotate, until another server has the new token.
// Before that no server accepts the token, and the guest may have its only copy.
func checkTokenRotation(p *planner, g *assess.Guest) blocker.Reason {
	var old []string
	for _, s := range p.servers {
		switch {
		case s.Name == g.Name || !s.Record.Lifecycle().InCluster() || s.Probe.GetK3S().GetTokenId() == "":
		case !p.HasOldToken(s) || p.updatesK3s(s):
			return blocker.Reason{}
		default:
			old = append(old, s.Name)
		}
	}

	if len(old) == 0 {
		return blocker.Reason{}
	}
	return blocker.Refused("the cluster token was rotated, but the old token is still on "+strings.Join(old, ", ")).With(
		remediation.Apply.To("to distribute the new token"), remediation.Manual("if a node is unhealthy, write the new token to "+k3s.TokenPath+" on those servers and restart k3s"))
}
