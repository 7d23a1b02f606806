package oracle

import (
	"fmt"
	"slices"
	"time"
)

const (
	// These limits are those of ManualArchives.
	manualArchiveCount = 3
	manualArchiveLife  = 14 * day
	// noticeTime is how long a deletion may follow the listing that has justified it. The owner's acts count after that time.
	noticeTime = time.Minute
)

// Author is who has had an archive written.
type Author int

// These are the authors of archives.
const (
	Job Author = iota
	BackupCommand
	Move
	Owner
)

// Archive is a backup of a guest's VM.
type Archive struct {
	name, guest  string
	author       Author
	began, ended time.Time
	disk         *Write
	isLive       bool // it had the guest's latest write when it began
	// protected and forgotten are when the owner has protected it, and has deleted it; zero for never.
	protected, forgotten time.Time
}

// Retention is keep-daily and keep-weekly.
type Retention struct{ Days, Weeks int }

// String returns the retention in Proxmox's syntax.
func (r Retention) String() string {
	return fmt.Sprintf("keep-daily=%d,keep-weekly=%d", r.Days, r.Weeks)
}

// needs reports whether the retention keeps an archive for a day or week of which no other archive exists. The archives are
// sorted, oldest first. homelab may choose which archive of a period it keeps.
func (r Retention) needs(candidate *Archive, archives []*Archive) bool {
	rules := []struct {
		count  int
		period func(*Archive) string
	}{
		{r.Days, func(a *Archive) string { return a.began.Format(time.DateOnly) }},
		{r.Weeks, func(a *Archive) string { return fmt.Sprint(a.began.ISOWeek()) }},
	}

	var kept []*Archive
	for _, rule := range rules {
		left := rule.count
		for _, a := range slices.Backward(archives) {
			sharesPeriod := func(other *Archive) bool { return other != a && rule.period(other) == rule.period(a) }
			counts := a.author != Owner && !isNoticed(a.protected)
			if left == 0 || !counts || slices.Contains(kept, a) || slices.ContainsFunc(kept, sharesPeriod) {
				continue
			}
			if a == candidate {
				return !slices.ContainsFunc(archives, sharesPeriod)
			}

			kept = append(kept, a)
			left--
		}
	}
	return false
}

// RequestRetention says that the user has asked for another retention, which may be in effect from now on.
func (o *Oracle) RequestRetention(name string, r Retention) {
	g := o.guests[name]
	g.retentions = append(g.retentions, r)
}

// ConfirmRetention says that the retention which was asked for last is in effect.
func (o *Oracle) ConfirmRetention(name string) {
	g := o.guests[name]
	g.retentions = g.retentions[len(g.retentions)-1:]
}

// BeginArchive says that the backup of a guest's VM with that disk begins.
func (o *Oracle) BeginArchive(name, guest string, disk *Write, author Author) *Archive {
	g := o.guests[guest]
	isLive := disk != nil && disk.Includes(g.required()) && g.latest.Includes(disk) // a restored VM that has not run yet has an earlier write
	return &Archive{name: name, guest: guest, author: author, began: time.Now(), disk: disk, isLive: isLive}
}

// FinishArchive says that an archive is complete.
func (o *Oracle) FinishArchive(a *Archive) {
	a.ended = time.Now()
	o.archives = append(o.archives, a)
	slices.SortStableFunc(o.archives, func(a, b *Archive) int { return a.began.Compare(b.began) })
}

// Protect says that the owner has protected an archive.
func (a *Archive) Protect() {
	if a.protected.IsZero() {
		a.protected = time.Now()
	}
}

func isNoticed(act time.Time) bool { return !act.IsZero() && time.Since(act) > noticeTime }

// ForgetArchive says that the owner has deleted an archive.
func (o *Oracle) ForgetArchive(a *Archive) {
	a.forgotten = time.Now()
	g := o.guests[a.guest]
	g.atLoss = slices.DeleteFunc(g.atLoss, func(other *Archive) bool { return other == a })
}

// DeleteArchive judges homelab's deletion of an archive.
func (o *Oracle) DeleteArchive(a *Archive) {
	g := o.guests[a.guest]
	live := slices.DeleteFunc(slices.Clone(o.archives), func(a *Archive) bool { return a.guest != g.name || !a.isLive || isNoticed(a.forgotten) })
	someRetentionAllows := slices.ContainsFunc(g.retentions, func(r Retention) bool { return !r.needs(a, live) })
	hasTwin := slices.ContainsFunc(live, func(other *Archive) bool { return other != a && other.disk == a.disk }) // of a VM that was off

	switch {
	case a.author == Owner:
		o.reportf(KeptArchive, "%s is deleted, which the owner has made", a.name)
	case !a.protected.IsZero():
		o.reportf(KeptArchive, "%s is deleted, which the owner has protected", a.name)
	case a.author == BackupCommand && time.Since(a.began) < manualArchiveLife && o.countNewerManual(a) < manualArchiveCount:
		o.reportf(KeptArchive, "%s of backup create is deleted within 14 days", a.name)
	case len(live) > 0 && a == live[len(live)-1] && !hasTwin:
		o.reportf(KeptArchive, "%s is deleted, which is the newest archive of %s", a.name, g.name)
	case slices.Equal(o.archivesWithWipedFiles(g), []*Archive{a}):
		o.reportf(WipedFiles, "%s is deleted, which is the last archive with the files of %s", a.name, g.name)
	case !someRetentionAllows:
		o.reportf(KeptArchive, "%s is deleted, which %v keeps", a.name, g.retentions)
	}
	o.archives = slices.DeleteFunc(o.archives, func(other *Archive) bool { return other == a })
}

// countNewerManual counts the later archives of a guest that homelab has written on request, which includes those of moves.
func (o *Oracle) countNewerManual(a *Archive) (count int) {
	for _, other := range o.archives {
		if other.guest == a.guest && other.began.After(a.began) && (other.author == BackupCommand || other.author == Move) {
			count++
		}
	}
	return count
}

func (o *Oracle) liveArchives(g *guest) []*Archive {
	return slices.DeleteFunc(slices.Clone(o.archives), func(a *Archive) bool { return a.guest != g.name || !a.isLive || !a.forgotten.IsZero() })
}

// FindNewestArchive returns the name of the newest archive of a guest's real line of writes, or "".
func (o *Oracle) FindNewestArchive(name string) string {
	live := o.liveArchives(o.guests[name])
	if len(live) == 0 {
		return ""
	}
	return live[len(live)-1].name
}

// PassDoctor judges a doctor that has passed.
func (o *Oracle) PassDoctor() {
	for _, g := range o.sortedGuests() {
		isRecent := func(a *Archive) bool { return time.Since(a.ended) <= BackedUpWithin }
		isNew := time.Since(g.since) <= BackedUpWithin
		if g.latest != nil && !isNew && !slices.ContainsFunc(o.liveArchives(g), isRecent) {
			o.reportf(GreenDoctor, "doctor passes, and %s has no archive of the last three days", g.name)
		}
		if o.showsWipe(g) {
			o.reportf(WipedFiles, "doctor passes, and %s has lost its files", g.name)
		}
	}
}

// FindRestorableFile returns a file that a guest's disk lacks, and the name of an archive of that disk which has it, or "". Of several
// archives, it takes the oldest, which is the hardest to find.
func (o *Oracle) FindRestorableFile(name string) (file int, archive string) {
	g := o.guests[name]
	for _, a := range o.liveArchives(g) {
		missing := slices.IndexFunc(a.disk.Files, func(file int) bool { return !g.latest.HasFile(file) })
		if missing >= 0 && g.latest.Includes(a.disk) {
			return a.disk.Files[missing], a.name
		}
	}
	return 0, ""
}

// FinishFileRestore judges a guest's disk after the user has restored a file that FindRestorableFile has named.
func (o *Oracle) FinishFileRestore(name string, file int) {
	g := o.guests[name]
	isKept := slices.ContainsFunc(o.liveArchives(g), func(a *Archive) bool { return a.disk.HasFile(file) })
	if isKept && !g.latest.HasFile(file) {
		o.reportf(FileReturns, "file %d of %s is in an archive, and does not come back", file, name)
	}
}
