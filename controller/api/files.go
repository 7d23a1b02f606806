package api

import (
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// parseFilesRequest translates a restore of files for the planner.
func parseFilesRequest(in *controllerv1.FilesRequest) (*assess.Operation, error) {
	if len(in.GetTargets()) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "name what to restore; %v", remediation.ListBackups.See())
	}

	files := &assess.FilesRequest{
		Targets: uniqueNames(in.GetTargets()), Archive: in.GetArchive(), Undo: in.GetUndo(),
		ID: time.Now().UTC().Format(assess.RestoreIDLayout),
	}
	for _, period := range in.GetZone() {
		files.Zone = append(files.Zone, assess.ZonePeriod{Since: period.GetSince().AsTime(), Offset: int(period.GetOffset())})
	}
	if in.GetSince() != nil {
		files.Since = in.GetSince().AsTime()
	}
	if in.GetBefore() != nil {
		files.Before = in.GetBefore().AsTime()
	}
	return &assess.Operation{Kind: assess.OpRestoreFiles, Files: files}, nil
}
