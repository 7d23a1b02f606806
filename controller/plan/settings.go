package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/pveparse"
	"github.com/homeiac/homelab/internal/spec"
)

// changes are the settings in which a VM of ours differs from what it is to have.
func (m *model) changes(g *guestView) []*homelabv1.Change {
	if g.vm == nil || g.vm.GetHardware() == nil || g.vm.GetHalfBuilt() || !fact.IsYes(g.vm.GetReadable()) || m.spec.Guests[g.name] == nil {
		return nil
	}
	want, err := change.Hardware(m.spec, g.host.Want, g.want, g.record.MACs, g.record.MemoryBytes)
	if err != nil {
		return nil // the host lacks a storage or bridge, which is said elsewhere
	}
	all := change.Diff(change.Target(want, g.vm.GetHardware(), g.record.LastApplied()), g.vm.GetHardware())
	all = slices.DeleteFunc(all, func(c *homelabv1.Change) bool { return change.Releases(c) && g.foreignAt(c.GetSetting()) != nil })
	if g.adopted() {
		// Somebody else created it: only what its own entry says is changed.
		all = slices.DeleteFunc(all, func(c *homelabv1.Change) bool { return !g.want.Own[change.Key(c.GetSetting())] })
	}
	return all
}

// inside are the settings in which the guest itself differs from what it is to have, as far as it
// is remembered what it got.
func (m *model) inside(g *guestView) []*homelabv1.Change {
	want := m.spec.Guests[g.name]
	if want == nil || g.vm == nil || g.vm.GetHalfBuilt() || g.record.UUID != g.vm.GetUuid() {
		return nil
	}
	all := change.DiffInside(change.Inside(m.spec, want), g.record.Inside)
	for i, nic := range want.NICs {
		if mac := g.want.NICs[i].MAC; nic.MAC != "" && mac != nic.MAC { // cloud-init finds the interface by it
			all = append(all, &homelabv1.Change{Setting: fmt.Sprintf("net%d.mac", i), From: mac, To: nic.MAC, Cost: homelabv1.ChangeCost_CHANGE_COST_RECREATE})
		}
	}
	return slices.DeleteFunc(all, func(c *homelabv1.Change) bool {
		// A guest gets its role and labels when it joins.
		joins := !g.record.Joined && (c.GetSetting() == "k3s.role" || c.GetSetting() == "k3s.labels")
		return joins || g.adopted() && !(change.InGuest(c.GetSetting()) && want.Own[c.GetSetting()])
	})
}

// planChange gives a guest's VM the settings of the Spec. It comes before a start, so that the
// guest starts with them; a server without which the cluster has no quorum is started at once.
func (m *model) planChange(g *guestView) {
	if m.want.HealOnly {
		return
	}
	var now, whileOff, later []*homelabv1.Change
	var restarts []string
	for _, c := range append(m.changes(g), m.inside(g)...) {
		if change.InGuest(c.GetSetting()) && c.GetCost() != homelabv1.ChangeCost_CHANGE_COST_RECREATE && !m.reached(g) {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, action.ChangeText(c)+" is left for later: it has not booted")
			continue
		}
		if diskIn(g.disksInHolder(), c.GetSetting()) && c.GetFrom() == "" {
			if !g.running() {
				continue // planHeld attaches it
			}
			c.Cost = homelabv1.ChangeCost_CHANGE_COST_RESTART
		}
		if v := m.mayHave(g, c); v.Blocks() {
			m.note(v.Kind, g.name, g.host.Name, action.ChangeText(c)+": "+strings.TrimPrefix(v.Text, c.GetSetting()+": "))
			continue
		}
		switch c.GetCost() {
		case homelabv1.ChangeCost_CHANGE_COST_RECREATE:
			if c.GetSetting() == "k3s.role" && c.GetTo() == "" {
				m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, "the Spec no longer has it in the cluster\nto take it out: hlctl k3s remove "+g.name)
				continue
			}
			later = append(later, c)
			continue
		case homelabv1.ChangeCost_CHANGE_COST_REFUSED:
			m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, g.name, g.host.Name, action.ChangeText(c)+" is not possible: "+change.WhyNot(c))
			continue
		case homelabv1.ChangeCost_CHANGE_COST_RESTART:
			if why := m.staysUp(g); why != "" {
				m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, action.ChangeText(c)+" needs a restart"+why)
				continue
			}
			restarts = append(restarts, action.ChangeText(c))
			if g.needsStop(c) {
				whileOff = append(whileOff, c)
				continue
			}
		case homelabv1.ChangeCost_CHANGE_COST_LIVE, homelabv1.ChangeCost_CHANGE_COST_UNSPECIFIED:
		}
		if change.Key(c.GetSetting()) == "dataDisks" && c.GetFrom() == "" && slices.Contains(g.wantedSlots(), c.GetSetting()) {
			m.noteDetached(g, c.GetSetting())
		}
		now = append(now, c)
	}
	if len(later) > 0 {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, change.WhenRecreated(later, g.name))
	}
	waits, others := m.waitsForStart(g)
	if others != "" {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, others+" in Proxmox waits for its next start; to restart it: hlctl guests restart "+g.name)
	}
	if waits != "" {
		g.restart = waits + " in Proxmox waits for its next start"
		if why := m.staysUp(g); why != "" {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, g.restart+why)
			g.restart = ""
		}
	}
	if len(now)+len(whileOff) == 0 || m.quorumLost() && g.holdsCluster() {
		return
	}
	if v := m.allowed(g); v.Blocks() {
		m.note(v.Kind, g.name, g.host.Name, changeTexts(append(now, whileOff...))+" is left for later: "+v.Text)
		return
	}
	if len(now) > 0 {
		m.step(g, homelabv1.Action_ACTION_CHANGE, nil, changeTexts(now)).Changes = now
	}
	switch g.whileOff = whileOff; {
	case !g.running():
		m.planWhileOff(g)
	case len(restarts) > 0:
		g.restart = strings.Join(append(restarts, g.restart), ", ")
		g.restart = strings.TrimSuffix(g.restart, ", ")
	}
}

func changeTexts(changes []*homelabv1.Change) string {
	texts := make([]string, len(changes))
	for i, c := range changes {
		texts[i] = action.ChangeText(c)
	}
	return strings.Join(texts, ", ")
}

// mayHave is what the host lacks for a change: without it the guest would not start again.
func (m *model) mayHave(g *guestView, c *homelabv1.Change) block.Reason {
	var all block.Reasons
	slot, _, _ := strings.Cut(c.GetSetting(), ".")
	switch v := g.foreignAt(slot); {
	case v != nil && slot == change.SystemSlot:
		return block.Refused(foreignText(v) + ", so it is not changed")
	case v != nil:
		return block.Refused(fmt.Sprintf("%s, so it is not changed\nchoose another slot in guests.%s.dataDisks (%s)", foreignText(v), g.name, m.at("guests."+g.name+".dataDisks")))
	case change.Releases(c):
		return m.mayRelease(g, slot)
	}
	if c.GetTo() == "" || c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RECREATE {
		return block.Reason{}
	}
	switch change.Key(c.GetSetting()) {
	case "networks":
		if change.IsAddress(c.GetSetting()) {
			return m.addressTaken(g, c.GetTo())
		}
		m.bridges(g, &all)
	case "memory":
		if g.want.Memory.Bytes > g.vm.GetMemoryBytes() {
			m.size(g, g.reusing(m.claims[g.host.Name]), &all)
		}
	case "pci", "usb", "hookscript":
		m.devices(g, &all)
	case "dataDisks":
		m.storages(g, m.claims[g.host.Name], g.dataRoom(), &all)
		all.Add(g.heldElsewhere([]string{slot}))
		if diskIn(g.disksInHolder(), slot) {
			all.Add(m.holderBlocked(g))
		} else if v := g.detached(c); v != nil {
			all.Refuse("disk %s was detached from VM %d and is still there, so it gets no empty one\nto attach the old one, on %s: qm set %d --%s %s\nfor a new one, first give the old one to another VM: qm disk move %d %s --target-vmid VMID",
				v.GetVolid(), g.vmid, g.host.Name, g.vmid, c.GetSetting(), v.GetVolid(), g.vmid, v.GetSlot())
		}
	}
	return all.Reason()
}

// detached is a disk that the VM holds without using it, on the storage where a data disk is to be
// added: people who write a disk into the Spec again want what is on it.
func (g *guestView) detached(c *homelabv1.Change) *homelabv1.Volume {
	i := slices.IndexFunc(g.want.DataDisks, func(d spec.DataDisk) bool { return d.Slot == c.GetSetting() })
	if i < 0 || c.GetFrom() != "" {
		return nil
	}
	storage, _ := g.host.Want.Storage(g.want.DataDisks[i].Storage)
	for _, v := range g.vm.GetVolumes() {
		if pveparse.Unused(v.GetSlot()) && strings.HasPrefix(v.GetVolid(), storage+":") {
			return v
		}
	}
	return nil
}

// staysUp is why a running guest is not restarted for its settings; empty when it may be.
func (m *model) staysUp(g *guestView) string {
	switch {
	case !g.running():
		return ""
	case m.want.NoRestart:
		return ", which --no-restart leaves for later"
	case g.want.Standby():
		return ", and the Spec says state: stopped; to stop it: hlctl guests stop " + g.name
	}
	return ""
}

func (g *guestView) running() bool { return g.vm.GetPower() != homelabv1.Power_POWER_STOPPED }

// waitsForStart are settings that Proxmox has written down and that are not in effect yet: those
// of the Spec, for which the guest is restarted, and others; empty is none.
func (m *model) waitsForStart(g *guestView) (ofSpec, others string) {
	if !g.running() || m.spec.Guests[g.name] == nil {
		return "", ""
	}
	var names, rest []string
	for _, key := range g.vm.GetPending() {
		switch name := change.OfSpec(key, g.want); {
		case name == "" || g.adopted():
			rest = append(rest, key)
		case !slices.Contains(names, name):
			names = append(names, name)
		}
	}
	if want := m.spec.Guests[g.name]; g.record.UUID == g.vm.GetUuid() {
		names = append(names, change.Waiting(change.Inside(m.spec, want), g.record.Inside)...)
	}
	return strings.Join(names, ", "), strings.Join(rest, ", ")
}

// planRestarts restarts guests whose settings wait for it, one after the other: the one before
// must have stayed well for its soak first.
func (m *model) planRestarts() {
	m.checkVIP()
	for _, g := range m.guests {
		m.planK3s(g)
	}
	earlier := m.finishRestarts()
	for _, g := range m.interruptions() {
		if g.restart == "" && g.updates == "" || g.started || g.recreated || g.toRecreate || g.moves {
			continue
		}
		if v := m.mayRestartNow(g); v.Blocks() {
			why := slices.DeleteFunc([]string{g.restart, g.updates}, func(s string) bool { return s == "" })
			m.explain(g, v.After("its restart is left for later ("+strings.Join(why, ", ")+"): "))
			g.updates = ""
			continue
		}
		soaks := m.awaitTurn("interrupted")
		for _, e := range earlier {
			soaks = append(soaks, m.soak(e, "interrupted"))
		}
		m.planRestartNow(g, soaks)
		m.endTurn(g, true)
		earlier = nil
	}
	m.tellAgents()
}

// finishRestarts continues where an earlier run was cut off between two guests. It uncordons the members
// that are back from their restart, and returns those whose soak is not over.
func (m *model) finishRestarts() (soaking []*guestView) {
	for _, g := range m.guests {
		fresh := g.record.BackAt.Add(g.want.Timeouts.Soak).After(m.now)
		if !fresh && !m.ownCordon(g) || !m.keepsRunning(g) {
			continue
		}
		if m.uncordonLeft(g) || fresh {
			soaking = append(soaking, g)
		}
	}
	return soaking
}

// keepsRunning says whether a guest is healthy, and nothing is about to interrupt it.
func (m *model) keepsRunning(g *guestView) bool {
	if g.restart != "" || g.updates != "" || g.follows != "" || g.started || g.recreated || g.toRecreate || g.target != nil || g.noted {
		return false
	}
	_, drained := m.want.Drained[g.want.Host]
	return !drained && m.condition(g).health == Healthy && !m.allowed(g).Blocks()
}

// uncordonLeft plans to uncordon a Node that an earlier run drained, and says whether it did.
func (m *model) uncordonLeft(g *guestView) bool {
	if g.uncordoned || !m.ownCordon(g) {
		return false
	}
	if server, v := m.healthyServer(g); !v.Blocks() && server != nil {
		m.planUncordon(g, server)
	}
	return g.uncordoned
}

// planRestartNow restarts a guest with its new settings. The pods of a member move away before.
func (m *model) planRestartNow(g *guestView, after []string) {
	after = append(after, m.checkFirst(g)...)
	first := len(m.steps)
	m.snapshotFirst(g)
	server := m.planDrainForRestart(g)
	if g.updates != "" {
		m.update(g)
	}
	if g.restart != "" {
		m.stop(g, g.restart).Restarts = true
		m.planWhileOff(g)
		if g.moves {
			m.migrate(g, "Proxmox moves it to "+g.target.Name+" while it is stopped")
			m.start(g, "on "+g.host.Name)
			m.giveAccess(g)
		} else {
			m.start(g, "with its new settings")
		}
		m.back(g)
	}
	if server != nil {
		m.planUncordonAfterRestart(g, server)
	}
	m.wait(m.steps[first], after)
}

func (m *model) planUncordon(g, server *guestView) {
	var after []string
	if server.started { // this plan restarts it too
		after = append(after, server.last)
	}
	s := m.stepOn(server.host, g, homelabv1.Action_ACTION_UNCORDON, after, "so that it takes pods again")
	s.Through, g.uncordoned = server.name, true
}

// planUncordons finishes restarts that were cut off after the drain. A Node that is not ready is
// waited for where this plan brings its guest back.
func (m *model) planUncordons() {
	for _, g := range m.guests {
		l, _ := m.leave(g)
		ready := fact.IsYes(l.Node.GetReady()) && g.last == "" && !g.noted || g.last != "" && g.last == g.joins && !g.recreated
		if ready {
			m.uncordonLeft(g)
		}
	}
}

// mayRestartNow is mayRestart for what nobody asked for by name: a guest that is not well, or
// whose cluster is not, is not interrupted.
func (m *model) mayRestartNow(g *guestView) block.Reason {
	if !m.reached(g) {
		return block.Skipped("it has not booted" + block.Because(g.look.GetBooted()))
	}
	if v := m.allowed(g); v.Blocks() {
		return v
	}
	if v := m.cannotRun(g); v.Blocks() {
		return v
	}
	return m.mayRestart(g)
}

// noteDrift notes how a VM of ours differs from the Spec. A value that was not seen is not
// compared.
func (m *model) noteDrift(g *guestView) {
	if g.vm == nil || g.vm.GetHalfBuilt() || !fact.IsYes(g.vm.GetReadable()) || g.situation == Unfinished {
		return
	}
	if has, wanted := int(g.vm.GetVmid()), g.want.VMID; wanted != 0 && has != wanted {
		m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, g.name, g.host.Name, fmt.Sprintf("VMID %d -> %d is not possible: a VMID cannot change\nin the Spec, correct guests.%s.vmid (%s): %d", has, wanted, g.name, m.at("guests."+g.name+".vmid"), has))
	}
	if d := drift(g); len(d) > 0 {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, "differs from the Spec: "+strings.Join(d, ", "))
	}
}

func drift(g *guestView) []string {
	vm, w := g.vm, g.want
	var d []string
	differs := func(what, has, wanted string) {
		if has != wanted {
			d = append(d, fmt.Sprintf("%s %s, wanted %s", what, has, wanted))
		}
	}
	if vm.GetHardware() != nil && !g.adopted() {
		return d // planChange brings the rest about, or says why not
	}
	if vm.GetCpus() != 0 {
		differs("cpus", fmt.Sprint(vm.GetCpus()), fmt.Sprint(w.CPUs))
	}
	memory := change.Memory(w, g.record.MemoryBytes)
	if vm.GetMemoryBytes() != 0 && memory != 0 && memory != vm.GetMemoryBytes() {
		differs("memory", human.Size(vm.GetMemoryBytes()), human.Size(memory))
	}
	for _, disk := range vm.GetDisks() {
		if wanted := wantedDisk(g, disk.GetSlot()); wanted != 0 && disk.GetSizeBytes() != 0 && gib(wanted) != gib(disk.GetSizeBytes()) {
			differs("disk "+disk.GetSlot(), human.Size(disk.GetSizeBytes()), human.Size(wanted))
		}
	}
	var bridges []string
	for _, nic := range w.NICs {
		b, _ := g.host.Want.Bridge(nic.Network)
		bridges = append(bridges, b)
	}
	if len(vm.GetBridges()) > 0 {
		differs("bridges", strings.Join(vm.GetBridges(), " "), strings.Join(bridges, " "))
	}
	has, wanted := slices.Clone(vm.GetTags()), slices.Clone(w.Tags)
	slices.Sort(has)
	slices.Sort(wanted)
	differs("tags", list(has), list(slices.Compact(wanted)))
	if vm.GetOnboot() != w.OnBoot {
		differs("onboot", fmt.Sprint(vm.GetOnboot()), fmt.Sprint(w.OnBoot))
	}
	return d
}

func wantedDisk(g *guestView, slot string) int64 {
	if slot == change.SystemSlot {
		return g.want.Disk
	}
	for _, d := range g.want.DataDisks {
		if d.Slot == slot {
			return d.Size
		}
	}
	return 0
}

// gib rounds up to whole GiB, as disks are made.
func gib(bytes int64) int64 { return (bytes + 1<<30 - 1) >> 30 }

func list(words []string) string {
	if len(words) == 0 {
		return "none"
	}
	return strings.Join(words, " ")
}
