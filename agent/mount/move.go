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
	return eachMove(ctx, shell, req, func(j *job, ctx context.Context, r *record) error {
		_, err := j.prepare(ctx, r)
		return err
	})
}

// Move moves the files of the request's folders onto their disks, and mounts those. It is safe to repeat.
func Move(ctx context.Context, shell Shell, req Request) (Result, error) {
	return eachMove(ctx, shell, req, (*job).move)
}

// resumeLimit is how long the services of a move that has failed get to start again.
const resumeLimit = 5 * time.Minute

func eachMove(ctx context.Context, shell Shell, req Request, do func(*job, context.Context, *record) error) (Result, error) {
	j := &job{shell: shell, req: req}
	for _, slot := range slices.Sorted(maps.Keys(req.Folders)) {
		r, err := j.begin(ctx, slot, req.Folders[slot])
		if err != nil {
			return j.result, err
		}
		if err := do(j, ctx, &r); err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resumeLimit)
			defer cancel()
			return j.result, errors.Join(err, j.giveUp(ctx, r.Slot))
		}
	}
	return j.result, nil
}

// begin returns the record of a slot's move to a folder. It ends an interrupted move to another folder.
func (j *job) begin(ctx context.Context, slot, folder string) (record, error) {
	r, found, err := j.load(ctx, slot)
	if err != nil || (found && r.Folder == folder) {
		return r, err
	}
	if found {
		if err := j.end(ctx, r); err != nil {
			return r, err
		}
	}
	r = record{Slot: slot, Folder: folder}
	return r, errors.Join(j.save(ctx, r), j.readState(ctx))
}

// load returns a slot's record. If there is one, it first waits for the script of an interrupted attempt, which outlives
// its connection.
func (j *job) load(ctx context.Context, slot string) (r record, found bool, err error) {
	records, _, err := j.look(ctx, nil)
	r, found = records[slot]
	if err == nil && found {
		_, err = j.onDisk(ctx, "detach", disk{}, r)
	}
	if err != nil {
		return r, false, err
	}
	return r, found, j.readState(ctx)
}

// switched reports whether the disk has taken the folder's place.
func (j *job) switched(r record) bool {
	return r.Listing != "" && j.table.of(r.Slot).folder == r.Folder
}

// giveUp lets the folder's users work on after a failure, unless the disk has taken the folder's place.
func (j *job) giveUp(ctx context.Context, slot string) error {
	r, found, err := j.load(ctx, slot)
	if err != nil || !found || j.switched(r) {
		return err
	}
	return j.end(ctx, r)
}

// end ends a move that is no longer wanted. The originals stay, unless their removal has begun.
func (j *job) end(ctx context.Context, r record) error {
	if j.switched(r) && r.Removing {
		return j.finish(ctx, &r)
	}

	if err := j.startUsers(ctx, &r); err != nil {
		return err
	}
	if r.Copying && !j.switched(r) {
		d, err := j.inspectDisk(ctx, r.Slot, r.Folder)
		if err == nil && d.device != "" {
			err = j.discard(ctx, d, &r)
		}
		if err != nil {
			return err
		}
	}
	return j.forget(ctx, r)
}

func (j *job) discard(ctx context.Context, d disk, r *record) error {
	if _, err := j.onDisk(ctx, "discard", d, *r); err != nil {
		return err
	}
	r.Copying = false
	r.Listing = ""
	return j.save(ctx, *r)
}

// onDisk runs a verb of move.sh, after any other has ended.
func (j *job) onDisk(ctx context.Context, verb string, d disk, r record, more ...string) (map[string]string, error) {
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

func notMoved(r record, why remediation.Text) error {
	return errdefs.Errorf(errdefs.ErrRefused, "cannot move the files of %s onto %s: %s\n%v", r.Folder, r.Slot, why, remediation.Apply.To("then"))
}

// putVolumesBack returns the volumes of pods to their folder. Earlier releases put them aside when they removed k3s.
const putVolumesBack = `[ -e "$1" ] || [ ! -d /var/lib/rancher/hl-storage ] || { mkdir -p /var/lib/rancher/k3s && mv -T /var/lib/rancher/hl-storage "$1"; }`

// prepare returns the disk, with a file system that has room and no files.
func (j *job) prepare(ctx context.Context, r *record) (disk, error) {
	d, err := j.inspectDisk(ctx, r.Slot, r.Folder)
	if err != nil || j.switched(*r) {
		return d, err
	}

	d.hasContent = false // that is what a move is for
	if why := j.refusal(d, false); why.Exists() {
		return d, notMoved(*r, why)
	}
	if j.deviceAt(r.Folder) != "" || j.table.of(r.Slot).folder != "" {
		return d, notMoved(*r, remediation.Text{Words: "the disk has been mounted since the plan was made"})
	}

	if r.Folder == k3s.StorageDir {
		if _, err := j.run(ctx, "restore the pod volumes", sh.WithArgs(putVolumesBack, r.Folder), nil); err != nil {
			return d, err
		}
	}
	u, err := j.findUsers(ctx, r.Folder)
	if err != nil {
		return d, err
	}
	if len(u.obstacles) > 0 {
		return d, notMoved(*r, remediation.Text{Words: inUse(u.obstacles)})
	}

	if d, err = j.format(ctx, d); err != nil {
		return d, err
	}
	if r.Copying {
		if err := j.discard(ctx, d, r); err != nil {
			return d, err
		}
	}

	measured, err := j.onDisk(ctx, "measure", d, *r)
	if err != nil {
		return d, err
	}
	if why := j.roomRefusal(d, measured); why.Exists() {
		return d, notMoved(*r, why)
	}
	return d, nil
}

// roomRefusal judges the result of measure.
func (j *job) roomRefusal(d disk, measured map[string]string) remediation.Text {
	if measured["files"] != "" {
		return bothHaveFiles(j.name, d)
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
	// Btrfs counts none.
	inodes := number("inodes", total)
	freeInodes := number("inodes", available)

	larger := fmt.Sprintf("\ngive the disk a larger size in guests.%s.dataDisks", j.name)
	switch storage, thin := j.req.Thin[d.slot]; {
	case !readable:
		return remediation.Textf("cannot determine whether the files fit\n%v", remediation.InGuest(j.name, "to see why", "du -sx "+d.folder))
	case used > free:
		return remediation.Textf("the files need %s, but the disk has %s free%s", human.Size(used), human.SizeBelow(free, used), larger)
	case inodes > 0 && files > freeInodes:
		return remediation.Textf("there are %d files, but the disk has %d free inodes%s", files, freeInodes, larger)
	case thin && used > storage.FreeBytes:
		return remediation.Textf("the copy needs %s, but storage %s has %s free\nfree some space on that storage", human.Size(used), storage.Name, human.SizeBelow(storage.FreeBytes, used))
	}
	return remediation.Text{}
}

func (j *job) move(ctx context.Context, r *record) error {
	d, err := j.prepare(ctx, r)
	if err != nil {
		return err
	}

	if !j.switched(*r) {
		if err := j.stopUsers(ctx, r); err != nil {
			return err
		}
		if err := j.copy(ctx, d, r); err != nil {
			return err
		}
		if err := j.checkUnused(ctx, *r); err != nil {
			return err
		}
		if err := j.writeTable(ctx, j.table.with(d, j.optionsFor(d))); err != nil {
			return err
		}
	}
	return j.finish(ctx, r)
}

// copy leaves a verified copy of the folder at the root of the disk.
func (j *job) copy(ctx context.Context, d disk, r *record) error {
	differs := notMoved(*r, remediation.Text{Words: "the copy differs from the original files, which remain in place\nstop anything that writes to the folder, such as a timer or a cron job"})

	r.Copying = true
	if err := j.save(ctx, *r); err != nil {
		return err
	}
	j.req.Progress(fmt.Sprintf("copying %s onto %s", r.Folder, r.Slot))
	if _, err := j.onDisk(ctx, "copy", d, *r); err != nil {
		return err
	}

	j.req.Progress("comparing the copy with " + r.Folder)
	sums, err := j.onDisk(ctx, "verify", d, *r)
	if err != nil {
		return err
	}
	same := func(a, b string) bool { return sums[a] != "" && sums[a] == sums[b] }
	if !same("original", "copy") || !same("original-contents", "copy-contents") {
		return differs
	}

	r.Listing = sums["original"]
	if err := j.save(ctx, *r); err != nil {
		return err
	}
	if sums, err = j.onDisk(ctx, "lift", d, *r); err != nil {
		return err
	}
	if !same("original", "copy") || sums["original"] != r.Listing {
		return differs
	}
	return nil
}

// finish mounts the disk that has taken the folder's place, starts the folder's users, and removes the originals.
func (j *job) finish(ctx context.Context, r *record) error {
	d, err := j.inspectDisk(ctx, r.Slot, r.Folder)
	if err != nil {
		return err
	}
	if why := d.diskRefusal(j.name); why.Exists() {
		return notMounted(d, why)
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
	j.did("moved the files of %s onto %s, and mounted it there", r.Folder, r.Slot)
	return j.forget(ctx, *r)
}

// removeOriginals removes the files below the mounted disk. If they have changed since they were verified, it moves
// them to the top of their file system instead, where no removal of k3s reaches them.
func (j *job) removeOriginals(ctx context.Context, r *record) error {
	all, err := j.mountPoints(ctx)
	if err != nil {
		return err
	}
	top := all.above(r.Folder).target

	if !r.Removing {
		sums, err := j.onDisk(ctx, "originals", disk{}, *r, top)
		if err != nil || sums["original"] == "" {
			return err
		}
		if sums["original"] != r.Listing {
			aside := fmt.Sprintf("hl-originals-%s-%.8s", r.Slot, r.Listing)
			j.result.Warnings = append(j.result.Warnings, fmt.Sprintf("files of %s changed after they were copied, so the originals are kept in %s", r.Folder, path.Join(top, aside)))
			_, err := j.onDisk(ctx, "keep", disk{}, *r, top, aside)
			return err
		}

		r.Removing = true
		if err := j.save(ctx, *r); err != nil {
			return err
		}
	}

	j.req.Progress("removing the originals of " + r.Folder)
	_, err = j.onDisk(ctx, "remove", disk{}, *r, top)
	return err
}
