package vm

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
)

// adopt takes over an existing VM. It writes the mark into the VM's description and adds this agent's SSH key to the
// guest. A VM that is ours already gets only what it lacks: the key, a missing snippet, or the mark with its new name
// or generation. Facts about the guest are read through its guest agent, if that answers.
func (s *adoption) adopt(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	if placeholder := req.GetHolder(); placeholder != nil {
		name := placeholderVMName(placeholder, req.GetStep().GetGuest())
		_, changed, err := s.writeMark(ctx, &driverv1.AdoptRequest{Identity: placeholder, Replaces: req.GetRenamed().GetMark(), Name: name}, e)
		if err != nil {
			return nil, err
		}
		return step.Done(changed, "VM %d is %s", placeholder.GetVmid(), name), nil
	}

	want := req.GetWant()
	name := ""
	id := want.GetIdentity()
	if action.VariantOf(req.GetStep()).Renames() {
		name = id.GetGuest()
	}
	marker := &driverv1.AdoptRequest{Identity: id, Replaces: req.GetRenamed().GetMark(), Name: name, Onboot: req.GetStep().Onboot}
	vm, changed, err := s.writeMark(ctx, marker, e)
	if err != nil {
		return nil, err
	}

	r := step.Done(changed || action.VariantOf(req.GetStep()) == action.ReclaimVM, "VM %d (%s) is guest %s", id.GetVmid(), vm.GetName(), id.GetGuest())
	text, locked := s.inspectAndGainAccess(ctx, vm, want, r.GetLearned(), e)
	// The snippet comes after the reading, because a wrong hostname or instance-id in it would change the guest.
	if err := s.restoreSnippets(ctx, vm, guest.WithLearned(want, r.GetLearned()), e); err != nil {
		return nil, err
	}

	switch {
	case locked != nil && action.VariantOf(req.GetStep()) == action.ReclaimVM && !changed:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%v", locked)
	case locked != nil:
		text = locked.Error()
	}
	r.Text += "; " + text
	return r, nil
}

// retire replaces the marker of a stopped VM with one that says retired, renames the VM, and keeps it from starting with its host.
func (s *adoption) retire(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	vm, _, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	if err != nil {
		return nil, err
	}
	if vm != nil && vm.GetPower() != homelabv1.Power_POWER_STOPPED {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is not retired, because it is not stopped", id.GetVmid())
	}

	marker := &driverv1.AdoptRequest{Identity: req.GetRenamed(), Replaces: id.GetMark(), Name: mark.RetiredVMName(id.GetGuest()), Onboot: new(false)}
	_, changed, err := s.writeMark(ctx, marker, e)
	if err != nil {
		return nil, err
	}
	return step.Done(changed, "VM %d is %s", id.GetVmid(), marker.GetName()), nil
}

// writeMark checks the VM of a request, completes the request, and has the driver carry it out.
func (s *adoption) writeMark(ctx context.Context, adopt *driverv1.AdoptRequest, e step.Emit) (vm *homelabv1.VirtualMachine, changed bool, err error) {
	id := adopt.GetIdentity()
	vm, _, err = s.guests.FindAnyVM(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, false, err
	case vm == nil:
		return nil, false, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d on this host", id.GetVmid())
	case !fact.IsYes(vm.GetReadable()):
		return nil, false, errdefs.Errorf(errdefs.ErrUnavailable, "the configuration of VM %d cannot be read: %s", id.GetVmid(), vm.GetReadable().GetReason())
	case vm.GetUuid() != id.GetUuid():
		return nil, false, errdefs.Errorf(errdefs.ErrRefused, "VM %d (%s) now has uuid %s and not %s, so it is not changed; for a new plan, run the same command again",
			id.GetVmid(), vm.GetName(), cmp.Or(vm.GetUuid(), "none"), id.GetUuid())
	case vm.GetMark() == id.GetMark() && (adopt.Onboot == nil || vm.GetOnboot() == adopt.GetOnboot()):
		return vm, false, nil
	case !slices.Contains([]string{"", id.GetMark(), adopt.GetReplaces()}, vm.GetMark()):
		return nil, false, errdefs.Errorf(errdefs.ErrRefused, "VM %d (%s) already has an ownership marker, so it is not changed", id.GetVmid(), vm.GetName())
	}

	if err := s.checkHostReady(); err != nil {
		return nil, false, err
	}
	// The digest makes the driver refuse if the configuration has changed since the checks above.
	adopt.Digest = vm.GetDigest()
	adopt.Deadline = step.Remaining(ctx)
	if _, err := step.ChangeVM(ctx, s.driver.Adopt, adopt, e); err != nil {
		return nil, false, err
	}
	vm, err = s.guests.VM(ctx, id)
	return vm, true, err
}

// inspectAndGainAccess collects what it can from the VM and its guest agent, and gives this agent access to the guest. It returns a
// sentence for people, or why the agent cannot log in to a running guest.
func (s *adoption) inspectAndGainAccess(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, l *agentv1.Learned, e step.Emit) (string, error) {
	id := want.GetIdentity()
	l.Macs = vm.GetMacs()
	l.Volumes = vm.GetVolumes()
	l.Addresses = vm.GetAddresses()
	if config, err := s.driver.Config(ctx, id); err == nil {
		l.User = ciUser(config)
	}
	switch {
	case vm.GetPower() == homelabv1.Power_POWER_RUNNING:
		return s.guests.GainAccess(ctx, vm, want, l, e)
	case id.GetGeneration() > 0:
		return "the VM is not running, and will be checked when it starts", nil
	}
	return "the VM is not running, so it cannot be checked; start the VM; " + remediation.Adopt.To("then", id.GetGuest()).String(), nil
}

// ciUser returns the cloud-init user from a VM's configuration.
func ciUser(config []byte) string {
	for line := range strings.Lines(string(config)) {
		if strings.HasPrefix(line, "[") {
			break // start of a snapshot or pending section
		}
		if user, ok := strings.CutPrefix(line, "ciuser:"); ok {
			return strings.TrimSpace(user)
		}
	}
	return ""
}
