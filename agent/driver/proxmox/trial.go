package proxmox

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// TryStorages implements driver.Optional. pvesm status shows free space also on a pool that creates no volume.
func (d *Driver) TryStorages(ctx context.Context, req *driverv1.TryStoragesRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, "checking", req.GetIdentity(), 0, report, func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
		for _, name := range req.GetStorages() {
			st, err := d.storage(name)
			if err == nil {
				err = s.tryStorage(ctx, st)
			}
			if err != nil {
				return nil, err
			}
		}
		return &homelabv1.VirtualMachine{Vmid: s.id.GetVmid()}, nil
	})
}

// tryStorage allocates a volume and frees it. Its name comes from the VM's mark, which proves that a volume of that name
// is left from an interrupted trial.
func (s *session) tryStorage(ctx context.Context, st parse.StorageConfig) error {
	if !st.SupportsRename() {
		return nil // a third-party plugin may have its own rules for names
	}

	vmid := s.id.GetVmid()
	sum := sha256.Sum256([]byte(s.id.GetMark()))
	name := fmt.Sprintf("vm-%d-hl-trial-%x", vmid, sum[:6])
	volid := st.Name + ":" + name
	if st.Path != "" {
		name += ".raw"
		volid = fmt.Sprintf("%s:%d/%s", st.Name, vmid, name)
	}

	run := func(call args.Call) (programs.Output, error) { return s.d.programs.Run(ctx, call, nil, s.report) }
	alloc := args.AllocSmall(st.Name, vmid, name)
	free := args.FreeVolume(volid, 0)
	out, err := run(alloc)
	if errors.Is(err, errdefs.ErrExists) {
		_, _ = run(free) // the next call fails if this one has
		out, err = run(alloc)
	}
	switch {
	case errors.Is(err, errdefs.ErrBusy), errors.Is(err, errdefs.ErrUnavailable):
		return err
	case err != nil:
		return errdefs.Errorf(errdefs.ErrRefused, "cannot create a test volume on storage %s: %s", st.Name, out.Reason())
	}

	why := freeFailure(run(free))
	if why == "" {
		return nil
	}
	if left, err := s.remainingVolumes(ctx, []string{volid}); err != nil || len(left) == 0 {
		return err
	}
	return errdefs.Errorf(errdefs.ErrRefused, "cannot delete a test volume on storage %s: %s (pvesm free %s)", st.Name, why, volid)
}
