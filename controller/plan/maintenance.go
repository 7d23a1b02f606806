package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// A person drains a host before working on it. Its guests then stay off until the host is back: it
// has booted since, or the person has ended the drain. A host that only fell silent and answers
// again is not back, since somebody may still be working on it.

// Drained are the hosts whose guests stay off, by name, and those that were drained and are back.
func Drained(want Want, seen Seen, now time.Time) (off map[string]records.Drain, back []string) {
	off = map[string]records.Drain{}
	if len(want.Drained) == 0 {
		return off, nil
	}
	for _, h := range inventory.Hosts(want.Spec, seen.Hosts, "") {
		switch d, drained := want.Drained[h.Name]; {
		case !drained || !h.Want.Enabled:
		case !d.Ended && !h.BootedAfter(d.At, now):
			off[h.Name] = d
		case h.Obs != nil:
			back = append(back, h.Name)
		}
	}
	return off, back
}

// markDrained sees to it that nothing is done on a drained host, except by the operation that is
// about the host itself.
func (m *model) markDrained() {
	off, _ := Drained(m.want, m.seen, m.now)
	for name := range off {
		if m.want.Operation.maintains(name) {
			continue
		}
		h := m.fleet.Hosts[name]
		h.Drained = true
		if !h.Blocked.Blocks() {
			h.Blocked = block.Skipped(staysOff(h))
		}
	}
}

// maintains says whether the operation drains a host, or ends its drain.
func (op *Operation) maintains(host string) bool {
	return op != nil && (op.Kind == OpDrain || op.Kind == OpUndrain) && op.Host == host
}

func staysOff(h *inventory.Host) string {
	return fmt.Sprintf("host %s is drained\nto start its guests again: hlctl hosts undrain %[1]s", h.Name)
}

// whyOff is why nothing is done for a guest of a drained host. An apply is complete without it; a
// person who asks for the guest by name is refused.
func (m *model) whyOff(g *guestView) block.Reason {
	if m.want.Operation != nil {
		return block.Refused(staysOff(g.host))
	}
	return block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: staysOff(g.host)}
}

// planDrainHost has the guests of a host stop in the reverse of their start order, or move away.
func (m *model) planDrainHost(op Operation) {
	h := m.fleet.Hosts[op.Host]
	_, before := m.want.Drained[op.Host]
	switch {
	case !h.Want.Enabled:
		m.note(homelabv1.NoteKind_NOTE_KIND_UNCHANGED, "", h.Name, "the Spec says enabled: false, so nothing is done there anyway")
		return
	case h.Obs == nil && before:
		m.note(homelabv1.NoteKind_NOTE_KIND_UNCHANGED, "", h.Name, "it was drained before, and does not answer now")
		return
	case h.Obs == nil:
		m.note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, "", h.Name, h.Silence(m.now)+"; its guests cannot be seen")
		return
	case h.Blocked.Blocks():
		m.note(h.Blocked.Kind, "", h.Name, h.Blocked.Text)
		return
	}
	stop := m.runningOn(h)
	stays := slices.ContainsFunc(m.guests, func(g *guestView) bool { return g.host == h && g.noted })
	if stays && len(stop) == 0 {
		return // the host is not drained: all its guests would run on
	}
	var move []*guestView
	if op.Migrate {
		stop, move = m.findRefuge(stop)
	}
	if v := m.quorumWithout(h, stop); v.Blocks() {
		if !op.WithoutQuorum {
			m.note(v.Kind, "", h.Name, fmt.Sprintf("%s\nto drain it anyway: hlctl hosts drain %s --without-quorum", v.Text, h.Name))
			return
		}
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", h.Name, v.Text)
	}
	m.noteOthers(h)
	m.drain = &homelabv1.HostDrain{Host: h.Name, Guests: slices.Clone(m.want.Drained[h.Name].Guests)}
	for _, g := range move {
		m.planMigration(g, h.Name+" is drained")
	}
	m.stopInOrder(h, stop)
	for _, g := range stop {
		m.drain.Guests = append(m.drain.Guests, g.name)
	}
	slices.Sort(m.drain.Guests)
	m.drain.Guests = slices.Compact(m.drain.Guests)
	if len(m.steps) == 0 {
		m.note(homelabv1.NoteKind_NOTE_KIND_UNCHANGED, "", h.Name, "no guest runs on it")
	}
}

// runningOn are the guests of the Spec that run on a host and may be stopped, those first that
// Proxmox starts last.
func (m *model) runningOn(h *inventory.Host) []*guestView {
	var run []*guestView
	for _, g := range m.guests {
		if g.host != h {
			continue
		}
		v := g.why
		switch g.situation {
		case Stopped, Absent, HalfBuilt:
			continue
		case Booting, Booted, Paused, Unfinished:
			v = m.allowed(g)
		default:
		}
		if v.Blocks() {
			m.explain(g, v)
			continue
		}
		run = append(run, g)
	}
	slices.SortStableFunc(run, func(a, b *guestView) int { return cmp.Compare(b.startsAt(), a.startsAt()) })
	return run
}

// startsAt is the guest's place in the start order of its host. Proxmox starts those without a
// place last.
func (g *guestView) startsAt() int32 {
	if s := g.vm.GetHardware().GetStartup(); s.GetOrdered() || s.GetOrder() > 0 {
		return s.GetOrder()
	}
	return math.MaxInt32
}

// findRefuge finds for each guest the host with the most free memory to which Proxmox can migrate
// it, if possible while it runs. The others stay, and are stopped.
func (m *model) findRefuge(guests []*guestView) (stay, move []*guestView) {
	for _, g := range guests {
		var best *inventory.Host
		bestLive := false
		for _, h := range m.fleet.Order {
			g.target = h
			if h == g.host || !m.fleet.SamePVE(g.host, h) || m.mayMove(g, true).Blocks() {
				continue
			}
			live := g.otherCPU() == ""
			if best == nil || live && !bestLive || live == bestLive && free(h, m.claims[h.Name]) > free(best, m.claims[best.Name]) {
				best, bestLive = h, live
			}
		}
		g.target = best
		hw := g.vm.GetHardware()
		if best == nil || g.situation != Booted || len(hw.GetPci())+len(hw.GetUsb()) > 0 {
			g.target = nil
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, "it is stopped, because no other host can take it while it runs")
			stay = append(stay, g)
			continue
		}
		m.claims[best.Name].memory += g.vm.GetMemoryBytes()
		move = append(move, g)
	}
	return stay, move
}

// quorumWithout is why the cluster cannot do without the servers that stop with a host.
func (m *model) quorumWithout(h *inventory.Host, stop []*guestView) block.Reason {
	var servers []string
	votes := 0
	for _, g := range stop {
		if !m.inCluster(g) || !g.holdsCluster() {
			continue
		}
		servers = append(servers, g.name)
		if m.healthyVoter(g) != nil {
			votes++
		}
	}
	c := m.cluster
	if len(servers) == 0 || m.quorumLost() {
		return block.Reason{}
	}
	names := strings.Join(servers, ", ")
	if v := c.MayJoin(); v.Blocks() {
		return v.After("it is unknown whether the cluster works without " + names + ": ")
	}
	left := c.Healthy - votes
	until := fmt.Sprintf(" until %s is back", h.Name)
	switch {
	case c.Voters == 1 && votes == 1:
		return block.Refused(names + " is the only server of the cluster: Kubernetes does not answer" + until)
	case left < c.Quorum:
		return block.Refused(fmt.Sprintf("without %s the cluster has no quorum (%d voters, %d healthy then, %d needed): Kubernetes does not answer%s", names, c.Voters, left, c.Quorum, until))
	case k3s.Tolerance(c.Voters, left) == 0:
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", h.Name, fmt.Sprintf("no other server may fail%s (%d voters, %d healthy then, %d needed)", until, c.Voters, left, c.Quorum))
	}
	return block.Reason{}
}

// noteOthers names the VMs that go down with the host and that are no guests of the Spec.
func (m *model) noteOthers(h *inventory.Host) {
	var names []string
	for _, vm := range h.Obs.GetVms() {
		isGuest := slices.ContainsFunc(m.guests, func(g *guestView) bool { return g.vm == vm })
		if !isGuest && vm.GetPower() == homelabv1.Power_POWER_RUNNING {
			names = append(names, fmt.Sprintf("VM %d%s", vm.GetVmid(), quoted(vm.GetName())))
		}
	}
	if len(names) > 0 {
		slices.Sort(names)
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", h.Name, "these are not in the Spec, and keep running until the host shuts down: "+block.Few(names, 6))
	}
}

// stopInOrder drains the Nodes of the guests first, then stops the guests. Those with the same
// place in the start order stop together.
func (m *model) stopInOrder(h *inventory.Host, guests []*guestView) {
	var before, group []string
	for _, g := range guests {
		if m.planDrainForRestart(g) != nil {
			before = append(before, g.last)
		}
	}
	for i, g := range guests {
		if i > 0 && g.startsAt() != guests[i-1].startsAt() {
			before, group = group, nil
		}
		s := m.stop(g, h.Name+" is drained")
		m.wait(s, before)
		if back := m.serversBack(); back != "" && g.want.IsServer() {
			m.wait(s, []string{back})
		}
		group = append(group, s.GetId())
	}
}

// wait has a step wait for others too.
func (m *model) wait(s *homelabv1.Step, after []string) {
	s.After = append(s.After, after...)
	slices.Sort(s.After)
	s.After = slices.Compact(s.After)
}

// planUndrain starts what ran on a host before it was drained, and brings back what was migrated.
func (m *model) planUndrain(host string) {
	h := m.fleet.Hosts[host]
	d, drained := m.want.Drained[host]
	switch {
	case !drained:
		m.note(homelabv1.NoteKind_NOTE_KIND_UNCHANGED, "", host, "it is not drained")
		return
	case h.Obs == nil:
		m.note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, "", host, h.Silence(m.now)+"\nwhen it answers, start its guests with: hlctl apply")
		return
	}
	for _, g := range m.guests {
		switch {
		case g.target == h:
			m.planMove(g)
		case g.host == h && slices.Contains(d.Guests, g.name):
			m.planReturn(g)
		}
	}
	m.planMigrations()
	for _, g := range m.guests { // what is waited for depends on all that are started
		if g.joins == "" {
			m.back(g)
		}
	}
	m.startInOrder()
	m.planUncordons()
	if len(m.steps) == 0 {
		m.note(homelabv1.NoteKind_NOTE_KIND_UNCHANGED, "", host, "all its guests run")
	}
}

// planReturn starts a guest that ran before its host was drained.
func (m *model) planReturn(g *guestView) {
	switch {
	case g.want.Standby():
		m.explain(g, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: "the Spec says state: stopped, so it is not started\nto start it: hlctl guests start " + g.name})
	case g.why.Blocks():
		m.explain(g, g.why)
	case g.situation == Booting:
		g.started = true
		m.planBoot(g)
	case g.situation == Booted && g.want.IsMember() && !fact.IsYes(m.cluster.Node(g.want.NodeName()).GetReady()):
		g.started = true // by a run that was cut off; its Node is waited for
	case g.situation == Stopped:
		if why := m.removedFromCluster(g); why != "" {
			m.explain(g, block.Refused(why))
			return
		}
		m.planStart(g, "it ran before "+g.host.Name+" was drained")
	}
}

// startInOrder has the guests of a host that is back start in its start order: each waits until
// those before it have booted. A cluster without quorum needs all of its servers at once.
func (m *model) startInOrder() {
	if len(m.want.Drained) == 0 || m.quorumLost() {
		return
	}
	for _, s := range m.steps {
		g := m.byName[s.GetGuest()]
		if _, was := m.want.Drained[s.GetHost()]; !was || g == nil || !g.returns() || !action.Of(s.GetAction()).Starts {
			continue
		}
		var before []string
		for _, other := range m.guests {
			if other.host == g.host && other.returns() && other.booted != "" && other.startsAt() < g.startsAt() {
				before = append(before, other.booted)
			}
		}
		m.wait(s, before)
	}
}

// returns says whether this plan only starts a guest that is off.
func (g *guestView) returns() bool { return g.situation == Stopped && g.starts() }
