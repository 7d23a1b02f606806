package agent

import (
	"errors"
	"slices"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

const manifestPath = k3s.ManifestsDir + "hl-db.yaml"

func TestOnlyAnUpdateThatNamesAnObjectTakesItOutOfAManifest(t *testing.T) {
	const (
		space = "{apiVersion: v1, kind: Namespace, metadata: {name: db}}\n"
		both  = space + "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: web}}\n"
	)
	w := newWorld(t)
	g := newK3sGuest(t, w)
	g.files[manifestPath] = both
	req := w.joinRequest(joinStep)
	req.K3S.Files = []*homelabv1.K3SFile{{Path: manifestPath, Text: space}}
	if _, err := w.do(req); err != nil || g.files[manifestPath] != both {
		t.Fatalf("after a join: %v\n%s", err, g.files[manifestPath])
	}

	g.scripts = nil
	req.Step.Action = homelabv1.Action_ACTION_UPDATE
	req.ListsDeletes = true
	req.Step.Changes = []*homelabv1.Change{{Setting: "k3s.manifests.db", Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE}}
	if _, err := w.do(req); !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "configmap/web") || len(g.scripts) > 0 {
		t.Fatalf("an update that names nothing: %v, %q", err, g.scripts)
	}
	req.Step.Deletes = []string{"configmap/web"}
	if _, err := w.do(req); err != nil || !slices.Equal(g.scripts, []string{"unprotect", "write " + manifestPath}) || g.files[manifestPath] != k3s.Guarded(space) {
		t.Errorf("%v, %q\n%s", err, g.scripts, g.files[manifestPath])
	}
}
