package plan

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// FixesFor returns the fixes for a problem, the best first. It returns none if no command that runs a plan would help.
func (a *Adviser) FixesFor(p problem.Problem) []remediation.Fix {
	if p.Kind == problem.VolumeMissing {
		return a.fixesForVolume(p)
	}
	switch p.Subject.Type {
	case problem.Guest:
		g := a.st.Guest(p.Subject.Name)
		switch {
		case g == nil || g.Host == nil || g.Host.Obs == nil:
			return nil
		case p.Kind == problem.GuestConflict && g.IsCopyOlderThanArchive(): // the command that works at once would lose the newer data
			return g.Blocked.Fixes()
		}
		return a.fixesWithPrerequisites(g, a.bestFixes(g, a.fixesForGuest(p.Kind, g)...))
	case problem.Host, problem.Storage:
		return a.fixesForHost(p.Kind, p.Subject.Host)
	default:
		return a.fixesForCluster(p.Kind)
	}
}

// fixesWithPrerequisites returns the fixes for a guest. If none helps now, or only a restore, it puts the repair of another node before those fixes:
// the quorum and the safety limit depend on the others.
func (a *Adviser) fixesWithPrerequisites(g *assess.Guest, fixes []remediation.Fix) []remediation.Fix {
	if len(fixes) == 0 || g.Condition.Health != assess.Unhealthy {
		return fixes
	}
	own := min(rankOf(fixes[0], g), rankReadOnly)
	if givesUpCluster := fixes[0].Command == remediation.Snapshots; own < rankReadOnly && !givesUpCluster {
		return fixes
	}

	for _, other := range a.st.Guests {
		if other == g || other.Condition.Health != assess.Unhealthy || other.VM == nil {
			continue
		}
		theirs := a.bestFixes(other, a.repairFixes(other)...)
		helpsMore := func(w remediation.Fix) bool { return slices.Contains(w.Names(), other.Name) && rankOf(w, other) < own }
		if i := slices.IndexFunc(theirs, helpsMore); i >= 0 {
			first := theirs[i]
			first.Because = human.Join("; ", other.Name+" must be repaired first", first.Because)
			return []remediation.Fix{first, fixes[0]}
		}
	}
	return fixes
}

// fixesForGuest returns the commands that may end a problem of a guest.
func (a *Adviser) fixesForGuest(kind problem.Kind, g *assess.Guest) []remediation.Fix {
	apply := func(purpose string) []remediation.Fix { return []remediation.Fix{remediation.Apply.To(purpose)} }
	if g.IsOffNetwork() && a.st.AwaitsNewAddress(g) {
		return apply("to restart it with its new address")
	}

	switch kind {
	case problem.GuestStopped, problem.GuestPaused, problem.GuestHangs, problem.K3sDown:
		return a.repairFixes(g)
	case problem.GuestStarting:
		return apply("to wait for the boot")
	case problem.GuestAbsent:
		return apply("to create what is missing")
	case problem.GuestConflict:
		if g.AwaitsTakeBack() {
			return apply("to take the VM back")
		}
		return nil
	case problem.GuestUnknown:
		return fixesForUnseen(g)
	case problem.DiskMissing:
		return apply("to reattach the disk")
	case problem.DiskNotMounted:
		return apply("to mount it")
	case problem.VerifyFailed:
		return apply("fix the cause or the Spec; to run the verify commands again")
	case problem.RebootNeeded:
		return []remediation.Fix{remediation.Update.To("to restart it", g.Name), remediation.Restart.To("to restart it without an update", g.Name)}
	case problem.NodeCordoned:
		return apply("to uncordon it")
	case problem.OldClusterData:
		return apply("to move the old data aside and rejoin the node")
	case problem.CloudInitFailed:
		return apply("to continue")
	case problem.SSHRefused:
		return apply("to restore access")
	case problem.NotK3sNode:
		return append(apply(joinPurpose(a.st, g)), remediation.K3sLogs.To("if that does not help", g.Name))
	case problem.PartlyUnreachable, problem.K3sAtRisk:
		if fixes := g.Condition.Warning.Fixes(); len(fixes) > 0 {
			fixes = slices.Clone(fixes)
			for i := range fixes {
				fixes[i].Because = "" // the problem already gives the cause
			}
			return fixes
		}
		return []remediation.Fix{remediation.Restart.To("if a firewall is not the cause, restart the guest", g.Name)}
	default:
		return nil
	}
}

// fixesForUnseen returns the fixes for a guest whose host answers, but does not show its VM.
func fixesForUnseen(g *assess.Guest) []remediation.Fix {
	if g.Situation != assess.Unseen || g.Host == nil || g.Host.Obs == nil {
		return nil
	}
	return g.Blocked.Fixes()
}

func joinPurpose(st *assess.State, g *assess.Guest) string {
	switch {
	case !st.ClusterExists:
		return "to create the cluster"
	case g.Record.Lifecycle().Membership == records.RemovedFromCluster:
		return "to join it again"
	}
	return "to repair it"
}

// repairFixes returns the commands for a guest that is off or does not work, the mildest first.
func (a *Adviser) repairFixes(g *assess.Guest) (fixes []remediation.Fix) {
	wake := decide.WakeFix("to restart it", g)
	recreate := remediation.Recreate.To("to recreate it", g.Name)

	life := g.Record.Lifecycle()
	leftInRun := g.Want.IsK3sNode() && life.Stop == records.StoppedForRestart && life.Membership == records.NotJoined

	switch {
	case g.HasOldData():
		return []remediation.Fix{remediation.Apply.To("to put the restored VMs into service")}
	case g.Off() && g.Want.IsK3sNode() && g.NeverBooted() && a.st.UnfinishedRestore() != "":
		fixes = append(fixes, remediation.Apply.To("to continue the restore"))
	case g.Off() && (g.Record.Recreating || leftInRun): // it may have left the cluster, and a start does not join it
		fixes = append(fixes, remediation.Apply.To("to continue"))
	case wake.Command == remediation.Restart:
		fixes = append(fixes, remediation.Apply.To("to repair it"))
		if g.Policy() != spec.PolicyReport {
			wake.Purpose = "to stop and start it"
		}
		fixes = append(fixes, wake)
	default:
		wake.Purpose = "to start it"
		if g.Situation == assess.Paused {
			wake.Purpose = "to resume it"
		}
		fixes = append(fixes, wake)
		if a.applyRecreates(g) {
			fixes = append(fixes, remediation.Apply.To("to recreate it, as set by onUnhealthy"))
		}
	}

	if g.Policy() == spec.PolicyReport || g.Attempts(homelabv1.Action_ACTION_START) > 0 {
		fixes = append(fixes, recreate)
	}
	return fixes
}

func (a *Adviser) applyRecreates(g *assess.Guest) bool {
	p, _ := a.planFirstStep(remediation.Apply.To(""))
	return slices.ContainsFunc(p.GetDecisions(), func(d *homelabv1.Decision) bool {
		return d.GetGuest() == g.Name && d.GetKind() == homelabv1.DecisionKind_DECISION_KIND_RECREATE
	})
}

func (a *Adviser) fixesForHost(kind problem.Kind, host string) []remediation.Fix {
	if a.st.Fleet.Hosts[host] == nil {
		return nil
	}

	switch kind {
	case problem.HostDrained:
		return a.bestFixes(nil, remediation.Undrain.To("to start its guests", host))
	case problem.HostBack:
		const purpose = "to start its guests, and uncordon their nodes"
		if apply := remediation.Apply.To(purpose); len(a.st.Desired.Others) == 0 && a.acceptsFix(apply) { // it starts the guests of only one Spec
			return []remediation.Fix{apply}
		}
		return a.bestFixes(nil, remediation.Undrain.To(purpose, host))
	case problem.RootFull, problem.StorageFull, problem.StorageFilling:
		prune := remediation.PruneImages.To("to remove images that no guest needs")
		if p, _ := a.planFirstStep(prune); slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetHost() == host }) {
			return []remediation.Fix{prune}
		}
	default:
	}
	return nil
}

func (a *Adviser) acceptsFix(w remediation.Fix) bool {
	_, accepted := a.tryFix(w, nil)
	return accepted
}

func (a *Adviser) fixesForCluster(kind problem.Kind) []remediation.Fix {
	st := a.st
	c := a.st.Cluster
	outage := slices.Contains([]problem.Kind{problem.ClusterDown, problem.ClusterUnreachable, problem.RestoreUnfinished}, kind)
	if g := st.InRecreation; outage && g != nil && st.AwaitsRestore(g) {
		return a.fixesForRecreation(g)
	}
	if st.Desired.DiscardedFor != "" && (outage || kind == problem.ClusterLost) {
		kind = problem.RestoreUnfinished
	}

	switch kind {
	case problem.ClusterDown, problem.ClusterUnreachable, problem.ClusterUnknown:
		return a.fixesForOutage()
	case problem.ClusterLost:
		return a.bestFixes(nil, remediation.RestoreSnapshot("to restore the cluster"), remediation.NewCluster.To("to start a new, empty cluster"))
	case problem.ClusterSplit:
		return a.bestFixes(nil, c.SplitFixes()...)
	case problem.QuorumAtRisk:
		for _, g := range st.Quorum.Voters {
			if g.Want.IsStandby() && g.Off() {
				return a.bestFixes(nil, remediation.Remove.To("to remove it from the cluster", g.Name))
			}
		}
	case problem.EtcdFull, problem.EtcdFilling:
		fixes := []remediation.Fix{remediation.Defrag.To("to free space")}
		// Old versions of objects count as used too, so only defrag can tell whether it helps.
		if quota := c.Space.GetQuotaBytes(); k3s.NearQuota(c.Space.GetUsedBytes(), quota) {
			fixes = append(fixes, remediation.Edit("k3s.config."+k3s.EtcdArg, "", "if that frees too little, write "+k3s.DoubledQuota(quota)+" in the Spec").Then(remediation.Apply))
		}
		return a.bestFixes(nil, fixes...)
	case problem.VIPUnreachable: // a restart of the node that has the virtual IP makes kube-vip elect another node
		if records.IsVIPPending(st.Spec, st.Desired.Guests) {
			return []remediation.Fix{remediation.Plan.To("to see why kube-vip is not deployed for the virtual IP yet")}
		}
		if len(st.Quorum.Voters) > 0 {
			return a.bestFixes(nil, remediation.Restart.To("to make kube-vip announce the virtual IP again", cmp.Or(c.VIPOwner, st.Quorum.Voters[0].Name)))
		}
	case problem.RestoreUnfinished:
		return []remediation.Fix{remediation.Restore.To("to continue the restore", st.UnfinishedRestore())}
	case problem.SnapshotOverdue:
		return a.bestFixes(nil, remediation.Snapshot.To("to take one now"))
	case problem.NoCNI:
		return []remediation.Fix{assess.AddCNIFix}
	case problem.ImagesOutdated:
		return a.bestFixes(nil, remediation.RecreateOutdated.To("to recreate the outdated guests"))
	default:
	}
	return nil
}

// fixesForRecreation returns the fixes that finish or undo the recreation of the only server, while the cluster's data are only in a snapshot.
func (a *Adviser) fixesForRecreation(g *assess.Guest) []remediation.Fix {
	fixes := []remediation.Fix{remediation.Apply.To("to finish the recreation of " + g.Name)}
	if g.Condition.Signal == assess.SignalCloudInit {
		fixes[0] = remediation.Manual("correct the cloudInit of "+g.Name).Then(remediation.Apply).Then(remediation.Recreate, g.Name)
	}
	if undo := remediation.Undo.To("to roll back to the old disk", g.Name); a.acceptsFix(undo) {
		fixes = append(fixes, undo)
	}
	return fixes
}

// fixesForOutage returns the fix that brings back the voters: those that are off together, and others one by one. It returns none if
// the cause is outside the guests.
func (a *Adviser) fixesForOutage() []remediation.Fix {
	if apart := a.st.Quorum.Partitioned; apart.Blocks() {
		return apart.Fixes()
	}
	if several := a.st.Quorum.CheckCutOffServers(); several.Blocks() {
		fixes := several.Fixes()
		fixes[1].Because = "" // the first fix says it
		return fixes
	}
	if a.st.Quorum.IsCutOff() {
		return a.bestFixes(nil, remediation.Apply.To("to restart the guests with their new addresses"))
	}
	if fixes := a.fixesForServerWithoutDisk(); len(fixes) > 0 {
		return fixes
	}

	var off []string
	var repairs []remediation.Fix
	hopeless := false
	for _, g := range possibleVoters(a.st) {
		wake := decide.WakeFix("k3s is not running in "+g.Name, g)
		var fixes []remediation.Fix
		switch {
		case len(fixesForUnseen(g)) > 0:
			return fixesForUnseen(g)
		case g.AwaitsTakeBack():
			fixes = a.bestFixes(g, remediation.Apply.To("to take back the restored VMs"))
		case g.Condition.Health == assess.Unhealthy:
			fixes = a.bestFixes(g, a.repairFixes(g)...)
		case (g.Off() || g.K3sDead()) && a.acceptsFix(wake):
			fixes = []remediation.Fix{wake}
		}

		switch {
		case len(fixes) == 0 || rankOf(fixes[0], g) >= rankReadOnly:
			hopeless = hopeless || (len(fixes) > 0 && repeatsFailedStart(wake, g))
		case fixes[0].Line() == wake.Line() && wake.Command == remediation.Start:
			off = append(off, g.Name)
		default:
			repairs = append(repairs, fixes[0])
		}
	}

	slices.SortStableFunc(repairs, func(x, y remediation.Fix) int { return cmp.Compare(rankOf(x, nil), rankOf(y, nil)) })
	logs := remediation.K3sLogs.To("to see why")
	startAll := remediation.Start.To("to start all guests in order", "--all")
	switch {
	case len(off) > 0 && len(off) < len(a.st.Guests) && areAllStoppedOnPurpose(a.st) && a.acceptsFix(startAll):
		return []remediation.Fix{startAll}
	case len(off) > 0:
		return []remediation.Fix{remediation.Start.To("to start the servers", off...)}
	case len(repairs) > 0:
		return []remediation.Fix{repairs[0], logs}
	case hopeless && len(a.st.UnseenHosts()) == 0:
		return []remediation.Fix{logs, remediation.RestoreSnapshot("if too many servers are beyond repair")}
	}
	return nil
}

// areAllStoppedOnPurpose reports whether all guests were stopped on purpose.
func areAllStoppedOnPurpose(st *assess.State) bool {
	return !slices.ContainsFunc(st.Guests, func(g *assess.Guest) bool {
		rests := g.Situation == assess.Stopped && g.Record.Lifecycle().Stop.IsRecorded()
		return !rests && !g.Want.IsStandby() && g.HostInService()
	})
}

// possibleVoters returns the voters, and the nodes that may be servers although neither the Spec nor a record says so.
func possibleVoters(st *assess.State) []*assess.Guest {
	all := slices.Clone(st.Quorum.Voters)
	for _, g := range st.Guests {
		if g.Want.IsWorker() && g.VM != nil && !g.Record.TrackedSinceCreation && mayBeServer(g) {
			all = append(all, g)
		}
	}
	return all
}

func mayBeServer(g *assess.Guest) bool {
	return (!g.Responds() && !g.Record.Lifecycle().InCluster()) || fact.IsYes(g.Probe.GetK3S().GetServerData())
}
