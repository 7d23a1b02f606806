package vm

import (
	"context"
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sh"
)

// change applies the settings that the step names to a VM. A setting that needs no restart must
// take effect at once. The others stay pending until the VM's next start.
func (s *settings) change(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	vm, seen, err := s.guests.At(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case vm == nil:
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d: %w", id.GetVmid(), guest.CheckFree(seen, id.GetVmid()))
	}
	if err := guest.CheckIdentity(vm, id); err != nil {
		return nil, err
	}
	if err := s.ready(); err != nil {
		return nil, err
	}
	var now, later []string
	inside := map[string]bool{}
	var removed []string // SSH keys
	var addresses []*homelabv1.Change
	for _, c := range req.GetStep().GetChanges() {
		if s := c.GetSetting(); s == "sshKeys" || s == "dns" || s == "search" {
			inside[s] = true
			if s == "sshKeys" && c.GetTo() == "" {
				removed = append(removed, c.GetFrom())
			}
			continue
		}
		if c.GetSetting() == "gateway" || strings.HasSuffix(c.GetSetting(), ".ip") {
			addresses = append(addresses, c)
			continue
		}
		if c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART {
			later = append(later, c.GetSetting())
		} else {
			now = append(now, c.GetSetting())
		}
	}
	if len(addresses) > 0 {
		// Prepare the guest first, because it may refuse. It would then keep booting with its old
		// address.
		if err := s.changeInside(ctx, req.GetWant(), map[string]bool{addressesInside: true}, nil, e); err != nil {
			return nil, err
		}
		later = append(later, addressSettings(addresses, req.GetWant().GetHardware())...)
	}
	for _, part := range []struct {
		settings []string
		atOnce   bool
	}{{now, vm.GetPower() != homelabv1.Power_POWER_STOPPED}, {later, false}} {
		if len(part.settings) == 0 {
			continue
		}
		slices.Sort(part.settings)
		if vm, err = step.ChangeVM(ctx, s.driver.Update, &driverv1.UpdateRequest{
			Identity: id, Hardware: req.GetWant().GetHardware(), Settings: slices.Compact(part.settings), AtOnce: part.atOnce, Deadline: step.Remaining(ctx),
		}, e); err != nil {
			return nil, err
		}
	}
	if err := s.changeInside(ctx, req.GetWant(), inside, removed, e); err != nil {
		return nil, err
	}
	changed := slices.Concat(now, later, slices.Sorted(maps.Keys(inside)))
	text := fmt.Sprintf("changed %s of VM %d", strings.Join(changed, ", "), id.GetVmid())
	if why := s.growFileSystems(ctx, req, vm, e); why != "" {
		text += "; " + why
	}
	result := step.Done(true, "%s", text)
	result.Learned = &agentv1.Learned{Macs: vm.GetMacs()}
	return result, nil
}

// addressesInside names the change inside the guest that a new address requires.
const addressesInside = "addresses"

// addressSettings returns the VM settings to update for address changes. The gateway is part of an
// interface's netN.ip setting.
func addressSettings(changes []*homelabv1.Change, h *homelabv1.Hardware) []string {
	var settings []string
	for _, c := range changes {
		if c.GetSetting() != "gateway" {
			settings = append(settings, c.GetSetting())
			continue
		}
		for i, nic := range h.GetNics() {
			if nic.GetGateway() != "" {
				settings = append(settings, fmt.Sprintf("net%d.ip", i))
			}
		}
	}
	return settings
}

// insideLimit is the timeout for changing settings inside a guest.
const insideLimit = time.Minute

// changeInside applies the named settings inside the guest: SSH keys, addresses and DNS.
func (s *settings) changeInside(ctx context.Context, want *homelabv1.GuestWant, settings map[string]bool, removed []string, e step.Emit) error {
	if len(settings) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, insideLimit)
	defer cancel()
	return e.Call(step.CallGuest, append([]string{"change"}, slices.Sorted(maps.Keys(settings))...), func() (int, error) {
		sh, err := s.guests.Open(ctx, want)
		if err != nil {
			return 0, err
		}
		defer sh.Close()
		if settings["sshKeys"] {
			err = s.guests.Keys.Authorize(ctx, sh, want.GetUser(), want.GetAuthorizedKeys(), removed)
		}
		if settings[addressesInside] {
			err = guest.TakeAddresses(ctx, sh)
		}
		if err == nil && (settings["dns"] || settings["search"]) {
			err = guest.SetResolvers(ctx, sh, want.GetHardware().GetDns(), want.GetHardware().GetSearch())
		}
		return 0, err
	})
}

// growLimit is the timeout for growing a guest's file systems.
const growLimit = time.Minute

// growFileSystems grows the file systems on a running guest's enlarged disks, and returns the
// reason if that fails. A failure does not fail the step: cloud-init grows the system disk's file
// system at the next boot.
func (s *settings) growFileSystems(ctx context.Context, req *agentv1.RunRequest, vm *homelabv1.VirtualMachine, e step.Emit) string {
	var grown []string
	for _, c := range req.GetStep().GetChanges() {
		if strings.HasPrefix(c.GetSetting(), "scsi") && !strings.Contains(c.GetSetting(), ".") && c.GetFrom() != "" && c.GetTo() != "" {
			grown = append(grown, c.GetSetting())
		}
	}
	if len(grown) == 0 || vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, growLimit)
	defer cancel()
	err := e.Call(step.CallGuest, append([]string{"grow"}, grown...), func() (int, error) {
		shell, err := s.guests.Open(ctx, req.GetWant())
		if err != nil {
			return 0, err
		}
		defer shell.Close()
		for _, slot := range grown {
			res, err := shell.Run(ctx, sh.WithArgs(growScript, slot), nil)
			if err == nil {
				err = res.Check("grow the file system of " + slot)
			}
			if err != nil {
				return res.Exit, err
			}
		}
		return 0, nil
	})
	if err != nil {
		return fmt.Sprintf("the guest does not use the new space yet: %v", err)
	}
	return ""
}

// growScript grows a disk's last partition, if it has any, and the file system on it. It skips a
// disk that is unmounted, encrypted or in a volume group.
//
//go:embed grow.sh
var growScript string
