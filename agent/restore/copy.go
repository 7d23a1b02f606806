package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/text/human"
)

// spaceInterval is how often the storages are measured during a copy.
const spaceInterval = 3 * time.Second

// Copy copies files from a backup into a guest, removes the spare VM, and calls done. It keeps the copy until ctx ends, or until End.
// A test copies nothing, passes its results to done, and returns without waiting.
func (r *Restorer) Copy(ctx context.Context, req *agentv1.CopyFilesRequest, e step.Emit, done func([]*homelabv1.VolumeContent)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	release, err := r.claim(req.GetSpare().GetVmid(), req.GetSpare().GetUuid(), cancel)
	if err != nil {
		return err
	}
	defer release()

	vm, err := r.Guests.VMNow(ctx, req.GetWant().GetIdentity())
	if err != nil {
		return err
	}
	slots, err := chooseSlots(vm, req.GetFiles())
	if err != nil {
		return err
	}
	if err := r.begin(ctx, req); err != nil {
		return err
	}
	defer r.cleanUp(context.WithoutCancel(ctx), req, e)

	watching, stopWatching := context.WithCancel(ctx)
	go r.watchSpace(watching, storagesAtRisk(vm, req.GetFiles()), "free some space, or name another storage for the temporary disks with --storage", cancel)
	contents, err := r.attachAndRead(ctx, req, slots, e)
	stopWatching()
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return err
	}

	if err := r.detach(ctx, req, e); err != nil {
		return err
	}
	done(contents)
	if !req.GetTests() {
		<-ctx.Done()
	}
	return nil
}

// begin writes the record of a copy. From then on, all that the spare VMID has on the storage counts as ours.
func (r *Restorer) begin(ctx context.Context, req *agentv1.CopyFilesRequest) error {
	vmid := req.GetSpare().GetVmid()
	earlier := &agentv1.CopyFilesRequest{}
	if readRecord(r.recordPath(vmid), earlier) == nil {
		if err := r.removeAll(ctx, earlier, discardEvent); err != nil {
			return err
		}
	}

	if err := r.checkVMIDUnused(ctx, vmid, req.GetFiles().GetStorage()); err != nil {
		return err
	}
	return r.writeRecord(r.recordPath(vmid), req)
}

// checkVMIDUnused returns an error unless a VMID has no VM, and is proven to have no volume on the storages.
func (r *Restorer) checkVMIDUnused(ctx context.Context, vmid int32, storages ...string) error {
	_, seen, err := r.Guests.FindAnyVM(ctx, vmid)
	if err != nil {
		return err
	}
	if err := guest.CheckVMIDFree(seen, vmid); err != nil {
		return err
	}

	found, err := r.Driver.Inspect(ctx, vmid)
	if err != nil {
		return err
	}
	for _, storage := range storages {
		if why := found.GetUnlisted()[storage]; why != "" {
			return errdefs.Errorf(errdefs.ErrUnavailable, "the disks of VM %d cannot be created: %s", vmid, why)
		}
	}
	if len(found.GetVolumes()) > 0 || found.GetVm().GetPower() != homelabv1.Power_POWER_ABSENT {
		return errdefs.Errorf(errdefs.ErrRefused, "VMID %d is in use; run the command again", vmid)
	}
	return nil
}

// chooseSlots returns a free slot of the VM for each disk that is needed from the backup.
func chooseSlots(vm *homelabv1.VirtualMachine, files *homelabv1.FileRestore) (map[string]string, error) {
	const first, last = 20, 29
	var free []string
	for n := first; n <= last; n++ {
		slot := fmt.Sprint("scsi", n)
		if !slices.ContainsFunc(vm.GetDrives(), func(d *homelabv1.Drive) bool { return d.GetSlot() == slot }) {
			free = append(free, slot)
		}
	}

	slots := map[string]string{}
	for _, t := range files.GetTargets() {
		switch {
		case slots[t.GetSourceSlot()] != "":
		case len(slots) == len(free):
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d needs a free slot between scsi%d and scsi%d for each disk of the backup", vm.GetVmid(), first, last)
		default:
			slots[t.GetSourceSlot()] = free[len(slots)]
		}
	}
	return slots, nil
}

// attachAndRead copies the targets from the backup or, in a test, returns what it has of them.
func (r *Restorer) attachAndRead(ctx context.Context, req *agentv1.CopyFilesRequest, slots map[string]string, e step.Emit) ([]*homelabv1.VolumeContent, error) {
	files := req.GetFiles()
	attach := &driverv1.AttachArchiveRequest{
		Identity: req.GetWant().GetIdentity(), Spare: req.GetSpare(), Slots: slots,
		Archive: files.GetArchive(), Storage: files.GetStorage(), Bandwidth: files.GetBandwidth(),
	}
	if _, err := r.Driver.AttachArchive(ctx, attach, driver.Report(e)); err != nil {
		return nil, err
	}

	shell, err := r.Guests.Open(ctx, req.GetWant())
	if err != nil {
		return nil, err
	}
	defer shell.Close()

	var contents []*homelabv1.VolumeContent
	for _, wanted := range files.GetTargets() {
		t := target{wanted, req.GetWant().GetIdentity().GetGuest()}
		device := diskslot.Device(slots[t.GetSourceSlot()])
		if req.GetTests() {
			e.Progress("testing", "counting the files and checking the databases of "+t.GetName())
			var content *homelabv1.VolumeContent
			content, err = scanVolume(ctx, shell, t, device)
			contents = append(contents, content)
		} else {
			e.Progress("copying", "copying and comparing "+t.GetName())
			err = runScript(ctx, shell, verbCopy, t, device)
		}
		if err != nil {
			return nil, err
		}
	}
	return contents, nil
}

// storagesAtRisk returns the storages that a copy writes to: that of the spare VM, and those of the guest's disks.
func storagesAtRisk(vm *homelabv1.VirtualMachine, files *homelabv1.FileRestore) []string {
	names := []string{files.GetStorage()}
	for _, d := range vm.GetDisks() {
		names = append(names, d.GetStorage())
	}
	return names
}

// watchSpace aborts a restore before it fills a storage, because a full thin pool pauses all its VMs. A storage that was that full before,
// such as a volume group without free extents, counts only when it fills further.
func (r *Restorer) watchSpace(ctx context.Context, names []string, advice string, abort context.CancelCauseFunc) {
	first := map[string]int64{}
	for more := true; more; more = sleep.For(ctx, spaceInterval) {
		storages, _ := r.Driver.Storages(ctx) // the next attempt may succeed
		for _, s := range storages {
			if !slices.Contains(names, s.GetName()) || !fact.IsYes(s.GetSpaceKnown()) {
				continue
			}
			if _, measured := first[s.GetName()]; !measured {
				first[s.GetName()] = s.GetFreeBytes()
			}
			if s.GetFreeBytes() < min(first[s.GetName()], space.RestoreReserve(s)) {
				abort(errdefs.Errorf(errdefs.ErrRefused, "the restore was stopped, because storage %s has only %s free\n%s", s.GetName(), human.Size(s.GetFreeBytes()), advice))
				return
			}
		}
	}
}

func discardEvent(*homelabv1.Event) {}
