package proxmox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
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
	isDone := func(c *parse.Config) bool {
		return c.Mark() == text && (req.Onboot == nil || c.OnBoot() == req.GetOnboot())
	}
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

		want = descriptionWithMark(c.Main.Description, text)
		if c.Mark() != "" {
			want = strings.Replace(c.Main.Description, c.Mark(), text, 1)
		}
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

// descriptionWithMark appends the mark to a description, on a line of its own.
func descriptionWithMark(description, mark string) string {
	description = strings.TrimRight(description, " \t\r\n")
	if description == "" {
		return mark
	}
	return description + "\n" + mark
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

	refuse := func(format string, a ...any) error {
		return errdefs.Errorf(errdefs.ErrRefused, "cannot adopt VM %d (%s): %s", vmid, c.Name(), fmt.Sprintf(format, a...))
	}
	switch uuid := strings.ToLower(s.id.GetUuid()); {
	case c.HalfBuilt():
		return nil, s.halfBuiltError()
	case c.UUID() == "":
		return nil, refuse("it has no uuid, so homelab could not recognise it later; give it one and try again (qm set %d --smbios1 %s)", vmid, s.smbiosWithNewUUID(c))
	case uuid == "":
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the identity of VM %d has no uuid", vmid)
	case c.UUID() != uuid:
		return nil, refuse("its uuid is %s, not %s: it is not the VM that was checked (qm config %d)", c.UUID(), uuid, vmid)
	}

	marks := c.Marks()
	if i := slices.IndexFunc(marks, func(m string) bool { return m != s.id.GetMark() && m != replaces }); i >= 0 {
		return nil, refuse("%s; if no fleet manages it, first remove that line from its notes", s.describeOtherMark(marks[i]))
	}
	if slices.Contains(marks, s.id.GetMark()) {
		return c, nil // adopted already
	}

	switch {
	case digest != "" && c.Digest != digest:
		return nil, refuse("it changed since it was checked (qm config %d)", vmid)
	case c.Lock() != "":
		return nil, refuse("it is locked (%s)", c.Lock())
	case !utf8.ValidString(c.Main.Description):
		return nil, refuse("its description is not UTF-8 and would be changed by writing it again")
	}
	if _, ok := c.Pending.Keys["description"]; ok || slices.Contains(c.PendingDeletions(), "description") {
		return nil, refuse("it has a pending change to its description (qm pending %d)", vmid)
	}
	return c, s.checkUnprotected(c)
}

// smbiosWithNewUUID returns the VM's smbios1 value with a new uuid added, for use in a shell command.
func (s *session) smbiosWithNewUUID(c *parse.Config) string {
	uuid := "uuid=$(cat /proc/sys/kernel/random/uuid)"
	if rest := c.Main.Keys["smbios1"]; rest != "" {
		return rest + "," + uuid
	}
	return uuid
}

// describeOtherMark describes an unexpected mark for an error message.
func (s *session) describeOtherMark(text string) string {
	m, err := mark.Parse(text)
	switch {
	case err != nil:
		return fmt.Sprintf("its notes contain a damaged ownership marker (%v): %q", err, text)
	case m.Fleet != s.id.GetFleet():
		return fmt.Sprintf("it has the ownership marker of guest %s of another fleet, %s", m.Guest, m.Fleet)
	}
	return fmt.Sprintf("it has a copy of the ownership marker of guest %s, generation %d, probably because it is a clone", m.Guest, m.Generation)
}

// Config implements driver.Optional.
func (d *Driver) Config(_ context.Context, id *homelabv1.Identity) ([]byte, error) {
	if err := checkIdentity(id); err != nil {
		return nil, err
	}
	text, err := d.host.ConfigText(id.GetVmid())
	if err != nil {
		return nil, err
	}
	if err := checkOurs(id, parse.VM(text)); err != nil {
		return nil, err
	}
	return text, nil
}
