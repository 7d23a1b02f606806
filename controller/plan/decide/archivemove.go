package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// A guest with data moves to a host of another PVE cluster through an archive. This file has the checks and the stop, and movephases.go
// has the rest. One guest moves at a time, and only after all other work.

// movesThroughArchive reports whether a guest has data that only an archive can bring to its Target. A person who names a guest gives
// up its excluded disks, or else the data on its system disk.
func movesThroughArchive(p *planner, g *assess.Guest) bool {
	switch {
	case g.Target == nil || g.VM == nil || p.Fleet.SamePVE(g.Host, g.Target):
		return false
	case len(g.Disks().Data()) > 0, g.HasClusterData() && len(p.Quorum.Voters) == 1:
		return true
	}
	return whyKeepDisk(p, g) != "" && (!p.Desired.Destroy[g.Name] || len(p.ExcludedSlots(g)) > 0)
}

// decideArchiveMove returns what a guest needs before its move, or says why it stays.
func decideArchiveMove(p *planner, g *assess.Guest) need {
	if awaitsMovedGuest(p) { // the checks need that guest, so a later phase makes them
		p.result.Moves = append(p.result.Moves, g.Name)
		p.block(g, Nothing, blocker.Info("moves to "+g.Target.Name+" in a later phase"))
		return need{}
	}
	if reason := checkArchiveMove(p, g); reason.Blocks() {
		return refuseMove(p, g, reason)
	}

	p.capacity.ReserveMigration(p.ArchiveMoveOf(g))
	p.movers = append(p.movers, g)
	if len(p.BackupChanges(g)) > 0 {
		return need{restart: changeSettings(p, g)}
	}
	return need{}
}

// awaitsMovedGuest reports whether a guest has moved, and is still to be started.
func awaitsMovedGuest(p *planner) bool {
	return slices.ContainsFunc(p.Guests, func(g *assess.Guest) bool { return g.HasJustMoved() && !g.Want.IsStandby() })
}

// checkArchiveMove returns why a guest must not be stopped for its move.
func checkArchiveMove(p *planner, g *assess.Guest) blocker.Reason {
	for _, other := range p.Guests {
		if other.Target != nil && other.Record.IsStoppedForMove() && other.Blocked.Blocks() {
			return blocker.Skipped("the move of " + other.Name + " must end first")
		}
	}
	if reason := checkMoveCanGoOn(p, g); reason.Blocks() {
		return reason
	}

	var f blocker.Reasons
	move := p.ArchiveMoveOf(g)
	f.Add(move.Obstacles.Reason())
	p.capacity.CheckMigration(move, &f)
	f.Add(p.CheckRoomForBackups(append(slices.Clone(p.movers), g)))
	_, noVMID := p.capacity.ChooseVMIDForMove(g)
	f.Add(noVMID)
	if len(g.Disks().Lacking()) > 0 {
		f.Refuse("the VM lacks its data disk %s", strings.Join(g.Disks().Lacking(), ", "))
	}
	f.Add(checkMoveOut(p, g))
	return cmp.Or(p.policy.checkPostponed(newMoveOut(g)), f.Reason())
}

// checkMoveOut returns why a guest must not be down for its move now.
func checkMoveOut(p *planner, g *assess.Guest) blocker.Reason {
	switch {
	case !g.NotStopped():
		return checkChangeable(p, g)
	case isInaccessible(g):
		return cmp.Or(checkChangeable(p, g), checkInterruption(p, g, MoveOut, StopsVM))
	}
	return checkUnrequestedRestart(p, g, MoveOut, StopsVM)
}

// checkMoveCanGoOn returns the reasons against a move that count in all its phases.
func checkMoveCanGoOn(p *planner, g *assess.Guest) blocker.Reason {
	if g.Target.Obs == nil {
		return blocker.Skipped(g.Target.UnreachableReason(p.Now))
	}

	unshared := p.CheckSharedArchives(g)
	if unshared.Blocks() && len(g.Disks().Data()) == 0 && !g.HasClusterData() {
		unshared.AddFixes(withDestroyFlags(remediation.Apply.To(""), "to recreate the guest with an empty disk", g.Name))
	}

	var f blocker.Reasons
	f.Add(cmp.Or(checkChangeable(p, g), g.Target.Blocked))
	f.Add(checkDisksUsable(g))
	f.Add(cmp.Or(unshared, p.CheckOtherJobs(g)))
	f.Add(checkExcludedDisks(p, g))
	return f.Reason()
}

// checkExcludedDisks refuses a move that would leave a disk behind, unless a person has named the guest for this move.
func checkExcludedDisks(p *planner, g *assess.Guest) blocker.Reason {
	slots := p.ExcludedSlots(g)
	hasSystemDisk := !slices.Contains(slots, diskslot.System)
	if len(slots) == 0 || (hasSystemDisk && p.Desired.Destroy[g.Name]) {
		return blocker.Reason{}
	}

	include := remediation.Manual("to include the disk for the move, set backup: include for it in the Spec, or else turn on its Backup option in Proxmox")
	reason := blocker.Refused("disk " + strings.Join(slots, ", ") + " is excluded from backups, and would not move").With(include.Then(remediation.Apply))
	if hasSystemDisk {
		reason.AddFixes(withDestroyFlags(remediation.Apply.To(""), "to give that disk up", g.Name))
	}
	return reason
}

func newMoveOut(g *assess.Guest) Decision {
	return Decision{Guest: g, Kind: MoveOut, Cause: SpecChanged, Disrupts: StopsVM, Reason: "for the move to " + g.Target.Name}
}

// beginArchiveMove announces the moves. It stops the first guest if the plan has nothing else to do. Servers move last.
func beginArchiveMove(p *planner) {
	servers := xslices.Filter(p.movers, (*assess.Guest).HasClusterData)
	movers := append(xslices.Without(p.movers, (*assess.Guest).HasClusterData), servers...)
	for _, g := range movers {
		p.result.Moves = append(p.result.Moves, g.Name)
		describeArchiveMove(p, g)
		if p.isIdle() {
			stopForMove(p, g)
			continue
		}

		p.record(&Decision{Guest: g, Blocked: blocker.Info("moves in a later phase")})
		if d := newMoveOut(g); g.NotStopped() {
			admitOutage(p, &d) // for its warnings
		}
	}
}

func stopForMove(p *planner, g *assess.Guest) {
	for _, other := range p.guests {
		if other.Condition.Health == assess.Healthy && other.Record.BackAt.Add(other.Want.Timeouts.Soak).After(p.Now) {
			awaitSoak(p, other, Migrate)
		}
	}

	d := newMoveOut(g)
	d.Needs = xslices.Filter(p.result.Decisions, func(soak *Decision) bool { return soak.Kind == Soak })
	d.Restarting = &Restarting{VM: d.Reason}
	if g.NotStopped() {
		d.Restarting.DrainVia = serverForDrain(p, g)
		d.PausesCluster = isOneOfTwoServers(p, g)
	} else {
		d.Disrupts = NoDisruption
	}
	p.add(d)
	p.result.Moving = g.Name
}

// describeArchiveMove says how long a guest is down, and what stays on its old host.
func describeArchiveMove(p *planner, g *assess.Guest) {
	bytes, down := p.ArchiveMoveOf(g).EstimateMove()
	p.note(g, blocker.Warning(fmt.Sprintf("moves to %s through a backup on %s, and is down meanwhile: about %s for up to %s at %d MB/s\n"+
		"VM %d is then retired, and stays on %s until you delete it", g.Target.Name, p.Spec.BackupStorage(), human.Span(down), human.Size(bytes),
		assess.MoveRate/1_000_000, g.VMID, g.Host.Name)))

	var left []string
	for _, name := range g.VM.GetSnapshots() {
		left = append(left, "the VM snapshot "+name)
	}
	for _, v := range g.VM.GetVolumes() {
		if parse.IsUnusedSlot(v.GetSlot()) {
			left = append(left, "the detached disk "+v.GetVolid())
		}
	}
	for _, slot := range p.ExcludedSlots(g) {
		left = append(left, "the excluded disk "+slot)
		p.requireConfirmation(g.Name)
	}
	for _, k := range p.RetainedDisksOf(g.Name) {
		left = append(left, fmt.Sprintf("the retained system disk in VM %d", k.VM.GetVmid()))
	}
	for _, at := range g.Placeholders {
		left = append(left, fmt.Sprintf("the retained data disks in VM %d", at.VM.GetVmid()))
	}
	if len(left) > 0 {
		p.note(g, blocker.Warning("left behind on "+g.Host.Name+": "+human.Enumerate(left)))
	}
}

// noteRetiredVMs names the VMs that moves have left.
func noteRetiredVMs(p *planner) {
	for _, old := range p.RetiredVMs() {
		if p.Desired.GuestsOfOtherSpecs[old.Guest] {
			continue
		}

		vmid := fmt.Sprint(old.VM.GetVmid())
		note := blocker.Info("the retired VM " + vmid + " is still on " + old.Host)
		if old.VM.GetPower() == homelabv1.Power_POWER_RUNNING || old.VM.GetOnboot() {
			note = blocker.Warning("the retired VM " + vmid + " on " + old.Host + " has this guest's address, and must not run")
		}
		p.noteOn(old.Guest, old.Host, note.With(remediation.ClearOrphans.To("to delete it with its disks", vmid, "--host", old.Host)))
	}
}
