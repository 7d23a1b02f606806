package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// noteOldStorages lists what homelab still has on storages that the Spec no longer names for it.
func noteOldStorages(p *planner) {
	if p.policy.omits(Cleanup) {
		return
	}

	for _, h := range p.Fleet.SortedHosts {
		left := findOnOldStorages(p, h)
		for _, storage := range slices.Sorted(maps.Keys(left)) {
			slices.Sort(left[storage])
			note := blocker.Info("storage " + storage + " is still in use, although the Spec names another:\n  " + strings.Join(slices.Compact(left[storage]), "\n  "))
			p.noteHost(h.Name, note)
		}
	}
}

// findOnOldStorages describes, by storage, what homelab still has on a host's former storages.
func findOnOldStorages(p *planner, h *inventory.Host) map[string][]string {
	left := map[string][]string{}
	snippets, _ := h.Want.Storage(assess.KindSnippets)
	for _, vm := range h.Obs.GetVms() {
		if !isBuiltForSpec(p, vm) {
			continue
		}

		for _, d := range vm.GetDrives() {
			storage := parse.Storage(d.GetVolid())
			if parse.Owner(d.GetVolid()) != vm.GetVmid() || assess.IsForDisks(h, storage) {
				continue
			}
			what := cmp.Or(d.GetSlot(), "a snapshot")
			if d.GetCdrom() {
				what = "the cloud-init drive, until the next " + remediation.Restart.See().Line()
			}
			left[storage] = append(left[storage], fmt.Sprintf("VM %d (%s): %s", vm.GetVmid(), vm.GetName(), what))
		}
		for _, volid := range vm.GetSnippets() {
			if storage := parse.Storage(volid); storage != snippets {
				left[storage] = append(left[storage], fmt.Sprintf("VM %d (%s): snippets, until a recreation", vm.GetVmid(), vm.GetName()))
			}
		}
	}

	for _, file := range h.Obs.GetImages() {
		if image := p.Spec.Images[file.GetName()]; image != nil && len(p.Desired.Others) == 0 && assess.ImageStorage(h.Want, image) != file.GetStorage() {
			left[file.GetStorage()] = append(left[file.GetStorage()], "image "+file.GetName())
		}
	}
	return left
}

// isBuiltForSpec reports whether homelab has created a VM for this Spec. Templates and placeholder VMs count if there is no other Spec.
func isBuiltForSpec(p *planner, vm *homelabv1.VirtualMachine) bool {
	return slices.ContainsFunc(p.Fleet.Used[vm.GetVmid()], func(at inventory.Place) bool {
		if p.Spec.Guests[at.Guest] != nil {
			return at.VM == vm && at.Owner.Generation > 0
		}
		return at.VM == vm && at.Guest != "" && len(p.Desired.Others) == 0
	})
}
