package restore

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"

	"github.com/google/uuid"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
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
	release, err := r.claim(id.GetVmid(), "", cancel)
	if err != nil {
		return nil, err
	}
	defer release()

	path := filepath.Join(r.Dir, fmt.Sprint(id.GetVmid(), vmRecordSuffix))
	if err := r.removeIncompleteVM(ctx, path, e); err != nil {
		return nil, err
	}
	if _, err := r.Guests.VMNow(ctx, id); err == nil {
		return step.Done(false, "VM %d is already restored", id.GetVmid()), nil
	}
	if err := r.checkVMIDUnused(ctx, id.GetVmid(), req.GetRestore().GetStorages()...); err != nil {
		return nil, err
	}
	if err := r.writeRecord(path, req); err != nil {
		return nil, err
	}

	go r.watchSpace(ctx, req.GetRestore().GetStorages(), "free some space on that storage", cancel)
	if _, err := r.Driver.RestoreArchive(ctx, req, driver.Report(e)); err != nil {
		r.cleanUpVM(context.WithoutCancel(ctx), id.GetVmid(), path, e)
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return step.Done(true, "restored VM %d from %s", id.GetVmid(), req.GetRestore().GetArchive()), durable.Remove(path)
}

// cleanUpVM removes what the restore of a VM has left, or remembers why it could not.
func (r *Restorer) cleanUpVM(ctx context.Context, vmid int32, path string, e step.Emit) {
	r.tryCleanUp(ctx, vmid, fmt.Sprint("the incomplete VM ", vmid), func(ctx context.Context) error { return r.removeIncompleteVM(ctx, path, e) })
}

// removeIncompleteVM stops the restore that a record describes, and removes its stub and its volumes. A complete VM stays.
func (r *Restorer) removeIncompleteVM(ctx context.Context, path string, e step.Emit) error {
	req := &driverv1.RestoreArchiveRequest{}
	if readRecord(path, req) != nil {
		return nil //nolint:nilerr // a record that is missing or damaged proves nothing
	}

	stub := &homelabv1.Identity{Vmid: req.GetIdentity().GetVmid(), Uuid: uuid.NewString(), Mark: req.GetIdentity().GetMark()} // no VM has that uuid
	for _, storage := range req.GetRestore().GetStorages() {
		detach := &driverv1.DetachArchiveRequest{Identity: stub, Spare: stub, Storage: storage}
		if _, err := r.Driver.DetachArchive(ctx, detach, driver.Report(e)); err != nil {
			return err
		}
	}
	return durable.Remove(path)
}
