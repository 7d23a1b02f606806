package plan_test

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func chartWith(spec string) map[string]string {
	const head = "apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: photos, namespace: apps}"
	return map[string]string{"app": "{" + head + ", spec: {repo: r, chart: a, " + spec + "}}"}
}

func TestUpgradeDependsOnTheCharts(t *testing.T) {
	wiki := func(pinned, uninstalls, hasClaims bool) *homelabv1.HelmChart {
		return &homelabv1.HelmChart{Namespace: "apps", Name: "wiki", Pinned: pinned, Uninstalls: uninstalls, HasClaims: hasClaims, InstalledVersion: "4.5.6"}
	}

	for name, c := range map[string]struct {
		manifests     map[string]string
		seen          *homelabv1.HelmChart
		unknown, says string
		upgrades      bool
	}{
		"ours is pinned": {
			manifests: chartWith("version: 1.2.3"), seen: &homelabv1.HelmChart{Namespace: "apps", Name: "photos", Uninstalls: true, HasClaims: true}, upgrades: true,
		},
		"ours is unpinned": {
			manifests: chartWith(""), seen: &homelabv1.HelmChart{Namespace: "apps", Name: "photos", InstalledVersion: "1.2.3"}, says: `set "version: 1.2.3"`,
		},
		"another is unpinned":       {seen: wiki(false, false, true), says: "apps/wiki has no exact version", upgrades: true},
		"another is uninstalled":    {seen: wiki(true, true, true), says: "apps/wiki is uninstalled", upgrades: true},
		"another is both":           {seen: wiki(false, true, false), says: "apps/wiki has no exact version", upgrades: true},
		"another would lose claims": {seen: wiki(false, true, true), says: `{"spec":{"version":"4.5.6"}}`},
		"the charts are unknown":    {unknown: "timeout", says: "cannot be read: timeout"},
	} {
		s := twoServerStory(t)
		s.want.Spec.K3s.Version = "v1.35.1+k3s1"
		s.want.Spec.K3s.Manifests = c.manifests
		s.want.Check.ChartsUnknown = c.unknown
		if c.seen != nil {
			s.want.Check.Charts = []*homelabv1.HelmChart{c.seen}
		}

		text := render(s.plan())
		expect.Equal(t, name, strings.Contains(text, "update/pve1/k3s-1"), c.upgrades)
		expect.Contains(t, text, c.says)
	}
}

func TestUnpinnedChartRefusesOnlyTheChangeOfManifests(t *testing.T) {
	s := twoServerStory(t)
	s.want.Spec.K3s.Manifests = chartWith("")
	s.want.Spec.K3s.Env = map[string]string{"A": "b"}

	p := s.plan()
	expect.Contains(t, render(p), "the manifests are not changed", "update/pve1/k3s-1")
	for _, step := range p.GetSteps() {
		for _, c := range step.GetChanges() {
			expect.Absent(t, c.GetSetting(), "manifests")
		}
	}
}
