package controller

import (
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

const day = 24 * time.Hour

// newUpdatableFleet returns three hosts that can be updated, with the guests of a Spec. The controller does nothing in the
// background, and the clock jumps whenever a plan waits.
func newUpdatableFleet(t *testing.T, text []byte, notifyURLs ...string) (*fakeFleet, *testController) {
	t.Helper()
	f := newFleet(t, hostNames(3)...)
	f.supportsMaintenance = true
	f.notifyURLs = notifyURLs
	f.serversReturn = true
	f.tune = func(c *Controller) {
		c.engine.Timing.PodMinWait = 0
		c.engine.Timing.EvidenceSlack = time.Minute
		c.planner.MakePlan = f.planAndWait
	}
	c := f.startController()
	c.apply(t.Context(), text, "", true).mustBeComplete(t)
	f.withLock(func() { f.steps = nil })
	return f, c
}

// planAndWait plans, and lets up to five minutes pass if the plan waits.
func (f *fakeFleet) planAndWait(want assess.Desired, seen assess.Observed, now time.Time) *homelabv1.Plan {
	p := plan.Make(want, seen, now)
	for _, n := range p.GetNotes() {
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WAITING && n.GetUntil() != nil {
			if f.whileWaiting != nil {
				f.whileWaiting()
			}
			f.clock.advance(min(5*time.Minute, n.GetUntil().AsTime().Sub(now)+time.Second))
			break
		}
	}
	return p
}

// webSpec has the guests web-1 to web-3. They form no cluster, so no quorum holds an update back.
func webSpec() []byte { return plainSpec("web", 210, 3) }

// updateOf returns the request of hlctl update NAME... --yes.
func updateOf(names ...string) *controllerv1.ApplyRequest {
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_UPDATE, Names: names}
	return &controllerv1.ApplyRequest{Operation: op, Yes: true, GoalId: rand.Text()}
}

// updateOfAll returns the request of hlctl update --hosts --yes.
func updateOfAll() *controllerv1.ApplyRequest {
	req := updateOf()
	req.Operation.All = true
	return req
}

// failAt makes all steps of an action fail.
func (f *fakeFleet) failAt(a homelabv1.Action) {
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == a {
			return errors.New("no space left on device")
		}
		return nil
	}
}

func (f *fakeFleet) mustBeOutdated(names ...string) {
	f.T.Helper()
	if got := f.outdatedMachines(); !slices.Equal(got, names) {
		f.T.Errorf("not updated are %v, want %v; steps: %v", got, names, f.steps)
	}
}

func TestLaterPhaseRemovesOnlyPackagesThatThePlanNamed(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "pve2")
	f.beforeFirstStep(homelabv1.Action_ACTION_REBOOT, func() {
		f.withLock(func() { f.agents["pve2"].system.removals = []string{"zfs-zed"} })
	})
	o := c.sendApply(t.Context(), updateOfAll())
	expect.Error(t, o.err, errdefs.ErrRefused, "was not in the confirmed plan")
	f.mustBeOutdated("pve2")
}

func TestUpdateStopsAtHostThatIsNotBackFromReboot(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "pve2")
	f.withLock(func() { f.agents["pve1"].staysOff = true })
	o := c.sendApply(t.Context(), updateOfAll())
	if want := "Wait for pve1 and its guests"; o.plan.GetTitle() != want {
		t.Errorf("plan.Title = %q, want %q", o.plan.GetTitle(), want)
	}
	if o.summary.GetRefused() == 0 {
		t.Error("refused = 0, want at least 1")
	}
	if got := f.rebootedHosts(); !slices.Equal(got, []string{"pve1"}) {
		t.Errorf("rebooted = %v, want only pve1", got)
	}
}

func TestUpdateStopsAtHostNotSeenToRunItsUpdate(t *testing.T) {
	t.Parallel()
	for says, afterBoot := range map[string]func(*fakeSystem){
		"a reboot is still required": func(s *fakeSystem) { s.installed = newKernel },
		"cannot check whether":       func(s *fakeSystem) { s.unreadable = true },
	} {
		f, c := newUpdatableFleet(t, webSpec())
		f.offerKernel("pve1", "pve2")
		f.stepHook = func(when, host string, s *homelabv1.Step) {
			if when == "after" && s.GetId() == "reboot/pve1" {
				f.withLock(func() { afterBoot(&f.agents[host].system) })
			}
		}
		c.sendApply(t.Context(), updateOfAll())
		if said := c.describeLastRun(t); !strings.Contains(said, says) {
			t.Errorf("%s: output = %q, want it to contain %q", says, said, says)
		}
		if got := f.rebootedHosts(); len(got) != 1 {
			t.Errorf("%s: rebooted = %v, want one", says, got)
		}
	}
}
