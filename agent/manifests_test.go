package agent

import (
	"slices"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

const manifestPath = k3s.ManifestsDir + "hl-db.yaml"

func TestUpdateRemovesOnlyNamedObjectsFromManifest(t *testing.T) {
	const (
		space = "{apiVersion: v1, kind: Namespace, metadata: {name: db}}\n"
		both  = space + "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: web}}\n"
	)
	w := newWorld(t)
	g := newK3sGuest(t, w)
	g.files[manifestPath] = both
	req := w.joinRequest(joinStep)
	req.K3S.Files = []*homelabv1.K3SFile{{Path: manifestPath, Text: space}}
	_, err := w.runStep(req)
	if err != nil {
		t.Fatalf("after a join: %v", err)
	}
	if g.files[manifestPath] != both {
		t.Fatalf("after a join: manifest file = %v, want %v", g.files[manifestPath], both)
	}

	g.scripts = nil
	req.Step.Action = homelabv1.Action_ACTION_UPDATE
	req.Step.Changes = []*homelabv1.Change{{Setting: "k3s.manifests.db", Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE}}
	_, err = w.runStep(req)
	expect.ErrorOf(t, "an update that names nothing", err, errdefs.ErrRefused, "configmap/web")
	if len(g.scripts) > 0 {
		t.Fatalf("an update that names nothing: scripts = %v, want none", g.scripts)
	}
	req.Step.Deletes = []string{"configmap/web"}
	_, err = w.runStep(req)
	if err != nil {
		t.Fatalf("update: %v", err)
	}
	if want := []string{"unprotect", "write " + manifestPath}; !slices.Equal(g.scripts, want) {
		t.Errorf("scripts = %q, want %q", g.scripts, want)
	}
	if want := k3s.GuardDataObjects(space); g.files[manifestPath] != want {
		t.Errorf("manifest file = %v, want %v", g.files[manifestPath], want)
	}
}
