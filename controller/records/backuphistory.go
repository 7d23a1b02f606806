package records

import (
	"maps"
	"slices"
	"time"
)

// BackupHistory is what the controller has seen of one VM and of its backups. Most of it can be derived again from the storage.
type BackupHistory struct {
	// Since is when the record began. Holds on earlier archives may have reasons that it does not know.
	Since      time.Time  `json:"since"`
	Generation Generation `json:"generation,omitzero"`
	// Retention is the last one that homelab's job had for the VM. It outlives the job's host.
	Retention string `json:"retention,omitempty"`
	// RestoredFrom is the start of the backup from which homelab has last restored the VM.
	RestoredFrom time.Time `json:"restoredFrom,omitzero"`

	// Counted has the start of each existing backup that needs no further counting, in Unix time.
	Counted []int64 `json:"counted,omitempty"`
	// SetAside is what restores had set aside at the last of those backups.
	SetAside Totals `json:"setAside,omitzero"`
	// Folders are the volumes, by their path in the guest.
	Folders map[string]FolderHistory `json:"folders,omitempty"`
}

// Generation is a VM's vmgenid.
type Generation struct {
	// ID is empty between the restore of a lost VM and its first observation.
	ID string `json:"id"`
	// Seen is when the controller first saw that value or began the restore that made it, and Previous is that time for the value before.
	Seen     time.Time `json:"seen"`
	Previous time.Time `json:"previous,omitzero"`
}

// WithID returns the generation after an observation.
func (g Generation) WithID(id string, now time.Time) Generation {
	if id == "" { // the VM has none, so a later value begins when it is seen
		return Generation{}
	}
	if id == g.ID || (g.ID == "" && !g.Seen.IsZero()) {
		g.ID = id
		return g
	}
	return Generation{ID: id, Seen: now, Previous: g.Seen}
}

// AfterRestore returns the generation after homelab has restored a lost VM. No backup of another copy since began belongs to the guest.
func (g Generation) AfterRestore(began time.Time) Generation {
	if wasObserved := g.Seen.After(began); wasObserved {
		return Generation{ID: g.ID, Seen: began, Previous: g.Previous}
	}
	return Generation{Seen: began, Previous: g.Seen}
}

// AddBackup adds the totals of a backup. A drop that a restore explains by what it has set aside is no loss.
func (h *BackupHistory) AddBackup(at time.Time, folders map[string]Totals, setAside Totals) {
	isNewest := len(h.Counted) == 0 || at.Unix() > slices.Max(h.Counted)
	h.Counted = append(h.Counted, at.Unix())
	if len(folders) == 0 || !isNewest {
		return
	}

	replaced := Totals{Files: max(setAside.Files-h.SetAside.Files, 0), Bytes: max(setAside.Bytes-h.SetAside.Bytes, 0)}
	h.SetAside = setAside
	for path, totals := range folders {
		h.ChangeFolder(path, func(f *FolderHistory) { f.add(Count{At: at.Unix(), Totals: totals}, replaced) })
	}
}

// ChangeFolder changes the history of one volume.
func (h *BackupHistory) ChangeFolder(path string, change func(*FolderHistory)) {
	if h.Folders == nil {
		h.Folders = map[string]FolderHistory{}
	}
	f := h.Folders[path]
	change(&f)
	h.Folders[path] = f
}

// KeepOnly forgets the backups whose start is not listed, and the folders that no backup has.
func (h *BackupHistory) KeepOnly(starts []int64) {
	h.Counted = slices.DeleteFunc(h.Counted, func(at int64) bool { return !slices.Contains(starts, at) })
	for path := range h.Folders {
		h.ChangeFolder(path, func(f *FolderHistory) {
			f.Counts = slices.DeleteFunc(f.Counts, func(c Count) bool { return !slices.Contains(starts, c.At) })
			f.Losses = slices.DeleteFunc(f.Losses, func(l FileLoss) bool { return len(f.Counts) == 0 || f.Counts[0].At >= l.At })
		})
	}
	maps.DeleteFunc(h.Folders, func(_ string, f FolderHistory) bool { return len(f.Counts) == 0 && f.Accepted == nil })
}

// HasAcceptedAfter reports whether a person has accepted a loss after a time.
func (h *BackupHistory) HasAcceptedAfter(t time.Time) bool {
	for _, f := range h.Folders {
		if f.AcceptedAt > t.Unix() {
			return true
		}
	}
	return false
}

// HasLosses reports whether any volume has an open loss.
func (h *BackupHistory) HasLosses() bool {
	for _, f := range h.Folders {
		if len(f.Losses) > 0 {
			return true
		}
	}
	return false
}
