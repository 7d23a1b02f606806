package plan_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/spec"
)

const claimGuest = "worker-1"

// editDisks changes the entry of the guest with the claim, or removes that entry.
func editDisks(t *rapid.T, w *plantest.World, first spec.Guest) {
	g := first
	g.DataDisks = slices.Clone(first.DataDisks)
	w.Spec.Guests[claimGuest] = &g
	delete(w.Dropped, claimGuest)

	switch rapid.SampledFrom([]string{"as at first", "other mount", "no mount", "no disk", "other disk", "no guest"}).Draw(t, "edit") {
	case "other mount":
		g.DataDisks[0].Mount = "/mnt/media"
	case "no mount":
		g.DataDisks[0].Mount = ""
	case "no disk":
		g.DataDisks = nil
	case "other disk":
		g.DataDisks[0].Slot = "scsi2"
	case "no guest":
		w.Dropped[claimGuest] = &g
		delete(w.Spec.Guests, claimGuest)
	}
}

func runDrawnRequest(t *rapid.T, w *plantest.World) (p *homelabv1.Plan) {
	kind := rapid.SampledFrom([]assess.OperationKind{"", "", assess.OpRecreate, assess.OpRestart, assess.OpStop, assess.OpStart, assess.OpUndo, assess.OpDelete}).Draw(t, "request")
	if kind == "" || w.Spec.Guests[claimGuest] == nil {
		p, _ = w.Prune(func(p *homelabv1.Plan) *homelabv1.Plan { return p }, alwaysSucceed)
	} else {
		p, _ = w.RunOperation(assess.Operation{Kind: kind, Guest: claimGuest})
	}
	return p
}

// Whenever a plan leaves a known claim without its files, the plan has named that claim, and has asked for the guest's name.
// Afterwards the files are still found, and the plan that would destroy them names the claim too.
func TestPlanNamesEachClaimThatLosesItsFiles(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/10, func(t *rapid.T) {
		w := &userFleet{World: applyFirstPlan(t, drawQuickStart(t)), t: t}
		w.ClaimDisks = map[string]string{claimGuest: w.vm(claimGuest).DataDisks["scsi1"]}
		claim := w.DataClaims[claimGuest]
		first := *w.Spec.Guests[claimGuest]
		hasFiles := func() bool { return w.vm(claimGuest) != nil && w.HasClaimFiles(w.vm(claimGuest)) }

		for range rapid.IntRange(1, 4).Draw(t, "runs") {
			w.ObserveFor(time.Minute)
			w.Plan() // the controller sees where the files are
			hadFiles := hasFiles()
			editDisks(t, w.World, first)
			p := runDrawnRequest(t, w.World)
			if named := strings.Contains(render(p), claim) && slices.Contains(p.GetByName(), claimGuest); hadFiles && !hasFiles() && !named {
				t.Fatalf("%s has lost its files without a confirmation:\n%s", claim, render(p))
			}

			w.Plan()
			v := assess.Of(w.Desired(), w.Observed(), w.Now).CoverageOf(claimGuest)[0]
			if !hasFiles() && (v.GetLost() || !words.IsSetAside(v)) {
				t.Fatalf("the intact files are not found: %v\n%s", v, render(p))
			}

			free := w.PlanWith(func(want *assess.Desired) {
				want.Operation = &assess.Operation{Kind: assess.OpFree, VMID: v.GetRetainedVmid()}
			})
			if len(free.GetSteps()) > 0 && !strings.Contains(render(free), claim) {
				t.Fatalf("the plan does not name %s:\n%s", claim, render(free))
			}
		}
	})
}

// An undo records the mounts of the old system disk before it starts the guest. If that start fails, nothing has seen the files.
func TestUnmountedClaimIsNotLostBeforeItsGuestIsProbedAgain(t *testing.T) {
	t.Parallel()
	w := applyFirstPlan(t, newQuickStart(t, 1))
	record := w.Records[claimGuest]
	w.ClaimDisks = map[string]string{claimGuest: w.Hosts[record.Host].VMs[record.VMID].DataDisks["scsi1"]}
	firstMounts := record.Mounts
	w.Plan()

	w.Spec.Guests[claimGuest].DataDisks[0].Mount = "/mnt/media"
	w.Apply(w.Plan(), alwaysSucceed)
	w.Plan()

	w.RunOperation(assess.Operation{Kind: assess.OpStop, Guest: claimGuest})
	record = w.Records[claimGuest]
	record.Mounts = firstMounts
	w.Records[claimGuest] = record

	v := assess.Of(w.Desired(), w.Observed(), w.Now).CoverageOf(claimGuest)[0]
	if v.GetLost() || v.GetPlace() != homelabv1.FilesPlace_FILES_PLACE_UNMOUNTED {
		t.Errorf("volume = %v, want its files on the unmounted disk", v)
	}
}
