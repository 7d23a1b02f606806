package controller

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// auditEntries returns the audit log, oldest first, without its random values. The end of a unary call is logged
// before its response, but the end of a stream may be logged later.
func (r *testController) auditEntries(t *testing.T, n int) []*controllerv1.AuditEntry {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; {
		resp, err := r.client.ListAudit(t.Context(), &controllerv1.ListAuditRequest{})
		if err != nil {
			t.Fatal(err)
		}
		entries := resp.GetEntries()
		slices.Reverse(entries)
		going := slices.ContainsFunc(entries, func(e *controllerv1.AuditEntry) bool { return e.GetResult() == "running" })
		if len(entries) >= n && !going || time.Now().After(deadline) {
			if len(entries) != n {
				t.Fatalf("%d entries: %v", len(entries), entries)
			}
			return entries
		}
	}
}

func TestAuditRecordsCallerChangeAndResult(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(1)...)
	c := f.startController()
	ctx := t.Context()

	if o := c.apply(ctx, fleettest.Spec(1), "", true); o.err != nil {
		t.Fatal(o.err)
	}
	if o := c.apply(ctx, append(fleettest.Spec(1), "secretKey: hunter2\n"...), "", true); !errors.Is(o.err, errdefs.ErrInvalid) {
		t.Fatal(o.err)
	}
	if o := c.sendApply(ctx, &controllerv1.ApplyRequest{Yes: true, Destroy: []string{"k3s-1"}, Operation: &controllerv1.Operation{
		Kind: controllerv1.OperationKind_OPERATION_KIND_DELETE, Guest: "k3s-1",
	}}); o.err == nil && o.summary.GetRefused() == 0 {
		t.Fatalf("the only server was deleted: %v", o.summary)
	}

	if _, err := c.client.Kubeconfig(ctx, &controllerv1.KubeconfigRequest{}); err != nil {
		t.Fatal(err)
	}
	run := &controllerv1.ExecRequest{Guest: "k3s-1", Argv: []string{"/usr/bin/psql", "--password=hunter2"}, Stdin: []byte("hunter2")}
	if s, err := c.client.Exec(ctx, run); err == nil {
		_, _ = s.Recv()
	}
	run.Argv = []string{"PASSWORD=hunter2 psql"}
	if s, err := c.client.Exec(ctx, run); err == nil {
		_, _ = s.Recv()
	}

	if _, err := c.client.Pause(ctx, &controllerv1.PauseRequest{Reason: "moving house"}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.client.Resume(ctx, &controllerv1.ResumeRequest{}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.viewer.Resume(ctx, &controllerv1.ResumeRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Fatal(err)
	}

	entries := c.auditEntries(t, 9)
	for i, want := range []struct{ who, method, what, on, result, text string }{
		{
			who: "admin@admin-1", method: "apply", what: "apply homelab.yaml",
			on: "guest k3s-1, host pve1, image noble", result: "ok", text: "run 1: ",
		},
		{who: "admin@admin-1", method: "apply", what: "apply homelab.yaml", on: "", result: "invalid", text: "1 errors in the Spec"},
		{
			who: "admin@admin-1", method: "apply", what: "delete guest k3s-1, destroying k3s-1",
			on: "guest k3s-1", result: "", text: "",
		},
		{who: "admin@admin-1", method: "kubeconfig", what: "", on: "", result: "ok", text: ""},
		{who: "admin@admin-1", method: "exec", what: "psql", on: "guest k3s-1", result: "", text: ""},
		{who: "admin@admin-1", method: "exec", what: "PASSWORD=…", on: "guest k3s-1", result: "", text: ""},
		{who: "admin@admin-1", method: "pause", what: "moving house", on: "", result: "ok", text: ""},
		{who: "admin@admin-1", method: "resume", what: "all changes", on: "", result: "ok", text: ""},
		{who: "viewer@viewer-1", method: "resume", what: "", on: "", result: "denied", text: "viewer@viewer-1 may not call Resume"},
	} {
		e := entries[i]
		got := want
		got.who = e.GetWho()
		got.method = e.GetMethod()
		got.what = e.GetWhat()
		got.on = strings.Join(e.GetOn(), ", ")
		if want.result != "" {
			got.result = e.GetResult()
		}
		if got != want {
			t.Errorf("entry %d = %+v, want %+v", i, got, want)
		}
		expect.Contains(t, e.GetText(), want.text)

		if e.GetController() != "controller-1" {
			t.Errorf("entry %d is by %q, want controller-1", i, e.GetController())
		}
		if e.GetCount() != 1 {
			t.Errorf("entry %d has count %d, want 1", i, e.GetCount())
		}
		if e.GetTime() == nil || e.GetEnded() == nil {
			t.Errorf("entry %d = %v, want a start and an end", i, e)
		}
		expect.Absent(t, e.String(), "hunter2", k3sToken)
	}

	if _, err := c.viewer.ListAudit(ctx, &controllerv1.ListAuditRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("a viewer reads the audit: %v", err)
	}
}

func TestAuditMarksRunOfKilledControllerAsInterrupted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	end, err := c.api.BeginAudit(context.Background(), store.AuditEntry{Who: "admin@admin-1", Method: "apply", What: "apply homelab.yaml"})
	if err != nil {
		t.Fatal(err)
	}

	c.kill()
	end(rpc.Outcome{}) // the store is closed: it cannot be written any more
	c = f.startController()
	e := c.auditEntries(t, 1)[0]
	if e.GetResult() != "interrupted" {
		t.Errorf("Result = %q, want interrupted", e.GetResult())
	}
	if e.GetWho() != "admin@admin-1" {
		t.Errorf("Who = %q, want admin@admin-1", e.GetWho())
	}
}
