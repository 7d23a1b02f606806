package memorytest

import (
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// ListArchives implements driver.Optional.
func (d *hostDriver) ListArchives(_ context.Context, req *driverv1.ListArchivesRequest) (resp *driverv1.ListArchivesResponse, err error) {
	err = d.withSession(discardEvent, func(*session) error {
		resp = d.host.site.NAS.list(req)
		return nil
	})
	return resp, err
}

func (n *NAS) list(req *driverv1.ListArchivesRequest) *driverv1.ListArchivesResponse {
	switch {
	case req.GetStorage() == LocalStorage:
		return &driverv1.ListArchivesResponse{}
	case req.GetStorage() != NASStorage:
		return &driverv1.ListArchivesResponse{Failure: "the storage is disabled"}
	case n.State == NASStalls:
		return &driverv1.ListArchivesResponse{Failure: "the storage does not respond"}
	case n.State == NASOff:
		return &driverv1.ListArchivesResponse{Failure: errNASOff.Error()}
	}

	resp := &driverv1.ListArchivesResponse{}
	newer := map[int32]int{}
	for _, a := range slices.Backward(n.Archives) {
		vmid := a.VM.VMID
		if slices.Contains(req.GetVmids(), vmid) || (req.GetNewestOfAll() && newer[vmid] < 2) {
			resp.Archives = append(resp.Archives, a.describe())
		}
		if newer[vmid] == 0 {
			resp.ArchivedVmids = append(resp.ArchivedVmids, vmid)
		}
		newer[vmid]++
	}
	return resp
}

// DeleteArchive implements driver.Optional.
func (d *hostDriver) DeleteArchive(ctx context.Context, req *driverv1.DeleteArchiveRequest, report driver.Report) error {
	call, err := args.DeleteBackup(req.GetArchive())
	if err != nil {
		return err
	}

	return d.changeArchive(ctx, call, req.GetArchive(), report, func(a *Archive) error {
		if a.Protected {
			return errdefs.Errorf(errdefs.ErrRefused, "%s: cannot remove protected volume '%s'", call.Command(), a.Volid)
		}
		d.host.site.deleteArchive(a, ByProduct, d.host)
		return nil
	})
}

// ChangeArchive implements driver.Optional.
func (d *hostDriver) ChangeArchive(ctx context.Context, req *driverv1.ChangeArchiveRequest) error {
	change := req.GetChange()
	call := args.ChangeBackup(d.host.Name, change, backupjob.JoinNotes(change.GetArchive().GetNotes(), change.GetWords()...))
	return d.changeArchive(ctx, call, change.GetArchive().GetVolid(), discardEvent, func(a *Archive) error {
		notes, err := backupjob.ChangeNotes(a.Notes, a.Protected, change)
		if err != nil {
			return err
		}

		a.Notes = notes
		if a.Protected != change.GetProtected() {
			d.host.site.setProtection(a, change.GetProtected(), ByProduct, d.host)
		}
		return nil
	})
}

// changeArchive runs a command on an archive. While the NAS stalls, the command waits, even after its caller has left.
func (d *hostDriver) changeArchive(ctx context.Context, call args.Call, volid string, report driver.Report, change func(*Archive) error) error {
	return d.withSession(report, func(s *session) error {
		return s.runAfterDelay(ctx, storageTask, call, func(t *task) error {
			if err := t.reachNAS(never); err != nil {
				return err
			}
			a, err := s.host.site.NAS.find(volid)
			if err != nil {
				return err
			}
			return change(a)
		})
	})
}

// BackUp implements driver.Optional. The end of ctx aborts the backup.
func (d *hostDriver) BackUp(ctx context.Context, req *driverv1.BackUpRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	id := req.GetIdentity()
	if err := vmconfig.CheckIdentity(id); err != nil {
		return nil, err
	}
	call, err := args.BackUp(id.GetVmid(), req.GetStorage(), req.GetNotesTemplate(), nil)
	if err != nil {
		return nil, err
	}
	call.VMID = id.GetVmid() // the task of one VM's backup names that VM

	err = d.withSession(report, func(s *session) error {
		s.id = id
		s.phase = "backing up"
		waiting, cancel := context.WithTimeout(ctx, defaultDeadline)
		defer cancel()
		if _, err := s.awaitOwnVM(waiting); err != nil {
			return err
		}

		b := backup{vmids: call.VMIDs(), storage: req.GetStorage(), notesTemplate: req.GetNotesTemplate(), retention: backupjob.KeepAll}
		b.protects = slices.Contains(call.Args, "--protected")
		return s.runAfterDelay(ctx, backupTask, call, func(t *task) error { return asRefusal(b.run(t)) })
	})
	if err != nil {
		return nil, err
	}
	return &homelabv1.VirtualMachine{Vmid: id.GetVmid()}, nil
}

// asRefusal returns the error of the real driver for a backup whose result is known.
func asRefusal(err error) error {
	if err == nil || errors.Is(err, errKilled) {
		return err
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%v", err)
}
