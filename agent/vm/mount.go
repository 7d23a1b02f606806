package vm

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/mount"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
)

// mount changes the mounts of the data disks that the step names, or moves the files of their folders onto them.
func (s *settings) mount(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	vm, err := s.guests.VM(ctx, req.GetWant().GetIdentity())
	if err != nil {
		return nil, err
	}
	wanted, err := mountRequest(req, vm)
	if err != nil {
		return nil, err
	}
	wanted.Progress = func(text string) { e.Progress(action.Of(req.GetStep().GetAction()).Phase, text) }

	do := mount.Apply
	unchanged := "the guest has none of these mounts"
	if len(req.GetStep().GetMoves()) > 0 {
		do = mount.Prepare
		unchanged = "the files fit onto their disks"
		wanted.Thin = thinStorages(s.observe(), vm)
	}
	if req.GetStep().GetAction() == homelabv1.Action_ACTION_MOVE {
		do = mount.Move
	}

	var result mount.Result
	err = e.Call(step.CallGuest, append([]string{"mount"}, slices.Sorted(maps.Keys(wanted.Folders))...), func() (int, error) {
		shell, err := s.guests.Open(ctx, req.GetWant())
		if err != nil {
			return 0, err
		}
		defer shell.Close()
		result, err = do(ctx, shell, wanted)
		return 0, err
	})
	for _, text := range result.Warnings {
		e.Warn(text)
	}
	if err != nil {
		return nil, err
	}

	// The disk may have grown while nothing had it mounted.
	if why := s.growFileSystems(ctx, req.GetWant(), result.Reused, e); why != "" {
		result.Done = append(result.Done, why)
	}
	for _, c := range req.GetStep().GetChanges() {
		if change := setting.Parse(c); change.IsFileSystem() {
			if why := s.growFileSystems(ctx, req.GetWant(), []string{change.Device}, e); why != "" {
				return nil, errors.New(why)
			}
			result.Done = append(result.Done, "grew the file system of "+change.Device)
		}
	}

	if len(result.Done) == 0 {
		return step.Done(false, "%s", unchanged), nil
	}
	return step.Done(true, "%s", strings.Join(result.Done, "; ")), nil
}

// thinStorages returns the thin-provisioned storages of the VM's disks, if their free space is known.
func thinStorages(o *homelabv1.Observation, vm *homelabv1.VirtualMachine) map[string]mount.Storage {
	thin := map[string]mount.Storage{}
	for _, d := range vm.GetDisks() {
		st, err := host.UsableStorage(o, d.GetStorage(), "")
		if err == nil && st.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THIN && fact.IsYes(st.GetSpaceKnown()) {
			thin[d.GetSlot()] = mount.Storage{Name: st.GetName(), FreeBytes: st.GetFreeBytes()}
		}
	}
	return thin
}

// mountRequest refuses a slot that holds no disk of the VM's own, such as a volume that Kubernetes has plugged in.
func mountRequest(req *agentv1.RunRequest, vm *homelabv1.VirtualMachine) (mount.Request, error) {
	r := mount.Request{Guest: req.GetStep().GetGuest(), Folders: map[string]string{}}
	for _, d := range req.GetWant().GetHardware().GetDataDisks() {
		r.Staying = append(r.Staying, d.GetSlot())
	}

	for _, c := range slices.Concat(req.GetStep().GetChanges(), req.GetStep().GetMoves()) {
		change := setting.Parse(c)
		slot := change.Device
		mounts := change.HasNewValue()
		inSlot := func(d *homelabv1.Disk) bool { return d.GetSlot() == slot }
		switch {
		case change.IsFileSystem() && slices.ContainsFunc(vm.GetDisks(), inSlot):
			continue
		case !change.IsMount(), mounts && !diskslot.MountPath.MatchString(c.GetTo()), !mounts && len(req.GetStep().GetMoves()) > 0:
			return r, errdefs.Errorf(errdefs.ErrInvalid, "%s %q is not a mount of a data disk", c.GetSetting(), c.GetTo())
		case mounts && !slices.ContainsFunc(vm.GetDisks(), inSlot):
			return r, errdefs.Errorf(errdefs.ErrRefused, "VM %d has no disk of its own in %s; %v", vm.GetVmid(), slot, remediation.Apply.To("to add it"))
		}
		r.Folders[slot] = c.GetTo()
	}
	return r, nil
}
