package decide

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// sameNight is how far apart the backups of several targets may be. A job backs up one VM after the other.
const sameNight = 8 * time.Hour

// chooseFileBackups gives each target a backup: the newest that the request allows, and for which all targets have one from that night.
func chooseFileBackups(p *planner, req *assess.FilesRequest, targets []*assess.FileTarget) ([]fileWork, blocker.Reason) {
	var candidates []assess.FileBackup
	for _, t := range targets {
		if reason := selectBackups(p, req, t); reason.Blocks() {
			return nil, reason
		}
		if reason := checkHasBackups(p, req, t); reason.Blocks() {
			return nil, reason
		}
		candidates = append(candidates, slices.DeleteFunc(slices.Clone(t.Backups), func(b assess.FileBackup) bool { return !isRequested(req, b) })...)
	}
	slices.SortStableFunc(candidates, func(a, b assess.FileBackup) int { return b.At().Compare(a.At()) })

	var choices [][]fileWork
	for _, anchor := range candidates {
		var work []fileWork
		for i, t := range targets {
			distance := func(b assess.FileBackup) time.Duration { return b.At().Sub(anchor.At()).Abs() }
			nearest := slices.MinFunc(t.Backups, func(a, b assess.FileBackup) int { return cmp.Compare(distance(a), distance(b)) })
			if distance(nearest) <= sameNight {
				work = append(work, fileWork{t, nearest, fmt.Sprintf("%s-%d", req.ID, i+1)})
			}
		}
		if len(work) == len(targets) {
			choices = append(choices, work)
		}
	}
	if len(choices) > 0 {
		return preferIndexed(req, choices), blocker.Reason{}
	}

	text := "no backup matches --from"
	if len(candidates) > 0 {
		text = "the targets have no backups from the same night; restore them one by one"
	}
	for _, t := range targets {
		text += "\n" + t.Name + " has backups from " + listBackupTimes(p, t.Backups)
	}
	return nil, blocker.Refused(text).With(remediation.ListBackups.To("to see the backups", targets[0].Name))
}

func isRequested(req *assess.FilesRequest, b assess.FileBackup) bool {
	if len(req.Copied) > 0 {
		return slices.Contains(req.Copied, b.Volid())
	}
	isPath := path.IsAbs(req.Archive) && path.Base(req.Archive) == path.Base(b.Volid())
	isNamed := isPath || slices.Contains([]string{"", b.Volid(), path.Base(b.Volid())}, req.Archive)
	return isNamed && !b.At().Before(req.Since) && (req.Before.IsZero() || b.At().Before(req.Before))
}

func hasFrom(req *assess.FilesRequest) bool { return req.Archive != "" || !req.Before.IsZero() }

// checkHasBackups refuses a target without a backup. If a claim was installed again, its newest backup may be of an empty volume, so a
// person must choose.
func checkHasBackups(p *planner, req *assess.FilesRequest, t *assess.FileTarget) blocker.Reason {
	ofDeleted := slices.DeleteFunc(slices.Clone(t.Backups), func(b assess.FileBackup) bool { return !b.OfDeleted })
	ofPresent := slices.DeleteFunc(slices.Clone(t.Backups), func(b assess.FileBackup) bool { return b.OfDeleted })
	from := func(purpose string, b assess.FileBackup) remediation.Fix {
		return remediation.RestoreFiles.To(purpose, slices.Concat(req.Targets, []string{"--from", path.Base(b.Volid())})...)
	}

	switch {
	case len(t.Backups) == 0:
		return blocker.Refused(human.Join(": ", "no backup is known to have "+t.Name, t.Doubt)).With(remediation.ListBackups.To("to see the backups of all volumes"))
	case len(ofDeleted) > 0 && len(ofPresent) > 0 && !hasFrom(req) && len(req.Copied) == 0:
		return blocker.Refused(fmt.Sprintf("the claim %s was deleted and created again, so choose a backup\nthe deleted claim has backups from %s\nthe new claim, which may be empty, has backups from %s",
			t.Claim, listBackupTimes(p, ofDeleted), listBackupTimes(p, ofPresent))).With(from("for the deleted claim", ofDeleted[0]), from("for the new claim", ofPresent[0]))
	}
	return blocker.Reason{}
}

func listBackupTimes(p *planner, backups []assess.FileBackup) string {
	const most = 6
	var times []string
	for _, b := range backups {
		times = append(times, p.FormatTime(b.At()))
	}
	return human.Abbreviate(times, most)
}

// noteOtherBackups says why each backup was chosen, and whether a newer one may exist.
func noteOtherBackups(p *planner, req *assess.FilesRequest, work []fileWork) {
	for _, w := range work {
		if w.Doubt != "" && !hasFrom(req) {
			p.note(w.Guest, blocker.Warning("there may be a newer backup of "+w.Name+": "+w.Doubt))
		}
		if hasFrom(req) {
			warnOfMissingTarget(p, w)
		} else {
			noteVersion(p, w)
		}
	}
}

// prepareCopies returns a decision for each archive that a guest needs. They run one after the other.
func prepareCopies(p *planner, req *assess.FilesRequest, all []fileWork) (copies []Decision, _ blocker.Reason) {
	var taken []int32
	for _, work := range groupWork(all, func(w fileWork) string { return w.Guest.Name + " " + w.backup.Volid() }) {
		g := work[0].Guest
		b := work[0].backup
		files, names := describeWork(work)
		files.Storage = req.Storage
		source, obstacle := prepareUnpacking(p, g, b, files, taken)
		if obstacle.Blocks() && len(req.Copied) == 0 {
			return nil, obstacle
		}

		what := "the backup"
		if b.OfDeleted {
			what = "the deleted claim's backup"
		}
		taken = append(taken, files.GetSpareVmid())
		reason := names + " from " + what + " of " + source
		copies = append(copies, Decision{Guest: g, Kind: CopyFiles, Cause: Requested, Reason: reason, Details: Details{Files: files}})
	}
	return copies, blocker.Reason{}
}

// prepareUnpacking gives files its archive, its spare VMID, and its storage unless it has one. It returns the backup's time and the space
// that it needs in words, and why it cannot be unpacked now.
func prepareUnpacking(p *planner, g *assess.Guest, b assess.FileBackup, files *homelabv1.FileRestore, taken []int32) (string, blocker.Reason) {
	files.Archive = b.Volid()
	files.Storage = cmp.Or(files.GetStorage(), assess.DiskAt(g.VM.GetDisks(), diskslot.System).GetStorage())
	files.SpareVmid = p.FindSpareVMID(b.GetArchive(), taken)

	storage := g.Host.Storages[files.GetStorage()]
	needed := estimateUnpacked(p, g, b.GetArchive(), storage)
	text := fmt.Sprintf("%s (%s ago) on %s; this needs about %s on %s for a while, where %s are free",
		p.FormatTime(b.At()), human.Span(p.Now.Sub(b.At())), parse.Storage(b.Volid()), human.Size(needed), files.GetStorage(), human.Size(storage.GetFreeBytes()))
	return text, cmp.Or(checkArchiveReadable(g, b), checkRoomToUnpack(g, files.GetStorage(), needed))
}

func checkArchiveReadable(g *assess.Guest, b assess.FileBackup) blocker.Reason {
	name := parse.Storage(b.Volid())
	if s := g.Host.Storages[name]; s == nil || s.GetAssignment() == homelabv1.Assignment_ASSIGNMENT_NONE || cmp.Or(b.GetHost(), g.Host.Name) != g.Host.Name {
		return blocker.Refused(fmt.Sprintf("%s is on %s, which cannot read %s", g.Name, g.Host.Name, b.Volid())).With(
			remediation.Manual("in Proxmox, add that storage to " + g.Host.Name + ", or copy the archive to one of its storages"))
	}
	return blocker.Reason{}
}

// assumedSystemBytes is how much of a system disk counts as used.
const assumedSystemBytes = 8 << 30

// estimateUnpacked returns the bytes that all disks of an archive need on a storage. It judges by the disks of the archive's guest today.
func estimateUnpacked(p *planner, g *assess.Guest, a *homelabv1.Archive, s *homelabv1.Storage) (bytes int64) {
	if i := slices.IndexFunc(p.Guests, func(source *assess.Guest) bool { return source.VM.GetUuid() == a.GetUuid() }); i >= 0 {
		g = p.Guests[i]
	}

	for slot := range a.GetDisks() {
		size := assess.DiskAt(g.VM.GetDisks(), slot).GetSizeBytes()
		i := slices.IndexFunc(g.System().GetMounts(), func(m *homelabv1.DiskMount) bool { return m.GetSlot() == slot && m.GetUsedBytes() > 0 })
		switch {
		case s.GetProvisioning() != homelabv1.Provisioning_PROVISIONING_THIN:
		case slot == diskslot.System:
			size = min(size, assumedSystemBytes)
		case i >= 0:
			size = g.System().GetMounts()[i].GetUsedBytes()
		}
		bytes += size
	}
	return bytes
}

func checkRoomToUnpack(g *assess.Guest, name string, needed int64) blocker.Reason {
	hasRoom := func(s *homelabv1.Storage) bool { return s.GetFreeBytes() >= needed+space.RestoreReserve(s) }
	takesDisks := func(s *homelabv1.Storage) bool {
		return slices.Contains(s.GetContent(), "images") && parse.CreatesDisks(s.GetType()) && !fact.IsNo(s.GetActive())
	}

	var reason blocker.Reason
	switch s := g.Host.Storages[name]; {
	case !takesDisks(s):
		reason = blocker.Refused(fmt.Sprintf("%s has no active storage %q for disks", g.Host.Name, name))
	case !fact.IsYes(s.GetSpaceKnown()):
		return blocker.Skipped("the free space of storage " + name + " is unknown" + blocker.ReasonSuffix(s.GetSpaceKnown()))
	case !hasRoom(s):
		reason = blocker.Refused(fmt.Sprintf("the backup needs about %s on %s for a while, and %s must stay free, but only %s are free",
			human.Size(needed), name, human.Size(space.RestoreReserve(s)), human.Size(s.GetFreeBytes())))
	default:
		return blocker.Reason{}
	}

	var others []string
	for _, s := range g.Host.Obs.GetStorages() {
		if takesDisks(s) && hasRoom(s) {
			others = append(others, s.GetName())
		}
	}
	if len(others) == 0 {
		return reason.With(remediation.Manual("free some space, or allow disk images on another storage in Proxmox, such as your NAS, and name it with --storage"))
	}
	return reason.With(remediation.Manual("name another storage for the temporary disks with --storage: " + human.Enumerate(others)))
}
