package reconcile

import (
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// The test of a backup can take hours, and changes nothing that runs. So it takes no run lock, and no repair waits for it.

// unattendedBandwidth limits a read that no person waits for, in bytes per second. Applications may use the same NAS.
const unattendedBandwidth = 40 << 20

// BackupTest asks for the test of a guest's backup.
type BackupTest struct {
	Spec   *spec.Spec
	Guest  string
	Accept records.Acceptance

	unattended bool
}

// TestBackups tests one backup after the other, and sends their events and results. When ctx ends, no further test begins.
func (r *Reconciler) TestBackups(ctx context.Context, tests []BackupTest, send func(*controllerv1.TestVolumesResponse)) error {
	if !r.testRequested.CompareAndSwap(false, true) {
		return errdefs.Errorf(errdefs.ErrBusy, "another backup is being tested; %v", remediation.ListBackups.To("to see the results afterwards"))
	}
	defer r.testRequested.Store(false)
	r.runs.Add(1)
	defer r.runs.Done()

	for !r.testing.CompareAndSwap(false, true) { // an unattended test gives way
		if !sleep.For(ctx, r.engine.Timing.Poll) {
			return ctx.Err()
		}
	}
	defer r.testing.Store(false)

	for _, t := range tests {
		if why := r.whyTestMustEnd(ctx, t); why != "" {
			return errdefs.Errorf(errdefs.ErrBusy, "the backup of %s was not tested, because %s", t.Guest, why)
		}
		results, err := r.testBackup(ctx, t, func(e *homelabv1.Event) { send(&controllerv1.TestVolumesResponse{Event: e}) })
		if err != nil {
			return err
		}
		send(&controllerv1.TestVolumesResponse{Results: results})
	}
	return nil
}

// testBackup plans a test on a new observation, and carries it out.
func (r *Reconciler) testBackup(ctx context.Context, t BackupTest, report func(*homelabv1.Event)) ([]*homelabv1.VolumeTest, error) {
	w, err := r.fleet.Observe(ctx, t.Spec, fleet.PlanOptions{}, true)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return nil, err
	}
	rec := w.Guests[t.Guest]
	rec.BackupTest = rec.BackupTest.WithAccepted(t.Accept)
	w.Guests[t.Guest] = rec

	st := r.fleet.Assess(t.Spec, w)
	planned := plan.MakeBackupTest(st, st.Guest(t.Guest))
	if planned.Step != nil && t.unattended {
		planned.Step.Files.Bandwidth = unattendedBandwidth
	}

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(r.life, func() { stop(context.Cause(r.life)) })()
	go func() {
		for sleep.For(ctx, r.engine.Timing.EvidencePoll) {
			if why := r.whyTestMustEnd(ctx, t); why != "" {
				stop(errors.New("the test was stopped, because " + why))
			}
		}
	}()

	results, err := r.engine.TestBackup(ctx, t.Spec, rec, planned, report)
	if len(w.Others) > 0 {
		for _, v := range results {
			v.Spec = t.Spec.Name
		}
	}
	return results, err
}

// whyTestMustEnd says what a test must give way to now, or returns "". A periodic snapshot would otherwise end each long test.
func (r *Reconciler) whyTestMustEnd(ctx context.Context, t BackupTest) string {
	if paused, _ := r.fleet.PauseReason(ctx); paused != "" { // the next call may get an answer
		return "changes are paused"
	}
	if r.fileRestores.Load() > 0 {
		return "files are being restored"
	}
	if !t.unattended {
		return ""
	}

	if r.testRequested.Load() {
		return "a user has begun a test"
	}
	if holder, held, _ := r.fleet.Store.RunLock.Holder(ctx); held && holder.By != BySnapshots && holder.By != ByPruning {
		return "a run has begun"
	}
	for _, h := range r.fleet.Observer.All() {
		if fleet.IsReachable(h) && assess.RunsBackupOn(h.Observation) {
			return "Proxmox has begun a backup"
		}
	}
	return ""
}

// suspendBackupTests waits until a test has given way to a restore of files, and lets none begin until resume is called. The restore then has
// the storage to itself.
func (r *Reconciler) suspendBackupTests(ctx context.Context) (resume func()) {
	r.fileRestores.Add(1)
	for r.testing.Load() {
		if !sleep.For(ctx, r.engine.Timing.Poll) {
			break
		}
	}
	return func() { r.fileRestores.Add(-1) }
}

// testBackupIfDue starts the test of one guest's backup in the background, if backups.test asks for that.
func (r *Reconciler) testBackupIfDue(sp *spec.Spec, w fleet.State) {
	t := BackupTest{Spec: sp, unattended: true}
	if sp.BackupTestInterval() == 0 || w.IsRecovered() || r.testing.Load() {
		return
	}
	st := r.fleet.Assess(sp, w)
	i := slices.IndexFunc(st.Guests, st.IsBackupTestDue)
	if i < 0 || !r.testing.CompareAndSwap(false, true) {
		return
	}

	g := st.Guests[i]
	t.Guest = g.Name
	r.runs.Go(func() {
		defer r.testing.Store(false)
		if r.whyTestMustEnd(r.life, t) != "" || !r.claimTest(r.life, g.Record) {
			return
		}

		if _, err := r.testBackup(r.life, t, func(*homelabv1.Event) {}); err != nil {
			r.fleet.Log.Warn("backup not tested", "guest", t.Guest, "error", err)
		}
	})
}

// claimTest records an attempt, unless another controller has recorded one since rec was read.
func (r *Reconciler) claimTest(ctx context.Context, rec *records.Guest) (claimed bool) {
	_, _, err := r.fleet.Store.Guests.Write(ctx, nil, records.Update(rec.Name, func(stored *records.Guest) {
		claimed = stored.BackupTest.Tried.Equal(rec.BackupTest.Tried)
		if claimed {
			stored.BackupTest.Tried = r.fleet.Now()
		}
	}))
	return claimed && err == nil
}
