package engine

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// testArchive tests a guest's archive, and records the results. It fails unless all volumes that it reads have passed.
func (r *run) testArchive(ctx context.Context, s *homelabv1.Step) error {
	if err := r.acceptLosses(ctx, s); err != nil || len(s.GetTests()) == 0 {
		return err
	}

	found := proto.CloneOf(s).GetTests()
	targets := xslices.Filter(found, func(v *homelabv1.VolumeTest) bool {
		return slices.ContainsFunc(s.GetFiles().GetTargets(), func(t *homelabv1.RestoreTarget) bool { return t.GetName() == v.GetName() })
	})
	var readErr error
	if len(targets) > 0 {
		readErr = r.readVolumes(ctx, s, targets)
	}

	results, err := r.recordTest(s, found, len(targets) > 0 && readErr == nil)
	var failed []string
	for _, v := range results {
		if r.namesSpec {
			v.Spec = r.req.Spec.Name
		}
		if v.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED {
			failed = append(failed, v.GetName())
		}
	}
	r.progress.updateSummary(func(sum *homelabv1.Summary) { sum.Tests = append(sum.Tests, results...) })

	if err = cmp.Or(readErr, err); err == nil && len(failed) > 0 {
		return remediation.Errorf("the test has failed for %s; %v", human.Enumerate(failed), remediation.ListBackups.To("to see why"))
	}
	return err
}

// acceptLosses makes the losses of a step the normal state, for the file lists and for later tests.
func (r *run) acceptLosses(ctx context.Context, s *homelabv1.Step) error {
	if len(s.GetAcceptedLosses()) == 0 {
		return nil
	}

	_, _, err := r.fleet.Store.Guests.Write(ctx, nil, records.Update(s.GetGuest(), func(stored *records.Guest) {
		for _, loss := range s.GetAcceptedLosses() {
			stored.Tests = stored.Tests.WithAcceptedCount(loss.GetName(), loss.GetLeft().GetFiles())
		}
	}))
	if err != nil {
		return err
	}

	return r.fleet.ChangeBackupHistory(ctx, r.guests[s.GetGuest()].UUID, func(h *records.BackupHistory) {
		for _, loss := range s.GetAcceptedLosses() {
			h.ChangeFolder(loss.GetFolder(), (*records.FolderHistory).Accept)
		}
	})
}

// readVolumes gives each target of a test its content, or the reason why it has none.
func (r *run) readVolumes(ctx context.Context, s *homelabv1.Step, targets []*homelabv1.VolumeTest) error {
	contents, err := r.readArchive(ctx, s, &agentv1.CopyFilesRequest{Id: uuid.NewV4().String(), Tests: true})
	switch {
	case err != nil:
		err = cmp.Or(context.Cause(ctx), err)
	case len(contents) != len(targets):
		err = errors.New("the host agent has not answered for each volume")
	}
	if err != nil {
		markUntested(targets, err)
		return err
	}

	for i, v := range targets {
		v.Content = contents[i]
	}
	return nil
}

// recordTest judges what a test has found, and stores the results. The next pruning holds an archive that has passed.
func (r *run) recordTest(s *homelabv1.Step, found []*homelabv1.VolumeTest, opened bool) ([]*homelabv1.VolumeTest, error) {
	ctx := context.WithoutCancel(r.life)
	all, err := r.fleet.Store.Guests.All(ctx) // a test that has given way may have changed the record since the plan
	if err != nil {
		return nil, err
	}

	now := r.fleet.Now()
	history := all[s.GetGuest()].Tests.WithAccepted(r.req.Options.Op.Archives.AcceptanceFor(s.GetGuest()))
	results := history.Judge(found, now)
	good := records.GoodArchive(results)

	_, _, err = r.fleet.Store.Guests.Write(ctx, nil, records.Update(s.GetGuest(), func(stored *records.Guest) {
		stored.Tests = history.WithResults(results, good, now)
		if opened {
			stored.Tests.Opened = now
		}
	}))
	return results, err
}

func markUntested(targets []*homelabv1.VolumeTest, cause error) {
	for _, v := range targets {
		v.Content = nil
		v.ArchiveDamaged = errors.Is(cause, errdefs.ErrDamaged)
		v.Reason = remediation.TextOf(cause).String()
	}
}
