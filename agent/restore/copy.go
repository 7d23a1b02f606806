package restore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/archive"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// copyRecordSuffix ends the name of the record of a copy.
const copyRecordSuffix = ".json"

// Copy copies files from a backup into a guest, and calls done. It keeps the copy until ctx ends, or until End.
func (r *Restorer) Copy(ctx context.Context, req *agentv1.CopyFilesRequest, e step.Emit, done func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	record := req.GetId() + copyRecordSuffix
	release, err := r.claim(record, cancel)
	if err != nil {
		return err
	}
	defer release()

	vm, err := r.Guests.VMNow(ctx, req.GetWant().GetIdentity())
	if err != nil {
		return err
	}
	var storages []string
	for _, d := range vm.GetDisks() {
		storages = append(storages, d.GetStorage())
	}

	if err := r.writeRecord(record, req); err != nil {
		return err
	}
	defer r.cleanUpCopy(context.WithoutCancel(ctx), record, req)

	watching, stopWatching := context.WithCancel(ctx)
	r.startSpaceWatch(watching, storages, cancel)
	err = r.readTargets(ctx, req, e, func(shell Shell, t target, disk savedDisk) error {
		disk = reportReads(disk, e, "copying", "copying "+t.GetName())
		if addition := t.GetAddition(); addition != nil {
			return copyMissing(ctx, shell, t, disk, r.Lists.SavedListings(addition.GetCompared()))
		}
		return copyTarget(ctx, shell, t, disk)
	})
	stopWatching()
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return err
	}

	done()
	<-ctx.Done()
	return nil
}

// Test checks a whole archive, and returns what it has of each target. It writes nothing to the guest's disks.
func (r *Restorer) Test(ctx context.Context, req *agentv1.CopyFilesRequest, e step.Emit) (contents []*homelabv1.VolumeContent, err error) {
	err = r.readTargets(ctx, req, e, func(shell Shell, t target, disk savedDisk) error {
		content, err := scanVolume(ctx, shell, t, reportReads(disk, e, "testing", "counting the files and checking the databases of "+t.GetName()))
		if content.GetFiles() > 0 && strings.HasSuffix(req.GetFiles().GetArchive(), ".vma") {
			content.Unchecked = append(content.Unchecked, "the contents of the files, because an uncompressed .vma has no checksum of its data")
		}
		contents = append(contents, content)
		return err
	})
	if errors.Is(err, errdefs.ErrUnsupported) {
		return slices.Repeat([]*homelabv1.VolumeContent{{Unsupported: err.Error()}}, len(req.GetFiles().GetTargets())), nil
	}
	return contents, err
}

// readTargets opens the archive, and calls read for each target with the disk that has it.
func (r *Restorer) readTargets(ctx context.Context, req *agentv1.CopyFilesRequest, e step.Emit, read func(Shell, target, savedDisk) error) error {
	files := req.GetFiles()
	name := req.GetWant().GetIdentity().GetGuest()
	shell, err := r.Guests.Open(ctx, req.GetWant())
	if err != nil {
		return err
	}
	defer shell.Close()
	if err := checkCanRead(ctx, shell, name); err != nil {
		return err
	}

	location, err := r.Host.LocateArchive(files.GetArchive())
	if err != nil {
		return err
	}
	options := archive.Options{Verify: req.GetTests(), BytesPerSecond: files.GetBandwidth(), Progress: reportFullRead(e)}
	options.KeepsOtherIndex = slices.ContainsFunc(files.GetTargets(), func(t *homelabv1.RestoreTarget) bool { return t.GetAddition() != nil })
	saved, err := r.Archives.Open(ctx, location, options)
	if err != nil {
		return err
	}
	defer saved.Close()

	disks := map[string]savedDisk{}
	for _, t := range files.GetTargets() {
		slot := t.GetSourceSlot()
		if disks[slot] == nil {
			if disks[slot], err = saved.OpenDisk(ctx, slot); err != nil {
				return err
			}
		}
		if err := read(shell, target{t, name}, disks[slot]); err != nil {
			return err
		}
	}
	return nil
}
