package dispatch

import (
	"cmp"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// fillSettings adds the hardware that the VM must get. before and rec are its record before and after the step's beginning.
func fillSettings(r *run, s *homelabv1.Step, before, rec records.Guest, req *agentv1.RunRequest) error {
	want, err := change.Hardware(r.sp, r.sp.Hosts[s.GetHost()], rec.AsCreated(r.sp.Guests[s.GetGuest()]), rec.MACs, rec.MemoryBytes)
	if err != nil {
		return err
	}
	req.Want.Hardware = change.Target(want, r.VM(s).GetHardware(), before.LastApplied())
	if r.state.Request.Op.Is(assess.OpReturn) {
		req.Want.Hardware = change.Reverted(cmp.Or(before.SettingsToRestore(), r.VM(s).GetHardware(), want), req.GetWant().GetHardware())
		req.Want.Hardware.Onboot = req.Want.Hardware.GetOnboot() || before.Move.OnbootOff
	}
	if !setting.ContainsAddress(s.GetChanges()) {
		return nil
	}
	return setAddresses(r.sp, s, rec, req.GetWant().GetHardware())
}

// setAddresses gives the interfaces in h the addresses of the Spec. NextAddress gets the old address, at which the
// guest answers until it restarts.
func setAddresses(sp *spec.Spec, s *homelabv1.Step, rec records.Guest, h *homelabv1.Hardware) error {
	want, err := change.Hardware(sp, sp.Hosts[s.GetHost()], sp.Guests[s.GetGuest()], rec.MACs, rec.MemoryBytes)
	if err != nil {
		return err
	}

	for i, nic := range want.GetNics() {
		if i >= len(h.GetNics()) {
			continue
		}
		now := h.GetNics()[i]
		if nic.GetAddress() != now.GetAddress() {
			now.NextAddress = cmp.Or(now.GetAddress(), "dhcp")
		}
		now.Address = nic.GetAddress()
		now.Gateway = nic.GetGateway()
	}
	return nil
}
