package controller

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func applySelftest(t *testing.T, c *testController) {
	t.Helper()
	text := bytes.Replace(plainSpec("probe", 220, 2), []byte("name: probe"), []byte("name: "+spec.SelftestName), 1)
	c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: text, Yes: true, NewSpec: spec.SelftestName}).mustBeComplete(t)
}

func problemKinds(t *testing.T, c *testController) (kinds []problem.Kind) {
	t.Helper()
	s := must(c.client.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true}))
	for _, p := range problem.Of(s, c.Now()) {
		kinds = append(kinds, p.Kind)
	}
	if all := problem.AllGuests(s); slices.ContainsFunc(all, func(g *controllerv1.GuestStatus) bool { return strings.HasPrefix(g.GetName(), "probe") }) {
		t.Errorf("the status has guests of the selftest: %v", all)
	}
	return kinds
}

func TestSpecOfASelftestIsNeverTheDefaultAndLeavesNoRecord(t *testing.T) {
	f := newFleet(t, hostNames(3)...)
	c := f.startController()

	applySelftest(t, c)
	kinds := problemKinds(t, c)
	if !slices.Contains(kinds, problem.NoSpec) {
		t.Errorf("problems = %v, want %v among them", kinds, problem.NoSpec)
	}
	if !slices.Contains(kinds, problem.SelftestLeft) {
		t.Errorf("problems = %v, want %v among them", kinds, problem.SelftestLeft)
	}

	c.apply(t.Context(), plainSpec("home", 210, 3), "", true).mustBeComplete(t)
	set := must(c.Specs(t.Context()))
	if set.Default.Name != "home" {
		t.Errorf("set.Default.Name = %q, want home", set.Default.Name)
	}
	if set.Default.ID != store.FirstSpec {
		t.Errorf("set.Default.ID = %v, want %v", set.Default.ID, store.FirstSpec)
	}
	if set.HasSeveral() {
		t.Error("set.Several = true, want false")
	}

	temporary := store.Owner{ID: spec.SelftestName, Guests: set.ByName(spec.SelftestName).Guests()}
	for key := range must(c.Store.Export(t.Context())) {
		if its := strings.Contains(key, "probe") || strings.Contains(key, spec.SelftestName); its != temporary.Has(key) {
			t.Errorf("record %s: stays out of backups: %t", key, !its)
		}
	}

	home := describeSpecResources(t, f, c, "home")
	c.sendApply(rpc.WithSpec(t.Context(), spec.SelftestName), &controllerv1.ApplyRequest{
		Operation: &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL}, Yes: true, Destroy: []string{spec.SelftestName},
	}).mustBeComplete(t)
	for key := range must(c.Store.Export(t.Context())) {
		if temporary.Has(key) && !strings.HasPrefix(key, "generations/") {
			t.Errorf("record %s is left", key)
		}
	}
	if kinds := problemKinds(t, c); slices.Contains(kinds, problem.SelftestLeft) {
		t.Errorf("problems = %v, want no %v", kinds, problem.SelftestLeft)
	}
	if got := describeSpecResources(t, f, c, "home"); got != home {
		t.Errorf("belongings of home = %v, want %v", got, home)
	}
}

func TestOnlyOneSelftestRunsAtATime(t *testing.T) {
	c := newFleet(t, hostNames(3)...).startController()
	reserve := func(ctx context.Context) error {
		_, err := must(c.client.HoldSelftest(ctx, &controllerv1.HoldSelftestRequest{})).Recv()
		return err
	}

	if err := reserve(t.Context()); err != nil {
		t.Fatal(err)
	}

	applySelftest(t, c)
	kinds := problemKinds(t, c)
	if !slices.Contains(kinds, problem.SelftestRuns) {
		t.Errorf("problems = %v, want %v among them", kinds, problem.SelftestRuns)
	}
	if slices.Contains(kinds, problem.SelftestLeft) {
		t.Errorf("problems = %v, want no %v", kinds, problem.SelftestLeft)
	}
	if err := reserve(t.Context()); !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("a second one: %v", err)
	}
}

func TestUpdateSkipsSelftestGuests(t *testing.T) {
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), plainSpec("home", 210, 3), "", true).mustBeComplete(t)
	applySelftest(t, c)

	update := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_UPDATE}
	text := must(c.client.Plan(t.Context(), &controllerv1.PlanRequest{Operation: update})).GetPlan().String()
	expect.Contains(t, text, "home-1")
	expect.Absent(t, text, "probe")
}
