package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// TestBackup carries out the test of a guest's backup, records the results, and returns them. A test that ctx ends has tested nothing.
func (e *Engine) TestBackup(ctx context.Context, sp *spec.Spec, rec records.Guest, t plan.BackupTest, report func(*homelabv1.Event)) ([]*homelabv1.VolumeTest, error) {
	opened := t.Step != nil && e.openBackup(ctx, sp, rec, t, report)

	ctx = context.WithoutCancel(ctx)
	now := e.fleet.Now()
	found := slices.Concat(t.Targets, t.Others)
	results := rec.BackupTest.Judge(found, now)
	good := records.GoodArchive(results)
	if good != nil {
		if err := e.moveProtection(ctx, rec, t.Step.GetHost(), good.GetVolid()); err != nil {
			markUntested(t.Targets, fmt.Errorf("the backup has passed, but could not be protected from pruning: %w", err))
			results = rec.BackupTest.Judge(found, now)
			good = nil
		}
	}

	_, _, err := e.fleet.Store.Guests.Write(ctx, nil, records.Update(rec.Name, func(stored *records.Guest) {
		stored.BackupTest = rec.BackupTest.WithResults(results, good, now)
		if opened {
			stored.BackupTest.Opened = now
		}
	}))
	if err == nil {
		if err := e.fleet.ReleaseArchives(ctx); err != nil { // the next listing tries again
			e.fleet.Log.Warn("protection of an archive not ended", "error", err)
		}
	}
	return results, err
}

// openBackup gives each target of a test its content, or the reason why it has none. It reports whether the backup was opened.
func (e *Engine) openBackup(ctx context.Context, sp *spec.Spec, rec records.Guest, t plan.BackupTest, report func(*homelabv1.Event)) bool {
	c := &fileCopier{fleet: e.fleet, spec: sp, report: report, tests: true}
	result := &request.FileCopy{}
	err := c.copy(ctx, t.Step, rec, result)
	c.end()

	last := &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Time: timestamppb.New(e.fleet.Now()), Step: t.Step.GetId(), Guest: rec.Name, Host: t.Step.GetHost(),
	}
	defer report(last)

	switch {
	case err != nil && ctx.Err() != nil:
		markUntested(t.Targets, stopReason(ctx))
	case err != nil:
		markUntested(t.Targets, err)
	case len(result.Contents) != len(t.Targets):
		markUntested(t.Targets, errors.New("the host agent has not answered for each volume"))
	default:
		for i, v := range t.Targets {
			v.Content = result.Contents[i]
		}
		last.Kind = homelabv1.EventKind_EVENT_KIND_STEP_DONE
		return true
	}
	return false
}

func markUntested(targets []*homelabv1.VolumeTest, cause error) {
	for _, v := range targets {
		v.Content = nil
		v.ArchiveDamaged = errors.Is(cause, errdefs.ErrDamaged)
		v.Reason = remediation.TextOf(cause).String()
	}
}

// moveProtection protects the archive that has passed, and only then gives up the reason to protect its predecessor.
func (e *Engine) moveProtection(ctx context.Context, rec records.Guest, host, volid string) error {
	if err := e.fleet.ProtectArchive(ctx, host, volid, func(p *records.ProtectedArchive) { p.Passed = true }); err != nil || rec.BackupTest.Good == volid {
		return err
	}
	return e.fleet.ChangeProtection(ctx, rec.BackupTest.Good, func(p *records.ProtectedArchive) { p.Passed = false })
}
