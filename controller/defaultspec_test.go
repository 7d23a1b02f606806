package controller

import (
	"errors"
	"strings"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

func stopAll() *controllerv1.ApplyRequest {
	return &controllerv1.ApplyRequest{Yes: true, Operation: &controllerv1.Operation{Kind: opStop, All: true}}
}

func TestDefaultSpecChangedByAnotherUserNeedsTheSpecFlag(t *testing.T) {
	t.Parallel()
	f, me := twoSpecs(t)
	f.Issue(f.CA, pki.RoleAdmin, "ci", time.Now(), time.Hour)
	ci := &testController{client: me.dial("ci", f)}
	ctx := t.Context()
	asks := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, errdefs.ErrRefused) {
			t.Fatalf("%s: error = %v, want %v", what, err, errdefs.ErrRefused)
		}
		if got := err.Error(); !strings.Contains(got, "--spec home") {
			t.Fatalf("%s: error = %q, want it to contain %q", what, got, "--spec home")
		}
	}
	asks("a holder that never applied", ci.sendApply(ctx, stopAll()).err)

	ci.apply(ctx, plainSpec("home", 210, 3), "", true)
	asks("stop", me.sendApply(ctx, stopAll()).err)
	asks("apply without a file", me.apply(ctx, nil, "", true).err)
	_, err := me.client.Kubeconfig(ctx, &controllerv1.KubeconfigRequest{})
	asks("kubeconfig", err)
	must(me.client.Plan(ctx, &controllerv1.PlanRequest{}))
	me.runOperation(t, opStop, "trial-1").mustBeComplete(t)
	me.sendApply(rpc.WithSpec(ctx, "trial"), stopAll()).mustBeComplete(t)

	me.apply(ctx, plainSpec("trial", 220, 3), "", true)
	must(me.client.Plan(ctx, &controllerv1.PlanRequest{ToConfirm: true}))
	destroy := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL}
	ci.sendApply(rpc.WithSpec(ctx, "trial"), &controllerv1.ApplyRequest{Yes: true, Operation: destroy, Destroy: []string{"trial"}}).mustBeComplete(t)
	asks("after another has destroyed my default", me.sendApply(ctx, stopAll()).err)
	ci.sendApply(ctx, stopAll()).mustBeComplete(t)
}
