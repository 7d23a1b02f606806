package decide

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/xslices"
)

// An upgrade of k3s, or a change of manifests, makes Helm run. An unpinned chart then gets its newest version.

// checkChartsPinned refuses the Spec's charts that have no exact version.
func checkChartsPinned(p *planner) blocker.Reason {
	var f blocker.Reasons
	for _, c := range xslices.Filter(p.Spec.K3s.Charts(), k3s.Chart.IsUnpinned) {
		edit := "set an exact version in the chart's spec, in the manifest " + c.Manifest
		for _, seen := range p.Desired.Check.Charts {
			if pathOfChart(seen) == c.Path() && seen.GetInstalledVersion() != "" {
				edit = fmt.Sprintf("to keep the installed version, set \"version: %s\" in the chart's spec, in the manifest %s", seen.GetInstalledVersion(), c.Manifest)
			}
		}
		f.Refuse("HelmChart %s has no exact version, so Helm would install the newest one", c.Path()).AddFixes(
			remediation.Edit("k3s.manifests", "", edit).Then(remediation.Apply))
	}
	return f.Reason()
}

// withoutUnsafeManifests takes the changes of manifests out of an update if Helm must not run, and says why. A server that is being repaired
// cannot protect the claims of the charts.
func withoutUnsafeManifests(p *planner, changes []*homelabv1.Change, isRepair bool) []*homelabv1.Change {
	if !setting.Contains(changes, setting.K3sManifest) || len(p.Spec.K3s.Charts()) == 0 {
		return changes
	}

	switch reason := checkChartsPinned(p); {
	case reason.Blocks():
		p.noteFleet(reason.WithPrefix("the manifests are not changed: "))
	case isRepair:
		p.noteFleet(blocker.Skipped("the manifests are not changed while a server is being repaired").With(remediation.Apply.To("once it is healthy")))
	default:
		return changes
	}
	return xslices.Without(changes, func(c *homelabv1.Change) bool { return setting.Parse(c).Is(setting.K3sManifest) })
}

// checkChartsSurviveUpgrade returns why an upgrade of k3s could change one of the Spec's charts, or cost another chart its claims.
func checkChartsSurviveUpgrade(p *planner) blocker.Reason {
	var f blocker.Reasons
	f.Add(checkChartsPinned(p))
	if why := p.Desired.Check.ChartsUnknown; why != "" {
		f.Unknown("the cluster's Helm charts cannot be read: %s", why).AddFixes(waitFix("run the same command again later"))
		return f.Reason()
	}

	for _, c := range foreignCharts(p) {
		if !c.GetPinned() && c.GetUninstalls() && c.GetHasClaims() {
			f.Refuse("HelmChart %s has no exact version, and k3s would uninstall it with its claims if the newest one fails", pathOfChart(c)).AddFixes(pinFix(p, c))
		}
	}
	return f.Reason()
}

func pinFix(p *planner, c *homelabv1.HelmChart) remediation.Fix {
	server := "SERVER"
	if s := anyServer(p); s != nil {
		server = s.Name
	}
	patch := fmt.Sprintf(`{"spec":{"version":%q}}`, cmp.Or(c.GetInstalledVersion(), "VERSION"))
	return remediation.InGuest(server, "to pin it (if it comes from a file, also add the version there)", "sudo k3s kubectl",
		"-n", c.GetNamespace(), "patch", "helmcharts.helm.cattle.io", c.GetName(), "--type", "merge", "-p", patch)
}

// warnOfForeignCharts names the charts outside the Spec that an upgrade of k3s can harm.
func warnOfForeignCharts(p *planner) {
	var lines []string
	for _, c := range foreignCharts(p) {
		var risks []string
		if !c.GetPinned() {
			risks = append(risks, "has no exact version, and gets the newest one")
		}
		if c.GetUninstalls() {
			risks = append(risks, "is uninstalled if Helm fails")
		}
		if len(risks) > 0 {
			lines = append(lines, pathOfChart(c)+" "+strings.Join(risks, ", and "))
		}
	}

	if len(lines) > 0 {
		p.noteFleet(blocker.Warning("the upgrade can run Helm again for these HelmCharts, which are not in the Spec:\n" + strings.Join(lines, "\n")).With(
			remediation.Manual("first give each chart an exact version and \"failurePolicy: abort\"")))
	}
}

// foreignCharts returns the cluster's charts from a repository that the Spec does not have.
func foreignCharts(p *planner) []*homelabv1.HelmChart {
	ours := p.Spec.K3s.Charts()
	return xslices.Without(p.Desired.Check.Charts, func(c *homelabv1.HelmChart) bool {
		_, isOurs := ours.Find(pathOfChart(c), false)
		return isOurs
	})
}

func pathOfChart(c *homelabv1.HelmChart) string { return c.GetNamespace() + "/" + c.GetName() }
