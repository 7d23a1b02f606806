package vm

import (
	"context"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// Proxmox generates the cloud-init drive from snippets, which are in no backup. So the drive is copied into the guest after
// its boot, and stays empty until the guest needs other data.
//
// Proxmox also cannot send that drive between all types of storage. A VM without a copy then moves with the drive empty,
// and the next start or adoption fills it, also after an interrupted run.

func (s *site) setCloudInitDrive(ctx context.Context, req *driverv1.SetCloudInitRequest, e step.Emit) error {
	req.Deadline = step.Remaining(ctx)
	_, err := step.ChangeVM(ctx, s.driver.SetCloudInit, req, e)
	return err
}

// insertCloudInit gives a VM that we created its cloud-init drive, if that is empty or absent.
func (s *site) insertCloudInit(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, e step.Emit) error {
	id := want.GetIdentity()
	switch vm.GetCloudInitDrive() {
	case homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_UNSPECIFIED, homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_INSERTED:
		return nil
	case homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_EJECTED, homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_ABSENT:
		if guest.IsAdopted(id) {
			return nil
		}
	case homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_COPIED:
	}

	req := &driverv1.SetCloudInitRequest{Identity: id, Storage: want.GetHardware().GetSystemDisk().GetStorage()}
	for _, d := range want.GetHardware().GetDataDisks() {
		req.ReservedSlots = append(req.ReservedSlots, d.GetSlot())
	}

	err := s.provideSnippets(ctx, vm, want, e)
	if err == nil {
		err = s.setCloudInitDrive(ctx, req, e)
	}
	if err != nil {
		return fmt.Errorf("insert the cloud-init drive of VM %d: %w", id.GetVmid(), err)
	}
	return nil
}

// provideSnippets writes our snippets, and checks that all snippets of the VM exist. Proxmox saves a cloud-init drive before
// it reads them, so a VM that got the drive too early would no longer start.
func (s *site) provideSnippets(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, e step.Emit) error {
	if err := s.restoreSnippets(ctx, vm, want, e); err != nil {
		return err
	}

	o := s.observe()
	for _, volid := range vm.GetSnippets() {
		storage, name := parse.Snippet(volid)
		st, err := host.UsableStorage(o, storage, "snippets")
		if err != nil {
			return err
		}
		if s.snippetOn(st, name).isMissing() {
			return errdefs.Errorf(errdefs.ErrRefused, "snippet %s does not exist; restore that file, or remove it from the VM's setting cicustom", volid)
		}
	}
	return nil
}

// refillCloudInit fills the drive that a move has emptied. If the VM is stopped, the drive also follows the system disk to
// its storage. A failure is only a warning, because the guest works without it.
func (s *site) refillCloudInit(ctx context.Context, want *homelabv1.GuestWant, e step.Emit) {
	id := want.GetIdentity()
	if guest.IsAdopted(id) {
		return
	}
	config, err := s.driver.Config(ctx, id)
	parsed := parse.VM(config)
	emptiedByMove := parsed.EjectedCloudInit() != "" && !slices.ContainsFunc(parsed.Main.Drives(), parse.Drive.IsCopiedCloudInit)
	if err != nil || parsed.Lock() == parse.HibernationLock || (!emptiedByMove && !parsed.HasCloudInitElsewhere()) {
		return
	}

	vm, err := s.guests.VM(ctx, id)
	if err == nil {
		err = s.provideSnippets(ctx, vm, want, e)
	}
	if err == nil && vm.GetPower() == homelabv1.Power_POWER_STOPPED {
		err = s.setCloudInitDrive(ctx, &driverv1.SetCloudInitRequest{Identity: id, Eject: true}, e)
	}
	if err == nil {
		err = s.setCloudInitDrive(ctx, &driverv1.SetCloudInitRequest{Identity: id}, e)
	}
	if err != nil {
		e.Warnf("the cloud-init drive was not created on the system disk's storage: %v\n%v", err, remediation.Restart.To("to try again", id.GetGuest()))
	}
}

func (s *power) refillAndStart(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	s.refillCloudInit(ctx, req.GetWant(), e)
	return s.start(ctx, req, e)
}

func (s *adoption) adoptAndRefill(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	result, err := s.adopt(ctx, req, e)
	if err == nil {
		s.refillCloudInit(ctx, req.GetWant(), e)
	}
	return result, err
}
