package restore

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"uuid"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// vmRecordSuffix ends the name of the record of a whole VM's restore.
const vmRecordSuffix = ".vm"

// RestoreVM is the handler that restores a lost VM from its backup. It is safe to repeat. A restore that fails leaves nothing.
func (r *Restorer) RestoreVM(ctx context.Context, run *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	req := &driverv1.RestoreArchiveRequest{Identity: run.GetWant().GetIdentity(), Restore: run.GetStep().GetVmRestore()}
	id := req.GetIdentity()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	record := fmt.Sprint(id.GetVmid(), vmRecordSuffix)
	release, err := r.claim(record, cancel)
	if err != nil {
		return nil, err
	}
	defer release()

	if err := r.removeIncompleteVM(ctx, record, e); err != nil {
		return nil, err
	}
	if _, err := r.Guests.VMNow(ctx, id); err == nil {
		return step.Done(false, "VM %d is already restored", id.GetVmid()), nil
	}
	if err := r.checkVMIDUnused(ctx, id.GetVmid(), req.GetRestore().GetStorages()...); err != nil {
		return nil, err
	}
	if err := r.writeRecord(record, req); err != nil {
		return nil, err
	}

	r.startSpaceWatch(ctx, req.GetRestore().GetStorages(), cancel)
	if _, err := r.Driver.RestoreArchive(ctx, req, driver.Report(e)); err != nil {
		r.cleanUpVM(context.WithoutCancel(ctx), record, e)
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return step.Done(true, "restored VM %d from %s", id.GetVmid(), req.GetRestore().GetArchive()), durable.Remove(r.recordPath(record))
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

// cleanUpVM removes what the restore of a VM has left, or remembers why it could not.
func (r *Restorer) cleanUpVM(ctx context.Context, record string, e step.Emit) {
	what := "the incomplete VM " + strings.TrimSuffix(record, vmRecordSuffix)
	r.tryCleanUp(ctx, record, what, func(ctx context.Context) error { return r.removeIncompleteVM(ctx, record, e) })
}

// removeIncompleteVM stops the restore that a record describes, and removes its stub and its volumes. A complete VM stays.
func (r *Restorer) removeIncompleteVM(ctx context.Context, record string, e step.Emit) error {
	req := &driverv1.RestoreArchiveRequest{}
	if r.readRecord(record, req) != nil {
		return nil //nolint:nilerr // a record that is missing or damaged proves nothing
	}

	stub := &homelabv1.Identity{Vmid: req.GetIdentity().GetVmid(), Uuid: uuid.NewV4().String(), Mark: req.GetIdentity().GetMark()} // no VM has that uuid
	for _, storage := range req.GetRestore().GetStorages() {
		discard := &driverv1.DiscardRestoreRequest{Identity: stub, Storage: storage}
		if _, err := r.Driver.DiscardRestore(ctx, discard, driver.Report(e)); err != nil {
			return err
		}
	}
	return durable.Remove(r.recordPath(record))
}
