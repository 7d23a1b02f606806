package k3s

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// The collections with the charts, and with the claims that they may own.
const (
	AllCharts       Collection = "/apis/" + chartGroup + "/v1/helmcharts"
	AllChartConfigs Collection = "/apis/" + chartGroup + "/v1/helmchartconfigs"
	AllClaims       Collection = "/api/v1/persistentvolumeclaims"
)

// Claim holds the parts of a PersistentVolumeClaim that concern Helm.
type Claim struct {
	Metadata struct {
		Namespace, Name string
		Annotations     map[string]string
	}
}

// BelongsTo reports whether Helm has created the claim for the release of a chart.
func (c Claim) BelongsTo(chart Chart) bool {
	a := c.Metadata.Annotations
	return a["meta.helm.sh/release-name"] == chart.Metadata.Name && a["meta.helm.sh/release-namespace"] == chart.ReleaseNamespace()
}

// resourcePolicy is the annotation that Helm reads from the live object, before an upgrade deletes that object. An uninstall ignores it.
const resourcePolicy = "helm.sh/resource-policy"

// KeepClaimsScript annotates the claims in the output of ClaimsToKeep, which it reads from standard input. It fails if one does not
// exist; see OnlyMissing.
const KeepClaimsScript = scriptEnv + "timeout -k 1 100 k3s kubectl annotate -f - --overwrite " + resourcePolicy + "=keep\n"

// ClaimsToKeep returns kubectl input that selects the claims of the charts' releases that have no resource policy yet.
func ClaimsToKeep(claims []Claim, charts Charts) string {
	var objects []Object
	for _, c := range claims {
		if _, hasPolicy := c.Metadata.Annotations[resourcePolicy]; !hasPolicy && slices.ContainsFunc(charts, c.BelongsTo) {
			objects = append(objects, Object{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: c.Metadata.Namespace, Name: c.Metadata.Name})
		}
	}
	return namesOf(objects)
}

// Revision is the Secret in which Helm stores one revision of a release.
type Revision struct {
	Metadata struct {
		Labels struct{ Status, Version string }
	}
	Data struct{ Release []byte }
}

// CurrentRevisionsOf returns the collection of those revisions of a chart's release that no later one has replaced.
func CurrentRevisionsOf(chart Chart) Collection {
	selector := "owner=helm,name=" + chart.Metadata.Name + ",status!=superseded"
	return Collection("/api/v1/namespaces/" + url.PathEscape(chart.ReleaseNamespace()) + "/secrets?labelSelector=" + url.QueryEscape(selector))
}

func (r Revision) number() int {
	n, _ := strconv.Atoi(r.Metadata.Labels.Version) // Helm always writes a number
	return n
}

// maxReleaseBytes bounds a release after it is unpacked.
const maxReleaseBytes = 64 << 20

// InstalledVersion returns the version of the chart in the revision that is deployed, or "".
func InstalledVersion(revisions []Revision) string {
	i := slices.IndexFunc(revisions, func(r Revision) bool { return r.Metadata.Labels.Status == "deployed" })
	if i < 0 {
		return ""
	}
	unpacked, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(revisions[i].Data.Release)))
	if err != nil {
		return ""
	}

	var release struct {
		Chart struct{ Metadata struct{ Version string } }
	}
	err = json.NewDecoder(io.LimitReader(unpacked, maxReleaseBytes)).Decode(&release)
	if version := release.Chart.Metadata.Version; err == nil && exactConstraint.MatchString(version) {
		return strings.TrimLeft(version, "= ")
	}
	return ""
}

// ReleaseFault returns the fault of a chart whose newest revision has failed, or nil. The chart's Job can be complete even then.
func ReleaseFault(chart Chart, policy FailurePolicy, current []Revision) *homelabv1.AddOnFault {
	if len(current) == 0 {
		return nil
	}
	newest := slices.MaxFunc(current, func(a, b Revision) int { return cmp.Compare(a.number(), b.number()) })
	if newest.Metadata.Labels.Status != "failed" {
		return nil
	}

	// A revision that is missing here may have been deployed, so the release may have data.
	allFailed := !slices.ContainsFunc(current, func(r Revision) bool { return r.Metadata.Labels.Status != "failed" })
	kind := homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_FAILED
	switch {
	case allFailed && len(current) == newest.number():
		kind = homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_NEVER_DEPLOYED
	case policy == Abort:
		kind = homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_ABORTED
	}
	return &homelabv1.AddOnFault{Kind: kind, Name: chart.Path(), ReleaseNamespace: chart.ReleaseNamespace()}
}
