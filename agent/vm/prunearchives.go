package vm

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// pruneArchives changes and deletes the archives of a step.
func (s *site) pruneArchives(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	if err := s.checkHostReady(); err != nil {
		return nil, err
	}
	return s.carryOutPruning(ctx, req.GetStep().GetPruning(), e)
}

// carryOutPruning goes on after a failure, so that one archive does not keep the others from being pruned.
func (s *site) carryOutPruning(ctx context.Context, pruning *homelabv1.ArchivePruning, e step.Emit) (*agentv1.StepResult, error) {
	listed, err := s.listJudgedArchives(ctx, pruning)
	if err != nil {
		return nil, err
	}
	for _, a := range pruning.GetKeeps() {
		if listed[a.GetVolid()] == nil {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "nothing was deleted, because %s is gone, which the retention keeps", a.GetVolid())
		}
	}

	changed, err := s.changeArchives(ctx, pruning.GetChanges(), listed)

	deleted := 0
	for _, a := range pruning.GetDeletes() {
		if ctx.Err() != nil { // the run to which the pruning has given way may need the archive
			return nil, ctx.Err()
		}
		if present := listed[a.GetVolid()]; present != nil && !present.GetProtected() {
			err = errors.Join(err, s.driver.DeleteArchive(ctx, &driverv1.DeleteArchiveRequest{Archive: a.GetVolid()}, func(event *homelabv1.Event) { e(event) }))
			deleted++
		}
	}
	if err != nil {
		return nil, err
	}
	return step.Done(deleted+changed > 0, "archives on %s: %d deleted, %d with new notes", pruning.GetStorage(), deleted, changed), nil
}

// changeArchives ends no hold after a failure, because the hold that was to replace it may be missing.
func (s *site) changeArchives(ctx context.Context, changes []*homelabv1.ArchiveChange, listed map[string]*homelabv1.Archive) (changed int, err error) {
	for _, c := range changes {
		if listed[c.GetArchive().GetVolid()] == nil || (err != nil && backupjob.EndsHold(c)) {
			continue
		}
		if failure := s.driver.ChangeArchive(ctx, &driverv1.ChangeArchiveRequest{Change: c}); failure != nil {
			err = errors.Join(err, fmt.Errorf("the notes of %s could not be written: %w", c.GetArchive().GetVolid(), failure))
		}
		changed++
	}
	return changed, err
}

// listJudgedArchives returns the archives of a step that still exist, by volume id. It returns ErrRefused if one of them has changed.
func (s *site) listJudgedArchives(ctx context.Context, pruning *homelabv1.ArchivePruning) (map[string]*homelabv1.Archive, error) {
	judged := slices.Concat(pruning.GetDeletes(), pruning.GetKeeps())
	if slices.ContainsFunc(judged, func(a *homelabv1.JudgedArchive) bool { return a.GetMark() == "" || !backupjob.HasAnyTag(a.GetNotes()) }) {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "nothing was deleted, because the step names an archive that homelab has not made")
	}
	for _, c := range pruning.GetChanges() {
		judged = append(judged, c.GetArchive())
	}

	list := &driverv1.ListArchivesRequest{Storage: pruning.GetStorage()}
	for _, a := range judged {
		list.Vmids = append(list.Vmids, a.GetVmid())
	}
	resp, err := s.driver.ListArchives(ctx, list)
	if err != nil {
		return nil, err
	}
	if resp.GetFailure() != "" {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "storage %s could not be listed: %s", pruning.GetStorage(), resp.GetFailure())
	}

	listed := map[string]*homelabv1.Archive{}
	for _, a := range resp.GetArchives() {
		listed[a.GetVolid()] = a
	}
	for _, a := range judged {
		present := listed[a.GetVolid()]
		isAsJudged := present.GetMark() == a.GetMark() && present.GetNotes() == a.GetNotes() && slices.Equal(present.GetWords(), a.GetWords())
		if present != nil && !isAsJudged {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "nothing was deleted, because %s has changed since it was listed", a.GetVolid())
		}
	}
	return listed, nil
}
