package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/space"
)

// purpose is why a VM is destroyed.
type purpose string

const (
	forRecreation purpose = "anew"  // it is created again, with the same identity
	forDeletion   purpose = "never" // it goes for good
	withCluster   purpose = "all"   // and so do all other members of its cluster
)

// mayDestroy gathers every reason against the destruction of a guest's VM: rules 2, 4, 7, 9, 10
// and, for a recreation, 3 and 5. named says that a person named the guest for it.
func (m *model) mayDestroy(g *guestView, what purpose, named bool) (cluster.Leaving, block.Reason) {
	var f block.Reasons
	f.Add(m.allowed(g))
	var limit block.Reason
	if what != withCluster {
		limit = m.safetyLimit(g, named)
	}
	f.Add(limit)
	m.contents(g, named, &f)
	f.Add(m.holderBlocked(g))
	if !limit.Blocks() && len(g.heldAfterwards()) > 0 && m.chooseHolder(g) == 0 {
		f.Refuse("its data disks need a holder VM, and no VMID is free in vmids: %d-%d (%s)", m.spec.VMIDs.First, m.spec.VMIDs.Last, m.at("vmids"))
	}
	var l cluster.Leaving
	if what != withCluster && m.inCluster(g) {
		next := cmp.Or(m.spec.Guests[g.name], g.want)
		var v block.Reason
		l, v = m.leave(g)
		f.Add(v)
		// A voter that leaves and a server that joins again must both wait for another learner.
		if joins := what == forRecreation && next.IsServer() && next.IsMember(); joins || l.Votes() {
			f.Add(m.cluster.OtherLearner(g.member()))
		}
		if what == forDeletion && l.Votes() {
			f.Add(m.tokenSpread(g))
		}
		if l.Any() {
			_, v := m.healthyServer(g)
			f.Add(v)
		}
	}
	if what == forRecreation {
		if why := g.vm.GetBound(); why != "" {
			f.Refuse("%s", why)
		}
		m.remaking(g, &f)
		if m.inCluster(g) {
			f.Add(m.joinable(g))
			if g.want.IsServer() {
				f.Add(g.host.ClockOff())
			}
		}
	}
	return l, f.Reason()
}

// inCluster says whether the guest may be a member of a cluster.
func (m *model) inCluster(g *guestView) bool {
	return g.want.K3s != nil && m.spec.K3s != nil && (m.existing() || len(m.cluster.Found) > 0)
}

// onlyCopy is why a VM that a person wants destroyed may hold the only copy of the cluster's
// data: it is a server and no cluster is known, or it may be a member and the cluster does not
// answer.
func (m *model) onlyCopy(g *guestView) block.Reason {
	if m.spec.K3s == nil || g.vm == nil || g.neverBooted() || g.record.Recreating {
		return block.Reason{}
	}
	switch {
	case g.want.IsServer() && !m.inCluster(g) && !fact.IsNo(g.look.GetK3S().GetServerData()):
		return block.Skipped("no cluster is known, and it may have the only copy of its data" + block.Because(g.look.GetK3S().GetServerData()) +
			"\nstart it, so that it can be checked: hlctl guests start " + g.name)
	case g.want.K3s == nil && m.spec.Guests[g.name] == nil && g.record.NodeName == "" && !fact.IsYes(m.cluster.API):
		return block.Skipped("its role in the cluster is unknown, because the k3s API does not answer" + block.Because(m.cluster.API))
	}
	return block.Reason{}
}

// contents gathers reasons against destroying what the VM holds (rule 9).
func (m *model) contents(g *guestView, named bool, f *block.Reasons) {
	vm := g.vm
	f.Add(m.cannotRun(g))
	for _, name := range m.volumeStorages(vm) {
		switch s := g.host.Storages[name]; {
		case s == nil && !fact.IsYes(g.host.Obs.GetStoragesKnown()):
			f.Unknown("the storages of %s are unknown%s", g.host.Name, block.Because(g.host.Obs.GetStoragesKnown()))
		case s != nil && !fact.IsYes(s.GetActive()) && !fact.IsNo(s.GetActive()):
			f.Unknown("it is unknown whether its storage %s is active%s", name, block.Because(s.GetActive()))
		}
	}
	if named {
		return
	}
	if g.host.Obs.GetUptimeSeconds() == 0 {
		f.Unknown("it is unknown since when %s is up, so its guests may still be booting", g.host.Name)
	}
	for _, what := range g.destroyedWithIt() {
		f.Refuse("%s; to destroy that too, add --destroy %s", what, g.name)
	}
}

// cannotRun is why a VM can neither run nor be destroyed: other VMs use its disks, or its
// storage is not available.
func (m *model) cannotRun(g *guestView) block.Reason {
	switch {
	case g.vm.GetTemplate():
		return block.Refused(fmt.Sprintf("VM %d is a template", g.vm.GetVmid()))
	case len(g.vm.GetLinkedClones()) > 0:
		return block.Refused("other VMs are linked clones of its disks: " + strings.Join(g.vm.GetLinkedClones(), ", "))
	}
	for _, name := range m.volumeStorages(g.vm) {
		switch s := g.host.Storages[name]; {
		case s == nil && fact.IsYes(g.host.Obs.GetStoragesKnown()):
			return block.Refused("its storage " + name + " does not exist on " + g.host.Name)
		case fact.IsNo(s.GetActive()):
			return block.Refused("its storage " + name + " is not active" + block.Because(s.GetActive()))
		}
	}
	return block.Reason{}
}

// volumeStorages are the storages of a VM's volumes.
func (m *model) volumeStorages(vm *homelabv1.VirtualMachine) []string {
	var names []string
	for _, v := range vm.GetVolumes() {
		name, _, ok := strings.Cut(v.GetVolid(), ":")
		if ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// remaking gathers reasons against creating the guest again: rule 3, and what its host lacks.
// The new VM may use what the old one frees.
func (m *model) remaking(g *guestView, f *block.Reasons) {
	stays := g
	g = m.arrived(g)
	if len(m.fleet.Unseen) > 0 {
		f.Unknown("it is not recreated, because VMs may exist on hosts that cannot be checked: %s", block.FewReasons(m.fleet.Unseen, 3))
	}
	if named := g.exceptUndone(m.fleet.Named[g.name]); len(named) > 0 {
		f.Refuse("VM %d on %s has its name, but is another VM: %s", named[0].VM.GetVmid(), named[0].Host, named[0].WhyNot())
	}
	if why := g.missingDisks(); why != "" {
		f.Refuse("%s", why)
	}
	f.Add(stays.heldElsewhere(g.wantedSlots()))
	m.images(g, f)
	if w := int32(g.want.VMID); w != 0 && w != g.vmid { //nolint:gosec // checked by the Spec
		f.Refuse("it is VM %d, but the Spec says VMID %d. A VMID cannot change: correct guests.%s.vmid (%s)", g.vmid, w, g.name, m.at("guests."+g.name+".vmid"))
	}
	m.bridges(g, f)
	m.devices(g, f)
	m.cloudInit(g, f)
	c := g.reusing(m.claims[g.host.Name])
	m.storages(g, c, m.room(g, c), f)
	m.size(g, c, f)
	stays.memory = g.memory
}

// reusing is a host's claim without what the guest's VM frees.
func (g *guestView) reusing(c *claim) *claim {
	r := &claim{memory: c.memory, storage: map[string]int64{}, images: c.images}
	for name, bytes := range c.storage {
		r.storage[name] = bytes
	}
	if g.vm.GetPower() == homelabv1.Power_POWER_RUNNING || g.vm.GetPower() == homelabv1.Power_POWER_PAUSED || g.vm.GetOnboot() {
		r.memory -= g.vm.GetMemoryBytes()
	}
	if d := g.systemDisk(); d != nil {
		r.storage[d.GetStorage()] -= space.Freed(g.host.Storages[d.GetStorage()], g.vm, d)
	}
	return r
}

// planRecreate plans one recreation (rule 5), from the steps given up to its boot.
func (m *model) planRecreate(g *guestView, l cluster.Leaving, after []string, reason string) {
	needed, tell := m.gather(m.arrived(g))
	if g.target == nil { // what moves has nothing to lose
		m.planKeep(g, forRecreation)
	}
	m.destroyed(g, m.planAway(g, l, append(after, needed...), reason, "its "+l.What()+" must be gone before a new one joins"), true)
	m.movedTo(g, cmp.Or(m.spec.Guests[g.name], g.want))
	g.recreated = true
	m.create(g, nil, "again, with the same "+g.kept()+": "+g.summary(), tell, g.returningSlots())
	if g.want.Standby() {
		return
	}
	m.start(g, "after that")
}

// kept is what stays the same of a VM that is recreated.
func (g *guestView) kept() string {
	if g.target != nil {
		return "VMID and MACs"
	}
	return "VMID, MACs and uuid"
}

// planAway plans what comes before a destruction: save everything, leave the cluster, stop the
// VM, detach the data disks. It returns what the destruction will take with it.
func (m *model) planAway(g *guestView, l cluster.Leaving, after []string, reason, leaving string) *homelabv1.Loss {
	var server *guestView
	if l.Any() {
		server, _ = m.healthyServer(g)
	}
	if server != nil && g.want.IsServer() {
		m.planSnapshot(g, server, after)
		after = nil
	}
	save := m.step(g, homelabv1.Action_ACTION_SAVE, after, "its configuration is kept on "+g.host.Name)
	save.Kept, save.Loss = g.keeps, m.listLoss(g)
	if server != nil {
		m.planDrain(g, l, server)
	}
	if l.First {
		m.halt(g, l, "")
	}
	m.stop(g, reason)
	if server != nil {
		m.planLeave(g, l, server, nil, leaving)
	}
	m.planDetach(g)
	return save.GetLoss()
}

// destroyed plans the destruction of the guest's VM without its data disks, and without its system
// disk if that is kept.
func (m *model) destroyed(g *guestView, lost *homelabv1.Loss, again bool) {
	reason := fmt.Sprintf("destroys VM %d and its system disk", g.vmid)
	if g.keeps != nil {
		reason = fmt.Sprintf("destroys VM %d; its system disk is kept in %s", g.vmid, keptText(g.keeps))
	}
	if data := g.heldAfterwards(); len(data) > 0 {
		reason += "; its data disks (" + strings.Join(data, ", ") + ") are kept in holder VM " + fmt.Sprint(g.holder.VMID)
	}
	if !again && g.keeps == nil {
		reason += ", for good"
	}
	s := m.step(g, homelabv1.Action_ACTION_DESTROY, nil, reason)
	s.Destroys, s.Loss, s.Slots = true, lost, g.dataSlots()
	s.Kept, s.HolderVmid, s.HolderUuid = g.keeps, g.keeps.GetVmid(), g.keeperUUID
}

// forget plans to forget a guest that has no VM.
func (m *model) forget(g *guestView) {
	m.step(g, homelabv1.Action_ACTION_DESTROY, nil, "it has no VM; the controller's record of it is deleted")
}

// planRecreations plans the recreations, one after the other. Each guest must have been healthy
// for its soak time before the next one is recreated (rule 7). It returns the last change of
// membership.
func (m *model) planRecreations() (previous string) {
	last := m.soaking()
	unwatched := last.unobserved()
	for _, g := range m.guests {
		if !g.toRecreate {
			continue
		}
		named := m.want.Destroy[g.name]
		l, v := m.mayDestroy(g, forRecreation, named)
		if v.Blocks() && m.startInstead(g, v) {
			continue
		}
		if !v.Blocks() {
			v = unwatched
		}
		if !v.Blocks() && !named {
			v = m.backOff(g)
		}
		why := m.conditionText(m.condition(g))
		if v.Blocks() && why == "" && g.target != nil {
			m.staysWhereItIs(g, v)
			continue
		}
		if v.Blocks() {
			v = v.After(why + "\n")
			if g.situation == Stopped && (v.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED || len(m.fleet.Unseen) > 0) && !m.allowed(g).Blocks() && !m.cannotRun(g).Blocks() {
				v.Text += "\nto start it as it is: hlctl guests start " + g.name
			}
			until := m.electing(g, v)
			if !until.IsZero() {
				v.Kind = homelabv1.NoteKind_NOTE_KIND_WAITING
				v.Text += fmt.Sprintf("\nit may have been the etcd leader: the others get %s to elect a new one", electionTime)
			}
			m.explainUntil(g, v, until)
			continue
		}
		previous = m.recreateAfter(last, g, l, m.recreateReason(g))
		last = g
	}
	return previous
}

// startInstead starts or resumes a guest whose recreation is refused, which loses nothing. It
// does nothing while a host is silent, or while the cluster does not answer for an unknown
// reason.
func (m *model) startInstead(g *guestView, v block.Reason) bool {
	c := m.cluster
	silent := g.want.IsMember() && m.spec.K3s != nil && (!fact.IsYes(c.API) || !fact.IsYes(c.Etcd) || c.Split != "")
	if g.situation != Stopped && g.situation != Paused || v.Kind != homelabv1.NoteKind_NOTE_KIND_REFUSED || len(m.fleet.Unseen) > 0 || silent ||
		m.want.Destroy[g.name] || m.allowed(g).Blocks() || g.want.IsServer() && g.host.ClockOff().Blocks() || m.cannotRun(g).Blocks() || m.parked(g) != "" || m.removedFromCluster(g) != "" {
		return false
	}
	why, _, _ := strings.Cut(v.Text, "\n")
	g.notRecreated = "it cannot be recreated now: " + why
	r, no := m.nextRemedy(g, m.condition(g), why)
	if no.Blocks() {
		m.explain(g, no)
	} else if m.planHeld(g) {
		m.planRemedy(g, r)
	}
	return true
}

// electionTime is how long a cluster may be silent after the loss of its leader:
// k3s has etcd wait 5 s before it calls an election, which may need a second round.
const electionTime = 20 * time.Second

// electing is until when the cluster may be silent because it elects a new leader after the loss
// of this server; zero when that is not the reason.
func (m *model) electing(g *guestView, v block.Reason) time.Time {
	c := m.condition(g)
	if v.Kind != homelabv1.NoteKind_NOTE_KIND_SKIPPED || !g.want.IsServer() || m.cluster.Split != "" ||
		c.since.IsZero() || fact.IsYes(m.cluster.API) && fact.IsYes(m.cluster.Etcd) {
		return time.Time{}
	}
	if until := c.since.Add(electionTime); until.After(m.now) {
		return until
	}
	return time.Time{}
}

// recreateAfter plans one recreation with its join. last is the guest that was recreated before, in this plan
// or shortly before it; nil for none. It returns the last change of membership.
func (m *model) recreateAfter(last, g *guestView, l cluster.Leaving, reason string) (previous string) {
	after := m.awaitTurn("recreated")
	if last != nil && !last.recreated {
		after = append(after, m.soak(last, "recreated"))
	}
	g.remedied = true
	m.planRecreate(g, l, after, reason)
	m.endTurn(g, true)
	if l.Votes() && !g.want.IsServer() {
		m.demoted = g
	}
	if g.want.IsMember() && m.existing() {
		role := "as agent"
		if g.want.IsServer() {
			role = "as server, until it is a voter"
		}
		s := m.joinAs(g, nil, role)
		m.rank[s.GetId()] = -1
		return s.GetId()
	}
	return ""
}

// soak plans to wait until a recreated guest has been healthy for its soak time.
func (m *model) soak(g *guestView, next string) string {
	if slices.ContainsFunc(m.steps, func(s *homelabv1.Step) bool {
		return s.GetId() == g.last && s.GetAction() == homelabv1.Action_ACTION_SOAK
	}) {
		return g.last
	}
	reason := fmt.Sprintf("it must stay healthy for %s before the next guest is %s", g.want.Timeouts.Soak, next)
	if g.last == "" {
		reason = "an earlier run has only just started it, so " + reason
	}
	return m.step(g, homelabv1.Action_ACTION_SOAK, nil, reason).GetId()
}

// unobserved is why it cannot be seen whether a recreated guest stays healthy. Then no other
// guest is recreated.
func (g *guestView) unobserved() block.Reason {
	switch {
	case g == nil:
		return block.Reason{}
	case g.vm == nil:
		return block.Skipped(fmt.Sprintf("%s was just recreated and cannot be seen now; it must stay healthy for %s first", g.name, g.want.Timeouts.Soak))
	}
	return g.host.Blocked.After(fmt.Sprintf("%s was just recreated and must stay healthy for %s first: ", g.name, g.want.Timeouts.Soak))
}

// soaking is the guest whose soak time is not over yet; nil for none.
func (m *model) soaking() *guestView {
	for _, g := range m.guests {
		if g.record.Generation > 1 && !g.toRecreate && g.host != nil && g.last == "" && !g.record.ReadyAt.IsZero() && g.record.ReadyAt.Add(g.want.Timeouts.Soak).After(m.now) {
			return g
		}
	}
	return nil
}
