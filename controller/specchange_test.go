package controller

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// A file for a staging cluster is applied where production runs.
func TestSecondSpecHasAClusterOfItsOwn(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	production := fleettest.Spec(3)
	c.apply(t.Context(), production, "", true).mustBeComplete(t)
	cluster := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec))
	staging := bytes.Replace(bytes.ReplaceAll(fleettest.Spec(1), []byte("k3s-1"), []byte("stage-1")), []byte("\nname: lab"), []byte("\nname: staging"), 1)
	staging = bytes.ReplaceAll(staging, []byte("vmid: 201"), []byte("vmid: 206"))
	staging = bytes.ReplaceAll(staging, []byte("10.0.0.11/"), []byte("10.0.0.17/"))

	o := c.apply(t.Context(), staging, "", true)
	if !errors.Is(o.err, errdefs.ErrRefused) {
		t.Fatalf("another Spec without its name: error = %v, want %v", o.err, errdefs.ErrRefused)
	}
	if got := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec)).GetCaHash(); got != cluster.GetCaHash() {
		t.Fatalf("another Spec without its name: CA hash = %v, want %v", got, cluster.GetCaHash())
	}

	planned, err := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: staging, SpecName: "staging.yaml"})
	want := &homelabv1.SpecChange{Name: "staging", Replaces: "lab", Beside: true, Settings: []*homelabv1.SettingChange{{Text: "commands without --spec will use staging instead of lab"}}}
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	if got := planned.GetPlan().GetSpecChange(); !proto.Equal(got, want) {
		t.Fatalf("planned.Plan.SpecChange = %v, want %v", got, want)
	}

	confirmed := func(text []byte, name string) outcome {
		return c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: text, SpecName: "homelab.yaml", Yes: true, NewSpec: name})
	}
	confirmed(staging, "staging").mustBeComplete(t)
	if f.inits != 2 {
		t.Errorf("the staging server began no cluster: %d cluster-inits", f.inits)
	}

	deletion := &controllerv1.ApplyRequest{Yes: true, Operation: &controllerv1.Operation{Kind: opDelete, Guest: "k3s-1"}, Destroy: []string{"k3s-1"}}
	if o := c.sendApply(rpc.WithSpec(t.Context(), "staging"), deletion); !errors.Is(o.err, errdefs.ErrInvalid) {
		t.Errorf("production's server is deleted from the staging Spec: %v, %v", o.err, stepIDs(o))
	}
	if o := confirmed(bytes.ReplaceAll(staging, []byte("stage-1"), []byte("k3s-2")), ""); !errors.Is(o.err, errdefs.ErrRefused) {
		t.Errorf("the staging Spec takes a guest of production: %v, %v", o.err, o.summary)
	}

	o = confirmed(production, "")
	o.mustPlanNothing(t)
	if o.summary.GetUnchanged() != 3 {
		t.Errorf("back to production: unchanged guests = %v, want 3", o.summary.GetUnchanged())
	}
	if got := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec)); !proto.Equal(got, cluster) {
		t.Errorf("back to production: cluster record = %v, want %v", got, cluster)
	}
}

func TestSpecThatLacksRunningGuestsSaysSo(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	planned, err := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: fleettest.Spec(3), SpecName: "homelab.yaml"})
	want := &homelabv1.SpecChange{Name: "lab", Missing: []string{"k3s-4"}, Settings: []*homelabv1.SettingChange{{Key: "hosts", Text: "removed pve4"}}}
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	if got := planned.GetPlan().GetSpecChange(); !proto.Equal(got, want) {
		t.Fatalf("planned.Plan.SpecChange = %v, want %v", got, want)
	}
}

func TestCopyOfASpecNeverTakesOverItsGuests(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustBeComplete(t)

	edited := func(pairs ...string) []byte {
		return []byte(strings.NewReplacer(pairs...).Replace(string(fleettest.Spec(3))))
	}
	const old, trial = "\nname: lab", "\nname: trial"
	for name, req := range map[string]*controllerv1.ApplyRequest{
		"only another name":      {Spec: edited(old, trial), NewSpec: "trial"},
		"another address":        {Spec: edited(old, trial, "10.0.0.11/", "10.0.0.17/"), NewSpec: "trial", RenamesSpec: true},
		"one name in common":     {Spec: edited(old, trial, "k3s-1", "a", "k3s-2", "b"), NewSpec: "trial"},
		"was names a third Spec": {Spec: edited(old, trial+"\nwas: other"), NewSpec: "trial"},
		"destroy with the copy": {
			Spec: edited(old, trial), NewSpec: "trial", Destroy: []string{"trial"},
			Operation: &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL},
		},
	} {
		req.Yes = true
		o := c.sendApply(t.Context(), req)
		if !errors.Is(o.err, errdefs.ErrRefused) {
			t.Fatalf("%s: error = %v, want %v", name, o.err, errdefs.ErrRefused)
		}
		if got := o.err.Error(); !strings.Contains(got, "was: lab") {
			t.Fatalf("%s: error = %q, want it to contain %q", name, got, "was: lab")
		}
		if got := must(c.LastSpec(t.Context())).Name; got != "lab" {
			t.Fatalf("%s: default Spec = %q, want lab", name, got)
		}
	}

	for _, req := range []*controllerv1.ApplyRequest{
		{Spec: edited(old, trial), Yes: true, RenamesSpec: true},
		{Spec: edited(old, "\nname: home\nwas: trial"), Yes: true},
	} {
		o := c.sendApply(t.Context(), req)
		o.mustPlanNothing(t)
		if o.summary.GetUnchanged() != 3 {
			t.Errorf("only renamed: unchanged guests = %v, want 3", o.summary.GetUnchanged())
		}
		if must(c.Store.Cluster.Get(t.Context(), store.FirstSpec)) == nil {
			t.Error("only renamed: cluster record is missing")
		}
	}
}

func TestSpecTeardownLeavesRetainedDisksOfAnother(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()

	text := func(name, guests string) []byte {
		base := string(fleettest.Spec(3))
		return []byte(strings.Replace(base[:strings.Index(base, "\nguests:")], "\nname: lab", "\nname: "+name, 1) + "\nguests:\n" + guests)
	}
	guest := func(name, vmid, more string) string {
		return "  " + name + ": {host: pve1, vmid: " + vmid + ", networks: [{network: lan, ip: 10.0.0." + vmid + "/24}]" + more + "}\n"
	}
	web := guest("web", "201", "")
	db := guest("db", "202", ", dataDisks: [{slot: scsi1, storage: disks, size: 1GiB}]")

	c.apply(t.Context(), text("lab", web+db), "", true).mustBeComplete(t)
	c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: text("lab", web), Yes: true, Prune: true, Destroy: []string{"db"}}).mustBeComplete(t)
	c.apply(t.Context(), text("lab", web), "", true)

	if o := c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: text("trial", db), Yes: true, NewSpec: "trial"}); !errors.Is(o.err, errdefs.ErrRefused) {
		t.Fatalf("the trial gets the data disk of db: %v, %v", o.err, o.summary)
	}

	c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: text("trial", guest("toy", "207", "")), Yes: true, NewSpec: "trial"}).mustBeComplete(t)
	o := c.runOperation(t, controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL, "", "trial")
	steps := fmt.Sprint(stepIDs(o))
	expect.Contains(t, steps, "destroy/pve1/toy")
	expect.Absent(t, steps, "/db")
}
