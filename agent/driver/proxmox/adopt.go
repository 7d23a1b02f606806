package proxmox

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Adopt implements driver.Optional with one qm set --digest. If the request has no digest, Adopt
// uses the digest of the configuration that it reads first.
func (d *Driver) Adopt(ctx context.Context, req *driverv1.AdoptRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	id := req.GetIdentity()
	if id.GetVmid() < 100 || !args.IsValidMark(id.GetMark()) {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the identity is incomplete: VMID %d, uuid %q, mark %q", id.GetVmid(), id.GetUuid(), id.GetMark())
	}
	return d.withVMLocks(ctx, []int32{id.GetVmid()}, req.GetDeadline().AsDuration(), report, func(ctx context.Context) (*homelabv1.VirtualMachine, error) {
		s := &session{d: d, id: id, phase: "adopting", report: report}
		if err := s.adopt(ctx, req); err != nil {
			return nil, err
		}
		return d.readVM(ctx, id.GetVmid())
	})
}

func (s *session) adopt(ctx context.Context, req *driverv1.AdoptRequest) error {
	vmid := s.id.GetVmid()
	text := s.id.GetMark()
	isDone := func(c *parse.Config) bool { return vmconfig.IsAdopted(c, req) }
	c, err := s.readAdoptableConfig(req.GetDigest(), req.GetReplaces())
	if err != nil || isDone(c) {
		return err
	}

	digest := c.Digest
	var want string
	err = s.attemptOnce(ctx, func() (*args.Call, error) {
		c, err := s.readAdoptableConfig(digest, req.GetReplaces())
		if err != nil || isDone(c) {
			return nil, err
		}

		want = vmconfig.DescriptionWithMark(c, text)
		s.progressf(ctx, "adding the ownership marker to VM %d (%s)", vmid, c.Name())
		call, err := args.SetMarker(vmid, want, req.GetName(), req.Onboot, digest)
		return &call, err
	})
	if ctx.Err() != nil && err != nil {
		return err
	}

	// The configuration decides whether this succeeded, not qm's exit code.
	c, readErr := s.d.host.Config(vmid)
	switch {
	case readErr != nil:
		return readErr
	case c.UUID() == strings.ToLower(s.id.GetUuid()) && isDone(c) && (want == "" || c.Main.Description == want):
		return nil
	case errors.Is(err, errdefs.ErrBusy) && c.Digest != digest:
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d changed since it was checked: %v; check it and try again (qm config %d)", vmid, err, vmid)
	case err != nil:
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "the ownership marker was written, but is missing from the notes of VM %d (qm config %d)", vmid, vmid)
}

// readAdoptableConfig reads the VM's configuration and refuses a VM that may not be adopted. An already
// adopted VM is not an error. replaces is an old mark that the VM may still have, from the guest's
// former name.
func (s *session) readAdoptableConfig(digest, replaces string) (*parse.Config, error) {
	vmid := s.id.GetVmid()
	c, err := s.d.host.Config(vmid)
	if err != nil {
		return nil, err
	}

	if err := vmconfig.CheckAdoptable(s.id, c, digest, replaces); err != nil {
		return nil, err
	}
	if slices.Contains(c.Marks(), s.id.GetMark()) {
		return c, nil // adopted already
	}
	return c, s.checkUnprotected(c)
}

// Config implements driver.Optional.
func (d *Driver) Config(_ context.Context, id *homelabv1.Identity) ([]byte, error) {
	if err := vmconfig.CheckIdentity(id); err != nil {
		return nil, err
	}
	text, err := d.host.ConfigText(id.GetVmid())
	if err != nil {
		return nil, err
	}
	if err := vmconfig.CheckOurs(id, parse.VM(text)); err != nil {
		return nil, err
	}
	return text, nil
}
