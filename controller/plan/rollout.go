package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// k3s in a running cluster gets the version and the settings of the Spec member by member, servers first.
// Each is drained, updated and watched before the next one begins (planRestarts). It stops at the first
// member that is not healthy.

// settingOf k3s in a Change, before its name.
const settingOf = "k3s.config."

// k3sChanges are the settings in which the k3s of a member differs from the Spec.
func (m *model) k3sChanges(g *guestView) []*homelabv1.Change {
	want, node := m.spec.Guests[g.name], m.cluster.Node(g.want.NodeName())
	if m.spec.K3s == nil || want == nil || want.K3s == nil || g.vm == nil || !g.record.Joined || g.adopted() || node == nil && !g.k3sDead() {
		return nil
	}
	var all []*homelabv1.Change
	if v := node.GetVersion(); v != "" && v != m.spec.K3s.Version {
		all = append(all, &homelabv1.Change{Setting: "k3s.version", From: v, To: m.spec.K3s.Version, Cost: homelabv1.ChangeCost_CHANGE_COST_K3S})
	}
	// An agent that is not well would not start with a token that its servers do not accept yet.
	if m.oldToken(g) && (g.want.IsServer() || !m.cluster.Rotated || !m.condition(g).ofK3s()) {
		all = append(all, &homelabv1.Change{Setting: k3s.TokenSetting, Cost: homelabv1.ChangeCost_CHANGE_COST_K3S})
	}
	all = append(all, filesChanged(m.spec.K3s.FilesOf(want.K3s), g.record.K3sFiles)...)
	all = append(all, g.staleLabels(want.K3s.LabelList())...)
	have := m.k3sSettings.Of(g.look.GetK3S().GetConfigYaml())
	if len(have) == 0 && g.look.GetK3S().GetConfigYaml() == "" {
		return all // it was not read
	}
	config := m.spec.K3s.ConfigOf(want.K3s)
	for _, s := range k3s.Differ(have, k3s.Comparable(k3s.OfRole(g.want.K3s.Role, config)), g.record.K3s) {
		c := &homelabv1.Change{Setting: settingOf + s.Key, From: s.From, To: s.To, Cost: homelabv1.ChangeCost_CHANGE_COST_K3S}
		if k3s.WhyFixed(s.Key) != "" {
			c.Cost = homelabv1.ChangeCost_CHANGE_COST_REFUSED
		}
		all = append(all, c)
	}
	if names := m.missingNames(g, config); names != "" {
		all = append(all, &homelabv1.Change{Setting: settingOf + "tls-san", To: names, Cost: homelabv1.ChangeCost_CHANGE_COST_K3S})
	}
	return all
}

// ownLabels are the labels that the guest's Node got from a Spec.
func (g *guestView) ownLabels() []string {
	return append(strings.Fields(g.record.Inside["k3s.labels"]), g.record.NodeLabels...)
}

// staleLabels are old labels in the guest's config.yaml, which the next start of k3s would bring back.
func (g *guestView) staleLabels(want []string) (all []*homelabv1.Change) {
	config := g.look.GetK3S().GetConfigYaml()
	if !strings.Contains(config, k3s.NodeLabel) {
		return nil
	}
	for _, s := range k3s.DifferLists(k3s.LabelsIn(config), want, g.ownLabels()) {
		if s.From != "" {
			all = append(all, &homelabv1.Change{Setting: settingOf + k3s.NodeLabel, From: s.From, To: s.To, Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE})
		}
	}
	return all
}

// filesChanged are the settings of k3s in files of their own that differ from those that a member got.
func filesChanged(want []k3s.File, got map[string]string) []*homelabv1.Change {
	var all []*homelabv1.Change
	add := func(setting, from, to string) {
		c := &homelabv1.Change{Setting: "k3s." + setting, From: from, To: to, Cost: homelabv1.ChangeCost_CHANGE_COST_K3S}
		if k3s.IsLive(setting) {
			c.Cost = homelabv1.ChangeCost_CHANGE_COST_LIVE
		}
		all = append(all, c)
	}
	for _, f := range want {
		if sum := f.Sum(); got[f.Setting] != sum {
			add(f.Setting, got[f.Setting], sum)
		}
	}
	for _, setting := range slices.Sorted(maps.Keys(got)) {
		if !slices.ContainsFunc(want, func(f k3s.File) bool { return f.Setting == setting }) {
			add(setting, got[setting], "")
		}
	}
	return all
}

// missingNames are the names that the certificate of a server's API is to have and lacks.
func (m *model) missingNames(g *guestView, config map[string]any) string {
	has := g.look.GetK3S().GetServingNames()
	if !g.want.IsServer() || len(has) == 0 {
		return ""
	}
	names := k3s.Config{Endpoint: m.spec.K3s.Endpoint, User: config}.TLSSAN()
	return strings.Join(slices.DeleteFunc(names, func(name string) bool { return name == "" || slices.Contains(has, name) }), " ")
}

// planRepair says whether a member's k3s is not well, and the Spec has other settings for it. They may be
// the cure, so they come before every remedy, and wait for no other member. A version is no such cure.
func (m *model) planRepair(g *guestView) bool {
	if m.want.HealOnly || m.want.NoRestart || m.want.Destroy[g.name] || g.situation != Booted || g.target != nil || g.record.Recreating ||
		!m.condition(g).ofK3s() || m.k3sStarts(g) || fact.IsNo(g.look.GetK3S().GetProvided()) {
		return false
	}
	changes := m.k3sChanges(g)
	g.repaired = g.look.GetK3S().GetVersion() == m.spec.K3s.Version && slices.ContainsFunc(changes, func(c *homelabv1.Change) bool {
		return c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_K3S && c.GetSetting() != "k3s.version"
	})
	if g.repaired && m.planHeld(g) {
		m.planChange(g)
	}
	return g.repaired
}

// planK3s decides which differences of a member's k3s are done away with, and notes why others stay.
func (m *model) planK3s(g *guestView) {
	if m.want.HealOnly || g.want.Standby() || g.situation != Booted || g.recreated || g.toRecreate || g.started || g.moves {
		return
	}
	var texts []string
	for _, c := range m.k3sChanges(g) {
		if c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_REFUSED {
			why := k3s.WhyFixed(strings.TrimPrefix(c.GetSetting(), settingOf))
			m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", "", action.ChangeText(c)+" is not possible: "+why)
			continue
		}
		g.k3s, texts = append(g.k3s, c), append(texts, action.ChangeText(c))
	}
	if g.record.Updating && len(g.k3s) == 0 {
		texts = append(texts, "the interrupted update of k3s")
	}
	if len(texts) == 0 {
		return
	}
	if m.vipTaken != "" { // every update writes the manifest of kube-vip
		m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", "", "k3s is not changed until k3s.endpoint.vip is a free address")
		g.k3s = nil
		return
	}
	if !m.mayReplaceManifests(g) {
		g.k3s = nil
		return
	}
	g.updates = strings.Join(texts, ", ")
	if action.LiveOnly(g.k3s) && !g.record.Updating {
		m.step(g, homelabv1.Action_ACTION_UPDATE, nil, g.updates).Changes = g.k3s
		g.k3s, g.updates = nil, ""
		return
	}
	v := m.mayUpdate(g)
	if !v.Blocks() && m.want.NoRestart {
		v = block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: "k3s would restart, and --no-restart leaves that for later"}
	}
	if v.Blocks() {
		guest, host, result := g.name, g.host.Name, " is left for later: "
		if v.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
			guest, host, result = "", "", " is not possible: " // it is the same for all members
		}
		m.note(v.Kind, guest, host, g.updates+result+v.Text)
		g.k3s, g.updates = nil, ""
	}
}

// checkVIP warns of a host or a guest that has the shared address of the API as its own.
func (m *model) checkVIP() {
	if m.spec.K3s == nil || !m.spec.K3s.VIP.IsValid() {
		return
	}
	for _, h := range m.fleet.Order {
		if h.Want.Address == m.spec.K3s.VIP {
			m.vipTaken = "host " + h.Name
		}
	}
	for _, g := range m.guests {
		if m.hasVIP(g) {
			m.vipTaken = "guest " + g.name
		}
	}
	if m.vipTaken != "" {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", "", fmt.Sprintf("%s has the address %s, which is also k3s.endpoint.vip (%s)\nchoose a free one that DHCP does not give out, then: hlctl apply",
			m.vipTaken, m.spec.K3s.VIP, m.at("k3s.endpoint.vip")))
	}
}

// hasVIP says whether a guest's own address is the shared one. A server may hold that beside its own.
func (m *model) hasVIP(g *guestView) bool {
	if m.spec.K3s == nil || !m.spec.K3s.VIP.IsValid() {
		return false
	}
	vip := m.spec.K3s.VIP.String()
	if node := m.cluster.Node(g.want.NodeName()); node != nil {
		return node.GetAddress() == vip
	}
	return !g.want.IsServer() && slices.Contains(g.vm.GetAddresses(), vip)
}

// mayUpdate is why a member's k3s must not be changed now.
func (m *model) mayUpdate(g *guestView) block.Reason {
	if g.repaired {
		return block.Reason{}
	}
	for _, c := range g.k3s {
		if c.GetSetting() == "k3s.version" {
			if v := m.mayUpgrade(c.GetFrom()); v.Blocks() {
				return v
			}
		}
	}
	for _, other := range m.unwellMembers() {
		if other != g || !g.record.Updating {
			c := m.condition(other)
			if other.repaired {
				return block.Skipped(other.name + " is repaired first; then run hlctl apply again")
			}
			return block.Skipped(fmt.Sprintf("k3s changes only while all members are healthy, and %s is not: %s", other.name, cmp.Or(m.conditionText(c), string(c.health))))
		}
	}
	return block.Reason{}
}

// unwellMembers are the members that are not healthy, on hosts that the Spec uses.
func (m *model) unwellMembers() []*guestView {
	if m.unwell == nil {
		m.unwell = []*guestView{}
		for _, g := range m.guests {
			if g.want.IsMember() && g.record.Joined && g.host != nil && g.host.Want.Enabled && m.condition(g).health != Healthy {
				m.unwell = append(m.unwell, g)
			}
		}
	}
	return m.unwell
}

// upgrades says whether a member gets another version of k3s.
func (g *guestView) upgrades() bool {
	return action.Upgrades(g.k3s)
}

// checkFirst plans to check all members that get another version of k3s, before the first of them changes.
func (m *model) checkFirst(g *guestView) []string {
	if !g.upgrades() || m.lastUpdate != "" {
		return nil
	}
	return m.planChecks((*guestView).upgrades, false)
}

// planChecks plans to check whether these guests can get the k3s of the Spec.
func (m *model) planChecks(which func(*guestView) bool, reinstall bool) (checks []string) {
	for _, o := range m.guests {
		if which(o) {
			checks = append(checks, m.check(o, reinstall))
		}
	}
	return checks
}

// check plans that for one guest. With reinstall, its present k3s is removed first.
func (m *model) check(g *guestView, reinstall bool) string {
	reason := " is available, and fits on its disk"
	if reinstall {
		reason = " can be installed again"
	}
	return m.step(g, homelabv1.Action_ACTION_CHECK, nil, "that k3s "+m.spec.K3s.Version+reason).GetId()
}

// snapshotFirst plans a snapshot of etcd before the first server changes its version.
func (m *model) snapshotFirst(g *guestView) {
	if g.upgrades() && g.want.IsServer() && m.lastUpdate == "" {
		if server, v := m.healthyServer(nil); !v.Blocks() {
			m.planSnapshot(g, server, nil)
		}
	}
}

// update plans the update of one member's k3s.
func (m *model) update(g *guestView) {
	s := m.step(g, homelabv1.Action_ACTION_UPDATE, nil, g.updates)
	s.Changes, s.Restarts = g.k3s, true
	m.lastUpdate = s.GetId()
}

// interruptions are the guests in the order in which they restart: servers that get another address first,
// so that agents learn it at their own restart; agents whose k3s changes last, since no agent may be newer
// than a server.
func (m *model) interruptions() []*guestView {
	rank := func(g *guestView) int {
		switch {
		case g.want.IsServer() && m.readdressed(g):
			return 0
		case len(g.k3s) > 0 && g.want.IsAgent():
			return 2
		}
		return 1
	}
	all := slices.Clone(m.guests)
	slices.SortStableFunc(all, func(a, b *guestView) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}

// readdressed says whether a restart gives a guest another address.
func (m *model) readdressed(g *guestView) bool {
	want := m.spec.Guests[g.name]
	return g.restart != "" && want != nil && want.NICs[0].Address != g.want.NICs[0].Address
}

// planUpgrade plans nothing but another version of k3s.
func (m *model) planUpgrade() {
	if m.spec.K3s == nil {
		m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", "", "the Spec has no cluster (k3s)")
		return
	}
	if op := m.want.Operation; op.Pinned != "" && op.Pinned != op.Version {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", "", fmt.Sprintf("the Spec still says %s: write k3s.version: %s there (%s), so that the next apply agrees", op.Pinned, op.Version, m.at("k3s.version")))
	}
	m.planRestarts()
	for _, g := range m.guests {
		if g.last == "" && !g.noted && g.want.IsMember() {
			m.explain(g, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Text: "runs k3s " + m.cluster.Node(g.want.NodeName()).GetVersion()})
		}
	}
}

// planLabels gives the Node of a member the labels and taints of the Spec. What others set stays. A kubelet
// cannot give itself a role, so a member that joins in this plan gets it then.
func (m *model) planLabels(g *guestView) {
	want := m.spec.Guests[g.name]
	if m.spec.K3s == nil || want == nil || !want.IsMember() || m.want.HealOnly && !g.recreated || g.noted && g.last == "" && !g.moveRefused {
		return
	}
	node := m.cluster.Node(g.want.NodeName())
	joins := g.joins != "" && (!g.record.Joined || g.recreated)
	var changes []*homelabv1.Change
	add := func(setting, from, to string) {
		changes = append(changes, &homelabv1.Change{Setting: setting, From: from, To: to, Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE})
	}
	switch {
	case joins:
		for _, l := range want.K3s.LabelList() {
			if key, _, _ := strings.Cut(l, "="); k3s.KubeletRefusesLabel(key) {
				add("k3s.labels", "", l)
			}
		}
	case fact.IsYes(node.GetReady()) && len(node.GetLabels()) > 0 && g.record.Joined && !g.recreated:
		for _, c := range k3s.DifferLists(node.GetLabels(), want.K3s.LabelList(), g.ownLabels()) {
			add("k3s.labels", c.From, c.To)
		}
		for _, c := range k3s.DifferLists(node.GetTaints(), want.K3s.Taints, g.record.NodeTaints) {
			add("k3s.taints", c.From, c.To)
		}
	}
	if len(changes) == 0 {
		return
	}
	server := m.throughWhom()
	if server == nil {
		m.note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, g.name, g.host.Name, "its labels and taints are left for later: no server answers")
		return
	}
	s := m.stepOn(server.host, g, homelabv1.Action_ACTION_LABEL, nil, changeTexts(changes))
	if server.last != "" && server != g {
		s.After = append(s.After, server.last)
	}
	s.Through, s.Changes = server.name, changes
}

// throughWhom is a server that can change a Node: a healthy one, or one that joins in this plan.
func (m *model) throughWhom() *guestView {
	if server, v := m.healthyServer(nil); !v.Blocks() {
		return server
	}
	for _, s := range m.servers {
		if s.joins != "" && s.last == s.joins {
			return s
		}
	}
	return nil
}

// planFollow plans that a member's k3s uses another address: the guest's own, after its DHCP server
// gave it a new one, or that of a server. k3s does not start with an address that its guest no
// longer has, and recreating the guest would not help. Agents come after all servers (tellAgents).
func (m *model) planFollow(g *guestView) bool {
	old, why := m.uses(g).old, m.uses(g).why
	if g.situation == Booting && m.reached(g) {
		why = "SSH does not reach it"
	}
	if why == "" {
		return false
	}
	g.follows = why
	switch {
	case m.getsAddress(g): // by a restart, perhaps since the present one was a mistake
		m.planChange(g)
	case old != "" && g.policy() == spec.PolicyReport:
		m.explain(g, block.Refused(why+"; its policy is report, so you decide\nto have its k3s use the new one: hlctl k3s join "+g.name))
	case g.want.IsAgent():
		m.planChange(g) // and tellAgents the rest
	default:
		if m.follow(g, m.awaitTurn("interrupted")); g.joins != "" {
			m.endTurn(g, false)
		}
	}
	return true
}

// getsAddress says whether the Spec gives a guest another address by a restart.
func (m *model) getsAddress(g *guestView) bool {
	return slices.ContainsFunc(m.inside(g), func(c *homelabv1.Change) bool {
		return change.IsAddress(c.GetSetting()) && c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART
	})
}

// reached says whether a guest can be given other settings: it has booted, or it is only not found at its
// address, which changes. Its guest agent is the way in then.
func (m *model) reached(g *guestView) bool {
	return g.situation == Booted || g.situation == Booting && !g.neverBooted() && fact.IsNo(g.look.GetSsh()) &&
		fact.IsYes(g.vm.GetGuestAgent()) && m.getsAddress(g) && m.condition(g).health != OnItsWay
}

// follow plans it for one member, or says why not.
func (m *model) follow(g *guestView, after []string) {
	var f block.Reasons
	f.Add(m.allowed(g))
	if g.want.IsServer() {
		f.Add(g.host.ClockOff())
	}
	if m.healthyVoter(g) != nil {
		f.Add(m.mayRestart(g))
	} else if text := m.apart(); text != "" {
		m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", "", text)
		f.Add(block.Skipped("it waits for the quorum of its cluster"))
	}
	if m.want.NoRestart && fact.IsYes(m.cluster.Node(g.want.NodeName()).GetReady()) {
		f.Add(block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: "k3s would restart, and --no-restart leaves that for later"})
	}
	if v := f.Reason(); v.Blocks() {
		m.explain(g, v.After(g.follows+": "))
		return
	}
	m.joinAs(g, after, g.follows)
	if g.want.IsServer() && len(m.changes(g))+len(m.inside(g)) > 0 {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, "its other changes follow when its k3s is healthy again: hlctl apply")
	}
}

// usedAddresses are the addresses that a member's k3s uses.
type usedAddresses struct {
	server string // that through which it joined
	why    string // why it needs another one; empty when it does not
	old    string // the guest's own earlier one, if k3s or etcd still has that
}

// uses reads them, once for each plan.
func (m *model) uses(g *guestView) usedAddresses {
	if g.uses == nil {
		own, server := k3s.Uses(g.look.GetK3S().GetConfigYaml())
		u := usedAddresses{server: server}
		if g.record.Joined && g.situation == Booted && g.want.IsMember() && m.spec.K3s != nil {
			u.old, u.why = m.earlierAddress(g, own)
			if u.why == "" && g.want.IsAgent() && server != "" && !m.servesAt(server) {
				u.why = fmt.Sprintf("its k3s uses the server at %s, but no server has that address now", server)
			}
		}
		g.uses = &u
	}
	return *g.uses
}

// earlierAddress is the one that a guest had, where k3s or etcd still use it.
func (m *model) earlierAddress(g *guestView, own []string) (old, why string) {
	var now []string
	for _, a := range g.look.GetAddresses() {
		if a, _, _ = strings.Cut(a, "/"); a != m.spec.K3s.VIP.String() {
			now = append(now, a)
		}
	}
	for _, used := range own {
		i := slices.IndexFunc(now, func(a string) bool { return strings.Contains(a, ":") == strings.Contains(used, ":") })
		if i >= 0 && !slices.Contains(now, used) {
			return used, fmt.Sprintf("its address is now %s, but its k3s still uses %s", now[i], used)
		}
	}
	if !g.want.IsServer() || len(now) == 0 {
		return "", ""
	}
	e := m.cluster.Member(g.want.NodeName(), nil)
	if len(e.GetPeerUrls()) > 0 && !e.GetLearner() && !(cluster.Guest{Addresses: now}).HasPeer(e) {
		peer := k3s.AddressIn(e.GetPeerUrls()[0]) // k3s was given the new one, and etcd was not told yet
		return peer, fmt.Sprintf("its address is now %s, but etcd still has %s", now[0], peer)
	}
	return "", ""
}

// servesAt says whether the cluster may be reached at an address. One server that cannot be seen is
// enough for that.
func (m *model) servesAt(address string) bool {
	if slices.ContainsFunc(m.servers, func(s *guestView) bool { return m.spec.Guests[s.name].NICs[0].Address.Addr().String() == address }) {
		return true
	}
	c := k3s.Config{Endpoint: m.spec.K3s.Endpoint, User: m.spec.K3s.Config}
	if slices.ContainsFunc(m.servers, func(s *guestView) bool { return m.uses(s).old == address }) {
		return false
	}
	if m.spec.K3s.Existing != nil || slices.Contains(c.TLSSAN(), address) || len(m.servers) == 0 {
		return true
	}
	for _, n := range m.cluster.Nodes {
		if n.GetServer() && n.GetAddress() == address {
			return true
		}
	}
	return slices.ContainsFunc(m.servers, func(s *guestView) bool {
		return !fact.IsYes(s.look.GetSsh()) || slices.Contains(s.addresses(), address)
	})
}

// nearServers says whether an address is in the subnet of another server, or there is none.
func (m *model) nearServers(g *guestView, to spec.NIC) bool {
	alone := true
	for _, s := range m.servers {
		if s == g {
			continue
		}
		alone = false
		nic := s.want.NICs[0]
		if network := m.spec.Networks[nic.Network]; to.Address.Masked().Contains(nic.Address.Addr()) || network != nil && network.Subnet.Contains(to.Address.Addr()) {
			return true
		}
	}
	return alone
}

// tellAgents has agents use their own present address, and that of a server that gets another one. An agent
// that this plan restarts learns it then.
func (m *model) tellAgents() {
	var after []string
	for _, s := range m.servers {
		moves := s.started && m.readdressed(s)
		if s.last == "" || s.follows == "" && !moves {
			continue
		}
		after = append(after, s.last)
		if m.spec.K3s.Endpoint == "" {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, s.name, s.host.Name, "if kubectl uses its old address, get another kubeconfig: hlctl k3s kubeconfig")
		}
		if to := m.spec.Guests[s.name].NICs[0]; moves && to.Address.IsValid() && !m.nearServers(s, to) {
			m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, s.name, s.host.Name, fmt.Sprintf("%s is in another subnet: the other servers must reach it there, or it does not come back\nthen write its old address into guests.%s.networks (%s), and: hlctl apply", to.Address.Addr(), s.name, m.at("guests."+s.name)))
		}
	}
	for _, g := range m.guests {
		if !g.want.IsAgent() || g.noted || g.started || g.recreated || g.toRecreate || g.moves {
			continue
		}
		if g.follows == "" && g.record.Joined && g.situation == Booted {
			used := m.uses(g).server
			i := slices.IndexFunc(m.servers, func(s *guestView) bool {
				return s.started && m.readdressed(s) && s.want.NICs[0].Address.Addr().String() == used
			})
			if i >= 0 {
				g.follows = "server " + m.servers[i].name + ", which its k3s uses, gets another address"
			}
		}
		if g.follows != "" {
			m.follow(g, after)
		}
	}
}
