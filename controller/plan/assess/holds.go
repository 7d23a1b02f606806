package assess

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// A hold keeps an archive beside the retention. Holds are derived here, so they bind the pruning before their words are in the notes.

const (
	// The newest manual archives of a guest are held for a while.
	manualArchivesKept  = 3
	manualArchivePeriod = 14 * 24 * time.Hour

	// maxLossHolds limits the archives of a guest that are held for lost files.
	maxLossHolds = 2
	// unexplainedPeriod is how long a hold stays whose reason may have been lost with the records.
	unexplainedPeriod = 30 * 24 * time.Hour
)

// hold has the reasons for which an archive stays.
type hold struct {
	passed, beforeLoss, manual bool
	deletedClaims              bool
}

// mayGiveWay reports whether the hold ends if the next backup would not fit.
func (h hold) mayGiveWay() bool { return h == hold{deletedClaims: true} }

// listedArchive is an archive of a guest, with the list that has it.
type listedArchive struct {
	*homelabv1.Archive
	list records.ArchiveList
}

func (a listedArchive) counts() bool { return slices.Contains(a.list.Archives, a.Archive) }

// archivesOf returns all archives of a guest's VMs once, newest first.
func (st *State) archivesOf(g *Guest) (all []listedArchive) {
	seen := map[string]bool{}
	for _, key := range slices.Sorted(maps.Keys(st.Desired.Archives)) {
		list := st.Desired.Archives[key]
		for _, a := range list.All() {
			mayBelong := (a.GetVmid() == g.VMID || a.GetUuid() == g.UUID) && !st.Desired.Removed[list.Host]
			if mayBelong && !seen[a.GetVolid()] && st.kinshipOf(a, st.lineageOf(g)) != ofStranger {
				seen[a.GetVolid()] = true
				all = append(all, listedArchive{a, list})
			}
		}
	}

	slices.SortStableFunc(all, func(a, b listedArchive) int { return b.GetAt().AsTime().Compare(a.GetAt().AsTime()) })
	return all
}

// wordsOf returns an archive's words, and those that stand for a protection by an earlier release.
func (st *State) wordsOf(a *homelabv1.Archive) []string {
	words := slices.Clone(a.GetWords())
	p, isRecorded := st.Desired.Protected[a.GetVolid()]
	if p.Passed {
		words = append(words, backupjob.Passed)
	}
	if p.LostBy != "" || p.RestoredUUID != "" {
		words = append(words, backupjob.BeforeLoss)
	}
	if a.GetProtected() && (isRecorded || backupjob.IsManualOfRelease(a, st.Desired.JobSalt)) {
		words = append(words, backupjob.Protected)
	}
	return words
}

// holdsOf returns the holds on a guest's archives, by volume id.
func (st *State) holdsOf(g *Guest) map[string]hold {
	if st.holds[g] == nil {
		st.holds[g] = st.findHolds(g)
	}
	return st.holds[g]
}

func (st *State) findHolds(g *Guest) map[string]hold {
	holds := map[string]hold{}
	beforeLoss := slices.Concat(st.ArchivesWithLosses(g), st.archivesWithLostFiles(g))
	ofDeletedClaims := st.findArchiveOfDeletedClaims(g)
	hasRival := st.FindRecentStaleArchive(g) != nil

	hasPassed := false
	manual := map[string]int{}
	hasNewer := map[string]bool{}
	for _, a := range st.archivesOf(g) {
		if !a.counts() {
			continue
		}

		storage := a.list.Storage
		words := st.wordsOf(a.Archive)
		h := hold{deletedClaims: a.GetVolid() == ofDeletedClaims}
		h.passed = !hasPassed && (a.GetVolid() == g.Record.Tests.Good || slices.Contains(words, backupjob.Passed))
		h.beforeLoss = slices.Contains(beforeLoss, a.GetVolid()) ||
			(slices.Contains(words, backupjob.BeforeLoss) && !h.deletedClaims && st.mayHaveUnknownLoss(g, a.Archive)) ||
			(hasRival && !hasNewer[storage] && st.IsPrunedByOthers(storage)) // Proxmox would keep the stale archive in its place
		if backupjob.IsManual(a.Archive, st.Desired.JobSalt) {
			manual[storage]++
			h.manual = manual[storage] <= manualArchivesKept && st.Now.Sub(a.GetAt().AsTime()) < manualArchivePeriod
		}

		hasPassed = hasPassed || h.passed
		hasNewer[storage] = true
		if h != (hold{}) {
			holds[a.GetVolid()] = h
		}
	}
	return holds
}

// ArchivesWithLosses returns the volume id of the newest archive with each volume that a guest has lost, and with its lost VM.
func (st *State) ArchivesWithLosses(g *Guest) (volids []string) {
	for _, v := range st.Losses(g) {
		if volid := v.GetBackup().GetArchive().GetVolid(); volid != "" {
			volids = append(volids, volid)
		}
	}
	return volids
}

// archivesWithLostFiles returns the archives that are held for lost files.
func (st *State) archivesWithLostFiles(g *Guest) (volids []string) {
	for _, loss := range st.FileLossesOf(g) {
		if !loss.GetMayBePruned() && loss.GetHeld().GetVolid() != "" {
			volids = append(volids, loss.GetHeld().GetVolid())
		}
	}
	return volids
}

// mayHaveUnknownLoss reports whether the reason for a written hold may still exist, although it cannot be seen now.
func (st *State) mayHaveUnknownLoss(g *Guest, a *homelabv1.Archive) bool {
	history := st.Desired.BackupHistories[g.UUID]
	isObserved := g.Host != nil && g.Host.Obs != nil && g.VM != nil && whyUnlisted(st, g.Host.Name, g.VMID) == ""
	if !isObserved || (history.HasLosses() && g.System() == nil) {
		return true
	}

	at := a.GetAt().AsTime()
	predatesRecords := history.Since.IsZero() || (at.Before(history.Since) && st.Now.Sub(history.Since) < unexplainedPeriod)
	return predatesRecords && !history.HasAcceptedAfter(at)
}

// IsPrunedByOthers reports whether Proxmox or a Backup Server may prune a storage. They obey only the flag.
func (st *State) IsPrunedByOthers(storage string) bool {
	for _, h := range st.Fleet.SortedHosts {
		s := backupStorage(st, h, storage)
		prunes := func(job *homelabv1.BackupJob) bool {
			return job.GetStorage() == storage && s.retentionOf(job).Limit() > 0
		}
		if s.isBackupServer() || backupjob.ParseRetention(s.GetRetention()).Limit() > 0 || slices.ContainsFunc(h.Seen.Observation.GetBackupJobs(), prunes) {
			return true
		}
	}
	return false
}

// ArchiveChanges returns what the notes and the flags of a guest's archives lack.
func (st *State) ArchiveChanges(g *Guest) (all []*homelabv1.ArchiveChange) {
	for _, a := range st.archivesOf(g) {
		h := st.holdsOf(g)[a.GetVolid()]
		givesWay := h.mayGiveWay() && st.LacksRoomForJob(a.list.Storage)
		c := st.describeWanted(g, a, h, st.IsPrunedByOthers(a.list.Storage) && !givesWay)
		if c.GetTag() != "" || c.GetProtected() != a.GetProtected() || !slices.Equal(c.GetWords(), a.GetWords()) {
			all = append(all, c)
		}
	}
	return all
}

// describeWanted returns the words and the flag that an archive should have. homelab never claims a flag that is set already, and gives up
// its own to a person who has changed the notes.
func (st *State) describeWanted(g *Guest, a listedArchive, h hold, needsFlag bool) *homelabv1.ArchiveChange {
	present := st.wordsOf(a.Archive)
	isEdited := a.GetNotes() != "" && st.originOf(a.Archive, g, jobStorage{list: a.list}) == notProven
	isOwners := a.GetProtected() && (!slices.Contains(present, backupjob.Protected) || isEdited)
	getsFlag := needsFlag && h != (hold{})
	isOurs := getsFlag && !isOwners && !isEdited
	isOfLiveVM := a.GetVmgenid() != "" && a.GetVmgenid() == g.VM.GetVmgenid() // a person has made the old copy the guest again

	c := &homelabv1.ArchiveChange{Archive: AsJudged(a.Archive), Protected: isOwners || getsFlag}
	for word, applies := range map[string]bool{
		backupjob.Passed:     h.passed,
		backupjob.BeforeLoss: h.beforeLoss || h.deletedClaims,
		backupjob.Stale:      slices.Contains(a.list.Stale, a.Archive) || (isMarkedStale(a.Archive) && !isOfLiveVM),
		backupjob.Protected:  isOurs,
	} {
		if applies {
			c.Words = append(c.Words, word)
		}
	}
	slices.Sort(c.Words)

	if backupjob.IsManualOfRelease(a.Archive, st.Desired.JobSalt) {
		c.Tag = string(backupjob.ManualTag(st.Desired.JobSalt))
	}
	return c
}

// AsJudged returns what the host agent compares before it changes or deletes an archive.
func AsJudged(a *homelabv1.Archive) *homelabv1.JudgedArchive {
	return &homelabv1.JudgedArchive{
		Volid: a.GetVolid(), Vmid: a.GetVmid(), Mark: a.GetMark(), Notes: a.GetNotes(), Words: a.GetWords(), Protected: a.GetProtected(),
	}
}

// ExplainArchives returns copies of some volumes in which each archive says why it is kept.
func (st *State) ExplainArchives(volumes []*homelabv1.VolumeStatus) (all []*homelabv1.VolumeStatus) {
	byGuest := map[*Guest][]listedArchive{}
	for _, v := range volumes {
		g := st.Guest(v.GetGuest())
		if g == nil || len(v.GetArchives()) == 0 {
			all = append(all, v)
			continue
		}
		if byGuest[g] == nil {
			byGuest[g] = st.archivesOf(g)
		}

		v = proto.CloneOf(v)
		for _, t := range v.GetArchives() {
			if i := slices.IndexFunc(byGuest[g], func(a listedArchive) bool { return a.GetVolid() == t.GetVolid() }); i >= 0 {
				t.KeptFor = st.whyKept(g, byGuest[g][i])
				t.Manual = backupjob.IsManual(byGuest[g][i].Archive, st.Desired.JobSalt)
			}
		}
		all = append(all, v)
	}
	return all
}

func (st *State) whyKept(g *Guest, a listedArchive) homelabv1.KeptFor {
	h := st.holdsOf(g)[a.GetVolid()]
	isPruned := st.originOf(a.Archive, g, jobStorage{list: a.list}) != notProven || st.IsPrunedByOthers(parse.Storage(a.GetVolid()))
	switch {
	case a.GetProtected() && !slices.Contains(st.wordsOf(a.Archive), backupjob.Protected):
		return homelabv1.KeptFor_KEPT_FOR_OWNER
	case h.beforeLoss, h.deletedClaims:
		return homelabv1.KeptFor_KEPT_FOR_LOSS
	case h.passed:
		return homelabv1.KeptFor_KEPT_FOR_TEST
	case h.manual:
		return homelabv1.KeptFor_KEPT_FOR_MANUAL
	case isPruned:
		return homelabv1.KeptFor_KEPT_FOR_RETENTION
	}
	return homelabv1.KeptFor_KEPT_FOR_OWNER
}
