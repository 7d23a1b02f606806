//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/test/expect"
)

// chartManifest returns a HelmChart with more keys in its spec.
func chartManifest(name, more string) string {
	const chart = "{apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: %s, namespace: kube-system}, " +
		"spec: {repo: 'https://charts.example.invalid', chart: a, %s}}\n"
	return fmt.Sprintf(chart, name, more)
}

// claimManifest returns the claim that Helm would create for a release. The lab runs no Helm.
func claimManifest(release string) string {
	const claim = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s, namespace: kube-system, " +
		"annotations: {meta.helm.sh/release-name: %[1]s, meta.helm.sh/release-namespace: kube-system}}}\n"
	return fmt.Sprintf(claim, release)
}

func TestChartsAreNeverUninstalledAndNeverJump(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	withChart := func(more string) func(doc) {
		return func(d doc) { at(d, "k3s")["manifests"] = []doc{{"photos": chartManifest("photos", more)}} }
	}
	placed := func(l *lab) string { return l.output("k3s-1", "cat "+k3s.ManifestsDir+"hl-photos.yaml") }
	claim := func(l *lab, name string) string {
		return l.output("k3s-1", "k3s kubectl -n kube-system get pvc "+name+" -o json")
	}
	placeOwn := func(l *lab, text, awaited string) {
		l.inGuest("k3s-1", "printf %s "+sh.Quote(text)+" >"+k3s.ManifestsDir+"own.yaml")
		l.eventually("k3s deploys the file", func() (bool, string) {
			charts := l.output("k3s-1", "k3s kubectl get --raw "+string(k3s.AllCharts))
			return strings.Contains(charts, awaited), charts
		})
	}

	l.applyChanges(withTimeout("soak", "1s"), withChart("targetNamespace: kube-system"))
	placeOwn(l, claimManifest("photos")+"---\n"+claimManifest("wiki")+"---\n"+chartManifest("wiki", ""), "wiki")

	l.stage("an unpinned chart keeps the manifests as they are", func(l *lab) {
		l.changeSpec(withChart("valuesContent: changed"), withK3sKeys(doc{"config": doc{"kubelet-arg": []string{"max-pods=99"}}}))
		l.mustReport(l.mustApply(l.spec, 3), "kube-system/photos has no exact version")
		expect.Absent(l.t, placed(l), "changed", "failurePolicy")
		l.inGuest("k3s-1", "grep -q max-pods "+k3s.ConfigPath)
		l.mustReport(l.apply(l.spec), "kube-system/photos has no exact version")
	})

	l.stage("an upgrade needs pinned charts", func(l *lab) {

		l.changeSpec(withChart("version: 1.2.3"), l.withNextK3sPatch)
		refused := l.apply(l.spec)
		l.mustTouchNothing(refused)
		l.mustReport(refused, "kube-system/wiki has no exact version", "patch helmcharts.helm.cattle.io wiki")

		placeOwn(l, claimManifest("photos")+"---\n"+claimManifest("wiki")+"---\n"+chartManifest("wiki", "version: 4.5.6"), "4.5.6")
		l.mustReport(l.mustApply(l.spec, 0), "kube-system/wiki is uninstalled if Helm fails")
		expect.Contains(l.t, placed(l), `"failurePolicy": "abort"`)
		expect.Contains(l.t, claim(l, "photos"), "helm.sh/resource-policy")
		expect.Absent(l.t, claim(l, "wiki"), "helm.sh/resource-policy")
		l.mustChangeNothing(l.spec)
	})

	l.stage("a failed release is a problem", func(l *lab) {
		const secret = `{apiVersion: v1, kind: Secret, metadata: {name: sh.helm.release.v1.%[1]s.v1, namespace: kube-system, ` +
			`labels: {owner: helm, name: %[1]s, status: failed, version: "1"}}}`
		for _, release := range []string{"photos", "wiki"} {
			l.inGuest("k3s-1", "echo "+sh.Quote(fmt.Sprintf(secret, release))+" | k3s kubectl create -f -")
		}
		found := inOneLine(l.hlctl("doctor").stdout)
		expect.Contains(l.t, found, "The installation of the Helm chart kube-system/photos has failed", "remove the chart")
		expect.Absent(l.t, found, "kube-system/wiki")
	})
}
