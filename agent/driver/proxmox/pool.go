package proxmox

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// The driver treats a VM's resource pool as one of its options. Proxmox keeps it in user.cfg, and qm set does not take it.

func (d *Driver) readUsers() ([]byte, error) {
	text, err := os.ReadFile(d.host.PVEPath("user.cfg"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/user.cfg: %w", err)
	}
	return text, nil
}

// addPools adds their pools to the options of VMs. The host's observation says if those cannot be read.
func (d *Driver) addPools(vms ...*homelabv1.VirtualMachine) {
	text, _ := d.readUsers()
	_, pools := parse.Pools(text)
	for _, vm := range vms {
		if pool := pools[vm.GetVmid()]; pool != "" && vm.GetHardware() != nil {
			vm.Hardware.Options[args.Pool] = pool
		}
	}
}

func (s *session) readPool() (string, error) {
	text, err := s.d.readUsers()
	pool, _ := parse.Access(text, s.id.GetVmid())
	return pool, err
}

// setPool moves the VM into a pool, or with the empty name out of any, and verifies that.
func (s *session) setPool(ctx context.Context, want string) error {
	vmid := s.id.GetVmid()
	have, err := s.readPool()
	if err != nil || have == want {
		return err
	}
	if _, err := s.d.programs.Run(ctx, args.ChangePool(vmid, have, want), nil, s.report); err != nil {
		return err
	}
	if have, err = s.readPool(); err != nil || have == want {
		return err
	}
	return errdefs.Errorf(errdefs.ErrRefused, "pvesh reported no error, but the pool of VM %d is %q and not %q", vmid, have, want)
}

// joinPool puts a new VM into its pool, if it has one. A failure leaves the VM usable, so it is only a note.
func (s *session) joinPool(ctx context.Context, pool string) error {
	if pool == "" {
		return nil
	}
	if err := s.setPool(ctx, pool); err != nil {
		s.notef("VM %d is not in pool %s, so a backup job may miss it: %v", s.id.GetVmid(), pool, err)
	}
	return ctx.Err()
}
