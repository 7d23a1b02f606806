package controller

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/test/expect"
)

type statusRequest = controllerv1.StatusRequest

func (r *testController) pauseNow(t *testing.T, reason string) string {
	t.Helper()
	resp, err := r.client.Pause(t.Context(), &controllerv1.PauseRequest{Reason: reason})
	if err != nil {
		t.Error(err)
	}
	return resp.GetPaused()
}

func (r *testController) resumeNow(t *testing.T, guest string) string {
	t.Helper()
	resp, err := r.client.Resume(t.Context(), &controllerv1.ResumeRequest{Guest: guest})
	if err != nil {
		t.Error(err)
	}
	return resp.GetText()
}

// whyEvents returns the kind and text of each entry in the response of Why.
func (r *testController) whyEvents(t *testing.T, guest string) (entries []string, now *controllerv1.GuestStatus) {
	t.Helper()
	resp, err := r.viewer.Why(t.Context(), &controllerv1.WhyRequest{Guest: guest})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range resp.GetEntries() {
		entries = append(entries, e.GetKind()+" "+e.GetText())
	}
	return entries, resp.GetNow()
}

// mustContainInOrder fails the test unless the entries contain all parts in that order.
func mustContainInOrder(t *testing.T, entries []string, parts ...string) {
	t.Helper()
	i := 0
	for _, e := range entries {
		if i < len(parts) && strings.Contains(e, parts[i]) {
			i++
		}
	}
	if i < len(parts) {
		t.Errorf("%q is not told after what comes before it:\n%s", parts[i], strings.Join(entries, "\n"))
	}
}

func TestWhyListsFullHistoryOfGuest(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)

	f.stopSecondServer()
	_, now := c.whyEvents(t, "k3s-2")
	if now.GetHealth() != controllerv1.Health_HEALTH_UNWELL {
		t.Errorf("now.Health = %v, want HEALTH_UNWELL", now.GetHealth())
	}
	if now.GetSignal() != "stopped" {
		t.Errorf("now.Signal = %q, want stopped", now.GetSignal())
	}

	c.apply(t.Context(), specWithDataDisk(), "", true).mustBeComplete(t)
	entries, now := c.whyEvents(t, "k3s-2")
	mustContainInOrder(t, entries, "planned run 1 by admin@admin-1: create, start, boot, join", "done ", "seen healthy",
		"seen unwell (stopped): ", "planned run 2 by admin@admin-1: ", "done stop k3s-2 on pve2", "done destroy k3s-2 on pve2", "done join k3s-2 on pve2", "seen healthy")
	if now.GetHealth() != controllerv1.Health_HEALTH_HEALTHY {
		t.Errorf("guest = %v, want it healthy", now)
	}
	if n := len(xslices.Filter(entries, func(e string) bool { return strings.HasPrefix(e, "seen unwell") })); n != 1 {
		t.Errorf("unwell is told %d times:\n%s", n, strings.Join(entries, "\n"))
	}

	short, err := c.viewer.Why(t.Context(), &controllerv1.WhyRequest{Guest: "k3s-2", Limit: 1})
	if err != nil {
		t.Fatalf("the latest: Why: %v", err)
	}
	if len(short.GetEntries()) != 1 {
		t.Fatalf("the latest: short.Entries = %v, want one", short.GetEntries())
	}
	if got := short.GetEntries()[0].GetText(); got != "healthy" {
		t.Errorf("the latest: short.Entries[0].Text = %q, want healthy", got)
	}
	if _, err := c.viewer.Why(t.Context(), &controllerv1.WhyRequest{Guest: "nobody"}); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("Why of an unknown guest: got %v, want not found", err)
	}
}

func TestResumeClearsFailuresOfGuestWithSuspendedRepair(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(1), "", true).mustBeComplete(t)
	_, err := c.Store.Guests.Change(t.Context(), nil, "k3s-1", func(g *records.Guest) error {
		g.Failures = 3
		g.Attempts = []records.Attempt{{Action: homelabv1.Action_ACTION_START, At: fleettest.Noon}}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	if text := c.resumeNow(t, "k3s-1"); !strings.Contains(text, "k3s-1") {
		t.Errorf("Resume said %q, want the guest's name", text)
	}
	rec := c.guestRecord(t, "k3s-1")
	if rec.Failures != 0 {
		t.Errorf("rec.Failures = %v, want 0", rec.Failures)
	}
	if len(rec.Attempts) != 0 {
		t.Errorf("rec.Attempts = %v, want none", rec.Attempts)
	}
	entries, _ := c.whyEvents(t, "k3s-1")
	mustContainInOrder(t, entries, "done resumed by admin@admin-1")

	if _, err := c.client.Resume(t.Context(), &controllerv1.ResumeRequest{Guest: "nobody"}); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("Resume of an unknown guest: got %v, want not found", err)
	}
	if rec := c.guestRecord(t, "nobody"); rec.Name != "" {
		t.Errorf("remembered now: %+v", rec)
	}

	if text := c.resumeNow(t, ""); text != "changes were not paused" {
		t.Errorf("Resume said %q, want it to say that nothing was paused", text)
	}
}

func TestRepairOfGuestThatNeverRecoversIsSuspendedWithOneNotice(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stopSecondServer()

	// The third recreation in a row has failed.
	rec, err := c.Store.Guests.Change(t.Context(), nil, "k3s-2", func(g *records.Guest) error {
		g.Generation = 4
		g.ReadyAt = time.Time{}
		g.Failures = 2
		g.Began = c.Now()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	f.agents["pve2"].vms[202].id = identityOf(c, rec)
	f.mu.Unlock()

	for range 2 {
		f.clock.advance(2 * time.Second) // the refusal says for how long the guest has been stopped
		o := c.apply(t.Context(), specWithDataDisk(), "", true)
		o.mustRun(t)
		if o.summary.GetRefused() != 1 {
			t.Fatalf("refused = %v, want 1", o.summary.GetRefused())
		}
		if len(o.plan.GetSteps()) != 0 {
			t.Fatalf("plan.Steps = %v, want none", o.plan.GetSteps())
		}
	}

	entries, now := c.whyEvents(t, "k3s-2")
	if now.GetParked() == "" {
		t.Errorf("guest = %v, want it parked", now)
	}
	for _, kind := range []string{"parked ", "refused "} {
		if n := len(xslices.Filter(entries, func(e string) bool { return strings.HasPrefix(e, kind) })); n != 1 {
			t.Errorf("%q is told %d times:\n%s", kind, n, strings.Join(entries, "\n"))
		}
	}

	c.resumeNow(t, "k3s-2")
	if _, now := c.whyEvents(t, "k3s-2"); now.GetParked() != "" {
		t.Errorf("still parked: %v", now)
	}
}

func TestViewerMayAskWhyButNotPause(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	if _, err := c.viewer.Pause(t.Context(), &controllerv1.PauseRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("pause: %v", err)
	}
	if _, err := c.viewer.Resume(t.Context(), &controllerv1.ResumeRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("resume: %v", err)
	}
	if _, err := c.viewer.Why(t.Context(), &controllerv1.WhyRequest{Guest: "k3s-1"}); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("why: %v", err)
	}
	if _, err := c.viewer.Orphans(t.Context(), &controllerv1.OrphansRequest{}); err != nil {
		t.Errorf("orphans: %v", err)
	}
	if _, err := c.viewer.ListSnapshots(t.Context(), &controllerv1.ListSnapshotsRequest{}); err != nil {
		t.Errorf("snapshots: %v", err)
	}
}

func TestViewerSeesFailuresButNoGuestOutput(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	const said = "the guest's log: password=hunter2"
	f.fail = func(step *homelabv1.Step) error {
		if step.GetAction() == homelabv1.Action_ACTION_BOOT {
			return errdefs.Errorf(errdefs.ErrUnavailable, "not booted within 5m\n%s", said)
		}
		return nil
	}
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(1), "", true)

	hears := func(who controllerv1.ControllerServiceClient) string {
		var all []string
		stream, err := who.FollowRun(t.Context(), &controllerv1.FollowRunRequest{})
		for err == nil {
			var part *controllerv1.FollowRunResponse
			if part, err = stream.Recv(); err == nil {
				all = append(all, part.String())
			}
		}
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}

		why, err := who.Why(t.Context(), &controllerv1.WhyRequest{Guest: "k3s-1"})
		if err != nil {
			t.Fatal(err)
		}
		runs, err := who.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(append(all, why.String(), runs.String()), "\n")
	}

	if got := hears(c.client); !strings.Contains(got, said) {
		t.Errorf("an admin is not told: %s", got)
	}
	got := hears(c.viewer)
	expect.Absent(t, got, said)
	expect.Contains(t, got, "not booted within 5m")
	if got := hears(c.client); !strings.Contains(got, said) {
		t.Errorf("an admin is not told any more: %s", got)
	}
}
