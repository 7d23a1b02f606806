package k3s

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/xslices"
)

// k3s runs Helm again whenever a chart's values or its Job change, and most releases of k3s change the Job. Without a version, Helm
// then takes the newest chart. After a failure, the default policy uninstalls the chart with its claims.

// chartGroup is the API group of k3s's own HelmChart. Flux has a kind of the same name.
const chartGroup = "helm.cattle.io"

// FailurePolicy says what k3s does after a release has failed.
type FailurePolicy string

// The failure policies. Reinstall is the default, also in a HelmChartConfig, whose policy overrides that of its chart.
const (
	Reinstall FailurePolicy = "reinstall"
	Abort     FailurePolicy = "abort"
	Retry     FailurePolicy = "retry"
)

// firstPatchWithRetry has the first patch release of each minor version that knows Retry. All later minor versions know it.
var firstPatchWithRetry = map[int]int{34: 10, 35: 7, 36: 3}

// KnowsRetry reports whether a version of k3s accepts the policy Retry.
func KnowsRetry(version string) bool {
	v, err := ParseVersion(version)
	first, isListed := firstPatchWithRetry[v.Minor]
	return err == nil && (v.Minor > 36 || (isListed && v.Patch >= first))
}

// Chart is a HelmChart or a HelmChartConfig, in a manifest or in the cluster.
type Chart struct {
	Metadata struct {
		Namespace, Name string
		Annotations     map[string]string
	}
	Spec ChartSpec
	// IsConfig is true for a HelmChartConfig, which changes the chart of the same name.
	IsConfig bool `json:"-"`
	// Manifest is the name in the Spec of the manifest that has the object.
	Manifest string `json:"-"`

	spec *yaml.Node
}

// ChartSpec holds the parts of a chart's spec that we need.
type ChartSpec struct {
	Repo, Chart, Version, TargetNamespace string
	ChartContent                          string
	FailurePolicy                         FailurePolicy
}

// Path returns NAMESPACE/NAME.
func (c Chart) Path() string { return c.Metadata.Namespace + "/" + c.Metadata.Name }

// IsOurs reports whether k3s has deployed an object of the cluster from one of our manifests.
func (c Chart) IsOurs() bool {
	return strings.HasPrefix(c.Metadata.Annotations["objectset.rio.cattle.io/owner-name"], "hl-")
}

// ReleaseNamespace returns the namespace of a HelmChart's release, which has the chart's name.
func (c Chart) ReleaseNamespace() string { return cmp.Or(c.Spec.TargetNamespace, c.Metadata.Namespace) }

// IsFromRepository reports whether Helm looks the chart up, in a repository or a registry. Otherwise the chart is one archive.
func (c Chart) IsFromRepository() bool {
	isArchive := c.Spec.ChartContent != "" || strings.HasPrefix(c.Spec.Chart, "https://") || strings.HasPrefix(c.Spec.Chart, "http://")
	return !isArchive && (c.Spec.Repo != "" || namesRepository.MatchString(c.Spec.Chart))
}

// namesRepository matches a chart such as oci://HOST/NAME or stable/NAME, and no path.
var namesRepository = regexp.MustCompile(`^(oci:/|[\w-]+)/`)

const exactVersion = `v?\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?([+_][0-9A-Za-z.-]+)?$`

var (
	exactConstraint = regexp.MustCompile(`^=? *` + exactVersion)
	exactReference  = regexp.MustCompile(`^oci://.*(@sha256:[0-9a-f]{64}$|:` + exactVersion + `)`)
)

// IsUnpinned reports whether the chart can get another version whenever Helm runs. Helm takes 1.2 for a range.
func (c Chart) IsUnpinned() bool {
	return c.IsFromRepository() && !exactConstraint.MatchString(c.Spec.Version) && !exactReference.MatchString(c.Spec.Chart)
}

// Charts are the HelmCharts and HelmChartConfigs of one cluster.
type Charts []Chart

// chartsIn returns the charts in a manifest. Invalid YAML has none.
func chartsIn(text string) (all Charts) {
	if !strings.Contains(text, chartGroup) {
		return nil
	}

	objects, _ := ObjectsIn(text)
	for _, o := range objects {
		if !strings.HasPrefix(o.APIVersion, chartGroup+"/") || (o.Kind != "HelmChart" && o.Kind != "HelmChartConfig") {
			continue
		}
		spec := valueOf(o.node, "spec")
		c := Chart{IsConfig: o.Kind == "HelmChartConfig", spec: spec, Spec: ChartSpec{
			Repo: textOf(spec, "repo"), Chart: textOf(spec, "chart"), Version: textOf(spec, "version"), TargetNamespace: textOf(spec, "targetNamespace"),
			ChartContent: textOf(spec, "chartContent"), FailurePolicy: FailurePolicy(textOf(spec, "failurePolicy")),
		}}
		c.Metadata.Namespace = cmp.Or(o.Namespace, "default")
		c.Metadata.Name = o.Name
		all = append(all, c)
	}
	return all
}

// Charts returns the charts in the Spec's manifests.
func (x Extras) Charts() (all Charts) {
	for _, name := range slices.Sorted(maps.Keys(x.Manifests)) {
		for _, c := range chartsIn(x.Manifests[name]) {
			c.Manifest = name
			all = append(all, c)
		}
	}
	return all
}

// ChartsOf returns the charts in the files of a request.
func ChartsOf(files []*homelabv1.K3SFile) (all Charts) {
	for _, f := range files {
		if IsManifest(f.GetPath()) {
			all = append(all, chartsIn(f.GetText())...)
		}
	}
	return all
}

// Find returns the HelmChart, or the HelmChartConfig, with the path NAMESPACE/NAME.
func (all Charts) Find(path string, isConfig bool) (Chart, bool) {
	if i := slices.IndexFunc(all, func(c Chart) bool { return c.Path() == path && c.IsConfig == isConfig }); i >= 0 {
		return all[i], true
	}
	return Chart{}, false
}

// Among returns the HelmCharts that others has, or configures.
func (all Charts) Among(others Charts) Charts {
	return xslices.Filter(all, func(c Chart) bool {
		return !c.IsConfig && slices.ContainsFunc(others, func(other Chart) bool { return other.Path() == c.Path() })
	})
}

// PolicyOf returns the policy that k3s follows for a HelmChart.
func (all Charts) PolicyOf(chart Chart) FailurePolicy {
	if config, found := all.Find(chart.Path(), true); found {
		chart = config
	}
	return cmp.Or(chart.Spec.FailurePolicy, Reinstall)
}

// KeepManifests reports whether an update with these changes leaves a server's manifests from the Spec as they are. Writing them can make
// Helm run, so with charts only an update does that whose plan says so.
func (all Charts) KeepManifests(changes []*homelabv1.Change) bool {
	return len(all) > 0 && !setting.Contains(changes, setting.K3sManifest) && !setting.Contains(changes, setting.K3sVersion)
}

// getsPolicy reports whether Guard adds a policy to an object. That makes Helm run, so an unpinned chart gets none.
func (all Charts) getsPolicy(c Chart) bool {
	chart, _ := all.Find(c.Path(), false)
	return c.Spec.FailurePolicy == "" && c.spec != nil && c.spec.Kind == yaml.MappingNode && !chart.IsUnpinned()
}

// Guard returns one of the manifests with a policy in each chart that states none. A HelmChartConfig gets the policy that its chart
// states. The rest of the text is unchanged.
func (all Charts) Guard(text string, policy FailurePolicy) string {
	if isJSON(text) && strings.Contains(text, chartGroup) {
		text = plainSlashes(text) // the positions of the objects refer to this text
	}

	var edits []insertion
	for _, c := range chartsIn(text) {
		if chart, _ := all.Find(c.Path(), false); all.getsPolicy(c) {
			edits = append(edits, policyInsertion(c.spec, cmp.Or(chart.Spec.FailurePolicy, policy)))
		}
	}
	if len(edits) == 0 {
		return text
	}
	return applyInsertions(text, edits)
}

func policyInsertion(spec *yaml.Node, policy FailurePolicy) insertion {
	value := `"` + string(policy) + `"`
	empty := valueOf(spec, "failurePolicy")
	switch {
	case empty == nil:
		return entriesInsertion(spec, `"failurePolicy": `+value)
	case empty.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0:
		return insertion{empty.Line, empty.Column, value, len(`""`)}
	}
	return insertion{empty.Line, empty.Column, " " + value, len(empty.Value)}
}
