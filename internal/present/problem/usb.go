package problem

import (
	"cmp"
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/requirement"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// coralIDs are those of one device, a Coral, before and after it has got its firmware. Users pass both.
var coralIDs = []string{"1a6e:089a", "18d1:9302"}

// judgeUSBDevices adds the running VMs of a host that lack a USB device. A VM that is started only by hand often does.
func (j *judge) judgeUSBDevices(h *homelabv1.HostStatus) {
	o := h.GetObservation()
	hasCoral := slices.ContainsFunc(o.GetUsbDevices(), func(id string) bool { return slices.Contains(coralIDs, id) })
	for _, vm := range o.GetVms() {
		hardware := cmp.Or(vm.GetRunningHardware(), vm.GetHardware())
		if vm.GetPower() != homelabv1.Power_POWER_RUNNING || len(hardware.GetUsb()) == 0 || (!vm.GetOnboot() && !j.isOurs(h, vm)) {
			continue
		}

		var missing []string
		for _, r := range requirement.Of(hardware) {
			isCoral := hasCoral && slices.Contains(coralIDs, r.Name)
			if r.Kind == requirement.USBDevice && fact.IsNo(r.MetBy(o)) && !isCoral {
				missing = append(missing, r.Name)
			}
		}
		if len(missing) == 0 {
			continue
		}

		fix := remediation.OnHost(h.GetName(), "plug it in, or pass its port instead, which may be empty. To list the ports", "lsusb -t")
		about := partSubject(h, VM, fmt.Sprint(vm.GetVmid()))
		p := j.add(USBMissing, about, fix, "%s on %s has lost a USB device", nameInstance("VM", vm.GetVmid(), vm.GetName()), h.GetName())
		p.Detail = "the host has no " + human.Either(missing)
	}
}
