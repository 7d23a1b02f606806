package mount

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/human"
)

// A move copies the files of a folder onto an empty disk, and mounts that there. The originals stay where they are.
// The disk's line in /etc/fstab decides which side counts:
//
//   - Before that line, the folder has the files. Whatever the disk has is discarded by the next attempt.
//   - With that line, the disk has the verified copy. The originals are hidden below it, and are removed if they are
//     still what was verified.
//
// So a guest that boots at any point has all its files in the folder.

//go:embed move.sh
var moveScript string

// Prepare checks that the files of the request's folders can move onto their disks, and formats those that are empty.
// It stops nothing. It returns ErrRefused with the fix.
func Prepare(ctx context.Context, shell Shell, req Request) (Result, error) {
	return forEachMove(ctx, shell, req, func(j *job, ctx context.Context, r *record) error {
		_, err := j.prepareDisk(ctx, r)
		return err
	})
}

// Move moves the files of the request's folders onto their disks, and mounts those. It is safe to repeat.
func Move(ctx context.Context, shell Shell, req Request) (Result, error) {
	return forEachMove(ctx, shell, req, (*job).moveFiles)
}

// resumeTimeout is how long the services of a move that has failed get to start again.
const resumeTimeout = 5 * time.Minute

func forEachMove(ctx context.Context, shell Shell, req Request, do func(*job, context.Context, *record) error) (Result, error) {
	j := &job{shell: shell, req: req}
	for _, slot := range slices.Sorted(maps.Keys(req.Folders)) {
		r, err := j.beginMove(ctx, slot, req.Folders[slot])
		if err != nil {
			return j.result, err
		}
		if err := do(j, ctx, &r); err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resumeTimeout)
			defer cancel()
			return j.result, errors.Join(err, j.abortMove(ctx, r.Slot))
		}
	}
	return j.result, nil
}

// beginMove returns the record of a slot's move to a folder. It cancels an interrupted move to another folder.
func (j *job) beginMove(ctx context.Context, slot, folder string) (record, error) {
	r, found, err := j.loadRecord(ctx, slot)
	if err != nil || (found && r.Folder == folder) {
		return r, err
	}
	if found {
		if err := j.cancelMove(ctx, r); err != nil {
			return r, err
		}
	}
	r = record{Slot: slot, Folder: folder}
	return r, errors.Join(j.saveRecord(ctx, r), j.readState(ctx))
}

// loadRecord returns a slot's record. If there is one, it first waits for the script of an interrupted attempt, which outlives
// its connection.
func (j *job) loadRecord(ctx context.Context, slot string) (r record, found bool, err error) {
	records, _, err := j.inspectFolders(ctx, nil)
	r, found = records[slot]
	if err == nil && found {
		_, err = j.runMoveScript(ctx, "detach", disk{}, r)
	}
	if err != nil {
		return r, false, err
	}
	return r, found, j.readState(ctx)
}

// hasSwitched reports whether the disk has taken the folder's place.
func (j *job) hasSwitched(r record) bool {
	return r.Listing != "" && j.table.entryForSlot(r.Slot).folder == r.Folder
}

// abortMove restarts the folder's users after a failure, unless the disk has replaced the folder.
func (j *job) abortMove(ctx context.Context, slot string) error {
	r, found, err := j.loadRecord(ctx, slot)
	if err != nil || !found || j.hasSwitched(r) {
		return err
	}
	return j.cancelMove(ctx, r)
}

// cancelMove ends a move that is no longer wanted. The originals stay, unless their removal has begun.
func (j *job) cancelMove(ctx context.Context, r record) error {
	if j.hasSwitched(r) && r.Removing {
		return j.finishMove(ctx, &r)
	}

	if err := j.startUsers(ctx, &r); err != nil {
		return err
	}
	if r.Copying && !j.hasSwitched(r) {
		d, err := j.inspectDisk(ctx, r.Slot, r.Folder)
		if err == nil && d.device != "" {
			err = j.discardCopy(ctx, d, &r)
		}
		if err != nil {
			return err
		}
	}
	return j.removeRecord(ctx, r)
}

func (j *job) discardCopy(ctx context.Context, d disk, r *record) error {
	if _, err := j.runMoveScript(ctx, "discard", d, *r); err != nil {
		return err
	}
	r.Copying = false
	r.Listing = ""
	return j.saveRecord(ctx, *r)
}

// runMoveScript runs a verb of move.sh, after any other has ended.
func (j *job) runMoveScript(ctx context.Context, verb string, d disk, r record, more ...string) (map[string]string, error) {
	args := slices.Concat([]string{verb, diskslot.Device(r.Slot), d.fileSystem, r.Folder, r.Listing}, more)
	res, err := j.shell.Run(ctx, "flock /run/hl-move.lock sh -c "+sh.Quote(sh.WithArgs(moveScript, args...))+" 2>&1", nil)
	if err != nil {
		return nil, err
	}

	values := map[string]string{}
	var complaints []string
	for line := range strings.Lines(string(res.Stdout)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.ContainsAny(key, " :") {
			values[key] = value
		} else {
			complaints = append(complaints, strings.TrimSpace(line))
		}
	}

	if res.Exit != 0 || len(complaints) > 0 {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the move of %s onto %s failed at %q with exit code %d, and no file is lost:\n%s\n%v",
			r.Folder, r.Slot, verb, res.Exit, strings.Join(complaints[:min(len(complaints), 3)], "\n"), remediation.Apply.To("correct the cause, then"))
	}
	return values, nil
}

func notMovedError(r record, why remediation.Text) error {
	return errdefs.Errorf(errdefs.ErrRefused, "cannot move the files of %s onto %s: %s\n%v", r.Folder, r.Slot, why, remediation.Apply.To("then"))
}

// restoreVolumesScript returns the volumes of pods to their folder. Earlier releases put them aside when they removed k3s.
const restoreVolumesScript = `[ -e "$1" ] || [ ! -d /var/lib/rancher/hl-storage ] || { mkdir -p /var/lib/rancher/k3s && mv -T /var/lib/rancher/hl-storage "$1"; }`

// prepareDisk returns the disk, with an empty file system that has enough space.
func (j *job) prepareDisk(ctx context.Context, r *record) (disk, error) {
	d, err := j.inspectDisk(ctx, r.Slot, r.Folder)
	if err != nil || j.hasSwitched(*r) {
		return d, err
	}

	d.hasContent = false // that is what a move is for
	if why := j.refusal(d, false); why.Exists() {
		return d, notMovedError(*r, why)
	}
	if j.deviceAt(r.Folder) != "" || j.table.entryForSlot(r.Slot).folder != "" {
		return d, notMovedError(*r, remediation.Text{Words: "the disk has been mounted since the plan was made"})
	}

	if r.Folder == k3s.StorageDir {
		if _, err := j.run(ctx, "restore the pod volumes", sh.WithArgs(restoreVolumesScript, r.Folder), nil); err != nil {
			return d, err
		}
	}
	u, err := j.findUsers(ctx, r.Folder)
	if err != nil {
		return d, err
	}
	if len(u.obstacles) > 0 {
		return d, notMovedError(*r, remediation.Text{Words: inUseText(u.obstacles)})
	}

	if d, err = j.formatDisk(ctx, d); err != nil {
		return d, err
	}
	if r.Copying {
		if err := j.discardCopy(ctx, d, r); err != nil {
			return d, err
		}
	}

	measured, err := j.runMoveScript(ctx, "measure", d, *r)
	if err != nil {
		return d, err
	}
	if why := j.spaceRefusal(d, measured); why.Exists() {
		return d, notMovedError(*r, why)
	}
	return d, nil
}

// spaceRefusal returns why the files do not fit on the disk, or no text. measured is the output of the verb measure.
func (j *job) spaceRefusal(d disk, measured map[string]string) remediation.Text {
	if measured["files"] != "" {
		return bothHaveFilesRefusal(j.name, d)
	}

	readable := true
	number := func(key string, column int) int64 {
		fields := append(strings.Fields(measured[key]), make([]string, column+1)...)
		n, err := strconv.ParseInt(fields[column], 10, 64)
		readable = readable && err == nil
		return n
	}

	const total, available = 1, 3 // columns of df
	used := number("used", 0) << 10
	free := number("free", available) << 10
	files := number("count", 0)
	// Btrfs reports no inode count.
	inodes := number("inodes", total)
	freeInodes := number("inodes", available)

	larger := fmt.Sprintf("\ngive the disk a larger size in guests.%s.dataDisks", j.name)
	switch storage, thin := j.req.Thin[d.slot]; {
	case !readable:
		return remediation.Textf("cannot determine whether the files fit\n%v", remediation.InGuest(j.name, "to see why", "du -sx", d.folder))
	case used > free:
		return remediation.Textf("the files need %s, but the disk has %s free%s", human.Size(used), human.SizeBelow(free, used), larger)
	case inodes > 0 && files > freeInodes:
		return remediation.Textf("there are %d files, but the disk has %d free inodes%s", files, freeInodes, larger)
	case thin && used > storage.FreeBytes:
		return remediation.Textf("the copy needs %s, but storage %s has %s free\nfree some space on that storage", human.Size(used), storage.Name, human.SizeBelow(storage.FreeBytes, used))
	}
	return remediation.Text{}
}

func (j *job) moveFiles(ctx context.Context, r *record) error {
	d, err := j.prepareDisk(ctx, r)
	if err != nil {
		return err
	}

	if !j.hasSwitched(*r) {
		if err := j.stopUsers(ctx, r); err != nil {
			return err
		}
		if err := j.copyFiles(ctx, d, r); err != nil {
			return err
		}
		if err := j.checkUnused(ctx, *r); err != nil {
			return err
		}
		if err := j.writeFstab(ctx, j.table.withDisk(d, j.optionsFor(d))); err != nil {
			return err
		}
	}
	return j.finishMove(ctx, r)
}

// copyFiles leaves a verified copy of the folder at the root of the disk.
func (j *job) copyFiles(ctx context.Context, d disk, r *record) error {
	differs := notMovedError(*r, remediation.Text{Words: "the copy differs from the original files, which remain in place\nstop anything that writes to the folder, such as a timer or a cron job"})

	r.Copying = true
	if err := j.saveRecord(ctx, *r); err != nil {
		return err
	}
	j.req.Progress(fmt.Sprintf("copying %s onto %s", r.Folder, r.Slot))
	if _, err := j.runMoveScript(ctx, "copy", d, *r); err != nil {
		return err
	}

	j.req.Progress("comparing the copy with " + r.Folder)
	sums, err := j.runMoveScript(ctx, "verify", d, *r)
	if err != nil {
		return err
	}
	same := func(a, b string) bool { return sums[a] != "" && sums[a] == sums[b] }
	if !same("original", "copy") || !same("original-contents", "copy-contents") {
		return differs
	}

	r.Listing = sums["original"]
	if err := j.saveRecord(ctx, *r); err != nil {
		return err
	}
	if sums, err = j.runMoveScript(ctx, "lift", d, *r); err != nil {
		return err
	}
	if !same("original", "copy") || sums["original"] != r.Listing {
		return differs
	}
	return nil
}

// finishMove mounts the disk that has taken the folder's place, starts the folder's users, and removes the originals.
func (j *job) finishMove(ctx context.Context, r *record) error {
	d, err := j.inspectDisk(ctx, r.Slot, r.Folder)
	if err != nil {
		return err
	}
	if why := d.diskRefusal(j.name); why.Exists() {
		return notMountedError(d, why)
	}

	if j.deviceAt(r.Folder) != d.device {
		const script = `mkdir -p "$2" && mount -t "$3" -o "$4" "$1" "$2"`
		if _, err := j.run(ctx, "mount "+r.Slot, sh.WithArgs(script, diskslot.Device(r.Slot), r.Folder, d.fileSystem, j.optionsFor(d)), nil); err != nil {
			return err
		}
	}
	if err := errors.Join(j.startUsers(ctx, r), j.readState(ctx)); err != nil {
		return err
	}

	if err := j.removeOriginals(ctx, r); err != nil {
		return err
	}
	j.reportDone("moved the files of %s onto %s, and mounted it there", r.Folder, r.Slot)
	return j.removeRecord(ctx, *r)
}

// removeOriginals removes the files below the mounted disk. If they have changed since they were verified, it moves
// them to the top of their file system instead, where no removal of k3s reaches them.
func (j *job) removeOriginals(ctx context.Context, r *record) error {
	all, err := j.mountPoints(ctx)
	if err != nil {
		return err
	}
	top := all.containing(r.Folder).target

	if !r.Removing {
		sums, err := j.runMoveScript(ctx, "originals", disk{}, *r, top)
		if err != nil || sums["original"] == "" {
			return err
		}
		if sums["original"] != r.Listing {
			aside := fmt.Sprintf("hl-originals-%s-%.8s", r.Slot, r.Listing)
			j.result.Warnings = append(j.result.Warnings, fmt.Sprintf("files of %s changed after they were copied, so the originals are kept in %s", r.Folder, path.Join(top, aside)))
			_, err := j.runMoveScript(ctx, "keep", disk{}, *r, top, aside)
			return err
		}

		r.Removing = true
		if err := j.saveRecord(ctx, *r); err != nil {
			return err
		}
	}

	j.req.Progress("removing the originals of " + r.Folder)
	_, err = j.runMoveScript(ctx, "remove", disk{}, *r, top)
	return err
}
