package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// planCluster adds the inits and joins, after all guests have their steps up to
// the boot: servers one at a time in a chain, agents beside each other.
// previous is the last change of membership that is planned already.
func (m *model) planCluster(previous string) {
	var members []*guestView
	for _, g := range m.guests {
		if g.want.IsMember() && g.host != nil && g.host.Want.Enabled {
			members = append(members, g)
		}
	}
	if len(members) == 0 || m.spec.K3s == nil {
		return
	}
	if m.cluster.Lost != "" {
		m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", "", m.cluster.Lost)
		for _, g := range members {
			if !g.noted {
				m.explain(g, block.Skipped("it waits for the new cluster"))
			}
		}
		return
	}
	if m.existing() {
		m.planJoins(members, nil, previous)
		return
	}
	first, v := m.planInit(members)
	if first == nil {
		for _, g := range members {
			if !g.noted || g.last != "" {
				m.explain(g, v)
			}
		}
		return
	}
	m.planJoins(members, first, previous)
}

// ClusterExists says whether there is a cluster already, also one that does not answer.
func ClusterExists(want Want, seen Seen) bool { return newModel(want, seen, maxTime).existing() }

// existing says whether there is a cluster already: the Spec names one, one is recorded, or k3s
// was seen somewhere. Only without all three may a new cluster be started. An unfinished
// cluster-init may continue as long as no other guest has k3s.
func (m *model) existing() bool {
	r := m.want.Cluster
	begun := r != nil && r.GetCaHash() == ""
	if m.spec.K3s.Existing != nil || r != nil && !begun {
		return true
	}
	for _, who := range m.cluster.Found {
		if !begun || who != r.GetFirstGuest() {
			return true
		}
	}
	if !begun || len(m.cluster.Found) == 0 {
		return false
	}
	g := m.byName[r.GetFirstGuest()]
	if g == nil || !g.want.IsMember() {
		return true
	}
	state, _ := m.membership(g)
	return state == cluster.Healthy || g.record.Joined
}

// planInit plans the start of a cluster on one guest, or says why none may be started (rule 4).
func (m *model) planInit(members []*guestView) (*guestView, block.Reason) {
	after, v := m.mayInit()
	if m.vipTaken != "" {
		v = block.Refused("k3s.endpoint.vip is the address of " + m.vipTaken)
	}
	if v.Blocks() {
		return nil, v.After("no new cluster is started: ")
	}
	var f block.Reasons
	begun, from := m.want.Cluster.GetFirstGuest(), m.want.Cluster.GetRestoration().GetSnapshot()
	for _, g := range members {
		if begun != "" && begun != g.name || !g.want.IsServer() {
			continue
		}
		v := m.mayJoin(g)
		if !v.Blocks() && begun != "" && !m.initEnded(g) {
			v = block.Skipped("the cluster was being created on it, and its state cannot be seen now: run it again")
		}
		if v.Blocks() {
			f.Add(block.Skipped("first server " + g.name + ": " + v.Text))
			continue
		}
		do, reason := homelabv1.Action_ACTION_INIT, "first server: creates the cluster"
		switch {
		case from != nil:
			do, reason = homelabv1.Action_ACTION_RESTORE, "first server: gets the data of etcd snapshot "+from.GetName()
		case begun != "":
			reason = "first server: creating the cluster was interrupted"
		}
		g.joins = m.step(g, do, after, reason).GetId()
		m.rank[g.joins] = 0
		return g, block.Reason{}
	}
	if len(f) > 0 {
		return nil, block.Skipped("there is no cluster yet, and none can be created: " + strings.ReplaceAll(f[0].Text, "\n", "\n  "))
	}
	if begun != "" {
		return nil, block.Refused("the cluster was being created on " + begun + ", which is no longer a server in the Spec\n" + startOver)
	}
	return nil, block.Skipped("there is no cluster yet, and no server to create one")
}

// initEnded says whether an unfinished cluster-init may run again: it left no data, its k3s does
// not run, or the API answers and the guest is not a full member.
func (m *model) initEnded(g *guestView) bool {
	k := g.look.GetK3S()
	if g.vm == nil || g.neverBooted() || fact.IsNo(k.GetServerData()) || fact.IsNo(k.GetServerActive()) {
		return true
	}
	state, _ := m.membership(g)
	return state == cluster.None
}

// InitBlocked is why no cluster may be started now, empty when one may. The
// controller asks again with a fresh observation right before it has an INIT
// carried out. made are the guests whose VMs this very run has made: there can be
// no k3s in them, and they need not have booted yet.
func InitBlocked(want Want, seen Seen, made map[string]bool, now time.Time) string {
	m := newModel(want, seen, now)
	m.made = made
	if m.spec.K3s == nil {
		return "the Spec has no k3s section"
	}
	if m.existing() {
		return "there already is a cluster: " + m.whoHas()
	}
	_, v := m.mayInit()
	return v.Text
}

func (m *model) whoHas() string {
	switch {
	case m.spec.K3s.Existing != nil:
		return "the Spec names an existing server"
	case len(m.cluster.Found) > 0:
		return "k3s was seen on " + strings.Join(m.cluster.Found, ", ")
	}
	return "created before, with the first server " + m.want.Cluster.GetFirstGuest()
}

// mayInit is why no cluster may be started: a server guest may already hold k3s data. A server
// that never booted cannot. It is booted first, and InitBlocked then looks into it.
func (m *model) mayInit() (after []string, v block.Reason) {
	var f block.Reasons
	for _, g := range m.guests {
		if !g.want.IsServer() || g.host == nil || !g.host.Want.Enabled {
			continue
		}
		if m.made[g.name] {
			continue
		}
		if m.want.Cluster != nil && m.want.Cluster.GetFirstGuest() == g.name {
			continue // what it holds is of the init that goes on
		}
		step, why := m.holdsNone(g)
		if why != "" {
			f.Unknown("%s", why)
		}
		if step != "" {
			after = append(after, step)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.fleet.Ours)) {
		if NoGuest(name) {
			continue
		}
		if why := m.droppedMayHold(name); why != "" {
			f.Unknown("%s", why)
		}
	}
	if v := f.Reason(); v.Blocks() {
		v.Text, _, _ = strings.Cut(v.Text, "\n")
		return nil, v
	}
	return after, block.Reason{}
}

// droppedMayHold is why a VM that the Spec no longer names may hold the cluster's data. Only a
// complete record proves that it never joined.
func (m *model) droppedMayHold(name string) string {
	if m.spec.Guests[name] != nil || m.want.OfOthers[name] {
		return ""
	}
	r := m.want.Guests[name]
	for _, p := range m.fleet.Ours[name] {
		if r.Made && !r.Joined && r.UUID == p.VM.GetUuid() && r.Generation == p.Owner.Generation {
			continue
		}
		return fmt.Sprintf("VM %d on %s is guest %s, which is no longer in the Spec but may be a server: put it back into the Spec", p.VM.GetVmid(), p.Host, name)
	}
	return ""
}

// holdsNone is why a server guest may hold a cluster's data, or the step after which that can be
// checked.
func (m *model) holdsNone(g *guestView) (step, why string) {
	k := g.look.GetK3S()
	switch {
	case g.host.Obs == nil || !fact.IsYes(g.host.Obs.GetVmsKnown()):
		return "", "the host of server " + g.name + ", " + g.host.Name + ", cannot be seen: " + g.host.Silence(m.now)
	case g.vm == nil && len(g.exceptUndone(m.fleet.Named[g.name])) > 0:
		p := g.exceptUndone(m.fleet.Named[g.name])[0]
		return "", fmt.Sprintf("VM %d on %s has the name of server %s and cannot be checked", p.VM.GetVmid(), p.Host, g.name)
	case g.vm == nil && len(g.exceptUndone(m.fleet.Copies[g.name])) > 0: // a VM that was restored, or the fleet's key is another one
		p := g.exceptUndone(m.fleet.Copies[g.name])[0]
		return "", fmt.Sprintf("VM %d%s on %s has the mark of server %s and cannot be checked: %s", p.VM.GetVmid(), quoted(p.VM.GetName()), p.Host, g.name, p.WhyNot())
	case g.vm == nil && (len(m.fleet.Ours[g.name]) > 0 || g.situation == Unseen):
		return "", "server " + g.name + " cannot be checked: " + g.why.Text
	case g.vm == nil && len(m.fleet.Unseen) > 0 && g.situation == Absent:
		return "", "server " + g.name + " may exist on a host that cannot be checked: " + block.FewReasons(m.fleet.Unseen, 1)
	case g.vm == nil, g.want.Standby():
		return "", ""
	case fact.IsYes(k.GetLooked()) && fact.IsNo(k.GetServerData()):
		return "", ""
	case fact.IsYes(k.GetServerData()):
		return "", "server " + g.name + " has data of a k3s server; if that cluster is lost, " + startOver
	case g.neverBooted():
		return g.booted, ""
	case g.booted != "":
		return "", "server " + g.name + " exists and must be checked first: it is starting now, run it again"
	}
	return "", "server " + g.name + " exists, but could not be checked" + block.Because(k.GetLooked())
}

// mayJoin is why k3s must not be installed in a guest now: the guest cannot be reached, or its
// host must not do etcd work (rule 10).
func (m *model) mayJoin(g *guestView) block.Reason {
	var f block.Reasons
	switch {
	case g.noted && g.why.Blocks():
		f.Add(g.why)
	case g.noted:
		f.Add(block.Skipped("it is not running"))
	case g.vm != nil:
		f.Add(m.allowed(g))
	}
	if g.situation != Booted && g.booted == "" && len(f) == 0 {
		f.Unknown("it will not be running")
	}
	if g.want.IsServer() {
		f.Add(g.host.ClockOff())
	}
	if !g.record.Joined && g.host != nil && g.host.Obs != nil {
		m.k3sFiles(g, &f)
	}
	return f.Reason()
}

// planJoins plans the joins of all guests that are not members yet. first is the guest that
// starts the cluster in this plan, nil when there is a cluster already.
func (m *model) planJoins(members []*guestView, first *guestView, previous string) {
	var servers, agents []*guestView
	for _, g := range members {
		if g == first || g.recreated || g.follows != "" || g.joins != "" || g.repaired || first == nil && m.awaitReturn(g) {
			continue
		}
		if m.wantsJoin(g, first) {
			if g.want.IsServer() {
				servers = append(servers, g)
			} else {
				agents = append(agents, g)
			}
		}
	}
	begun := m.lastUpdate // agents wait for the cluster alone
	if first != nil {
		previous, begun = first.last, first.last
	} else {
		servers = m.learnersFirst(servers)
	}
	for i, g := range agents {
		m.rank[m.join(g, begun, "as agent", first).GetId()] = len(m.guests) + i + 1
	}
	for i, g := range servers {
		if g.record.Joined && m.hasVote(g) { // it adds no learner, so it waits for nobody
			m.rank[m.join(g, "", "", first).GetId()] = i + 1
			continue
		}
		s := m.join(g, previous, "as server", first)
		m.rank[s.GetId()] = i + 1
		previous = s.GetId()
	}
}

// hasVote says whether the guest has an etcd member with a vote.
func (m *model) hasVote(g *guestView) bool {
	e := m.cluster.Member(g.want.NodeName(), g.addresses())
	return e != nil && !e.GetLearner() && g.stale == nil
}

// awaitReturn plans to wait for a member whose cluster has no quorum yet, or notes which servers
// are missing. It returns whether nothing else is to be done.
func (m *model) awaitReturn(g *guestView) bool {
	switch {
	case !g.record.Joined || g.noted && g.last == "" || !g.started && !m.runs(g) || m.mayStart(g).Blocks(),
		g.want.IsServer() && g.host.ClockOff().Blocks(): // wantsJoin says so
		return false
	case m.awaitsQuorum(g):
		m.joinAs(g, nil, backAgain)
		return true
	case m.missingServers() == "":
		return false
	}
	m.note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, "", "", m.missingServers())
	m.explain(g, block.Skipped("it waits for the quorum of its cluster"))
	return true
}

// backAgain is the reason of a JOIN of a guest that is a member already.
const backAgain = "wait until its Node is Ready again"

func (m *model) joinAs(g *guestView, after []string, reason string) *homelabv1.Step {
	s := m.step(g, homelabv1.Action_ACTION_JOIN, after, reason)
	g.joins = s.GetId()
	return s
}

// back plans to wait until a started member is Ready again. Without enough servers for a quorum
// it notes which ones to start.
func (m *model) back(g *guestView) {
	if !g.started || g.recreated || !g.want.IsMember() || m.spec.K3s == nil || !m.existing() || !g.record.Joined {
		return
	}
	if missing := m.missingServers(); missing != "" {
		if m.apart() == "" { // else it is started to get its old address back
			m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, missing)
		}
		return
	}
	m.joinAs(g, nil, backAgain)
}

func (m *model) join(g *guestView, previous, reason string, first *guestView) *homelabv1.Step {
	if g.hasOldCluster() && !m.hasVote(g) {
		m.planCleanOldDisk(g)
	}
	var after []string
	if previous != "" {
		after = append(after, previous)
		reason += ", after " + previous[strings.LastIndexByte(previous, '/')+1:]
	}
	if g.stale != nil {
		if server, v := m.healthyServer(g); !v.Blocks() {
			m.planLeave(g, *g.stale, server, after, "its "+g.stale.What()+" of an earlier VM must be removed before it joins")
			return m.joinAs(g, nil, reason)
		}
	}
	if first == nil {
		switch state, why := m.membership(g); {
		case g.record.Joined, state == cluster.Unhealthy, state == cluster.Healthy:
			reason = backAgain
		case why != "":
			reason += ": " + why
		}
		if g.want.IsServer() {
			reason += " (" + m.cluster.Arithmetic() + ")"
		}
	}
	return m.joinAs(g, after, reason)
}

// wantsJoin says whether a guest gets a JOIN step, and notes why not if it should have one.
func (m *model) wantsJoin(g *guestView, first *guestView) bool {
	v := m.mayJoin(g)
	if first != nil {
		if v.Blocks() && !g.noted {
			m.explain(g, v.After("does not join: "))
		}
		return !v.Blocks()
	}
	state, why := m.membership(g)
	if g.noted && g.last == "" { // why it is left alone is said
		return false
	}
	switch {
	case state == cluster.Healthy && (g.situation == Booted || g.situation == Booting):
		return false
	case state == cluster.Stale:
		l, r := m.mayRemoveStale(g, why)
		if r.Blocks() {
			m.explain(g, r.After("does not join: "))
			return false
		}
		g.stale = &l
	case state == cluster.Unhealthy && g.remedied, // its remedy is to bring it back
		state == cluster.Unknown && g.remedied && g.record.Joined && m.clusterAnswers(g):
	case state == cluster.Unknown && m.settling(g):
		m.explainUntil(g, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_WAITING, Text: why}, m.settledBy(g))
		return false
	case state == cluster.Unhealthy && g.situation != Stopped && m.condition(g).health != OnItsWay && !g.host.JustBooted():
		m.explain(g, block.Skipped(why))
		return false
	case state == cluster.Unknown && g.situation != Stopped && !(g.host.JustBooted() && g.record.Joined && m.clusterAnswers(g)): // else it is waited for
		m.explain(g, block.Skipped(why))
		return false
	}
	var f block.Reasons
	f.Add(v)
	if !v.Blocks() {
		f.Add(m.cluster.MayJoin())
		if !f.Reason().Blocks() {
			if g.record.Joined && g.stale == nil { // it only comes back, with its own settings
				f.Add(m.version(g))
			} else {
				f.Add(m.joinable(g))
			}
		}
	}
	if v := f.Reason(); v.Blocks() {
		m.explain(g, v.After("does not join: "))
		return false
	}
	return true
}

// settling says whether a member started so recently that its Node may not be Ready yet.
func (m *model) settling(g *guestView) bool {
	return m.settledBy(g).After(m.now) && m.clusterAnswers(g)
}

// clusterAnswers says whether the cluster can be asked about a member.
func (m *model) clusterAnswers(g *guestView) bool {
	return fact.IsYes(m.cluster.API) && m.cluster.Split == "" && (!g.want.IsServer() || fact.IsYes(m.cluster.Etcd))
}

// settledBy is when the Node of a member that was started should be Ready again.
func (m *model) settledBy(g *guestView) time.Time {
	at := g.host.Time(g.vm.GetProcessStarted())
	if at.IsZero() || g.situation != Booted {
		return time.Time{}
	}
	return at.Add(g.bootLimit())
}

// learnersFirst orders the joining servers. etcd allows one learner at a time, so a server with
// an unfinished join goes first. Beside a learner of another machine, none joins.
func (m *model) learnersFirst(servers []*guestView) []*guestView {
	owner := map[string]int{}
	for _, e := range m.cluster.Members {
		if !e.GetLearner() {
			continue
		}
		i := slices.IndexFunc(servers, func(g *guestView) bool { return g.member().Owns(e) })
		if i < 0 {
			for _, g := range servers {
				m.explain(g, block.Skipped(fmt.Sprintf("does not join: another server is joining (learner %s is still in etcd), and only one can at a time; run it again in 5 minutes", cluster.MemberName(e))))
			}
			return nil
		}
		owner[servers[i].name] = -1
	}
	slices.SortStableFunc(servers, func(a, b *guestView) int { return owner[a.name] - owner[b.name] })
	return servers
}
