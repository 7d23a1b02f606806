package decide

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// A folder gets each missing file from the newest backup that has it, or from an indexed one with the same version. An archive without
// an index must be read in full, so one command reads only one of those.

// additionSuffix ends the name of an entry in .hl-restore that has only added files.
const additionSuffix = "-added"

func isAddition(restore *homelabv1.SetAsideFiles) bool {
	return strings.HasSuffix(restore.GetEntry(), additionSuffix)
}

// addition is a folder that gets its missing files.
type addition struct {
	*assess.FileTarget
	folder assess.ComparedFolder
	entry  string
	// read has the indexes of the backups that give files. searched is a backup without a list that takes their place, or -1.
	read     []int32
	searched int
}

func (a *addition) archive(backup int32) assess.VolumeArchive { return a.folder.Archives[backup] }

func (a *addition) hasWork() bool { return len(a.read) > 0 || a.searched >= 0 }

// sourceOf returns the backup that gives some missing files, or -1.
func (a *addition) sourceOf(missing *homelabv1.MissingFiles) int32 {
	if i := slices.IndexFunc(a.read, func(backup int32) bool { return slices.Contains(missing.GetBackups(), backup) }); i >= 0 {
		return a.read[i]
	}
	return -1
}

// missingIn sums up the files that a backup gives, or with -1 those that none gives.
func (a *addition) missingIn(backup int32) *homelabv1.MissingFiles {
	sum := &homelabv1.MissingFiles{}
	for _, missing := range a.folder.GetMissing() {
		if a.sourceOf(missing) == backup {
			sum.Backups = append(sum.Backups, missing.GetBackups()[0])
			sum.Files += missing.GetFiles()
			sum.Bytes += missing.GetBytes()
			sum.Examples = append(sum.Examples, missing.GetExamples()...)
		}
	}
	return sum
}

// newestListed returns the comparison with the newest backup that has a list, or nil.
func (a *addition) newestListed() *homelabv1.ComparedBackup {
	if i := slices.IndexFunc(a.folder.GetBackups(), (*homelabv1.ComparedBackup).GetListed); i >= 0 {
		return a.folder.GetBackups()[i]
	}
	return nil
}

// prepareAdditions chooses the backups for the folders that get their missing files. others are the command's other targets.
func prepareAdditions(p *planner, req *assess.FilesRequest, targets []*assess.FileTarget, others []fileWork) (all []*addition, _ blocker.Reason) {
	for i, t := range targets {
		a := &addition{FileTarget: t, folder: req.Folders[t.Name], entry: fmt.Sprintf("%s-%d%s", req.ID, i+1, additionSuffix), searched: -1}
		if reason := checkAddition(p, req, a); reason.Blocks() {
			return nil, reason
		}
		all = append(all, a)
	}

	reads := archiveReads{req: req}
	for _, w := range others {
		reads.take(w.Guest, w.archive)
	}
	reads.takeMostMissing(all)
	for _, a := range all {
		reads.assign(a)
	}

	if len(others) > 0 || slices.ContainsFunc(all, (*addition).hasWork) {
		return all, blocker.Reason{}
	}
	for _, a := range all {
		if text := words.WhyAddingIsNotEnough(a.Name, a.newestListed(), a.archive(0).Volid()); text.Exists() {
			reason := blocker.RefusedWith(text)
			reason.Cause = homelabv1.Cause_CAUSE_NOTHING_MISSING
			return nil, reason
		}
	}
	return all, blocker.Reason{}
}

// checkAddition refuses a folder without a usable backup, and one with a database.
func checkAddition(p *planner, req *assess.FilesRequest, a *addition) blocker.Reason {
	if reason := selectArchives(p, req, a.FileTarget); reason.Blocks() {
		return reason
	}
	if len(a.folder.Archives) == 0 {
		return explainNoArchive(a.FileTarget)
	}
	if text := words.WhyDatabaseForbidsAdding(a.Name, a.folder.FolderComparison, a.archive(0).Volid()); text.Exists() {
		return blocker.RefusedWith(text)
	}
	return blocker.Reason{}
}

// archiveReads decides which archives one command may read.
type archiveReads struct {
	req *assess.FilesRequest
	// inFull has the volume ids of those without an index.
	inFull []string
}

func (r *archiveReads) isFast(g *assess.Guest, b assess.VolumeArchive) bool {
	return slices.Contains(r.req.Indexed, b.Volid()) || isOnBackupServer(g, b)
}

func (r *archiveReads) mayRead(g *assess.Guest, b assess.VolumeArchive) bool {
	return r.isFast(g, b) || slices.Contains(r.inFull, b.Volid())
}

func (r *archiveReads) take(g *assess.Guest, b assess.VolumeArchive) {
	if !r.mayRead(g, b) {
		r.inFull = append(r.inFull, b.Volid())
	}
}

// findFast returns the newest backup with an index that has some missing files, or -1.
func (r *archiveReads) findFast(a *addition, missing *homelabv1.MissingFiles) int32 {
	if i := slices.IndexFunc(missing.GetBackups(), func(backup int32) bool { return r.isFast(a.Guest, a.archive(backup)) }); i >= 0 {
		return missing.GetBackups()[i]
	}
	return -1
}

// takeMostMissing takes the archive without an index that has most of the bytes which no indexed one has, unless one is taken already.
func (r *archiveReads) takeMostMissing(all []*addition) {
	type offer struct {
		archive      assess.VolumeArchive
		bytes, files int64
	}
	var offers []offer
	for _, a := range all {
		for _, missing := range a.folder.GetMissing() {
			if r.findFast(a, missing) >= 0 {
				continue
			}
			for _, backup := range missing.GetBackups() {
				i := slices.IndexFunc(offers, func(o offer) bool { return o.archive.Volid() == a.archive(backup).Volid() })
				if i < 0 {
					i = len(offers)
					offers = append(offers, offer{archive: a.archive(backup)})
				}
				offers[i].bytes += missing.GetBytes()
				offers[i].files += missing.GetFiles()
			}
		}
	}
	if len(offers) == 0 || len(r.inFull) > 0 {
		return
	}

	best := slices.MaxFunc(offers, func(a, b offer) int {
		return cmp.Or(cmp.Compare(a.bytes, b.bytes), cmp.Compare(a.files, b.files), a.archive.At().Compare(b.archive.At()))
	})
	r.inFull = append(r.inFull, best.archive.Volid())
}

// assign gives a folder its backups, the indexed ones first. If the lists show nothing missing, the newest backup without a list is searched.
func (r *archiveReads) assign(a *addition) {
	var fast, slow []int32
	for _, missing := range a.folder.GetMissing() {
		if backup := r.findFast(a, missing); backup >= 0 {
			fast = append(fast, backup)
		} else if i := slices.IndexFunc(missing.GetBackups(), func(backup int32) bool { return r.mayRead(a.Guest, a.archive(backup)) }); i >= 0 {
			slow = append(slow, missing.GetBackups()[i])
		}
	}
	slices.Sort(fast)
	slices.Sort(slow)
	a.read = slices.Compact(slices.Concat(fast, slow))

	unlisted := slices.IndexFunc(a.folder.GetBackups(), func(b *homelabv1.ComparedBackup) bool { return !b.GetListed() })
	if len(a.folder.GetMissing()) > 0 || unlisted < 0 {
		return
	}
	if b := a.folder.Archives[unlisted]; (len(r.inFull) == 0 || r.mayRead(a.Guest, b)) && !checkArchiveReadable(a.Guest, b).Blocks() {
		r.take(a.Guest, b)
		a.searched = unlisted
	}
}

// listCopies returns the work for each backup that the folder needs.
func (a *addition) listCopies(req *assess.FilesRequest) (all []fileWork) {
	if a.searched >= 0 {
		addition := &homelabv1.FileAddition{}
		if a.searched > 0 {
			addition.Newest = a.folder.GetBackups()[0]
		}
		all = append(all, fileWork{FileTarget: a.FileTarget, archive: a.folder.Archives[a.searched], addition: addition})
	}
	for i, backup := range a.read {
		addition := &homelabv1.FileAddition{Compared: assess.DescribeSaved(a.folder.Archives), Read: a.read[:i+1]}
		all = append(all, fileWork{FileTarget: a.FileTarget, archive: a.archive(backup), addition: addition, missing: a.missingIn(backup)})
	}

	for i, w := range all {
		all[i].entry = a.entry
		all[i].archive.Indexed = slices.Contains(req.Indexed, w.archive.Volid())
	}
	return all
}

// describeMissing returns the number, the size and some names of missing files.
func describeMissing(missing *homelabv1.MissingFiles) string {
	const maxNames = 3
	names := missing.GetExamples()[:min(len(missing.GetExamples()), maxNames)]
	return fmt.Sprintf("%s (%s, such as %s)", human.Files(missing.GetFiles()), human.Size(missing.GetBytes()), human.Enumerate(names))
}

// noteAddition says what the restore of a folder leaves out, and how the folder goes back in time.
func noteAddition(p *planner, req *assess.FilesRequest, a *addition) {
	deferred := a.missingIn(-1)
	text := a.Name + " gets only its missing files, and does not go back in time"
	if !a.hasWork() && len(deferred.GetBackups()) == 0 {
		text = fmt.Sprintf("%s lacks no file that the lists of its backups since %s have", a.Name, p.FormatTime(a.folder.Archives[len(a.folder.Archives)-1].At()))
	}
	if newest := a.newestListed(); newest.GetChangedFiles() > 0 {
		text += "; " + words.ChangedFiles(newest)
	}
	p.note(a.Guest, blocker.Info(text).With(words.GoBackFix(a.Name, a.archive(0).Volid())))

	if backups := slices.Compact(slices.Sorted(slices.Values(deferred.GetBackups()))); len(backups) > 0 {
		var archives []assess.VolumeArchive
		for _, backup := range backups {
			archives = append(archives, a.archive(backup))
		}
		text := fmt.Sprintf("%s will still lack %s, because one command reads only one backup without an index; not read: the backup of %s",
			a.Name, describeMissing(deferred), listArchiveTimes(p, archives))
		p.note(a.Guest, blocker.Warning(text).With(remediation.RestoreFiles.To("to read the next one afterwards", req.Targets...)))
	}

	var unlisted []assess.VolumeArchive
	for i, b := range a.folder.GetBackups() {
		if !b.GetListed() && i != a.searched {
			unlisted = append(unlisted, a.folder.Archives[i])
		}
	}
	if len(unlisted) > 0 {
		p.note(a.Guest, blocker.Warning("not searched for missing files, because it has no list of files: the backup of "+listArchiveTimes(p, unlisted)).With(
			remediation.RestoreFiles.To("to get a deleted file or folder from such a backup", path.Join(a.Name, "NAME"), "--from", path.Base(unlisted[0].Volid()))))
	}
	if len(a.Failed) > 0 {
		p.note(a.Guest, explainFailedArchives(p, a.FileTarget, a.Failed))
	}
	if a.Doubt != "" {
		p.note(a.Guest, blocker.Warning("there may be more backups of "+a.Name+": "+a.Doubt))
	}
}

// noteGoingBack says that a target goes back in time, what that sets aside, and how only the missing files come back.
func noteGoingBack(p *planner, req *assess.FilesRequest, w fileWork) {
	folder := req.Folders[w.Name]
	text := w.Name + " goes back in time, to " + p.FormatTime(w.archive.At())
	i := slices.IndexFunc(folder.Archives, func(b assess.VolumeArchive) bool { return b.Saved == w.archive.Saved })
	if i >= 0 && folder.GetIsFolder() {
		text += "; newer than that, and set aside: " + human.Files(folder.GetBackups()[i].GetNewerFiles())
	}

	name := strings.TrimSuffix(w.Name, "/")
	if w.Path != "" && !folder.GetIsFolder() {
		name = path.Dir(name)
	}

	note := blocker.Info(text)
	if t, reason := p.FindFileTarget(name + "/"); !reason.Blocks() && !checkNoK3sState(t).Blocks() {
		note = note.With(remediation.RestoreFiles.To("to add only the files that the folder lacks", name+"/"))
	}
	p.note(w.Guest, note)
}

// checkCompared skips a target of which it is unknown whether it is a folder.
func checkCompared(req *assess.FilesRequest, targets []*assess.FileTarget) blocker.Reason {
	for _, t := range xslices.Filter(targets, req.MayAdd) {
		if failure := req.Folders[t.Name].Failure; failure != "" {
			return blocker.Skipped("it is unknown what " + t.Name + " has now: " + failure).With(remediation.Why.To("to check the guest", t.Guest.Name))
		}
	}
	return blocker.Reason{}
}
