package records

import (
	"slices"
	"time"
)

// Totals says how much a volume has. Bytes count too, because thumbnails outnumber photos.
type Totals struct {
	Files int64 `json:"files"`
	Bytes int64 `json:"bytes"`
}

const (
	// minLostFiles and minLostBytes keep a small volume quiet when its application removes a few files.
	minLostFiles = 20
	minLostBytes = 1 << 30
	// acceptanceEnds is how long a volume must have had twice its accepted totals before its own totals count again.
	acceptanceEnds = 30 * 24 * time.Hour
)

// IsLoss reports whether a volume has lost all its files, or more than half of its files or of its bytes.
func IsLoss(had, left Totals) bool {
	files := had.Files - left.Files
	bytes := had.Bytes - left.Bytes
	return (files > left.Files && (left.Files == 0 || files >= minLostFiles)) || (bytes > left.Bytes && bytes >= minLostBytes)
}

// Reaches reports whether the totals are at least nine tenths of both of the others.
func (t Totals) Reaches(other Totals) bool {
	return t.Files*10 >= other.Files*9 && t.Bytes*10 >= other.Bytes*9
}

// Count is the totals of a volume in the backup that began at a Unix time.
type Count struct {
	At int64 `json:"at"`
	Totals
}

// FileLoss begins with the backup that has noticed it, and lasts until a backup reaches Had or a person accepts the loss.
type FileLoss struct {
	Count
	Had Totals `json:"had"`
}

// FolderHistory has the totals of a volume in the backups that exist.
type FolderHistory struct {
	// Counts and Losses are sorted oldest first.
	Counts []Count    `json:"counts,omitempty"`
	Losses []FileLoss `json:"losses,omitempty"`
	// Accepted limits the totals with which a backup is compared. AmpleSince is the first of the latest backups with twice as much.
	Accepted   *Totals `json:"accepted,omitempty"`
	AmpleSince int64   `json:"ampleSince,omitempty"`
	// AcceptedAt is the newest backup at the last acceptance. Only earlier backups have the files that were given up.
	AcceptedAt int64 `json:"acceptedAt,omitempty"`
}

// add compares a new backup with those since the last open loss. replaced is what restores have set aside since the backup before.
func (f *FolderHistory) add(c Count, replaced Totals) {
	withReplaced := Totals{Files: c.Files + replaced.Files, Bytes: c.Bytes + replaced.Bytes}
	f.Counts = slices.DeleteFunc(f.Counts, func(earlier Count) bool {
		return earlier.At >= f.windowStart() && IsLoss(earlier.Totals, c.Totals) && !IsLoss(earlier.Totals, withReplaced)
	})
	f.Losses = slices.DeleteFunc(f.Losses, func(l FileLoss) bool { return c.Reaches(l.Had) })

	var had Totals
	for _, earlier := range f.Counts {
		if earlier.At >= f.windowStart() {
			had = Totals{Files: max(had.Files, earlier.Files), Bytes: max(had.Bytes, earlier.Bytes)}
		}
	}
	if IsLoss(had, c.Totals) && (f.Accepted == nil || IsLoss(*f.Accepted, c.Totals)) {
		f.Losses = append(f.Losses, FileLoss{Count: c, Had: had})
	}

	f.Counts = append(f.Counts, c)
	f.ageAcceptance(c)
}

// windowStart keeps an open loss from being found again.
func (f *FolderHistory) windowStart() int64 {
	if len(f.Losses) == 0 {
		return 0
	}
	return f.Losses[len(f.Losses)-1].At
}

func (f *FolderHistory) ageAcceptance(c Count) {
	switch {
	case f.Accepted == nil || !IsLoss(c.Totals, *f.Accepted):
		f.AmpleSince = 0
	case f.AmpleSince == 0:
		f.AmpleSince = c.At
	case time.Duration(c.At-f.AmpleSince)*time.Second >= acceptanceEnds:
		f.Accepted = nil
		f.AmpleSince = 0
	}
}

// Accept makes the totals of the last loss the normal state.
func (f *FolderHistory) Accept() {
	if len(f.Losses) == 0 {
		return
	}

	last := f.Losses[len(f.Losses)-1]
	counts := slices.DeleteFunc(f.Counts, func(c Count) bool { return c.At < last.At })
	*f = FolderHistory{Counts: counts, Accepted: &last.Totals, AcceptedAt: last.At}
}

// GoBackTo forgets the backups after the one to which a restore has taken the whole volume back.
func (f *FolderHistory) GoBackTo(at time.Time) {
	f.Counts = slices.DeleteFunc(f.Counts, func(c Count) bool { return c.At > at.Unix() && c.At >= f.windowStart() })
}

// FindHeld returns the backup to hold for a loss: the newest one that reaches what the volume had, or else the one with most bytes.
func (f *FolderHistory) FindHeld(l FileLoss, exists func(at int64) bool) (held Count, ok bool) {
	for _, c := range f.Counts {
		isBetter := !ok || c.Reaches(l.Had) || (!held.Reaches(l.Had) && c.Bytes >= held.Bytes)
		if c.At < l.At && exists(c.At) && IsLoss(c.Totals, l.Totals) && isBetter {
			held = c
			ok = true
		}
	}
	return held, ok
}
