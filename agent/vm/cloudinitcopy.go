package vm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// ejectTimeout is the timeout for copying and ejecting a cloud-init drive.
const ejectTimeout = time.Minute

// ejectAfter returns a handler that waits for a guest's boot, and then ejects its cloud-init drive.
func (s *site) ejectAfter(boot step.Handler) step.Handler {
	return func(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
		result, err := boot(ctx, req, e)
		if err == nil {
			s.ejectCloudInit(ctx, guest.WithLearned(req.GetWant(), result.GetLearned()), e)
		}
		return result, err
	}
}

// ejectCloudInit replaces the cloud-init drive of a running guest with a copy on its system disk. A failure is only a
// warning, because the guest works with the drive.
func (s *site) ejectCloudInit(ctx context.Context, want *homelabv1.GuestWant, e step.Emit) {
	if guest.HasAdoptedSystem(want) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, ejectTimeout)
	defer cancel()
	name := want.GetIdentity().GetGuest()
	if err := s.copyAndEject(ctx, want, e); err != nil && !errors.Is(err, guest.ErrOutdatedSeed) {
		e.Warnf("%s keeps its cloud-init drive, so its Proxmox backups do not start without homelab: %v\n%v", name, err, remediation.Restart.To("to try again", name))
	}
}

func (s *site) copyAndEject(ctx context.Context, want *homelabv1.GuestWant, e step.Emit) error {
	id := want.GetIdentity()
	vm, err := s.guests.VM(ctx, id)
	if err != nil {
		return err
	}

	switch vm.GetCloudInitDrive() {
	case homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_INSERTED:
		if err := s.copyCloudInit(ctx, vm, want, e); err != nil {
			return err
		}
	case homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_COPIED:
		if !slices.Contains(vm.GetPending(), "boot") { // an interrupted ejection leaves the drive in the boot order
			return nil
		}
	default:
		return nil
	}
	return s.setCloudInitDrive(ctx, &driverv1.SetCloudInitRequest{Identity: id, Eject: true, Copied: true}, e)
}

func (s *site) copyCloudInit(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, e step.Emit) error {
	if err := errors.Join(s.checkHostReady(), checkEjectable(vm)); err != nil {
		return err
	}
	seed, err := s.readNextSeed(ctx, vm, want)
	if err != nil {
		return err
	}

	return e.Call(step.CallGuest, []string{"change", "cloud-init"}, func() (int, error) {
		shell, err := s.guests.Open(ctx, want)
		if err != nil {
			return 0, err
		}
		defer shell.Close()
		return 0, seed.CopyInto(ctx, shell)
	})
}

func checkEjectable(vm *homelabv1.VirtualMachine) error {
	if vm.GetLock() != "" {
		return fmt.Errorf("the VM is locked (%s)", vm.GetLock())
	}
	for _, d := range vm.GetDrives() {
		if d.GetInSnapshot() && (parse.Drive{Volid: d.GetVolid(), CDROM: d.GetCdrom()}).IsCloudInit() {
			return errors.New("a snapshot of the VM uses that drive; delete the snapshot first")
		}
	}
	return nil
}

// readNextSeed returns what the VM's next start would put on its cloud-init drive. A copy of anything else would lose a
// new address.
func (s *site) readNextSeed(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant) (seed guest.Seed, err error) {
	config, err := s.driver.Config(ctx, want.GetIdentity())
	if err != nil {
		return seed, err
	}
	snip, err := s.snippetInUse(ctx, s.observe(), want)
	if err != nil {
		return seed, err
	}
	if snip == nil || snip.isMissing() || parse.HasCloudInitChanges(config) {
		return seed, guest.ErrOutdatedSeed
	}

	seed.UserData, err = os.ReadFile(snip.local)
	if network := snip.networkDataFile(); err == nil && slices.Contains(vm.GetSnippets(), network.volume) {
		seed.NetworkData, err = os.ReadFile(network.local)
	}
	return seed, err
}
