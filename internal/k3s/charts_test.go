package k3s

import (
	"fmt"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

const (
	chartHead  = "apiVersion: helm.cattle.io/v1\nkind: HelmChart\nmetadata: {name: a}\n"
	configHead = "apiVersion: helm.cattle.io/v1\nkind: HelmChartConfig\nmetadata: {name: a}\n"
	pinnedSpec = "spec:\n  repo: https://example.invalid\n  chart: a\n  version: 1.2.3\n"
)

func TestChartFromARepositoryNeedsAnExactVersion(t *testing.T) {
	for spec, want := range map[string]bool{
		"repo: r, chart: a":                          true,
		"repo: r, chart: a, version: 1.2":            true,
		"repo: r, chart: a, version: ^1.2.3":         true,
		"repo: r, chart: a, version: 1.2.x":          true,
		"repo: r, chart: a, version: 1.2.3 - 2.0.0":  true,
		"repo: r, chart: a, version: v1.2.3-rc.1+up": false,
		"chart: stable/a":                            true,
		"chart: 'oci://r:5000/a'":                    true,
		"chart: 'oci://r/a', version: 1.2.3":         false,
		"chart: 'oci://r/a:1.2.3'":                   false,
		"chart: 'https://r/a-1.2.3.tgz'":             false,
		"repo: r, chartContent: H4sI":                false,
	} {
		expect.Equal(t, spec, chartsIn(chartHead + "spec: {" + spec + "}")[0].IsUnpinned(), want)
	}
}

func TestGuardGivesPinnedChartsAPolicy(t *testing.T) {
	const (
		config = configHead + "spec: {valuesContent: x}\n"
		json   = `{"apiVersion": "helm.cattle.io\/v1", "kind": "HelmChart", "metadata": {"name": "a"}, "spec": {"chartContent": "x"}}`
		list   = "{kind: HelmChartList, apiVersion: helm.cattle.io/v1, items: [{metadata: {name: a}, spec: &s {chartContent: x}}, {metadata: {name: b}, spec: *s}]}"
	)
	for name, tc := range map[string]struct{ text, otherFile, want string }{
		"a block":            {text: chartHead + pinnedSpec, want: "retry"},
		"Windows line ends":  {text: strings.ReplaceAll(chartHead+pinnedSpec, "\n", "\r\n"), want: "retry"},
		"JSON":               {text: json, want: "retry"},
		"a list":             {text: list, want: "retry retry"},
		"a merge":            {text: chartHead + "x: &base {chartContent: x}\nspec:\n  <<: *base\n", want: "retry"},
		"an empty policy":    {text: chartHead + pinnedSpec + "  failurePolicy:\n", want: "retry"},
		"an empty string":    {text: chartHead + pinnedSpec + "  failurePolicy: ''\n", want: "retry"},
		"a stated policy":    {text: chartHead + pinnedSpec + "  failurePolicy: reinstall\n", want: "reinstall"},
		"an unpinned chart":  {text: chartHead + "spec: {repo: r, chart: a}\n---\n" + config, want: " "},
		"a config":           {text: config, want: "retry"},
		"its chart's policy": {text: config, otherFile: chartHead + pinnedSpec + "  failurePolicy: abort\n", want: "abort"},
	} {
		guarded := Extras{Manifests: map[string]string{"a": tc.text, "b": tc.otherFile}}.Charts().Guard(tc.text, Retry)

		var policies []string
		for _, c := range chartsIn(GuardDataObjects(guarded)) {
			policies = append(policies, string(c.Spec.FailurePolicy))
		}
		expect.Equal(t, name, strings.Join(policies, " "), tc.want)
	}
}

func TestChartOfFluxIsLeftAlone(t *testing.T) {
	const text = "# no helm.cattle.io\napiVersion: source.toolkit.fluxcd.io/v1\nkind: HelmChart\nmetadata: {name: a}\nspec: {chart: stable/a}\n"
	expect.None(t, "charts", chartsIn(text))
}

func TestManifestThatWasPlacedWithoutAPolicyIsOutdated(t *testing.T) {
	for text, want := range map[string]bool{chartHead + pinnedSpec: false, chartHead + "spec: {repo: r, chart: a}": true, "kind: Secret": true} {
		file := Extras{Manifests: map[string]string{"a": text}}.Files(Server)[0]
		expect.Equal(t, text, file.MatchesSum(File{Text: text}.Sum()), want)
	}
}

func TestRetryNeedsARecentK3s(t *testing.T) {
	for version, want := range map[string]bool{
		"v1.33.13": false, "v1.34.10": true, "v1.35.6": false, "v1.36.2": false, "v1.36.3": true, "v1.37.0": true, "": false,
	} {
		expect.Equal(t, version, KnowsRetry(version+"+k3s1"), want)
	}
}

func TestReleaseCountsAsNeverDeployedOnlyIfAllRevisionsHaveFailed(t *testing.T) {
	for history, want := range map[string]homelabv1.AddOnFaultKind{
		"failed failed":                homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_NEVER_DEPLOYED,
		"deployed failed":              homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_ABORTED,
		"superseded failed failed":     homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_ABORTED,
		"failed deployed":              homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_UNSPECIFIED,
		"deployed failed pending-test": homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_UNSPECIFIED,
	} {
		var current []Revision
		for i, status := range strings.Fields(history) {
			var r Revision
			r.Metadata.Labels.Status = status
			r.Metadata.Labels.Version = fmt.Sprint(i + 1)
			if status != "superseded" {
				current = append(current, r)
			}
		}
		expect.Equal(t, history, ReleaseFault(Chart{}, Abort, current).GetKind(), want)
	}
}
