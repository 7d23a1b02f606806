// Package mount mounts data disks in a guest, now and at every boot. It formats only a disk that is provably empty,
// and hides no files: those of a folder move onto its disk. Its state is the guest's /etc/fstab, and a record in the
// guest while files move.
package mount

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/xslices"
)

var (
	//go:embed inspect.sh
	inspectScript string
	//go:embed mount.sh
	mountScript string
	//go:embed write.sh
	writeScript string
)

// Shell runs scripts as root in a guest.
type Shell interface {
	Run(ctx context.Context, script string, stdin io.Reader) (guest.Result, error)
}

// Request names the mounts to change. All others stay as they are.
type Request struct {
	Guest string
	// Folders has the new folder of each slot. An empty folder removes the mount.
	Folders map[string]string
	// Staying are the slots whose disks stay in the VM. Any other disk is not unmounted, because its users run until
	// the guest stops.
	Staying []string
	// Thin has the thin-provisioned storages, by slot.
	Thin map[string]Storage
	// Progress is called before each phase of a move.
	Progress func(text string)
}

// Storage is a storage of the guest's host.
type Storage struct {
	Name      string
	FreeBytes int64
}

// Result says what Apply did.
type Result struct {
	Done, Warnings []string // in words
	// Reused are the slots whose existing file systems are mounted.
	Reused []string
}

// Apply changes the mounts. It checks all disks and folders before it changes any, and returns ErrRefused with the fix.
// It is safe to repeat.
func Apply(ctx context.Context, shell Shell, req Request) (Result, error) {
	j := &job{shell: shell, req: req}
	if len(req.Folders) == 0 {
		return Result{}, nil
	}
	if err := j.resolveInterruptedMoves(ctx); err != nil {
		return Result{}, err
	}

	disks, err := j.inspectDisks(ctx)
	if err != nil {
		return Result{}, err
	}
	if err := j.unmountFolders(ctx); err != nil {
		return Result{}, err
	}

	table := j.table
	for slot := range req.Folders {
		table = table.withoutSlot(slot)
	}
	for _, d := range disks {
		options := j.optionsFor(d)
		if d, err = j.mountDisk(ctx, d, options); err != nil {
			return Result{}, err
		}
		table = table.withDisk(d, options)
	}
	err = j.writeFstab(ctx, table)
	return j.result, err
}

// resolveInterruptedMoves finishes or cancels the interrupted moves onto the request's disks, and then reads the guest's state.
func (j *job) resolveInterruptedMoves(ctx context.Context) error {
	for _, slot := range slices.Sorted(maps.Keys(j.req.Folders)) {
		r, found, err := j.loadRecord(ctx, slot)
		switch {
		case !found || err != nil:
		case j.hasSwitched(r) && r.Folder == j.req.Folders[slot]:
			err = j.finishMove(ctx, &r)
		default:
			err = errors.Join(j.cancelMove(ctx, r), j.readState(ctx))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// optionsFor returns the options of a disk's mount. It keeps the user's options, also those of a line that cloud-init wrote.
func (j *job) optionsFor(d disk) string {
	return j.table.find(func(e entry) bool { return e.slot() == d.slot || (e.slot() == "" && e.folder == d.folder) }).userOptions()
}

func (j *job) writeFstab(ctx context.Context, table fstab) error {
	text := table.String()
	_, err := j.run(ctx, "write /etc/fstab", sh.WithArgs(k3s.FindUnits+writeScript, strconv.Itoa(len(text)), table.k3sGuardDropIn()), strings.NewReader(text))
	if err == nil {
		j.table = table
	}
	return err
}

// job is one call of Apply, Prepare or Move.
type job struct {
	shell Shell
	req   Request
	guestState
	result Result
}

func (j *job) run(ctx context.Context, what, script string, stdin io.Reader) (string, error) {
	res, err := j.shell.Run(ctx, script, stdin)
	if err == nil {
		err = res.Check(what)
	}
	return string(res.Stdout), err
}

func (j *job) reportDone(format string, args ...any) {
	j.result.Done = append(j.result.Done, fmt.Sprintf(format, args...))
}

func (j *job) readState(ctx context.Context) error {
	table, err := j.run(ctx, "read /etc/fstab", "cat /etc/fstab", nil)
	if err != nil {
		return err
	}
	j.guestState = guestState{name: j.req.Guest, table: parseFstab(table)}
	now, err := j.run(ctx, "list the mounts", "findmnt -rnvo SOURCE,TARGET,FSTYPE", nil)
	for line := range strings.Lines(now) {
		if f := strings.Fields(line); len(f) == 3 {
			j.now = append(j.now, activeMount{f[0], f[1]})
		}
	}
	return err
}

// entriesToUnmount returns the agent's fstab lines whose mounts are no longer wanted.
func (j *job) entriesToUnmount() fstab {
	return xslices.Without(j.table, func(e entry) bool {
		folder, named := j.req.Folders[e.slot()]
		return !named || folder == e.folder
	})
}

// inspectDisks returns the disks to mount, or the reasons against all of them.
func (j *job) inspectDisks(ctx context.Context) (disks []disk, refusals error) {
	for _, slot := range slices.Sorted(maps.Keys(j.req.Folders)) {
		folder := j.req.Folders[slot]
		if folder == "" {
			continue
		}
		d, err := j.inspectDisk(ctx, slot, folder)
		if err != nil {
			return nil, err
		}
		if folder == k3s.StorageDir && j.table.entryForSlot(slot).folder == "" && !d.hasContent { // its files may wait beside it
			_, withFiles, err := j.inspectFolders(ctx, []string{folder})
			d.hasContent = len(withFiles) > 0
			if err != nil {
				return nil, err
			}
		}

		vacated := slices.ContainsFunc(j.entriesToUnmount(), func(e entry) bool {
			return diskslot.Overlap(e.folder, folder) && j.deviceAt(e.folder) != ""
		})
		if why := j.refusal(d, vacated); why.Exists() {
			refusals = errors.Join(refusals, notMountedError(d, why))
		}
		disks = append(disks, d)
	}
	return disks, refusals
}

func (j *job) inspectDisk(ctx context.Context, slot, folder string) (disk, error) {
	out, err := j.run(ctx, "inspect "+slot, sh.WithArgs(inspectScript, diskslot.Device(slot), folder), nil)
	return parseDisk(slot, folder, out), err
}

func (j *job) refusal(d disk, vacated bool) remediation.Text {
	if why := d.diskRefusal(j.name); why.Exists() {
		return why
	}
	return j.folderRefusal(d, vacated)
}

func notMountedError(d disk, why remediation.Text) error {
	return errdefs.Errorf(errdefs.ErrRefused, "%s is not mounted at %s: %s\n%v", d.slot, d.folder, why, remediation.Apply.To("then"))
}

// formatDisk creates a file system on a disk that is provably empty, and returns the updated disk.
func (j *job) formatDisk(ctx context.Context, d disk) (disk, error) {
	if !d.isEmpty() {
		return d, nil
	}
	_, err := j.run(ctx, "format "+d.slot, "mkfs.ext4 -q "+diskslot.Device(d.slot), nil)
	d.fileSystem = "ext4"
	return d, err
}

// unmountFolders removes the mounts that are no longer wanted. A folder that is in use stays mounted until the next boot,
// unless a disk needs it now.
func (j *job) unmountFolders(ctx context.Context) error {
	for _, e := range j.entriesToUnmount() {
		overlaps := func(folder string) bool { return folder != "" && diskslot.Overlap(folder, e.folder) }
		needed := slices.ContainsFunc(slices.Collect(maps.Values(j.req.Folders)), overlaps)
		mustUnmount := needed || slices.Contains(j.req.Staying, e.slot())
		if j.deviceAt(e.folder) == "" || !mustUnmount {
			j.reportDone("%s is no longer in /etc/fstab", e.folder)
			continue
		}

		res, err := j.shell.Run(ctx, "umount "+sh.Quote(e.folder), nil)
		switch {
		case err != nil:
			return err
		case res.Exit == 0:
			j.now = slices.DeleteFunc(j.now, func(m activeMount) bool { return m.folder == e.folder })
			j.reportDone("unmounted %s", e.folder)
		case needed:
			return errdefs.Errorf(errdefs.ErrRefused, "%w\n%v", res.Check("unmount "+e.folder), remediation.Apply.To("stop the programs that use it, then"))
		default:
			j.reportDone("%s is in use and remains mounted; %v", e.folder, remediation.Restart.To("to unmount it with a restart", j.name))
		}
	}
	return nil
}

// mountDisk mounts a disk, and returns it with its file system. /etc/fstab follows later, so that it never names a disk
// that could not be mounted.
func (j *job) mountDisk(ctx context.Context, d disk, options string) (disk, error) {
	if j.deviceAt(d.folder) == d.device && !d.isEmpty() {
		j.reportDone("%s is mounted at %s", d.slot, d.folder)
		j.result.Reused = append(j.result.Reused, d.slot)
		return d, nil
	}

	device := diskslot.Device(d.slot)
	formats := d.isEmpty()
	d, err := j.formatDisk(ctx, d)
	if err != nil {
		return d, err
	}

	_, err = j.run(ctx, "mount "+d.slot, sh.WithArgs(mountScript, device, d.folder, d.fileSystem, options, strconv.FormatBool(formats)), nil)
	// systemd repeats a failed mount whenever k3s tries to start, and may have been faster.
	if err != nil && (j.readState(ctx) != nil || j.deviceAt(d.folder) != d.device) {
		return d, remediation.Errorf("%w\n%v", err, remediation.InGuest(j.name, "to see why", "journalctl -k -n 20"))
	}

	if formats {
		j.reportDone("formatted the empty %s with ext4, and mounted it at %s", d.slot, d.folder)
	} else {
		j.reportDone("mounted %s at %s, with its data", d.slot, d.folder)
		j.result.Reused = append(j.result.Reused, d.slot)
	}
	return d, nil
}
