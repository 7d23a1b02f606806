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
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// restoreCluster discards the cluster as it is. The next plan creates it again from the data of an etcd snapshot.
func restoreCluster(p *planner, op assess.Operation) {
	snap := op.Snapshot
	outside := func(g *assess.Guest) bool { return g.Want.IsK3sNode() && !g.Record.Lifecycle().InCluster() }
	inSecondPart := p.Desired.Cluster.GetRestoring() == snap.GetName() && slices.ContainsFunc(p.guests, outside)
	ofRecreation := p.InRecreation != nil && p.UnfinishedRestore() == snap.GetName()
	if p.Desired.DiscardedFor == "" && (inSecondPart || ofRecreation) {
		p.noteFleet(blocker.Info("the restore of " + snap.GetName() + " was interrupted and is resumed"))
		return
	}

	if reason := cmp.Or(p.Cluster.CheckEtcd("a restore"), checkRestore(p, snap)); reason.Blocks() {
		p.noteFleet(reason)
		return
	}
	if p.Desired.DiscardedFor == "" && p.Cluster.Answers() && !takeSnapshot(p, "of the cluster as it is now, so that you can undo the restore") {
		return
	}

	at := snap.GetAt().AsTime()
	files := "files in persistent volumes are not changed"
	if len(p.Desired.Check.Replicated) > 0 && !keepsPresentStatuses(p) {
		files = "an operator may then change the files in its persistent volumes"
	}
	p.noteFleet(blocker.Warning(fmt.Sprintf("the cluster is restored to etcd snapshot %s (taken %s, %s ago)\nchanges in Kubernetes since then are lost\nall pods are stopped; %s",
		snap.GetName(), at.In(p.Now.Location()).Format("2006-01-02 15:04"), human.Span(p.Now.Sub(at)), files)))
	if had := snap.GetK3SVersion(); had != "" && had != p.Spec.K3s.Version {
		p.noteFleet(blocker.Info(fmt.Sprintf("the snapshot is from k3s %s, and the cluster will run the Spec's version %s, which is compatible\nto run %[1]s instead, first set k3s.version to %[1]s (%[3]s)",
			had, p.Spec.K3s.Version, p.KeyPosition("k3s.version"))))
	}

	if !keepsPresentStatuses(p) {
		warnOfReplicatedWorkloads(p)
	}
	warnOfDroppedClaims(p, snap)
	warnOfClaimsWithoutFiles(p, snap)
	warnOfOtherCluster(p, op)
	warnOfAbsentQuorum(p)
	discardCluster(p)
}

// keepsPresentStatuses reports whether a restore can count on a server's present etcd data, from which replicated workloads keep
// their status.
func keepsPresentStatuses(p *planner) bool {
	return p.Cluster.HasQuorum() && slices.ContainsFunc(p.servers, func(s *assess.Guest) bool {
		isCurrent := s.Situation == assess.Booted && hasVote(p, s) && fact.IsYes(p.EtcdMember(s).GetHealthy())
		return isCurrent && !isDiscarded(p, s) && !checkWipe(p, s).Blocks()
	})
}

// warnOfReplicatedWorkloads names the databases whose operator may promote an earlier primary, although that instance is behind.
// CloudNativePG then erases the newer rows from the other instance.
func warnOfReplicatedWorkloads(p *planner) {
	replicated := p.Desired.Check.Replicated
	if len(replicated) == 0 {
		return
	}

	prevent := "to prevent that, first stop all writes, and wait until every replica has caught up"
	if !p.Cluster.Answers() {
		prevent = "to limit that, first stop their clients; a replica may be behind already, so also back up the nodes' VMs in Proxmox"
	}
	warning := blocker.Warning("these replicated workloads can return to an earlier primary, and lose writes: " + strings.Join(replicated, ", "))
	p.noteFleet(warning.With(remediation.Manual(prevent + "; see " + workload.DatabasesPage)))
}

// warnOfOtherCluster warns of a snapshot that is not of the Spec's cluster. If another Spec still has its cluster, a person
// must type that name too.
func warnOfOtherCluster(p *planner, op assess.Operation) {
	snap := op.Snapshot
	text := "this snapshot belongs to another cluster: it was taken from " + cmp.Or(snap.GetGuest(), "an unknown server")
	var fixes []remediation.Fix
	switch {
	case op.OtherSpec != "":
		text += fmt.Sprintf(" of Spec %s, whose cluster still exists\n%s loses its own data, and becomes a copy of %[1]s, with the same keys and workloads", op.OtherSpec, p.Spec.Name)
		fixes = append(fixes, remediation.Restore.To("to restore "+op.OtherSpec+" itself instead", snap.GetName()).ForSpec(op.OtherSpec))
		p.requireConfirmation(op.OtherSpec)
	case snap.GetCluster() == "" && p.Desired.GuestsOfOtherSpecs[snap.GetGuest()]:
		text += ", a guest of another Spec"
	case !op.OtherCluster:
		return
	case snap.GetCluster() == "":
		text = "this snapshot may belong to another cluster: it was taken from " + cmp.Or(snap.GetGuest(), "an unknown server") +
			", and does not record its cluster"
	case snap.GetSpec() == p.Spec.Name:
		text += ", in a cluster that " + p.Spec.Name + " had before"
	case snap.GetSpec() != "":
		text += " of Spec " + snap.GetSpec() + ", and this Spec is " + p.Spec.Name
	}

	warning := blocker.Warning(text).With(fixes...)
	warning.Cause = homelabv1.Cause_CAUSE_OTHER_CLUSTER
	p.noteFleet(warning)
}

// warnOfAbsentQuorum warns if the servers that miss a restore can form the old cluster again. If that cluster came from
// a restore on the same server, both have the same id in etcd, and its leader overwrites the restored data.
func warnOfAbsentQuorum(p *planner) {
	for _, v := range p.UnmanagedVoters() {
		p.noteFleet(blocker.Warning("server " + v.Name + " is not a guest of the Spec, and keeps the old cluster's data").With(
			remediation.Manual("before k3s starts there again, move /var/lib/rancher/k3s/server/db away, and make it join a restored server")))
	}

	var absent []string
	for _, s := range p.Quorum.Voters {
		if s.Situation == assess.HostDisabled {
			absent = append(absent, s.Name)
		}
	}
	if len(absent) > 0 && (cluster.Tally{Voters: len(p.Quorum.Voters), Up: len(absent)}).HasQuorum() {
		p.noteFleet(blocker.Warning(strings.Join(absent, ", ") + " still have the old cluster's data, and can overwrite the restored cluster if they run at the same time").With(
			remediation.Manual("if their hosts return, power them on one at a time").FollowedBy(remediation.Apply.To("and after each host"))))
	}
}

// checkRestore returns why the cluster must not go back to a snapshot.
func checkRestore(p *planner, snap *homelabv1.Snapshot) blocker.Reason {
	if p.Spec.K3s == nil {
		return blocker.Refused("the Spec has no k3s section")
	}

	if reason := checkSnapshotVersion(p, snap); reason.Blocks() {
		reason.Cause = homelabv1.Cause_CAUSE_SNAPSHOT_UNUSABLE
		return reason
	}
	if reason := cmp.Or(checkSettingsMatchSnapshot(p, snap), checkOwnSettingsShared(p)); reason.Blocks() {
		return reason
	}

	var f blocker.Reasons
	for _, g := range p.guests {
		if g.Want.IsK3sNode() && g.AwaitsTakeBack() { // the second phase would bring the old cluster's state back with that VM
			f.Add(g.Blocked.WithPrefix(g.Name + ": "))
		}
		if !isDiscarded(p, g) && !hasNothingToWipe(g) {
			f.Add(cmp.Or(p.CheckDeclared(g), p.CheckReproducible(g, assess.SameDisk)))
		}
	}
	f.Add(checkUnmanagedStopped(p))
	if reason := f.Reason(); reason.Blocks() {
		return reason
	}
	return checkDiscardCluster(p)
}

// checkSnapshotVersion returns why the Spec's version of k3s cannot read a snapshot.
func checkSnapshotVersion(p *planner, snap *homelabv1.Snapshot) blocker.Reason {
	had, err := k3s.ParseVersion(snap.GetK3SVersion())
	want, err2 := k3s.ParseVersion(p.Spec.K3s.Version)
	sameOrNextMinor := had.Major == want.Major && want.Minor >= had.Minor && want.Minor <= had.Minor+1
	olderEtcd := had.HasEtcd36() && !want.HasEtcd36()
	if err == nil && err2 == nil && (!sameOrNextMinor || olderEtcd) {
		return blocker.Refused(fmt.Sprintf("the snapshot is from k3s %s, and %s cannot read its data", had, want)).With(p.SetKeyFix("first ", "k3s.version", had.String()))
	}
	if err == nil && want.HasEtcd37() && !had.ReadyForEtcd37() {
		text := fmt.Sprintf("the snapshot is from k3s %s, but %s has etcd 3.7, which requires data from etcd 3.6.11 or later", had, want)
		return blocker.Refused(text).With(p.SetKeyFix("first ", "k3s.version", k3s.Etcd37Bridge.String()))
	}
	return blocker.Reason{}
}

// checkUnmanagedStopped refuses a restore beside servers that may keep the old cluster running. A restore that has begun has
// passed this check, so only a server that is known to run stops it.
func checkUnmanagedStopped(p *planner) blocker.Reason {
	var lines []string
	despite := requestedCommand(p)
	despite.Purpose = "or, if you are sure that k3s is stopped there"
	for _, v := range p.UnmanagedVoters() {
		name := v.Name + assess.InBrackets(v.Address)
		switch {
		case fact.IsNo(v.Runs):
			continue
		case slices.Contains(p.Desired.Operation.Despite, v.Name):
		case fact.IsYes(v.Runs):
			lines = append(lines, name+" is running")
		case p.Desired.DiscardedFor == "":
			lines = append(lines, name+" may be running"+blocker.ReasonSuffix(v.Runs))
		}
		despite.Args = append(despite.Args, "--despite", v.Name)
	}

	if len(lines) == 0 {
		return blocker.Reason{}
	}
	reason := blocker.Refused("these servers are not guests of the Spec, and would keep the old cluster running:\n  " + strings.Join(lines, "\n  "))
	return reason.With(remediation.Manual("adopt these servers, or stop and disable k3s on them"), despite)
}

// checkSettingsMatchSnapshot refuses settings that no cluster can change, and that differ from those of the snapshot's servers.
func checkSettingsMatchSnapshot(p *planner, snap *homelabv1.Snapshot) blocker.Reason {
	var f blocker.Reasons
	for _, s := range restoredServers(p) {
		for _, d := range diffWithSnapshot(p, s, snap) {
			f.AddOnce(explainSettingMismatch(p, comparedServer{name: "the snapshot"}, d))
		}
	}
	return f.Reason()
}

// diffWithSnapshot returns the settings that a server would lack or add after a restore. One that keeps its disk also keeps the settings
// that the Spec lacks.
func diffWithSnapshot(p *planner, s *assess.Guest, snap *homelabv1.Snapshot) (differ []k3s.SettingChange) {
	own := ownSettings(p, s)
	for _, settings := range snap.GetServerSettings() {
		differ = slices.DeleteFunc(p.DiffSharedSettings(settings, s.Want.K3s, false), func(d k3s.SettingChange) bool {
			isKept := slices.ContainsFunc(own, func(kept k3s.SettingChange) bool {
				return d.To == "" && kept.Key == d.Key && k3s.SettingChange{Key: d.Key, From: d.From, To: kept.From}.SameInEffect()
			})
			return isKept || k3s.WhyImmutable(d.Key) == ""
		})
		if len(differ) == 0 {
			break
		}
	}
	return differ
}

// checkOwnSettingsShared refuses a restore in which one server keeps a shared setting that the Spec lacks, while another gets a new disk.
func checkOwnSettingsShared(p *planner) blocker.Reason {
	servers := restoredServers(p)
	if !slices.ContainsFunc(servers, func(s *assess.Guest) bool { return !keepsOwnSettings(p, s) }) {
		return blocker.Reason{}
	}
	for _, s := range servers {
		if own := ownSettings(p, s); len(own) > 0 {
			return explainSettingMismatch(p, comparedServer{name: s.Name, foreign: true}, own[0])
		}
	}
	return blocker.Reason{}
}

// ownSettings returns the shared settings that a server keeps through a restore, although the Spec lacks them.
func ownSettings(p *planner, s *assess.Guest) []k3s.SettingChange {
	differ, known := p.Drift(s).CriticalSettings(s.Want.K3s)
	if !known || !keepsOwnSettings(p, s) {
		return nil
	}
	return xslices.Filter(differ, func(d k3s.SettingChange) bool { return isOwnSetting(s, d) })
}

// restoredServers returns the servers that take part in a restore.
func restoredServers(p *planner) []*assess.Guest {
	return xslices.Filter(p.servers, func(s *assess.Guest) bool { return s.HostInService() && s.Host.Obs != nil })
}
