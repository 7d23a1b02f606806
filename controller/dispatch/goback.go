package dispatch

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// recordGoingBack keeps the restore of a whole volume from counting as a loss of the files that came after its backup.
func (r *run) recordGoingBack(ctx context.Context, swap *homelabv1.Step, uuid string) {
	if swap.GetAction() != homelabv1.Action_ACTION_SWAP_FILES || swap.GetFiles().GetUndo() {
		return
	}

	for _, s := range r.steps {
		if s.GetAction() != homelabv1.Action_ACTION_COPY_FILES || s.GetGuest() != swap.GetGuest() {
			continue
		}

		source := r.state.FindArchiveTime(s.GetFiles().GetArchive())
		err := r.fleet.ChangeBackupHistory(ctx, uuid, func(h *records.BackupHistory) {
			for _, t := range s.GetFiles().GetTargets() {
				isSwapped := slices.ContainsFunc(swap.GetFiles().GetTargets(), func(other *homelabv1.RestoreTarget) bool { return other.GetName() == t.GetName() })
				if isSwapped && t.GetPath() == "" && !source.IsZero() {
					h.ChangeFolder(t.GetVolume(), func(f *records.FolderHistory) { f.GoBackTo(source) })
				}
			}
		})
		if err != nil { // the next backup may then report a loss
			r.fleet.Log.Warn("restore of a volume not recorded", "guest", swap.GetGuest(), "error", err)
		}
	}
}
