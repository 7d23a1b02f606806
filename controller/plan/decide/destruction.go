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
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// purpose says why a VM is destroyed.
type purpose int

const (
	forRecreation purpose = iota
	forDeletion
	withCluster  // all other nodes are destroyed too
	forRestore   // the recreation of the only server, which does not leave its cluster
	asLastResort // a recreation that is only announced; the state of the fleet is checked when the recreation is due
)

// checkDestruction is the one check before a guest's VM is destroyed. It gathers every reason against that, and for a
// recreation also against creating the new VM. named is true if a person named the guest.
func checkDestruction(p *planner, g *assess.Guest, what purpose, named bool) (cluster.Removal, blocker.Reason) {
	var f blocker.Reasons
	f.Add(checkChangeable(p, g))

	var limit blocker.Reason
	now := what == forRecreation || what == forDeletion
	if now {
		limit = checkSafetyLimit(p, g, named)
		f.Add(p.CheckDeclared(g)) // also for a stopped guest, whose Node would stay behind
	}
	if now || what == forRestore {
		f.AddOnce(checkOutage(p, Decision{Guest: g, Kind: Recreate, Disrupts: StopsVM}))
	}
	f.Add(limit)

	checkContents(p, g, named, &f)
	f.Add(checkPlaceholder(p, g))
	if !limit.Blocks() && len(g.Disks().PlaceholderSlotsAfterDetach()) > 0 && !p.capacity.VMIDs.ReservePlaceholder(g) {
		f.Refuse("the data disks need a placeholder VM, but %s", p.NoFreeVMIDText())
	}

	var l cluster.Removal
	if what == asLastResort && p.InCluster(g) {
		if via, _ := healthyServer(p, g); via != nil {
			l, _ = p.CheckLeave(g)
		}
	}
	if now && p.InCluster(g) {
		next := cmp.Or(g.SpecEntry, g.Want)
		rejoinsAsServer := what == forRecreation && next.IsServer() && next.IsK3sNode()
		l = checkDeparture(p, g, rejoinsAsServer, &f)
		if what == forDeletion && l.Votes() {
			f.Add(checkTokenRotation(p, g))
		}
		if byApplyInPlace := p.Desired.Operation == nil && g.Target == nil; what == forRecreation && byApplyInPlace && isOneOfTwoServers(p, g) {
			f.Refuse("with only two servers, a server is recreated only on explicit request").AddFixes(remediation.Recreate.To("to recreate it", g.Name))
		}
	}

	if what == forRecreation || what == forRestore || what == asLastResort {
		checkRecreatable(p, g, &f)
	}
	return l, f.Reason()
}

// checkRecreatable adds the reasons for which a destroyed guest could not be created again, or not join again.
func checkRecreatable(p *planner, g *assess.Guest, f *blocker.Reasons) {
	if why := g.VM.GetBound(); why != "" {
		f.Refuse("%s", why)
	}
	checkNewVM(p, g, f)
	f.Add(p.CheckReproducible(g, assess.NewDisk))
	f.Add(checkDisksStayOnHost(p, g))
	f.Add(checkCDSlotFree(g))
	f.Add(checkMountsReturn(p, g))
	if p.InCluster(g) {
		f.Add(checkJoin(p, g))
		if g.Want.IsServer() {
			f.Add(g.Host.CheckClock())
		}
	}
}

// checkSafetyLimit refuses any destruction while more than a third of the guests are unhealthy, or more than a third of
// the hosts are unreachable. One of each is always allowed, and a guest that a person named does not count. Nor do the
// other named guests, if neither it nor they have ever been healthy.
func checkSafetyLimit(p *planner, g *assess.Guest, named bool) blocker.Reason {
	const shown = 6
	if g.AwaitsSystemDisk() { // it has no disk to lose
		return blocker.Reason{}
	}

	t := p.Failures
	unhealthy := t.Unhealthy
	if named {
		unhealthy = xslices.Without(unhealthy, func(name string) bool {
			// A faulty image or cloudInit breaks all new guests at once, and a user then names them together.
			neitherHasWorked := hasNeverWorked(g) && p.Desired.Destroy[name] && hasNeverWorked(p.Guest(name))
			return name == g.Name || neitherHasWorked
		})
	}

	if most := max(1, t.Guests/3); len(unhealthy) > most {
		return blocker.Refused(fmt.Sprintf("no VM is deleted or recreated while %d of %d guests are unhealthy: %s (safety limit: %d)",
			len(unhealthy), t.Guests, blocker.JoinFirst(unhealthy, shown), most)).With(safetyLimitFixes(p, g)...)
	}
	if most := max(1, t.Hosts/3); len(t.Unreachable) > most {
		return blocker.Refused(fmt.Sprintf("no VM is deleted or recreated while %d of %d hosts are unreachable: %s (safety limit: %d)", len(t.Unreachable), t.Hosts, blocker.JoinFirst(t.Unreachable, shown), most))
	}
	return blocker.Reason{}
}

// hasNeverWorked reports whether the record proves that a guest's VM was never healthy. A lost or old record proves nothing.
func hasNeverWorked(g *assess.Guest) bool { return g.SettingsKnown() && !g.WasHealthy() }

// safetyLimitFixes says how a person can still have an unhealthy guest recreated. A guest that is named, or stopped with
// hlctl, does not count. Servers that still vote stay on, so there is no such advice while their votes are unknown.
func safetyLimitFixes(p *planner, g *assess.Guest) []remediation.Fix {
	const mostNames = 30 // in one command
	const unrelated = "if the failures are unrelated"

	t := p.Failures
	_, unhealthy := slices.BinarySearch(t.Unhealthy, g.Name)
	deleted := p.Desired.Operation.Deletes() || p.Deletes(g.Name)
	votesUnknown := p.ClusterExists && !p.Cluster.HasQuorum()
	if !unhealthy || deleted || votesUnknown {
		return nil
	}

	var stop []string
	within := func() bool { return len(t.Unhealthy)-1-len(stop) <= max(1, (t.Guests-len(stop))/3) }
	for _, name := range t.Unhealthy {
		if within() {
			break
		}
		if len(stop) == mostNames {
			return []remediation.Fix{remediation.Stop.To(unrelated+", stop each of the other unhealthy guests", "NAME").Then(remediation.Recreate, g.Name)}
		}
		if other := p.Guest(name); name != g.Name && other.VM != nil && !fact.IsYes(p.EtcdMember(other).GetHealthy()) {
			stop = append(stop, name)
		}
	}

	switch {
	case !within():
		return nil
	case len(stop) == 0:
		return []remediation.Fix{remediation.Recreate.To(unrelated, g.Name)}
	}
	return []remediation.Fix{remediation.Stop.To(unrelated, stop...).Then(remediation.Recreate, g.Name)}
}

// checkContents adds the reasons against destroying what the VM holds.
func checkContents(p *planner, g *assess.Guest, named bool, f *blocker.Reasons) {
	vm := g.VM
	f.Add(checkDisksUsable(g))
	for _, name := range volumeStorages(vm) {
		switch s := g.Host.Storages[name]; {
		case s == nil && !fact.IsYes(g.Host.Obs.GetStoragesKnown()):
			f.Unknown("the storages of %s are unknown%s", g.Host.Name, blocker.ReasonSuffix(g.Host.Obs.GetStoragesKnown()))
		case s != nil && !fact.IsYes(s.GetActive()) && !fact.IsNo(s.GetActive()):
			f.Unknown("cannot determine whether storage %s is active%s", name, blocker.ReasonSuffix(s.GetActive()))
		}
	}

	checkDisksLeave(g, f)

	if named {
		return
	}
	f.Add(checkDiskErrors(g))
	if g.Host.Obs.GetUptimeSeconds() == 0 {
		f.Unknown("the uptime of %s is unknown, so its guests may still be booting", g.Host.Name)
	}
	for _, what := range additionalLosses(g) {
		f.Refuse("%s", what).AddFixes(withDestroyFlags(requestedCommand(p), "to destroy the VM anyway", g.Name))
	}
}

// checkNewVM adds the reasons against creating the guest again, on its host or its Target.
func checkNewVM(p *planner, old *assess.Guest, f *blocker.Reasons) {
	g := p.AtTarget(old)
	if len(p.Fleet.Unseen) > 0 {
		f.Unknown("not recreated, because VMs may exist on hosts that cannot be checked: %s", blocker.JoinFirstReasons(p.Fleet.Unseen, 3))
	}
	f.Add(checkNameFree(p, g))
	f.Add(checkAddressesSilent(p, old))
	f.AddOnce(checkOldDisksFound(p, g))
	f.AddOnce(checkRetainedElsewhere(old, g.Disks().Wanted()))
	checkImageNames(p, g, f)
	checkNewAddresses(p, g, f)
	if w := int32(g.Want.VMID); w != 0 && w != g.VMID {
		f.Refuse("the guest is VM %d, but the Spec says VMID %d, and a VMID cannot change", g.VMID, w).AddFixes(p.SetKeyFix("", "guests."+g.Name+".vmid", fmt.Sprint(g.VMID)))
	}
	p.capacity.CheckRecreation(g, f)
}

// checkNotOnlyCopy returns why a VM that a person wants destroyed may hold the only copy of the cluster's data: it is
// a server and no cluster is known, or its role is unknown because the cluster does not answer. Nor is a worker
// destroyed while its cluster may only be unobservable, because it would not be drained.
func checkNotOnlyCopy(p *planner, g *assess.Guest) blocker.Reason {
	// A VM that never booted has no data, and an interrupted recreation has already given up the VM's data.
	if p.Spec.K3s == nil || g.VM == nil || g.NeverBooted() || g.Record.Recreating {
		return blocker.Reason{}
	}
	switch {
	case g.Want.IsServer() && !p.InCluster(g) && !fact.IsNo(g.Probe.GetK3S().GetServerData()):
		return blocker.Skipped("no cluster was found, but this server may have the only copy of a cluster's data" + blocker.ReasonSuffix(g.Probe.GetK3S().GetServerData())).With(
			WakeFix("start the server so that it can be checked", g))
	case g.Want.K3s == nil && g.SpecEntry == nil && g.Record.NodeName == "" && !fact.IsYes(p.Cluster.API):
		return blocker.Skipped("the guest's role in the cluster is unknown, because the Kubernetes API does not respond" + blocker.ReasonSuffix(p.Cluster.API))
	case g.Want.IsWorker() && !p.InCluster(g) && !g.Record.ClusterDiscarded && !fact.IsNo(g.Probe.GetK3S().GetAgentData()):
		// After the records were lost, a worker with k3s data may belong to a cluster whose servers are off.
		return checkHiddenCluster(p)
	}
	return blocker.Reason{}
}

// checkHiddenCluster returns why there may be a cluster although none is known.
func checkHiddenCluster(p *planner) blocker.Reason {
	const unknown = "no cluster was found, but the guest may still belong to one: "
	if len(p.Fleet.Unseen) > 0 {
		return blocker.Skipped(unknown + blocker.JoinFirstReasons(p.Fleet.Unseen, 3))
	}
	for _, s := range p.Servers {
		// A server cannot hide a cluster if it never booted, has no data, or has only the data of a discarded cluster.
		if data := s.Probe.GetK3S().GetServerData(); s.MayHaveBooted() && !s.Record.ClusterDiscarded && !fact.IsNo(data) {
			return blocker.Skipped(fmt.Sprintf("%sserver %s cannot be checked%s", unknown, s.Name, blocker.ReasonSuffix(data))).With(waitFix("when that server responds, run the same command again"))
		}
	}
	return blocker.Reason{}
}

// decideDestruction decides what happens to the disks of a VM that is destroyed. The system disk of a guest that moves is
// not retained, because such a guest has nothing to lose.
func decideDestruction(p *planner, g *assess.Guest, what purpose) *Destruction {
	d := &Destruction{Placeholder: p.capacity.VMIDs.Placeholder(g)}
	if what != forRecreation || g.Target == nil {
		d.Retained, d.RollbackDiskVMUUID = retainSystemDisk(p, g, what)
	}
	d.Loss = listLoss(p, g, d.Retained)
	return d
}

// deleteVM adds the destruction of a guest that this plan does not create again.
func deleteVM(p *planner, g *assess.Guest, l cluster.Removal, cause Cause, reason string) {
	p.add(Decision{Guest: g, Kind: Delete, Cause: cause, Disrupts: StopsVM, Reason: reason, Details: Details{
		Destruction: decideDestruction(p, g, forDeletion), Departure: decideDeparture(p, g, l, "the node is permanently removed from the cluster"),
	}})
}

// listLoss lists what the destruction of the guest's VM takes with it (package loss). If the list includes a
// person's data, it warns of that and has the guest confirmed by name. retained is the system disk, if that disk is retained.
func listLoss(p *planner, g *assess.Guest, retained *homelabv1.KeptDisk) *homelabv1.Loss {
	l := loss.Of(g.VM, append(g.Disks().Outgoing(), retained.GetSlot())...)
	lost := additionalLosses(g)
	warn := func(text string) { p.note(g, blocker.Warning(text)) }

	switch claims, known := claimsOnDisk(p, g, diskslot.System); {
	case retained != nil && len(claims) > 0:
		warnOfClaimsOnOldDisk(p, g, claims)
	case retained != nil, g.AwaitsSystemDisk():
	case !known:
		lost = append(lost, "the system disk may have persistent volumes")
	case len(claims) > 0:
		l.Claims = claims
		lost = append(lost, "the system disk has persistent volumes ("+strings.Join(claims, ", ")+")")
	}
	for i, text := range lost {
		text += "; this data is destroyed too"
		if i == len(lost)-1 {
			text += describeArchives(p, l.GetClaims())
		}
		warn(text)
	}

	if len(lost) > 0 && !p.Desired.Operation.Is(assess.OpDestroy) { // hlctl destroy asks for the Spec's name instead
		p.requireConfirmation(g.Name)
	}
	for _, v := range g.VM.GetVolumes() {
		if parse.IsForeign(v.GetVolid(), g.VM.GetVmid()) && !slices.Contains(g.Disks().Outgoing(), v.GetSlot()) {
			p.note(g, blocker.Info(foreignText(v)+", so it is only detached"))
		}
	}
	return l
}

// claimsOnDisk returns the claims whose volumes may be on one of the guest's disks.
func claimsOnDisk(p *planner, g *assess.Guest, slot string) (claims []string, known bool) {
	if !p.InCluster(g) || g.NeverJoined() {
		return nil, true
	}
	return p.ClaimsOn(g, slot)
}

// additionalLosses describes what would be lost with the VM beside its system disk. Such a VM is destroyed only by name.
func additionalLosses(g *assess.Guest) []string {
	var all []string
	if s := g.VM.GetSnapshots(); len(s) > 0 {
		all = append(all, "the VM has snapshots ("+strings.Join(s, ", ")+")")
	}
	if g.VM.GetPendingChanges() {
		all = append(all, fmt.Sprintf("the VM has pending changes (qm pending %d)", g.VM.GetVmid()))
	}
	return all
}

func foreignText(v *homelabv1.Volume) string {
	if parse.IsCSIVolume(v.GetVolid()) {
		return fmt.Sprintf("%s (%s) is a Kubernetes volume", v.GetVolid(), v.GetSlot())
	}
	return fmt.Sprintf("volume %s (%s) belongs to VMID %d", v.GetVolid(), v.GetSlot(), parse.Owner(v.GetVolid()))
}

// describeExtraDisks describes what a template, or a VM that retains an old system disk, holds beside that disk.
// Somebody else put it there, so the VM is not destroyed.
func describeExtraDisks(vm *homelabv1.VirtualMachine) string {
	return strings.Join(loss.Lines(loss.Of(vm, diskslot.System)), ", ")
}
