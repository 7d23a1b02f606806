package cli

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

func TestEveryCommandThatAsksHasADryRun(t *testing.T) {
	// These need more than a controller's plan, and have their own tests, in cli/hosts and test/e2e too.
	ownPlan := map[string]bool{"hosts remove": true, "init": true, "k3s snapshot rm": true, "recover": true, "selftest": true, "volumes test": true}
	r := newRig(t)
	r.Planned = operationPlan("plan", step("destroy/pve1/k3s-1", "a reason"))
	r.Planned.ByName = []string{"k3s-1"}
	plan := r.Run("plan", "-o", "json")

	for _, c := range allCommands(wholeTree(t)) {
		args := wordsOf(c)
		name := strings.Join(args, " ")
		asks := c.Flags().Lookup("yes") != nil
		if asks && c.Flags().Lookup("dry-run") == nil {
			t.Errorf("%s has --yes, but no --dry-run", name)
		}
		if !asks || ownPlan[name] {
			continue
		}

		if c.ValidateArgs(nil) != nil {
			args = append(args, "k3s-1")
		}
		if args[0] == "orphans" {
			args = append(args, "--delete")
		}
		code := plan.Code
		if name == "images prune" {
			code = 0 // as released
		}

		got := r.Run(append(args, "--dry-run", "--yes", "-o", "json")...)
		if got.Code != code {
			t.Fatalf("%s: got %+v, want exit code %d", name, got, code)
		}
		if got.Out != plan.Out {
			t.Fatalf("%s printed %s, want %s", name, got.Out, plan.Out)
		}
		if r.Applied != nil {
			t.Fatalf("%s applied %v, want nothing", name, r.Applied)
		}
	}
}

func TestDryRunHasTheExitCodesOfPlan(t *testing.T) {
	healthy := &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Guest: "k3s-2", Text: "up to date"}
	refused := &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_REFUSED, Guest: "k3s-1", Text: "no quorum"}
	later := titledPlan("Reboot pve1", hostStep(homelabv1.Action_ACTION_REBOOT, "pve1"))
	r := newRig(t)

	for _, c := range []struct {
		line string
		plan *homelabv1.Plan
		code int
		says string
	}{
		{line: "hosts drain pve1", plan: &homelabv1.Plan{Notes: []*homelabv1.Note{healthy}}, code: 0, says: "Nothing to do."},
		{line: "hosts drain pve1", plan: &homelabv1.Plan{Drain: &homelabv1.HostDrain{Host: "pve1"}}, code: 2, says: "stay stopped"},
		{
			line: "update",
			plan: &homelabv1.Plan{Next: &homelabv1.NextPart{Preview: later, Parts: []*homelabv1.Plan{later}}},
			code: 2, says: "1 host to reboot",
		},
		{line: "update", plan: &homelabv1.Plan{Notes: []*homelabv1.Note{refused}}, code: 1, says: "no quorum"},
		{line: "k3s restore before", plan: &homelabv1.Plan{Notes: []*homelabv1.Note{refused, healthy}}, code: 3, says: "no quorum"},
		{line: "k3s restore before --confirm homelab", plan: forgetPlan(), code: 2, says: "Phase 2 will then restore snapshot before"},
		{line: "apply --new-cluster --confirm homelab", plan: forgetPlan(), code: 2, says: "Nothing was changed."},
	} {
		r.Planned = c.plan
		got := r.Run(strings.Fields(c.line + " --yes --dry-run")...)
		clitest.Wants(t, got, c.code, c.says)
		clitest.Lacks(t, got.Out, "You can switch off")
		if r.Applied != nil {
			t.Fatalf("%s applied %v, want nothing", c.line, r.Applied)
		}
	}
}

// The fake cannot delete snapshots, so an attempt would fail.
func TestClientSidePlanHasOnlyFieldsOfPlanJSON(t *testing.T) {
	r := newRig(t)
	r.SnapshotList = &controllerv1.ListSnapshotsResponse{Snapshots: []*homelabv1.Snapshot{{Name: "old", Host: "pve1"}}}
	got := r.Run("k3s", "snapshot", "rm", "old", "--yes", "--dry-run", "-o", "json")
	clitest.Wants(t, got, 2, "delete-snapshot/pve1/old", "may be the last snapshot")
	decoder := json.NewDecoder(strings.NewReader(got.Out))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(new(planDoc)); err != nil {
		t.Error(err)
	}
}

// changedDefaultController is a controller whose default Spec somebody else has changed.
type changedDefaultController struct{ *clitest.Fake }

func (changedDefaultController) Plan(_ context.Context, req *controllerv1.PlanRequest) (*controllerv1.PlanResponse, error) {
	if req.GetToConfirm() {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "name one with --spec")
	}
	return &controllerv1.PlanResponse{Plan: restorePlan()}, nil
}

func TestApplyAsksForTheSpecBeforeItShowsAPlan(t *testing.T) {
	r := clitest.NewRig(t, rootCommand)
	r.Configure(r.Serve("controller", changedDefaultController{r.Fake}))
	got := r.Run("apply", "--yes")
	clitest.Fails(t, got, "name one with --spec")
	if got.Out != "" {
		t.Errorf("stdout = %q, want none", got.Out)
	}
	clitest.Wants(t, r.Run("apply", "--dry-run"), 2, "first server")
}
