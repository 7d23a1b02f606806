package controller

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/test/expect"
)

func TestServerJoinsWithoutAManifestThatWouldDeleteObjects(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	const space = "{apiVersion: v1, kind: Namespace, metadata: {name: "
	text := bytes.Replace(specWithDataDisk(), []byte("k3s: {version: v1.35.0+k3s1}"), []byte(`k3s: {version: v1.35.0+k3s1, manifests: [{a: "`+space+`a}}", b: "`+space+`b}}"}]}`), 1)
	c.apply(t.Context(), text, "", true).mustBeComplete(t)

	f.mu.Lock()
	f.manifests = []*homelabv1.Manifest{{Path: k3s.ManifestsDir + "hl-a.yaml", Objects: []string{"configmap/a/web", "namespace/a"}}} // an update was postponed
	f.mu.Unlock()
	c.runOperation(t, opRecreate, "k3s-2").mustBeComplete(t)

	files := f.agents["pve2"].requests["join/pve2/k3s-2"].GetK3S().GetFiles()
	got := c.guestRecord(t, "k3s-2").K3sFiles
	if len(files) != 1 {
		t.Fatalf("sent files = %v, want one", files)
	}
	if files[0].GetPath() != k3s.ManifestsDir+"hl-b.yaml" {
		t.Errorf("files[0].Path = %v, want %v", files[0].GetPath(), k3s.ManifestsDir+"hl-b.yaml")
	}
	if len(got) != 1 {
		t.Fatalf("recorded files = %v, want one", got)
	}
	if got["manifests.b"] == "" {
		t.Error("digest of manifest b is empty, want a value")
	}
}

func (a *fakeAgent) CheckCluster(_ context.Context, req *agentv1.CheckClusterRequest) (*agentv1.CheckClusterResponse, error) {
	a.f.mu.Lock()
	defer a.f.mu.Unlock()

	resp := &agentv1.CheckClusterResponse{Applications: a.f.apps.applications}
	if req.GetManifestErrorsWithin() != nil {
		resp.Faults = a.f.apps.rejections
	}
	if req.GetHostPaths() {
		resp.Replicated = (&workload.Cluster{Pods: a.f.apps.pods}).Replicated()
		resp.HostPaths = a.f.apps.hostPaths
		return resp, a.f.apps.hostPathsErr
	}
	return resp, nil
}

func TestApplyShowsARejectedManifestAndSucceeds(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), specWithDataDisk(), "", true).mustBeComplete(t)

	f.changeApps(func(apps *fakePods) {
		apps.rejections = []*homelabv1.AddOnFault{{Kind: homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_REJECTED, Name: "a", Reason: "the name is invalid"}}
	})
	text := bytes.Replace(specWithDataDisk(), []byte("+k3s1}"), []byte(`+k3s1, manifests: [{a: "{apiVersion: v1, kind: Namespace, metadata: {name: a}}"}]}`), 1)
	result := c.apply(t.Context(), text, "", true)

	result.mustBeComplete(t)
	expect.Contains(t, fmt.Sprint(result.events), `keeps trying\nthe name is invalid`)
}

func TestViewersPlanConfirmsNoGuessAtASecret(t *testing.T) {
	t.Parallel()
	withSecret := func(name, password string) []byte {
		manifest := fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {name: %s}, stringData: {password: %s}}`, name, password)
		return bytes.Replace(specWithDataDisk(), []byte("+k3s1}"), fmt.Appendf(nil, "+k3s1, manifests: [{db: %q}]}", manifest), 1)
	}
	c := newFleet(t, hostNames(3)...).startController()
	c.apply(t.Context(), withSecret("db", "hunter2"), "", true).mustBeComplete(t)
	planAsViewer := func(text []byte) *homelabv1.Plan {
		return must(c.viewer.Plan(t.Context(), &controllerv1.PlanRequest{Spec: text})).GetPlan()
	}

	for _, guess := range []string{"hunter2", "hunter3"} {
		p := planAsViewer(withSecret("db", guess))
		expect.None(t, "steps for "+guess, p.GetSteps())
		expect.Equal(t, "the Spec's change for "+guess, p.GetSpecChange(), nil)
		expect.Equal(t, "the digest for "+guess, p.GetDigest(), "")
		expect.Contains(t, fmt.Sprint(p.GetNotes()), "may hold secrets: k3s.manifests.db")
	}
	expect.Contains(t, fmt.Sprint(planAsViewer(withSecret("other", "hunter2"))), "update/", "gains these objects: secret/other", "loses these objects: secret/db")
}
