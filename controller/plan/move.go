package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pveparse"
	"github.com/homeiac/homelab/internal/spec"
)

// A guest moves when the Spec gives it another host. Until then it is looked after where it is.
// Inside a PVE cluster Proxmox migrates its VM. Elsewhere a member of the k3s cluster is recreated
// on the new host, if nothing is lost by that.

// leaves is the host that a guest is to leave; nil for none. Its VM is there as it is remembered,
// so it was not Proxmox that moved it.
func (m *model) leaves(g *guestView) *inventory.Host {
	from, there := m.fleet.Hosts[g.record.Host], m.fleet.Ours[g.name]
	if from == nil || from.Name == g.want.Host || !from.Want.Enabled || len(there) != 1 || there[0].Host != from.Name || there[0].VM.GetUuid() != g.record.UUID {
		return nil
	}
	return from
}

// settle sets the host of a guest: the Spec's, or the one that it is to leave.
func (m *model) settle(g *guestView) {
	g.host = m.fleet.Hosts[g.want.Host]
	if from := m.leaves(g); from != nil {
		here := *g.want
		here.Host = from.Name
		g.want, g.host, g.target = &here, from, g.host
		if g.target != nil && g.target.Drained || m.want.HealOnly {
			g.target = nil // it goes when that host is back, or when a person applies the Spec
		}
	}
}

// arrived is the guest as it is to be on the host that it moves to; the guest itself when it stays.
func (m *model) arrived(g *guestView) *guestView {
	if g.target == nil {
		return g
	}
	next := *g
	next.want, next.host, next.target, next.vm, next.held = m.spec.Guests[g.name], g.target, nil, nil, nil
	return &next
}

// renameOrDelete is what a person does about a VM that is in the way of a guest.
func renameOrDelete(guest, old string) string {
	return fmt.Sprintf("if it is the same guest under another name, add was: %s to guests.%s; else: hlctl guests delete %[1]s", old, guest)
}

// sameAddress is why a guest is not created: another one that left the Spec runs with its address.
func (m *model) sameAddress(g *guestView) string {
	if m.droppedAt == nil {
		m.droppedAt = m.addressesOfDropped()
	}
	for _, nic := range g.want.NICs {
		if name := m.droppedAt[nic.Address.Addr().String()]; nic.Address.IsValid() && name != "" {
			return fmt.Sprintf("%s runs as VM %d on %s with its address %s, and is no longer in the Spec\n%s",
				name, m.want.Guests[name].VMID, m.fleet.Ours[name][0].Host, nic.Address.Addr(), renameOrDelete(g.name, name))
		}
	}
	return ""
}

// addressTaken is why a guest does not get an address yet: another one runs with it.
func (m *model) addressTaken(g *guestView, address string) block.Reason {
	address, _, _ = strings.Cut(address, "/")
	for _, other := range m.guests {
		if other != g && other.vm != nil && other.running() && slices.Contains(other.addresses(), address) {
			return block.Skipped(fmt.Sprintf("%s still has that address; once it has another one: hlctl apply", other.name))
		}
	}
	if m.droppedAt == nil {
		m.droppedAt = m.addressesOfDropped()
	}
	if name := m.droppedAt[address]; name != "" {
		return block.Refused(fmt.Sprintf("%s has that address, and is no longer in the Spec\nto delete it: hlctl guests delete %[1]s", name))
	}
	return block.Reason{}
}

// addressesOfDropped are the guests that left the Spec and run, by address.
func (m *model) addressesOfDropped() map[string]string {
	at := map[string]string{}
	for name, r := range m.want.Guests {
		there := m.fleet.Ours[name]
		if m.spec.Guests[name] != nil || len(there) == 0 || there[0].VM.GetPower() != homelabv1.Power_POWER_RUNNING {
			continue
		}
		for _, address := range r.Addresses {
			if other := at[address]; other == "" || name < other { // the same one each time
				at[address] = name
			}
		}
	}
	return at
}

// planMove moves a healthy guest to the host that the Spec gives it, or says why it stays.
func (m *model) planMove(g *guestView) {
	migrates := m.fleet.SamePVE(g.host, g.target)
	v := m.mayMove(g, migrates)
	switch {
	case v.Blocks():
		m.staysWhereItIs(g, v)
	case migrates:
		m.planChange(g)
		g.moves = true
	default:
		g.toRecreate = true
	}
}

// staysWhereItIs notes why a guest does not move, and gives it its other settings there.
func (m *model) staysWhereItIs(g *guestView, v block.Reason) {
	m.explain(g, v.After(fmt.Sprintf("it stays on %s, although the Spec has it on %s\n", g.host.Name, g.target.Name)))
	if g.toRecreate = false; v.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
		g.moveRefused = true
		m.planChange(g)
	}
}

// mayMove is why a guest must not be moved now.
func (m *model) mayMove(g *guestView, migrates bool) block.Reason {
	var f block.Reasons
	f.Add(m.allowed(g))
	f.Add(g.target.Blocked)
	if g.target.Obs == nil {
		f.Add(block.Skipped(g.target.Silence(m.now)))
		return f.Reason()
	}
	if migrates {
		if g.situation != Stopped { // a migration that fails may cost a server
			f.Add(m.mayRestart(g))
		}
		if why := g.otherCPU(); why != "" && m.want.NoRestart {
			return block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: why + ", so it must stop for the move, which --no-restart leaves for later"}
		}
		next := m.arrived(g)
		claimed := m.claims[next.host.Name]
		m.bridges(next, &f)
		for _, nic := range g.vm.GetHardware().GetNics() {
			if next.host.Bridges[nic.GetBridge()] == nil {
				f.Refuse("it is on bridge %s, which %s does not have", nic.GetBridge(), next.host.Name)
			}
		}
		m.storages(next, claimed, next.copyRoom(), &f)
		m.size(next, claimed, &f)
		return f.Reason()
	}
	// A backup leaves out disks with backup=0, and succeeds. So the old VM stays.
	carry := fmt.Sprintf("to take its disks along: hlctl guests stop %[4]s; on %[1]s, set backup=1 on each of its disks, then: vzdump %[2]d\ncopy the file to %[3]s, and there: qmrestore FILE %[2]d\n%[5]s\nthen: hlctl apply",
		g.host.Name, g.vmid, g.target.Name, g.name, retire("the VM on "+g.host.Name, fmt.Sprint(g.vmid), g.name))
	switch why := m.keeps(g); {
	case len(g.dataSlots()) > 0:
		f.Refuse("its data disks cannot move with it, because %s and %s are not in the same Proxmox cluster\n%s", g.host.Name, g.target.Name, carry)
	case why != "" && !m.want.Destroy[g.name]:
		f.Refuse("it would be recreated there, without its disk, and %s\n%s\nto recreate it with an empty disk: hlctl apply --destroy %s", why, carry, g.name)
	}
	return f.Reason()
}

// planMigrations migrates the guests that the Spec has on other hosts. They come after all other
// interruptions, so that a move that fails holds up no repair.
func (m *model) planMigrations() {
	for _, g := range m.guests {
		if g.moves {
			m.planMigration(g, "the Spec has it on "+g.target.Name)
		}
	}
}

// planMigration has Proxmox migrate the VM, and the agent of its new host get access to it. Whatever else
// the plan does with the guest follows on its new host.
func (m *model) planMigration(g *guestView, why string) {
	after := m.awaitTurn("moved")
	if g.running() && (g.otherCPU() != "" || len(g.whileOff) > 0) {
		g.moves, g.restart = true, why+"; "+cmp.Or(g.otherCPU(), g.restart)
		m.planRestartNow(g, after)
		m.endTurn(g, true)
		return
	}
	how := "while it runs"
	if g.situation == Stopped {
		how = "as it is stopped"
	}
	m.wait(m.migrate(g, fmt.Sprintf("%s; Proxmox moves it to %s %s", why, g.target.Name, how)), after)
	if g.situation != Stopped {
		g.started = true
		m.bootUntil(g, "no reboot: only waits until it answers on "+g.host.Name) // the guest agent tells
	}
	m.giveAccess(g)
	m.back(g)
	m.endTurn(g, false)
}

func (m *model) migrate(g *guestView, reason string) *homelabv1.Step {
	s := m.step(g, homelabv1.Action_ACTION_MIGRATE, nil, reason)
	s.Target, g.host = g.target.Name, g.target
	return s
}

func (m *model) giveAccess(g *guestView) {
	m.adopt(g, "the agent of "+g.host.Name+" gets access to it")
}

// otherCPU is why the running guest may crash if it goes on running on its target: it uses all features of
// its host's CPU. It is empty when the target has the same ones.
func (g *guestView) otherCPU() string {
	cpu := pveparse.Options(g.vm.GetHardware().GetOptions()["cpu"], "cputype")["cputype"]
	from, to := g.host.Obs.GetProcessor(), g.target.Obs.GetProcessor()
	switch {
	case !g.running(), cpu != "host" && cpu != "max" && !g.waitsAt("cpu"):
	case from == nil || to == nil:
		return fmt.Sprintf("it uses its host's CPU type, and it is unknown whether %s has the same", g.target.Name)
	case from.GetFeatures() != to.GetFeatures():
		return fmt.Sprintf("it uses its host's CPU type (%s), and %s has another (%s)", from.GetModel(), g.target.Name, to.GetModel())
	}
	return ""
}

// moveReason is the reason for a recreation that moves a guest.
func (g *guestView) moveReason() string {
	return fmt.Sprintf("the Spec has it on %s, which is not in the same Proxmox cluster as %s: it is recreated there", g.target.Name, g.host.Name)
}

// movedTo is the guest of the Spec on its new host, once its VM on the old one is destroyed.
func (m *model) movedTo(g *guestView, want *spec.Guest) {
	g.want = want
	if g.target != nil {
		g.host, g.held = g.target, nil
	}
}
