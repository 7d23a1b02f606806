package proxmox

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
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
	set := func(c *parse.Config) (args.Call, error) {
		return args.Change(vmid, hw, req.GetSettings(), c.AtNextStart().Main.Keys, c.Digest)
	}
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
		for _, name := range req.GetSettings() {
			slot := setting.ParseName(name).Device
			if d, ok := c.Drive(slot); ok && parse.IsForeign(d.Volid, vmid) {
				return nil, errdefs.Errorf(errdefs.ErrRefused, "%s of VM %d is not changed: its volume %s belongs to VMID %d", slot, vmid, d.Volid, parse.Owner(d.Volid))
			}
		}

		call, err := set(c)
		keys = call.Keys()
		waited = pendingSettings(c)
		if len(call.Args) == 0 {
			return nil, err
		}
		return &call, err
	})
	if err != nil {
		return err
	}

	c, err := s.ownConfig()
	if err != nil {
		return err
	}
	why := out.Reason()
	// A further change to a key that is already pending stays pending with it. A revert would discard both.
	stuck := slices.DeleteFunc(pendingSettings(c), func(key string) bool { return !slices.Contains(keys, key) || slices.Contains(waited, key) })
	if req.GetAtOnce() && len(stuck) > 0 {
		if _, err := s.d.programs.Run(ctx, args.Revert(vmid, stuck, c.Digest), nil, s.report); err != nil {
			return err
		}
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d cannot change %s while it is running: %s; the change was reverted", vmid, strings.Join(stuck, ", "), why)
	}

	left, err := set(c)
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

		forNext, nextErr := args.Change(vmid, req.GetHardware(), req.GetSettings(), c.AtNextStart().Main.Keys, c.Digest)
		forRunning, runningErr := args.Change(vmid, req.GetHardware(), req.GetSettings(), c.Main.Keys, c.Digest)
		differing := forNext.Keys()
		if setting.ContainsName(req.GetSettings(), setting.CPUs) && c.CPUs() == req.GetHardware().GetCpus() {
			differing = append(differing, "cores", "sockets", "vcpus") // each of them changes the number
		}
		keys := slices.DeleteFunc(pendingSettings(c), func(key string) bool {
			return !slices.Contains(differing, key) || slices.Contains(forRunning.Keys(), key)
		})
		if len(keys) == 0 || runningErr != nil {
			return nil, nextErr
		}
		return new(args.Revert(vmid, keys, c.Digest)), nextErr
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
