package proxmox

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/setting"
)

// applySettings applies the settings that the request names, and grows the VM's disks. It verifies the
// result in the configuration instead of trusting qm's exit code.
func (s *session) applySettings(ctx context.Context, req *driverv1.UpdateRequest) error {
	hw := req.GetHardware()
	vmid := s.id.GetVmid()
	if req.GetAtOnce() {
		if err := s.revertPending(ctx, req); err != nil {
			return err
		}
	}

	var keys, waited []string // the keys that the call changed, and those that were pending before it
	out, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.readChangeableConfig()
		if err != nil {
			return nil, err
		}

		call, err := vmconfig.ChangeSettings(vmid, c, req)
		keys = nil
		if call != nil {
			keys = call.Keys()
		}
		waited = vmconfig.PendingSettings(c)
		return call, err
	})
	if err != nil {
		return err
	}

	c, err := s.ownConfig()
	if err != nil {
		return err
	}
	why := out.Reason()
	stuck := vmconfig.NewlyPending(c, keys, waited)
	if req.GetAtOnce() && len(stuck) > 0 {
		if _, err := s.d.programs.Run(ctx, args.Revert(vmid, stuck, c.Digest), nil, s.report); err != nil {
			return err
		}
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d cannot change %s while it is running: %s; the change was reverted", vmid, strings.Join(stuck, ", "), why)
	}

	left, err := args.Change(vmid, hw, req.GetSettings(), c.AtNextStart().Main.Keys, c.Digest)
	if err != nil {
		return err
	}
	has := c.AtNextStart().Main.Keys
	wanted := left.Values()
	missing := slices.DeleteFunc(left.Keys(), func(key string) bool { return parse.SameValue(key, has[key], wanted[key]) })
	if len(missing) > 0 {
		why = cmp.Or(why, "qm reported no error, but stored another name or value; compare the Spec with: qm config "+strconv.Itoa(int(vmid)))
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d did not accept %s: %s", vmid, strings.Join(missing, ", "), why)
	}

	removedAddress := slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, "ipconfig") && has[key] == "" })
	if req.GetAtOnce() && removedAddress {
		s.renewCloudInit(ctx, c)
	}

	for _, disk := range diskslot.AllDisks(hw) {
		if slices.Contains(req.GetSettings(), disk.GetSlot()) {
			if err := s.growDisk(ctx, disk); err != nil {
				return err
			}
		}
	}
	if setting.ContainsName(req.GetSettings(), setting.Pool) {
		return s.setPool(ctx, hw.GetOptions()[args.Pool])
	}
	return nil
}

// revertPending discards the pending changes of the settings in which the running VM is already as the request wants it.
func (s *session) revertPending(ctx context.Context, req *driverv1.UpdateRequest) error {
	vmid := s.id.GetVmid()
	_, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.readChangeableConfig()
		if err != nil {
			return nil, err
		}
		return vmconfig.RevertNeedlessPending(vmid, c, req)
	})
	return err
}

// renewCloudInit takes a removed interface off the cloud-init drive. After a reboot from inside the guest,
// cloud-init would fail on that interface.
func (s *session) renewCloudInit(ctx context.Context, c *parse.Config) {
	if !strings.Contains(c.Main.Keys["cicustom"], "meta=") { // cloud-init would take the VM for a new one, and run again
		return
	}
	if _, err := s.d.programs.Run(ctx, args.RenewCloudInit(s.id.GetVmid()), nil, s.report); err != nil {
		s.notef("the cloud-init drive of VM %d names the removed interface until its next start: %v", s.id.GetVmid(), err)
	}
}
