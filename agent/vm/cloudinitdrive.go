package vm

import (
	"context"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// Proxmox cannot send a cloud-init drive between all types of storage, but can generate it anywhere. So the VM moves with
// that drive empty. The next start or adoption fills it, also after an interrupted run.

func (s *site) setCloudInit(ctx context.Context, id *homelabv1.Identity, eject bool, e step.Emit) error {
	_, err := step.ChangeVM(ctx, driver.VolumesOf(s.driver).SetCloudInit, &driverv1.SetCloudInitRequest{Identity: id, Eject: eject, Deadline: step.Remaining(ctx)}, e)
	return err
}

// refillCloudInit fills the drive that a move has emptied. If the VM is stopped, the drive also follows the system disk to
// its storage. A failure is only a warning, because the guest works without it.
func (s *site) refillCloudInit(ctx context.Context, want *homelabv1.GuestWant, e step.Emit) {
	id := want.GetIdentity()
	if id.GetGeneration() == 0 { // we did not create the VM
		return
	}
	config, err := s.driver.Config(ctx, id)
	parsed := parse.VM(config)
	if err != nil || parsed.Lock() == parse.HibernationLock || (parsed.EjectedCloudInit() == "" && !parsed.HasCloudInitElsewhere()) {
		return
	}

	vm, err := s.guests.VM(ctx, id)
	if err == nil {
		err = s.restoreSnippets(ctx, vm, want, e) // Proxmox generates the drive from them
	}
	if err == nil && vm.GetPower() == homelabv1.Power_POWER_STOPPED {
		err = s.setCloudInit(ctx, id, true, e)
	}
	if err == nil {
		err = s.setCloudInit(ctx, id, false, e)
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
