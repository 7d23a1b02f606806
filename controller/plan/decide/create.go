package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/requirement"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// createGuest creates the guest's VM or completes its creation, and starts it unless it is a standby.
func createGuest(p *planner, g *assess.Guest) {
	obstacle := cmp.Or(checkNoClusterToAdopt(p, g), checkLostVMIsOff(p, g), checkEmptyVM(p, g), checkDatastore(p, g), checkJoinExisting(p, g),
		checkForeignServers(p, g), checkCreation(p, g))
	if obstacle.Blocks() {
		p.block(g, Create, obstacle)
		return
	}

	cause := Missing
	reason := describeVM(g, g.Memory)
	switch g.Situation {
	case assess.Unfinished:
		cause = Interrupted
		reason = "the creation of the VM was interrupted"
	case assess.HalfBuilt:
		reason = "recreated: " + reason
	default:
	}

	if k := p.DiskForUndo(g); k != nil && !g.Record.Recreating {
		until := k.Describe().GetUntil().AsTime().Format(time.DateOnly)
		p.note(g, blocker.Info("the old system disk is retained until "+until).With(remediation.Undo.To("to restore that disk afterwards", g.Name)))
	}
	c, needs := provideImages(p, g, reason)
	c.Slots = g.Disks().Waiting()
	if g.Situation == assess.Absent && !c.OtherImage {
		c.New = newGuest(p, g)
	}

	warnOfLoss(p, g)
	warnOfEmptyVM(p, g)
	if g.Situation != assess.Unfinished {
		warnOfEmptyDisks(p, g, missingSlots(g))
	}
	noteNewDisks(p, g)
	warnOfBridges(p, g)
	warnOfUSB(p, g)

	returning := growReturningDisks(p, g, diskReturn(p, g, c.Slots))
	d := p.add(Decision{Guest: g, Kind: Create, Cause: cause, Needs: needs, Creation: c, Return: returning})
	if !g.Want.IsStandby() {
		d.Starts = g.VM.GetPower() != homelabv1.Power_POWER_RUNNING
		d.Boots = decideBoot(p, g)
	}
}

// describeVM describes a new VM in a few words. memory is in bytes.
func describeVM(g *assess.Guest, memory int64) string {
	cpus := "1 CPU"
	if g.Want.CPUs != 1 {
		cpus = fmt.Sprintf("%d CPUs", g.Want.CPUs)
	}
	storage, _ := g.Host.Want.Storage(assess.KindDisks)
	text := fmt.Sprintf("VM %d with %s, %s memory, %s on %s", g.VMID, cpus, human.Size(memory), human.Size(g.Want.Disk), storage)
	for _, d := range g.Want.DataDisks {
		size, storage := resultingDisk(g, d)
		text += fmt.Sprintf(", data disk %s of %s on %s", d.Slot, human.Size(size), storage)
	}
	return text
}

// resultingDisk returns the size and the storage of a data disk in a new VM. A disk that returns never shrinks, and keeps its storage.
func resultingDisk(g *assess.Guest, d spec.DataDisk) (size int64, storage string) {
	old := cmp.Or(assess.DiskAt(g.Disks().InPlaceholder(), d.Slot), assess.DiskAt(g.VM.GetDisks(), d.Slot))
	storage, _ = g.Host.Want.Storage(d.Storage)
	return max(d.Size, old.GetSizeBytes()), cmp.Or(old.GetStorage(), storage)
}

// newGuest returns what describeVM says as values, with the guest's address and its role in the cluster.
func newGuest(p *planner, g *assess.Guest) *homelabv1.NewGuest {
	storage, _ := g.Host.Want.Storage(assess.KindDisks)
	n := &homelabv1.NewGuest{
		Role: assess.ProtoRole(g.Want), Cpus: int32(g.Want.CPUs), MemoryBytes: g.Memory, DiskBytes: []int64{g.Want.Disk}, Storages: []string{storage},
	}
	for _, d := range g.Want.DataDisks {
		size, storage := resultingDisk(g, d)
		n.DiskBytes = append(n.DiskBytes, size)
		n.Storages = append(n.Storages, storage)
	}

	if nics := g.Want.NICs; len(nics) > 0 && nics[0].Address.IsValid() {
		n.Address = nics[0].Address.Addr().String()
	}
	if g.Want.IsK3sNode() && p.Spec.K3s != nil {
		n.K3SVersion = p.Spec.K3s.Version
	}
	return n
}

// noteNewDisks notes a clone that becomes an import.
func noteNewDisks(p *planner, g *assess.Guest) {
	if kind := assess.StorageTypeWithoutTemplates(g); g.Want.Clone == spec.CloneFull && kind != "" {
		storage, _ := g.Host.Want.Storage(assess.KindDisks)
		p.note(g, blocker.Info(fmt.Sprintf("the disk is imported instead of cloned, because storage %s (%s) does not support templates", storage, kind)))
	}
}

func warnOfBridges(p *planner, g *assess.Guest) {
	for _, text := range assess.BridgeWarnings(p.State, g) {
		p.note(g, blocker.Warning(text))
	}
}

func warnOfUSB(p *planner, g *assess.Guest) {
	for _, r := range assess.RequirementsOf(g.Want) {
		if r.Kind == requirement.USBDevice && fact.IsNo(r.MetBy(g.Host.Obs)) {
			p.note(g, blocker.Warning(fmt.Sprintf("%v is not plugged into %s; it is passed through when you plug it in", r, g.Host.Name)))
		}
	}

	for _, device := range g.Want.USB {
		if user := assess.FindDeviceUser(g, device, (*homelabv1.Hardware).GetUsb); user != nil {
			p.note(g, blocker.Warning(fmt.Sprintf("VM %d (%s) also has USB device %s, and only one VM can use it", user.GetVmid(), user.GetName(), device)))
		}
	}
}

// checkCreation returns why the guest must not be created now.
func checkCreation(p *planner, g *assess.Guest) blocker.Reason {
	if g.Situation == assess.Unfinished {
		var f blocker.Reasons
		f.Add(checkChangeable(p, g))
		f.Add(g.Host.CheckRoomOnRoot())
		f.Add(checkPlaceholder(p, g))
		f.Add(checkNotRunningWithoutDisks(g))
		f.Add(g.Lacks)
		return f.Reason()
	}

	var f blocker.Reasons
	f.Add(g.Host.Blocked)
	f.Add(checkPlaceholder(p, g))
	f.AddOnce(checkOldDisksFound(p, g))
	if len(p.Fleet.Unseen) > 0 {
		f.Unknown("not created, because the guest may exist on a host that cannot be checked: %s", blocker.JoinFirstReasons(p.Fleet.Unseen, 3))
	}
	f.Add(checkGoneFromLastHost(p, g))

	f.Add(checkAddressOfDroppedGuest(p, g))
	checkNewAddresses(p, g, &f)
	f.Add(checkAddressesSilent(p, g))
	if g.Want.IsK3sNode() && !p.ClusterExists {
		f.Add(checkClusterAddresses(p))
	}

	f.Add(g.NoVMID)
	f.Add(checkNameFree(p, g))
	if g.Want.IsK3sNode() && p.Spec.K3s != nil {
		if state, why := p.Membership(g); state == cluster.Stale {
			_, reason := checkStaleRemoval(p, g, why)
			f.Add(reason)
		}
	}

	checkImageNames(p, g, &f)
	f.Add(g.Lacks)
	return f.Reason()
}

// checkNameFree refuses a guest whose name another VM has.
func checkNameFree(p *planner, g *assess.Guest) blocker.Reason {
	named := g.WithoutAbandoned(p.Fleet.Named[g.Name])
	if len(named) == 0 {
		return blocker.Reason{}
	}
	return blocker.Refused(fmt.Sprintf("VM %d on %s has the same name, but is not this guest: %s", named[0].VM.GetVmid(), named[0].Host, named[0].WhyNotOurs()))
}

// checkImageNames refuses a guest whose image or CD is not in the Spec.
func checkImageNames(p *planner, g *assess.Guest, f *blocker.Reasons) {
	if p.Spec.Images[g.Want.Image] == nil {
		f.Refuse("image %q is not in the Spec", g.Want.Image)
	}
	if g.Want.CDROM != "" && p.Spec.Images[g.Want.CDROM] == nil {
		f.Refuse("image %q is not in the Spec", g.Want.CDROM)
	}
}

// checkGoneFromLastHost refuses a guest whose VM may still exist on the host where it was last, which cannot be observed.
func checkGoneFromLastHost(p *planner, g *assess.Guest) blocker.Reason {
	last := g.Record.Host
	vmid := g.Record.VMID
	if at, seen := p.Fleet.LastSeen(g.Name); seen {
		last = at.Host
		vmid = at.VM.GetVmid()
	}
	if last == "" || last == g.Want.Host || p.Desired.Removed[last] {
		return blocker.Reason{}
	}

	h := p.Fleet.Hosts[last]
	was := fmt.Sprintf("the guest was last seen on %s (VM %d), which ", last, vmid)
	switch {
	case h == nil:
		return blocker.Refused(was + "is unreachable and no longer in the Spec").With(remediation.RemoveHost.To("if that host is permanently gone", last, "--no-ssh"))
	case p.Fleet.ShowsAllVMs(h):
		return blocker.Reason{}
	}
	return blocker.Refused(was + "cannot be checked: " + h.UnreachableReason(p.Now))
}

// checkAddressOfDroppedGuest refuses a guest whose address a running guest has, which left the Spec.
func checkAddressOfDroppedGuest(p *planner, g *assess.Guest) blocker.Reason {
	for _, nic := range g.Want.NICs {
		if name := p.DroppedAt(nic.Address.Addr().String()); nic.Address.IsValid() && name != "" {
			fixes := assess.RenameOrDeleteFixes(g.Name, name)
			if p.Deletes(name) {
				fixes = []remediation.Fix{remediation.Apply.To("once that guest is deleted"), assess.RenameFix(g.Name, name)}
			}
			return blocker.Refused(fmt.Sprintf("%s is no longer in the Spec, but still runs as VM %d on %s with the same address %s",
				name, p.Desired.Guests[name].VMID, p.Fleet.Ours[name][0].Host, nic.Address.Addr())).With(fixes...)
		}
	}
	return blocker.Reason{}
}

// rollBackGuest removes the half-built VM of a guest, if it has one. It returns why that is blocked.
func rollBackGuest(p *planner, g *assess.Guest) blocker.Reason {
	if g.Situation != assess.HalfBuilt {
		return blocker.Reason{}
	}
	reason := checkRollback(p, g.Abandoned)
	if reason.Blocks() {
		p.block(g, RollBack, reason)
	} else {
		p.add(Decision{Guest: g, Kind: RollBack, Cause: Interrupted, Intent: g.Abandoned})
	}
	return reason
}

// checkRollback returns why an interrupted creation or destruction must not be rolled back now.
func checkRollback(p *planner, open *assess.Intent) blocker.Reason {
	return cmp.Or(open.Host.Blocked, p.CheckRollback(open))
}

// rollBackTemplates removes every half-built template. A plan for single guests removes only those that it needs.
func rollBackTemplates(p *planner) {
	for _, name := range slices.Sorted(maps.Keys(p.Work.Intents)) {
		if _, ok := mark.TemplateOf(name); !ok {
			continue
		}
		for i := range p.Work.Intents[name] {
			rollBackTemplate(p, &p.Work.Intents[name][i], Cleanup)
		}
	}
}

// rollBackTemplate removes a half-built template, once. It returns nil if the template must stay.
func rollBackTemplate(p *planner, open *assess.Intent, cause Cause) *Decision {
	id := open.Intent.GetIdentity()
	key := "rollback " + open.Host.Name + " " + id.GetGuest()
	switch there := open.Host.VMs[id.GetVmid()]; {
	case p.shared[key] != nil:
	case there != nil && !there.GetHalfBuilt():
	case !p.Images.CanRollBack(open):
		p.noteHost(open.Host.Name, blocker.Busy(fmt.Sprintf("a task may still be running on template %d", id.GetVmid())))
	case !p.policy.omits(cause):
		p.shared[key] = p.add(Decision{Kind: RollBack, Cause: cause, Intent: open})
	}
	return p.shared[key]
}

// The rules for guests whose VMs were lost with a removed host. hlctl hosts remove stops no VM, so they first look for
// signs that the VM still runs.

// checkLostVMIsOff refuses to go on without a lost VM while its host is on, or the cluster hears from it. It does not advise
// stopping a server that the quorum needs.
func checkLostVMIsOff(p *planner, g *assess.Guest) blocker.Reason {
	old := g.Lost
	if old == nil {
		return blocker.Reason{}
	}
	again := remediation.AddHost.To("to manage that host again", "root@ADDRESS")
	l, _ := p.CheckLeave(g)
	if stopped := p.Cluster.Tally().WithStopped(l.Member); l.Votes() && fact.IsYes(l.Member.GetHealthy()) && !stopped.HasQuorum() {
		return blocker.Refused(fmt.Sprintf("etcd needs VM %d on the removed host %s: without that VM, %s", old.VMID, old.Host, stopped.ForecastText())).With(
			again, remediation.Manual("to continue without the VM, first repair or add another server").FollowedBy(remediation.Apply.To("then")))
	}

	if old.HostRuns {
		return blocker.Refused(fmt.Sprintf("VM %d is on %s, which was removed but is still running", old.VMID, old.Host)).With(
			again, remediation.OnHost(old.Host, "to continue without the VM, power off that host; or", "qm stop %d; qm destroy %[1]d", old.VMID))
	}
	if p.InCluster(g) && !l.IsDead() {
		return blocker.Refused(fmt.Sprintf("VM %d is on %s, which was removed, but the node is still active in the cluster", old.VMID, old.Host)).With(
			again, remediation.Manual("to continue without the VM, power "+old.Host+" off").FollowedBy(remediation.Apply.To("and after a minute")))
	}
	return blocker.Reason{}
}

// warnOfLoss says what a guest that is created again has lost with its host. Only a node that the cluster shows to be down
// and without data needs no confirmation by name.
func warnOfLoss(p *planner, g *assess.Guest) {
	old := g.Lost
	if old == nil {
		return
	}
	text := fmt.Sprintf("VM %d was lost when %s was removed", old.VMID, old.Host)
	lost := lostData(p, g)
	if len(lost) == 0 {
		p.note(g, blocker.Info(text+"; the guest gets a new system disk"))
		return
	}
	p.requireConfirmation(g.Name)
	p.note(g, blocker.Warning(text+"\n"+strings.Join(lost, "\n")+"\nthe old VM is permanently replaced and must not be started again"))
}

// lostData describes the data that may have been only on a guest's lost VM, or in its placeholder VM.
func lostData(p *planner, g *assess.Guest) (lost []string) {
	r := g.Lost.Record
	switch {
	case r.UUID == "":
		return []string{"the contents of the old VM are unknown; the new VM has empty disks"}
	case r.IsBeforeFirstBoot() && r.Placeholder.UUID == "":
		return nil
	}

	for _, d := range r.DataDisks {
		switch {
		case slices.Contains(g.Disks().Waiting(), d.Slot):
		case g.Host.Storages[d.Storage].GetShared():
			lost = append(lost, fmt.Sprintf("data disk %s is left on the shared storage %s; to keep the VM instead, move its configuration in /etc/pve to %s", d.Slot, d.Storage, g.Host.Name))
		case slices.Contains(g.Disks().Wanted(), d.Slot):
			lost = append(lost, "data disk "+d.Slot+" is replaced by an empty disk")
		default:
			lost = append(lost, "data disk "+d.Slot+" is lost")
		}
	}

	switch claims, known := p.ClaimsOfLostVM(g); {
	case r.Lifecycle().VM == records.VMDeleted:
	case r.Role == "":
		lost = append(lost, "all data on the system disk is lost")
	case len(claims) > 0:
		lost = append(lost, "the persistent volumes on this node will be empty ("+strings.Join(claims, ", ")+")")
	case !fact.IsYes(p.Cluster.API):
		lost = append(lost, "the cluster does not respond, so the old VM may still be running, and may have data that exists nowhere else")
	case !known:
		lost = append(lost, "the old VM may have had persistent volumes")
	}
	return lost
}

// deleteLostGuest takes a dropped guest out of the cluster, or returns why not. The controller then deletes its record.
func deleteLostGuest(p *planner, g *assess.Guest, cause Cause, reason string) blocker.Reason {
	obstacle := checkLostVMIsOff(p, g)
	if !obstacle.Blocks() {
		obstacle = removeStaleNode(p, g, cause, reason)
	}
	if !obstacle.Blocks() {
		p.block(g, Nothing, blocker.Info(fmt.Sprintf("VM %d was lost when %s was removed; the controller deletes its record", g.Lost.VMID, g.Lost.Host)))
	}
	return obstacle
}

// noteReplacedVMs warns of replaced VMs on hosts that are on.
func noteReplacedVMs(p *planner) {
	for name := range p.Fleet.Lost {
		for _, at := range p.OldVMs(name) {
			vmid := at.VM.GetVmid()
			p.noteOn(name, at.Host, blocker.Warning(fmt.Sprintf("old VM %d on %s has this guest's address and must not run", vmid, at.Host)).With(
				remediation.OnHost(at.Host, "to stop it", "qm stop %d", vmid), remediation.OnHost(at.Host, "to destroy it", "qm destroy %d", vmid), assess.RetireVMFix(at.Host, "it", fmt.Sprint(vmid), name)))
		}
	}
}
