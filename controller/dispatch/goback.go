package dispatch

import (
	"context"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// recordGoingBack keeps the restore of a whole volume from counting as a loss of the files that came after its backup.
func (r *run) recordGoingBack(ctx context.Context, s *homelabv1.Step, uuid string) {
	if s.GetAction() != homelabv1.Action_ACTION_SWAP_FILES || s.GetFiles().GetUndo() {
		return
	}

	for _, t := range s.GetFiles().GetTargets() {
		source := r.state.FindArchiveTime(t.GetArchive())
		if t.GetPath() != "" || t.GetAddition() != nil || source.IsZero() {
			continue
		}

		err := r.fleet.ChangeBackupHistory(ctx, uuid, func(h *records.BackupHistory) {
			h.ChangeFolder(t.GetVolume(), func(f *records.FolderHistory) { f.GoBackTo(source) })
		})
		if err != nil { // the next backup may then report a loss
			r.fleet.Log.Warn("restore of a volume not recorded", "volume", t.GetName(), "error", err)
		}
	}
}
