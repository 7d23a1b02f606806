package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
)

// CheckK3sVersion returns why a node cannot go to the Spec's version of k3s.
func CheckK3sVersion(st *assess.State) blocker.Reason {
	p := newPlanner(st)
	for _, g := range p.guests {
		follows := (!g.HasForeignK3s() || isTakeoverConfirmed(p, g)) && !isAheadOfServers(p, g)
		if reason := checkVersionChange(p, p.Drift(g).K3s()); reason.Blocks() && follows {
			return reason
		}
	}
	return blocker.Reason{}
}

// checkVersionChange returns why the version among a node's changes is refused.
func checkVersionChange(p *planner, changes []*homelabv1.Change) blocker.Reason {
	for _, c := range changes {
		if !setting.Parse(c).Is(setting.K3sVersion) {
			continue
		}
		if reason := cmp.Or(checkUpgrade(p, c.GetFrom()), checkChartsSurviveUpgrade(p)); reason.Blocks() {
			reason.Cause = homelabv1.Cause_CAUSE_VERSION_REFUSED
			return reason
		}
	}
	return blocker.Reason{}
}

// intermediateVersionFix returns the fix that leads to a version or channel in between: the same command for an upgrade, else the edit.
func intermediateVersionFix(p *planner, to, releases string) remediation.Fix {
	if p.Desired.Operation.Is(assess.OpUpgrade) {
		return remediation.Upgrade.To("first run", to)
	}
	return p.EditKeyFix("k3s.version", "first set k3s.version to a release %s", releases).Then(remediation.Apply)
}

// checkUpgrade returns why the cluster cannot go from a version of k3s to the Spec's.
func checkUpgrade(p *planner, from string) blocker.Reason {
	want, err := k3s.ParseVersion(p.Spec.K3s.Version)
	have, err2 := k3s.ParseVersion(from)
	if err != nil || err2 != nil {
		return blocker.Refused(fmt.Sprintf("%q is not a k3s release", from))
	}

	stay := p.SetKeyFix("", "k3s.version", from)
	restore := remediation.Snapshots.To("to downgrade, restore a snapshot from before the upgrade; to list the snapshots").Then(remediation.Restore, "SNAPSHOT")
	back := p.Desired.Operation != nil && p.Desired.Operation.Back
	switch {
	case want.Compare(have) < 0 && !want.SameMinor(have):
		return blocker.Refused("k3s cannot be downgraded to an earlier minor version, because the cluster's data was written by "+from).With(stay, restore)
	case want.Compare(have) < 0 && !want.SameDataFormat(have):
		return blocker.Refused(fmt.Sprintf("%s has etcd 3.5, which cannot read the data of etcd 3.6 in %s", want, from)).With(stay, restore)
	case want.Compare(have) < 0 && !back:
		return blocker.Refused("the cluster runs a newer k3s version, and apply never downgrades").With(stay, remediation.Upgrade.To("or, to downgrade", want.String(), "--back"))
	}

	for _, n := range p.Cluster.Servers() {
		switch v, err := k3s.ParseVersion(n.GetVersion()); {
		case err != nil:
		case want.Major != v.Major || want.Minor > v.Minor+1:
			next := k3s.Version{Major: v.Major, Minor: v.Minor + 1}.Channel()
			return blocker.Refused(fmt.Sprintf("server %s runs %s, and k3s cannot skip a minor version", n.GetName(), v)).With(intermediateVersionFix(p, string(next), "of "+string(next)))
		case p.GuestOfNode(n.GetName()) == nil && v.Compare(want) < 0 && !differsOnlyInPatch(p, n):
			return blocker.Refused(fmt.Sprintf("server %s runs %s and is not a guest of the Spec", n.GetName(), v)).With(remediation.Manual("upgrade that server first, because no node may be newer than a server"))
		}
	}
	return checkEtcdUpgrade(p, want)
}

// checkEtcdUpgrade returns why the servers need a release in between before they get the etcd of want.
func checkEtcdUpgrade(p *planner, want k3s.Version) blocker.Reason {
	if n := unreadyServer(p, want, k3s.Version.HasEtcd36, k3s.Version.ReadyForEtcd36); n != nil {
		text := fmt.Sprintf("%s has etcd 3.6, which requires etcd 3.5.26 first (otherwise removed etcd members can reappear and break the quorum); server %s runs %s", want, n.GetName(), n.GetVersion())
		return blocker.Refused(text).With(intermediateVersionFix(p, k3s.LastEtcd35.String(), fmt.Sprintf("from %s to %s", k3s.EtcdBridge, k3s.LastEtcd35)))
	}
	if n := unreadyServer(p, want, k3s.Version.HasEtcd37, k3s.Version.ReadyForEtcd37); n != nil {
		text := fmt.Sprintf("%s has etcd 3.7, which needs etcd 3.6.11 on all servers first, as in %s or later; server %s runs %s", want, k3s.Etcd37Bridge, n.GetName(), n.GetVersion())
		return blocker.Refused(text).With(intermediateVersionFix(p, k3s.Etcd37Bridge.String(), "such as "+k3s.Etcd37Bridge.String()))
	}
	return blocker.Reason{}
}

// unreadyServer returns the first server that is not ready for the newer etcd of want, or nil. Once a server has that
// etcd, it returns nil too: k3s cannot go back, so the upgrade must continue.
func unreadyServer(p *planner, want k3s.Version, hasNewer, ready func(k3s.Version) bool) (first *homelabv1.Node) {
	if !hasNewer(want) || p.Cluster.UsesSQLite() {
		return nil
	}
	for _, n := range p.Cluster.Servers() {
		switch v, err := k3s.ParseVersion(n.GetVersion()); {
		case err != nil:
		case hasNewer(v):
			return nil
		case !ready(v) && first == nil:
			first = n
		}
	}
	return first
}

// isAheadOfServers reports whether a worker, and no server, runs a newer k3s than the Spec's. Only --back downgrades that worker.
func isAheadOfServers(p *planner, g *assess.Guest) bool {
	if op := p.Desired.Operation; !g.Want.IsWorker() || p.Spec.K3s == nil || (op != nil && op.Back) {
		return false
	}
	isNewer := func(n *homelabv1.Node) bool { return k3s.IsNewer(n.GetVersion(), p.Spec.K3s.Version) }
	return isNewer(p.Node(g)) && !slices.ContainsFunc(p.Cluster.Servers(), isNewer)
}

// warnOfOldStandby names a standby that is still a node, and is off while its k3s would be upgraded.
func warnOfOldStandby(p *planner, g *assess.Guest) {
	if p.Spec.K3s != nil && g.Want.IsStandby() && k3s.IsNewer(p.Spec.K3s.Version, p.Node(g).GetVersion()) {
		p.note(g, blocker.Warning("this standby is off, so it stays on k3s "+p.Node(g).GetVersion()).With(
			remediation.Start.To("to upgrade it", g.Name).Then(remediation.Upgrade, p.Spec.K3s.Version)))
	}
}

// warnOfKnownBreaks warns before an upgrade takes a node across a change in the release notes that can break a cluster.
func warnOfKnownBreaks(p *planner, g *assess.Guest) {
	crosses := func(version string) bool {
		return k3s.IsNewer(version, p.Node(g).GetVersion()) && !k3s.IsNewer(version, p.Spec.K3s.Version)
	}
	config := k3s.Comparable(p.Spec.K3s.ConfigOf(g.Want.K3s))
	has := func(key, value string) bool { return strings.Contains(config[key]+config[key+"+"], value) }

	if crosses("v1.32.2+k3s1") && g.Want.IsServer() && !has("disable", "traefik") {
		p.noteFleet(blocker.Warning("this upgrade replaces Traefik 2 with Traefik 3, which ignores objects of the API group traefik.containo.us").With(
			remediation.Manual("first move those objects to traefik.io, and check your HelmChartConfig against Traefik's migration guide")))
	}
	if crosses("v1.35.0+k3s1") && g.System().GetCgroupV1() && !has("kubelet-arg", "fail-cgroupv1=false") {
		p.note(g, blocker.Warning("the guest uses cgroup v1, on which the kubelet of v1.35 does not start").With(
			remediation.Manual("first upgrade its operating system, or boot it with systemd.unified_cgroup_hierarchy=1")))
	}
}
