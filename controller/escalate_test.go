package controller

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// specWithRepairPolicy returns specWithDataDisk with the policy repair, and without the usual wait before a repair.
func specWithRepairPolicy() []byte {
	return bytes.Replace(specWithDataDisk(), []byte("onUnhealthy: recreate"), []byte("onUnhealthy: repair\n  timeouts: {boot: 1ms, unwellAfter: 1ms}"), 1)
}

// hangsUntil stops the second server, and lets it hang in each boot until a step with that verb has run.
func (f *fakeFleet) hangsUntil(verb string) {
	f.stopSecondServer()
	f.mu.Lock()
	defer f.mu.Unlock()
	vm := f.agents["pve2"].vms[202]
	cured := false
	f.fail = func(s *homelabv1.Step) error {
		cured = cured || s.GetId() == verb+"/pve2/k3s-2"
		vm.hung = !cured
		if s.GetId() == "boot/pve2/k3s-2" && !cured {
			return errTimedOut{}
		}
		if s.GetId() == "join/pve2/k3s-2" && f.Nodes["k3s-2"] != nil {
			f.Nodes["k3s-2"].Ready, f.Members["k3s-2"].Healthy = yesFact(), yesFact()
		}
		return nil
	}
}

// repairs returns the verbs of the repairs that have run, in order.
func (f *fakeFleet) repairs() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var verbs []string
	for _, id := range f.steps {
		if verb, _, _ := strings.Cut(id, "/"); slices.Contains([]string{"start", "reset", "destroy"}, verb) {
			verbs = append(verbs, verb)
		}
	}
	return strings.Join(verbs, " ")
}

func TestOneApplyTriesEachRepairUntilOneHelps(t *testing.T) {
	t.Parallel()
	for cure, want := range map[string]string{"start": "start", "reset": "start reset", "destroy": "start reset destroy start"} {
		t.Run(cure, func(t *testing.T) {
			f := newFleet(t, hostNames(3)...)
			c := newAppliedCluster(t, f)
			before := c.guestRecord(t, "k3s-2")
			f.hangsUntil(cure)

			_, req := c.planAndConfirm(t, specWithRepairPolicy(), nil)
			o := c.sendApply(t.Context(), req)
			o.mustBeComplete(t)
			if got := f.repairs(); got != want {
				t.Fatalf("repairs = %v, want %v", got, want)
			}
			if o.summary.GetContinues() {
				t.Fatal("summary.Continues = true, want false")
			}
			if after := c.guestRecord(t, "k3s-2"); cure == "destroy" {
				f.mustBeRecreated(before, after)
			} else if after.Generation != before.Generation || len(after.Attempts) > 0 {
				t.Errorf("record = %+v, want generation %d and no attempts", after, before.Generation)
			}
		})
	}
}

func TestRepairDestroysNothingThatItsPlanDidNotName(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	withoutDataDisk := regexp.MustCompile(`(?m)^ *dataDisks:.*\n`).ReplaceAll(specWithRepairPolicy(), nil)
	c := f.startController()
	c.apply(t.Context(), withoutDataDisk, "", true).mustComplete(t)
	f.withLock(func() { f.steps = nil })
	f.hangsUntil("destroy")
	p, req := c.planAndConfirm(t, withoutDataDisk, nil)
	if !slices.ContainsFunc(p.GetNext().GetPreview().GetSteps(), func(s *homelabv1.Step) bool { return s.GetDestroys() && s.GetKept() != nil }) {
		t.Fatalf("the plan does not promise to keep the disk: %v", p.GetNext())
	}

	f.beforeFirstStep(homelabv1.Action_ACTION_RESET, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.agents["pve2"].storageType = "zfs" // it cannot give a disk to another VM
	})

	o := c.sendApply(t.Context(), req)
	expect.Error(t, o.err, errdefs.ErrRefused, "it would now destroy k3s-2 on pve2")
	if got := f.repairs(); got != "start reset" {
		t.Errorf("repairs = %q, want %q", got, "start reset")
	}
}

func TestRepairEndsWhereARuleRefusesTheRecreation(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.hangsUntil("destroy")
	_, req := c.planAndConfirm(t, specWithRepairPolicy(), nil)
	f.beforeFirstStep(homelabv1.Action_ACTION_RESET, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.Members["k3s-3"].Healthy = noFact()
	})

	o := c.sendApply(t.Context(), req)
	o.mustRun(t)
	if o.summary.GetRefused() == 0 {
		t.Errorf("refused = 0, want at least 1\n%s", f.repairs())
	}
	if f.hasRunStep("stop") {
		t.Errorf("the stop step was sent, want none\n%s", f.repairs())
	}
	if got := o.notes(); !strings.Contains(got, "no quorum") {
		t.Errorf("notes = %q, want it to contain %q\n%s", got, "no quorum", f.repairs())
	}
}

func TestRepairThatNeverReachedTheVMIsNotEscalated(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stopSecondServer()
	f.fail = func(*homelabv1.Step) error { return errdefs.Errorf(errdefs.ErrRefused, "its bridge is gone") }
	_, req := c.planAndConfirm(t, specWithRepairPolicy(), nil)
	o := c.sendApply(t.Context(), req)
	run := must(c.Store.Runs.Latest(t.Context(), 1))[0]
	if got := f.repairs(); got != "start" {
		t.Errorf("repairs = %q, want start", got)
	}
	if o.summary.GetContinues() {
		t.Error("summary.Continues = true, want false")
	}
	if run.GetState() != store.StatePartial {
		t.Errorf("run.State = %v, want %v", run.GetState(), store.StatePartial)
	}
}

func TestRepairPrintsEachEscalation(t *testing.T) {
	t.Parallel()
	f := &cliFleet{fakeFleet: newFleet(t, hostNames(3)...)}
	f.c = newAppliedCluster(t, f.fakeFleet)
	f.writeHlctlConfig()
	f.Write("homelab.yaml", specWithRepairPolicy())
	f.hangsUntil("destroy")

	code, out := f.hlctl(t.Context(), "apply", "-f", "homelab.yaml", "--yes")
	expect.Equal(t, "exit code", code, 0)
	expect.Contains(t, strings.Join(strings.Fields(out), " "), "reset, and then recreated", "no other repair", "next repair", "did not help", "k3s-2 recreated")
}

func TestRepairOfDeadK3sRecreatesLast(t *testing.T) {
	t.Parallel()
	f := newCLIFleet(t, 3)
	f.Write("homelab.yaml", bytes.Replace(specWithRepairPolicy(), []byte("boot: 1ms"), []byte("boot: 1ms, join: 1ms"), 1))
	f.withLock(func() { f.halted[f.agents["pve2"].vms[202]] = true })
	f.settle()

	var repairs []string
	around := func(s *homelabv1.Step, do func() error) error {
		verb, _, _ := strings.Cut(s.GetId(), "/")
		var cured bool
		f.withLock(func() {
			if slices.Contains([]string{"restart", "reset", "destroy"}, verb) {
				repairs = append(repairs, verb)
			}
			cured = slices.Contains(repairs, "destroy")
		})

		switch {
		case verb == "restart":
			return nil
		case verb == "join" && !cured:
			f.clock.advance(time.Second)
			return errTimedOut{}
		}
		return do()
	}
	f.around.Store(&around)

	f.mustRun("apply -f homelab.yaml --yes")
	f.withLock(func() {
		expect.DeepEqual(t, "repairs", repairs, []string{"restart", "reset", "destroy"})
		expect.Equal(t, "quorum lost", f.lostQuorum, false)
	})
}

func TestRepairIsSuspendedAfterThreeFailedRecreations(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stopSecondServer()
	f.fail = func(s *homelabv1.Step) error {
		if s.GetId() == "boot/pve2/k3s-2" {
			return errTimedOut{}
		}
		return nil
	}

	for range 3 {
		expect.Contains(t, c.runOperation(t, opRecreate, "k3s-2").failures(), "boot k3s-2")
	}
	f.withLock(func() { f.agents["pve2"].vms[202].hung = true })
	f.clock.advance(time.Hour)
	o := c.apply(t.Context(), bytes.Replace(specWithRepairPolicy(), []byte(": repair"), []byte(": recreate"), 1), "", true)
	o.mustPlanNothing(t)
	expect.Contains(t, o.notes(), "hlctl resume k3s-2")
	status, err := c.viewer.Status(t.Context(), &statusRequest{Fresh: true, Looks: true})
	expect.NoError(t, "Status", err)
	expect.Contains(t, status.GetGuests()[1].GetParked(), "hlctl resume k3s-2")

	f.withLock(func() { f.fail = nil })
	c.resumeNow(t, "k3s-2")
	c.runOperation(t, opRecreate, "k3s-2").mustBeComplete(t)
	f.mustBeHealthy(3, 3)
}
