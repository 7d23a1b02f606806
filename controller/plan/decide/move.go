package decide

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/block"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pveparse"
)

// A guest moves when the Spec gives it another host. Within a Proxmox cluster its VM is migrated. Otherwise a member
// of the k3s cluster is recreated on the new host, if that loses nothing.

// move returns what a healthy guest needs to get to its Target, or says why it stays.
func move(p *planner, g *assess.Guest) need {
	migrates := p.Fleet.SamePVE(g.Host, g.Target)
	switch v := mayMove(p, g, migrates); {
	case v.Blocks():
		return stay(p, g, v)
	case migrates:
		return need{migrate: true, restart: changeSettings(p, g)}
	}
	return need{recreate: true}
}

// stay says why a guest does not move. If the move is refused for good, the guest gets its other settings where it is.
func stay(p *planner, g *assess.Guest, v block.Reason) need {
	p.block(g, Migrate, v.After(fmt.Sprintf("it stays on %s, although the Spec has it on %s\n", g.Host.Name, g.Target.Name)))
	if v.Kind != homelabv1.NoteKind_NOTE_KIND_REFUSED {
		return need{}
	}
	return need{restart: changeSettings(p, g)}
}

// mayMove returns why a guest must not move to its Target now, by a migration or else by a recreation.
func mayMove(p *planner, g *assess.Guest, migrates bool) block.Reason {
	var f block.Reasons
	f.Add(mayChange(p, g))
	f.Add(g.Target.Blocked)
	stops := Decision{Guest: g, Kind: Migrate, Cause: SpecChanged, Disrupts: StopsVM}
	switch {
	case g.Target.Obs == nil:
		f.Add(block.Skipped(g.Target.Silence(p.Now)))
	case migrates:
		checkMigration(p, g, &f)
		if why := otherCPU(g); why != "" {
			stops.Reason = why + ", so it must stop for the move"
			return cmp.Or(p.policy.postpones(stops), f.Reason())
		}
	default:
		checkMoveByRecreation(p, g, &f)
		stops.Reason = "it would be recreated there"
		return cmp.Or(f.Reason(), p.policy.postpones(stops))
	}
	return f.Reason()
}

func checkMigration(p *planner, g *assess.Guest, f *block.Reasons) {
	if g.Situation != assess.Stopped { // a failed migration may cost a server
		f.Add(mayInterrupt(p, g))
	}
	next := p.AtTarget(g)
	assess.CheckBridges(p.State, next, f)
	for _, nic := range g.VM.GetHardware().GetNics() {
		if next.Host.Bridges[nic.GetBridge()] == nil {
			f.Refuse("it is on bridge %s, which %s does not have", nic.GetBridge(), next.Host.Name)
		}
	}
	p.capacity.CheckMigration(next, f)
}

func checkMoveByRecreation(p *planner, g *assess.Guest, f *block.Reasons) {
	// A backup leaves out disks with backup=0 and still succeeds, so the advice keeps the old VM.
	carry := fmt.Sprintf("to take its disks along: hlctl guests stop %[4]s; on %[1]s, set backup=1 on each of its disks, then: vzdump %[2]d\ncopy the file to %[3]s, and there: qmrestore FILE %[2]d\n%[5]s\nthen: hlctl apply",
		g.Host.Name, g.VMID, g.Target.Name, g.Name, assess.RetireAdvice("the VM on "+g.Host.Name, fmt.Sprint(g.VMID), g.Name))
	switch why := whyKeepDisk(p, g); {
	case len(g.Disks().Data()) > 0:
		f.Refuse("its data disks cannot move with it, because %s and %s are not in the same Proxmox cluster\n%s", g.Host.Name, g.Target.Name, carry)
	case why != "" && !p.Want.Destroy[g.Name]:
		f.Refuse("it would be recreated there, without its disk, and %s\n%s\nto recreate it with an empty disk: hlctl apply --destroy %s", why, carry, g.Name)
	}
}

// migrateGuests migrates the guests that the Spec has on other hosts.
func migrateGuests(p *planner, needs needs) {
	for _, g := range p.guests {
		if n := needs[g.Name]; n.migrate {
			migrate(p, g, SpecChanged, "the Spec has it on "+g.Target.Name, n.restart)
		}
	}
}

// migrate has Proxmox move the VM to its Target. A running VM stops for that if its CPU type or its settings require it.
func migrate(p *planner, g *assess.Guest, cause Cause, why string, settings restartNeed) {
	d := Decision{Guest: g, Kind: Migrate, Cause: cause, Disrupts: MovesVM, Reason: why, Becomes: assess.Migrated(g)}
	if g.NotStopped() && (otherCPU(g) != "" || len(settings.offline) > 0) {
		settings.reason = why + "; " + cmp.Or(otherCPU(g), settings.reason)
		restart(p, d, settings, k3sUpdate{})
		return
	}
	added := p.add(d)
	if g.Situation != assess.Stopped {
		added.Starts, added.Boots = true, decideBoot(p, g)
		added.Rejoin = rejoinReason(p, d.Becomes)
	}
}

// otherCPU says why a running guest may crash on its Target, or returns "". That is a risk if it uses all features
// of its host's CPU, and the Target may lack some.
func otherCPU(g *assess.Guest) string {
	cpu := pveparse.Options(g.VM.GetHardware().GetOptions()["cpu"], "cputype")["cputype"]
	from, to := g.Host.Obs.GetProcessor(), g.Target.Obs.GetProcessor()
	switch {
	case !g.NotStopped(), cpu != "host" && cpu != "max" && !g.Pending("cpu"):
	case from == nil || to == nil:
		return fmt.Sprintf("it uses its host's CPU type, and it is unknown whether %s has the same", g.Target.Name)
	case from.GetFeatures() != to.GetFeatures():
		return fmt.Sprintf("it uses its host's CPU type (%s), and %s has another (%s)", from.GetModel(), g.Target.Name, to.GetModel())
	}
	return ""
}
