package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// updateGuests installs the updates of guests, and restarts those that need it.
func updateGuests(p *planner, op assess.Operation) {
	for _, host := range op.Maintenance.Hosts {
		p.noteHost(host, explainUpToDate(host, p.Desired.Inspection.Hosts[host].GetPackages(), remediation.RebootHost.To("to reboot it", host)))
	}
	if reason := CheckForeignCordons(p.State); reason.Blocks() && op.InWindow() {
		p.noteFleet(reason)
		return
	}

	guests := inUpdateOrder(p, op)
	restarting, _ := partition(guests, func(g *assess.Guest) bool { return g.IsRestarting() && !p.IsRemovedServerWithData(g) })
	returnGuests(p, restarting)
	if !p.isIdle() {
		uncordonNodes(p)
		p.noteFleet(blocker.Skipped("no updates are installed while guests are still starting").With(waitFix("try again afterwards")))
		return
	}

	soaking := finishRestarts(p, needs{}, nil)
	if installUpdates(p, guests, op, !p.Desired.NoRestart) {
		for _, g := range soaking {
			awaitSoak(p, g, Install)
		}
	}
	verifyLeftovers(p)
}

// downloadUpdates downloads what the later stages install. It leaves the notes to them.
func downloadUpdates(p *planner, op assess.Operation) {
	for _, g := range inUpdateOrder(p, op) {
		if pk := p.Packages(g); assess.HasUpdates(pk) && !checkGuestUpdate(p, g, op, false).Blocks() {
			p.add(Decision{Guest: g, Kind: Download, Cause: Requested, Reason: countText(pk), Packages: pk})
		}
	}
	for _, host := range op.Maintenance.Hosts {
		h := p.Fleet.Hosts[host]
		pk := p.Desired.Inspection.Hosts[host].GetPackages()
		ready := h != nil && h.Obs != nil && !h.CheckWritable().Blocks()
		if ready && assess.HasUpdates(pk) && !checkPackageInstall(pk).Blocks() {
			p.add(Decision{Kind: HostDownload, Cause: Requested, Reason: countText(pk), Host: h, Packages: pk})
		}
	}
}

// inUpdateOrder returns the guests of an operation. Servers come last, so that a bad update shows on a guest that matters less.
func inUpdateOrder(p *planner, op assess.Operation) []*assess.Guest {
	var others, servers []*assess.Guest
	for _, name := range op.NamedGuests() {
		switch g := p.Guest(name); {
		case g == nil || g.SpecEntry == nil:
			p.noteOn(name, "", blocker.Refused("the guest is not in the Spec"))
		case g.Want.IsServer():
			servers = append(servers, g)
		default:
			others = append(others, g)
		}
	}
	return append(others, servers...)
}

// installUpdates adds the updates of guests, and reports whether there are any.
func installUpdates(p *planner, guests []*assess.Guest, op assess.Operation, restarts bool) (installs bool) {
	for _, g := range guests {
		restarts := restarts && !defersRestart(p, g)
		if reason := checkGuestUpdate(p, g, op, restarts); reason.Blocks() {
			p.note(g, reason)
			continue
		}
		pk := p.Packages(g)
		if reason := repositoryWarning(anyGuest, pk); reason.Blocks() {
			p.note(g, reason)
		}

		installs = true
		if assess.HasUpdates(pk) && !op.Maintenance.Downloaded {
			p.add(Decision{Guest: g, Kind: Download, Cause: Requested, Reason: "before anything is installed", Packages: pk})
		}
		d := Decision{Guest: g, Kind: Install, Cause: Requested, Reason: packagesText(pk), Packages: pk}
		if !restarts {
			p.add(d)
			continue
		}

		d.PausesCluster = pausesCluster(p, g)
		why := cmp.Or(assess.WhyReboot(pk), "only if the updates require a reboot")
		addRestart(p, d, restartNeed{reason: why}, k3sUpdate{})
		if onlyPart := !op.Maintenance.Downloaded; onlyPart && len(pk.GetUnneededKernels()) > 0 {
			removeKernelsOf(p, g, pk.GetUnneededKernels())
		}
	}
	return installs
}

// defersRestart reports whether the safety check leaves the restart after an update to a person, and notes why.
func defersRestart(p *planner, g *assess.Guest) bool {
	pk := p.Packages(g)
	if !assess.HasUpdates(pk) && pk.GetRebootNeeded() == "" {
		return false
	}
	d := &Decision{Guest: g, Kind: Install, Disrupts: StopsVM}
	why := judgeOutage(p, d, shutdownOf(p, d)).deferred
	if why.Blocks() {
		p.note(g, why.As(blocker.Warning).WithPrefix("the restart is deferred: "))
	}
	return why.Blocks()
}

// checkGuestUpdate returns why a guest is not updated. What cannot have updates is only a remark, unless a person has named it.
func checkGuestUpdate(p *planner, g *assess.Guest, op assess.Operation, restarts bool) blocker.Reason {
	unfit := blocker.Refused
	pk := p.Packages(g)
	if op.Everyone {
		unfit = blocker.Info
	}
	hasNoManager := fact.IsNo(pk.GetKnown()) && pk.GetManager() == ""
	needsRestart := restarts && pk.GetRebootNeeded() != ""

	machine := records.GuestMachine(g.Name)
	gets := records.PendingPackages(pk)
	if restarts {
		gets = p.PackagesAwaitingBoot(machine, pk).Merge(gets)
	}
	blocked := checkBlockedVersions(p, machine, gets)
	unconfirmed := p.Desired.Inspection.Unconfirmed[g.Name]

	switch skipped := p.Desired.Maintenance[machine].SkipReason; {
	case unconfirmed && skipped != "":
		return blocker.Refused(skipped).With(remediation.Update.To("for a new plan", g.Name))
	case !g.HostInService(), g.Host.Drained && g.Host.Obs != nil:
		return g.Blocked.As(unfit).WithPrefix("not updated: ")
	case g.Blocked.Blocks():
		return g.Blocked
	case g.VM == nil, g.Off():
		return unfit("not updated, because the guest is not running")
	case g.Want.IsStandby():
		return unfit("not updated, because the Spec says state: stopped")
	case hasNeverRunCommand(g):
		return unfit("not updated, because homelab cannot run commands in this guest")
	case hasNoManager:
		return unfit("not updated" + blocker.ReasonSuffix(pk.GetKnown()))
	case checkPackageInstall(pk).Blocks():
		return checkPackageInstall(pk)
	case !assess.HasUpdates(pk) && needsRestart && checkNextKernel(g.Name, pk).Blocks():
		return checkNextKernel(g.Name, pk)
	case !assess.HasUpdates(pk) && pk.GetRebootNeeded() != "" && op.Reboot() != nil:
		return blocker.Info("no updates; the guest needs a reboot, and will reboot with its host")
	case !assess.HasUpdates(pk) && !needsRestart:
		return explainUpToDate(anyGuest, pk, remediation.Update.To("to restart it", g.Name))
	case unconfirmed:
		return blocker.Info("this guest's updates were not in the confirmed plan").With(remediation.Update.To("to install them", g.Name))
	case op.InWindow() && checkProtection(p, g).Blocks():
		return checkProtection(p, g).As(blocker.Info).WithPrefix("not updated: ")
	case g.Condition.Health != assess.Healthy:
		return blocker.Skipped("not updated until the guest is healthy: " + g.Condition.Text(p.Now)).With(eventLogFix(g))
	case blocked.Blocks():
		return blocked
	case op.InWindow() && len(pk.GetRemovals()) > 0:
		return blocker.Refused("the update " + removalsText(pk) + ", which requires your confirmation").With(remediation.Update.To("to see the plan", g.Name))
	case restarts:
		return checkUnrequestedRestart(p, g, Install, StopsVM).WithPrefix("not updated: ")
	}
	return cmp.Or(checkChangeable(p, g), checkMayInterrupt(p, g)).WithPrefix("not updated: ")
}

// hasNeverRunCommand reports whether a guest is an adopted VM in which no command has run yet.
func hasNeverRunCommand(g *assess.Guest) bool {
	return g.Adopted() && g.Record.MachineID == "" && g.Situation != assess.Booted
}

// pausesCluster reports whether a cluster whose servers are all healthy has too few to do without the guest.
func pausesCluster(p *planner, g *assess.Guest) bool {
	t := p.Cluster.Tally()
	return p.InCluster(g) && p.IsHealthyVoter(g) && t.Up == t.Voters && t.Spare() == 0
}

// recheckUpdate returns why a step of an update must not be carried out now.
func recheckUpdate(p *planner, g *assess.Guest, s *homelabv1.Step) blocker.Reason {
	if s.GetAction() == homelabv1.Action_ACTION_INSTALL {
		return checkChangeable(p, g)
	}
	return checkUnrequestedRestart(p, g, Install, RestartsK3s)
}

// CheckForeignCordons returns why the controller does not update by itself now: a person, or a program such as kured, works on a Node.
func CheckForeignCordons(st *assess.State) blocker.Reason {
	var names []string
	for _, n := range st.Cluster.Nodes {
		if g := st.GuestOfNode(n.GetName()); n.GetCordoned() && (g == nil || !st.HasOwnCordon(g)) {
			names = append(names, n.GetName())
		}
	}
	if len(names) == 0 {
		return blocker.Reason{}
	}
	slices.Sort(names)
	return blocker.Skipped("someone else has cordoned node " + strings.Join(names, ", ") + ", and may be working on it")
}

// The rules and the words for packages that are the same for guests and hosts.

// checkPackageInstall returns why the updates of a machine must not be installed. pk may be nil.
func checkPackageInstall(pk *homelabv1.Packages) blocker.Reason {
	switch known := pk.GetKnown(); {
	case fact.IsNo(known):
		return blocker.Refused("not updated" + blocker.ReasonSuffix(known)).With(remediation.Manual("correct the cause, then run the same command again"))
	case !fact.IsYes(known):
		return blocker.Skipped("cannot check for updates" + blocker.ReasonSuffix(known))
	case pk.GetNewRelease() != "":
		return blocker.Refused("the update is a new major release (" + pk.GetNewRelease() + ")").With(
			remediation.Manual("back up the machine and upgrade it manually, or remove the new release from its repositories"))
	case packages.DescribeProxmoxRemoval(pk) != "":
		return blocker.Refused(packages.DescribeProxmoxRemoval(pk)).With(remediation.Manual("check that the Debian and Proxmox repositories are enabled, for the same release (in Proxmox: Updates, Repositories)"))
	}
	return blocker.Reason{}
}

// anyGuest stands for a guest's name in a note, so that a screen can print the note once for several guests.
const anyGuest = "the guest"

// repositoryWarning warns of a machine that cannot know its updates. apt reports no error for that.
func repositoryWarning(name string, pk *homelabv1.Packages) blocker.Reason {
	switch names := pk.GetNotOffered(); {
	case slices.Contains(names, "pve-manager"):
		return blocker.Warning(name + " gets no Proxmox updates: no repository offers pve-manager").With(
			remediation.Manual("add a repository, such as No-Subscription (in Proxmox: Updates, Repositories)"))
	case len(names) > 0:
		return blocker.Warning(name + " gets no system updates: no repository offers " + names[0]).With(
			remediation.Manual("add the distribution's repositories in /etc/apt/sources.list.d"))
	}
	return blocker.Reason{}
}

// explainUpToDate describes a machine that has no updates. toReboot is the fix if it needs a reboot.
func explainUpToDate(name string, pk *homelabv1.Packages, toReboot remediation.Fix) blocker.Reason {
	switch {
	case repositoryWarning(name, pk).Blocks():
		return repositoryWarning(name, pk)
	case pk.GetRebootNeeded() != "":
		return blocker.Info("no updates, but a reboot is required: " + pk.GetRebootNeeded()).With(toReboot)
	case pk.GetOldKernel() != "":
		return blocker.Warning("no updates, but " + pk.GetOldKernel()).With(remediation.Manual("another reboot would not help; check the boot loader"))
	}
	return blocker.Unchanged("up to date")
}

// maxShownPackages is how many names of packages a plan shows. Its JSON has all.
const maxShownPackages = 8

// packagesText says what an update does, with its kernel and all removals.
func packagesText(pk *homelabv1.Packages) string {
	parts := []string{human.Join(": ", countText(pk), blocker.JoinFirst(pk.GetNames(), maxShownPackages))}
	if pk.GetLockedBy() != "" {
		parts = append(parts, "first waits for "+pk.GetLockedBy()+", which holds the dpkg lock")
	}
	if pk.GetUnfinished() {
		parts = append(parts, "finishes an interrupted installation")
	}

	if pk.GetKernel() != "" {
		kernel := "kernel " + pk.GetKernel()
		if pk.GetKernelPinned() {
			kernel += ", which will not boot while another kernel is pinned"
		} else if packages.NewKernel(pk) == "" {
			kernel += ", which does not become the default kernel"
		}
		parts = append(parts, kernel)
	}

	if len(pk.GetRemovals()) > 0 {
		parts = append(parts, removalsText(pk))
	}
	return strings.Join(parts, "; ")
}

func countText(pk *homelabv1.Packages) string {
	switch n := pk.GetUpdates(); n {
	case 0:
		return "no new packages"
	case 1:
		return "1 package"
	default:
		return fmt.Sprint(n, " packages")
	}
}

func removalsText(pk *homelabv1.Packages) string {
	return "removes " + strings.Join(pk.GetRemovals(), ", ")
}

// checkNextKernel returns why a machine must not boot its next kernel. pk may be nil.
func checkNextKernel(name string, pk *homelabv1.Packages) blocker.Reason {
	if pk.GetBootObstacle() == "" {
		return blocker.Reason{}
	}
	return blocker.Refused(pk.GetBootObstacle()).With(remediation.Update.To("then", name))
}

// checkNextKernelsOnHost returns why a host, or a guest that goes down with it, must not boot its next kernel. Updates may bring the
// missing modules, so where some are installed first, that step checks them.
func checkNextKernelsOnHost(p *planner, h *inventory.Host, stop []*assess.Guest) blocker.Reason {
	found := p.Desired.Inspection.Hosts[h.Name]
	if missing := found.GetMissingModules(); len(missing) > 0 && !assess.HasUpdates(found.GetPackages()) {
		plain := blocker.Refused("the kernel that boots next lacks the DKMS module " + strings.Join(missing, ", ")).With(
			remediation.OnHost(h.Name, "install that kernel's headers, or pin the running kernel; to see the modules", "dkms status"))
		return cmp.Or(checkNextKernel(h.Name, found.GetPackages()), plain)
	}

	op := *p.Desired.Operation
	for _, g := range stop {
		reason := checkNextKernel(g.Name, p.Packages(g))
		if reason.Blocks() && (!op.Names(g.Name) || checkGuestUpdate(p, g, op, false).Blocks()) {
			return reason.WithPrefix("not rebooted because of " + g.Name + ": ")
		}
	}
	return blocker.Reason{}
}

// removeKernels decides the last stage of an update with several stages. An unhealthy machine keeps its kernels.
func removeKernels(p *planner, op assess.Operation) {
	for _, g := range p.guests {
		kernels := op.Maintenance.Kernels[records.GuestMachine(g.Name)]
		if len(kernels) > 0 && !g.Blocked.Blocks() && g.Condition.Health == assess.Healthy {
			removeKernelsOf(p, g, kernels)
		}
	}
	for _, h := range p.Fleet.SortedHosts {
		kernels := op.Maintenance.Kernels[records.HostMachine(h.Name)]
		if len(kernels) > 0 && h.Obs != nil && !h.CheckWritable().Blocks() {
			d := kernelRemoval(HostRemoveKernels, kernels)
			d.Host = h
			p.add(d)
		}
	}
}

func removeKernelsOf(p *planner, g *assess.Guest, kernels []string) {
	d := kernelRemoval(RemoveKernels, kernels)
	d.Guest = g
	p.add(d)
}

func kernelRemoval(kind Kind, kernels []string) Decision {
	return Decision{
		Kind: kind, Cause: Requested, Reason: "remove kernel " + human.Enumerate(kernels) + ", if no longer needed after the update",
		Packages: &homelabv1.Packages{UnneededKernels: slices.Clone(kernels)},
	}
}

// No machine installs or boots the package versions with which another has failed, in any Spec. A person may name the failed machine
// to try them there again. Naming another overrides nothing, because a command that is typed again names the same machines.

// checkBlockedVersions returns why a machine must not get an update with which a machine has failed.
func checkBlockedVersions(p *planner, machine records.Machine, u records.PackageSet) blocker.Reason {
	op := p.Desired.Operation
	triesAgain := !op.Everyone && !u.Intersect(p.Maintenance(machine).BlockedVersions()).IsZero()

	for _, h := range p.BlockedUpdates() {
		shared := u.Intersect(h.Update)
		failed := h.By.Name()
		ownUpdate := h.By == machine && h.Awaited
		if shared.IsZero() || triesAgain || ownUpdate || p.IsOverridden(h.By) {
			continue
		}

		despite := remediation.Update.To("to continue anyway", machine.Name(), "--despite", p.DespiteName(h.By))
		if h.Awaited {
			return blocker.Skipped("the update to "+shared.String()+" is blocked until "+failed+" is healthy after the same update").With(waitFix("try again afterwards"), despite)
		}
		text := "the update to " + shared.String() + " is blocked, because " + failed + " failed after the same update"
		return blocker.Refused(text).With(remediation.Status.To("the block is lifted when "+failed+" is healthy with these or newer versions; to see what is wrong"), despite)
	}
	return blocker.Reason{}
}

// warnOfOverrides names the blocked package versions that the request unblocks.
func warnOfOverrides(p *planner) {
	op := p.Desired.Operation
	if op == nil || op.Maintenance == nil {
		return
	}
	for _, h := range p.BlockedUpdates() {
		if p.IsOverridden(h.By) {
			p.noteFleet(blocker.Warning("this unblocks " + h.Update.String() + " for all machines, although " + h.By.Name() + " has not been seen healthy with these versions"))
		}
	}
}

// warnOfLastingBlocks names the blocked package versions that outlast a guest which the plan deletes.
func warnOfLastingBlocks(p *planner) {
	for _, d := range p.result.Decisions {
		if d.Kind != Delete {
			continue
		}
		machine := records.GuestMachine(d.Guest.Name)
		if blocked := p.Maintenance(machine).BlockedVersions(); !blocked.IsZero() {
			text := "the failed update of " + d.Guest.Name + " still blocks " + blocked.String() + " after the guest is deleted"
			p.noteFleet(blocker.Warning(text).With(remediation.Update.To("to unblock these versions", "--despite", p.DespiteName(machine))))
		}
	}
}
