package proxmox

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Destroy implements driver.Driver. It first claims a complete VM: qm set rewrites the unchanged
// description, guarded by the digest of the configuration that was checked. Destroy then reads the
// configuration once more, and destroys the VM.
func (d *Driver) Destroy(ctx context.Context, req *driverv1.DestroyRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeAndReadVM(ctx, "destroying", req, report, func(ctx context.Context, s *session) error {
		var err error
		s.from = req.GetClonedFrom()
		if req.GetHalfBuilt() {
			err = s.rollback(ctx, req)
		} else {
			err = s.destroy(ctx, req)
		}
		if err == nil && req.GetPurge() {
			err = d.deleteAccessSettings(s.id.GetVmid())
		}
		return err
	})
}

func (s *session) destroy(ctx context.Context, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	claimed, err := s.claimForDestroy(ctx, req)
	if claimed == nil || err != nil {
		return err
	}

	var own []string
	out, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.readDestroyableConfig(req)
		if c == nil || err != nil {
			return nil, err
		}
		if !slices.Equal(c.Volumes(), claimed.Volumes()) || len(c.Snapshots) != len(claimed.Snapshots) {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d changed just before it would have been destroyed; check it and try again (qm config %d)", vmid, vmid)
		}

		own = nil
		for _, v := range c.Volumes() {
			if parse.Owner(v) == vmid {
				own = append(own, v)
			}
		}
		if !req.GetPurge() && !req.GetTemplate() && !vmconfig.IsPlaceholder(s.id, c) {
			if err := s.saveAccessSettings(c); err != nil {
				return nil, err
			}
		}

		s.progressf(ctx, "destroying VM %d (%s)", vmid, c.Name())
		return new(args.Destroy(vmid, req.GetPurge())), nil
	})
	if ctx.Err() != nil && err != nil {
		return err
	}

	if _, readErr := s.d.host.Config(vmid); !errors.Is(readErr, errdefs.ErrNotFound) {
		if cause := cmp.Or(err, readErr); cause != nil {
			return cause
		}
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d still exists after qm destroy: %s", vmid, out.Reason())
	}
	return s.freeRemainingVolumes(ctx, own, parse.Warnings(out.Stdout))
}

// claimForDestroy uses Proxmox's compare-and-swap (--digest) to prove that the VM has not changed since it
// was checked, and returns its configuration. It returns nil if the VM no longer exists.
func (s *session) claimForDestroy(ctx context.Context, req *driverv1.DestroyRequest) (*parse.Config, error) {
	vmid := s.id.GetVmid()
	for tries := 0; ; tries++ {
		var seen *parse.Config
		err := s.attemptOnce(ctx, func() (*args.Call, error) {
			c, err := s.readDestroyableConfig(req)
			seen = c
			if c == nil || err != nil {
				return nil, err
			}
			if err := s.checkStoragesActive(ctx, c); err != nil {
				return nil, err
			}
			if err := s.checkZFSHolds(c); err != nil {
				return nil, err
			}
			return new(args.SetDescription(vmid, c.Main.Description, c.Digest)), nil
		})
		if seen == nil {
			return nil, err
		}
		// The configuration changed between the read and the claim, so try again.
		if errors.Is(err, errdefs.ErrBusy) && tries < 3 {
			continue
		}
		return seen, err
	}
}

// readDestroyableConfig returns the configuration of a VM that is ours, is stopped and may be destroyed.
// It returns nil when the VM no longer exists.
func (s *session) readDestroyableConfig(req *driverv1.DestroyRequest) (*parse.Config, error) {
	vmid := s.id.GetVmid()
	c, err := s.ownConfig()
	if errors.Is(err, errdefs.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	switch pid, stray, err := s.d.qemu.AnyPID(vmid); {
	case err != nil:
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", vmid, err)
	case stray:
		return nil, vmconfig.DestroyRefusal(vmid, c, "it still runs, although its pid file is gone; stop process %d first (kill %d)", pid, pid)
	case pid != 0:
		return nil, vmconfig.DestroyRefusal(vmid, c, "the VM still runs; stop it first")
	}
	if err := s.checkDestroyable(c, req); err != nil {
		return nil, err
	}
	return c, nil
}

// checkDestroyable refuses a VM that must not be destroyed. It does not check whether the VM runs.
func (s *session) checkDestroyable(c *parse.Config, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	refuse := func(format string, a ...any) error { return vmconfig.DestroyRefusal(vmid, c, format, a...) }
	ha, err := s.d.host.HAManaged()
	if err != nil {
		return err
	}
	if ha[vmid] != parse.NotInHA {
		return refuse("Proxmox HA manages it")
	}

	clones, err := s.d.host.LinkedClones(vmid, c, false)
	if err != nil {
		return err
	}
	if err := vmconfig.CheckDestroyable(s.id, c, req, clones); err != nil {
		return err
	}

	if !req.GetPurge() {
		replicated, err := s.d.host.ReplicationJobs()
		if err != nil {
			return err
		}
		if why := whyReplicationBlocksDestroy(replicated[vmid]); why != "" {
			return refuse("%s", why)
		}
	}

	others, err := s.d.host.References(vmid)
	if err != nil {
		return err
	}
	for _, v := range c.Volumes() {
		if parse.Owner(v) == vmid && others.Has(v) {
			return refuse("another VM or container also uses its volume %s", v)
		}
	}
	return nil
}
