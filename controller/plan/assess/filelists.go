package assess

import (
	"maps"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// SavedPath is a path in a guest, at the time of a backup.
type SavedPath struct{ Volid, Path string }

// Has reports whether the backup's file list has the target.
func (b VolumeArchive) Has() bool { return b.Listed.GetExists() == homelabv1.Truth_TRUTH_YES }

// Lacks reports whether the backup's file list is complete, and does not have the target.
func (b VolumeArchive) Lacks() bool { return b.Listed.GetExists() == homelabv1.Truth_TRUTH_NO }

// AddUnprovenArchives adds the guest's other archives that have the target's disk. They may have the volume although no record says
// so, for example after the records were lost.
func (st *State) AddUnprovenArchives(t *FileTarget) {
	slot := t.Guest.allMounts().slotOf(t.Volume)
	folder := folderBelow(t.Mount, t.Volume)

	for _, key := range slices.Sorted(maps.Keys(st.Desired.Archives)) {
		list := st.Desired.Archives[key]
		for _, a := range list.Archives {
			_, hasDisk := a.GetDisks()[slot]
			isKnown := slices.ContainsFunc(t.Archives, func(b VolumeArchive) bool { return b.Volid() == a.GetVolid() })
			if hasDisk && !isKnown && st.kinshipOf(a, st.lineageOf(t.Guest)) != ofStranger {
				t.Archives = append(t.Archives, VolumeArchive{VolumeBackup: describeArchive(st, a, list, t.Guest.Want.Host), Slot: slot, Folder: folder, Unproven: true})
			}
		}
	}
	slices.SortStableFunc(t.Archives, func(a, b VolumeArchive) int { return b.At().Compare(a.At()) })
}
