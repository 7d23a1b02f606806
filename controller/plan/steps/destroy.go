package steps

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/loss"
)

// destroyGuest saves the VM's configuration, takes the guest out of the cluster, moves its data disks to the placeholder VM, and
// destroys the VM.
func destroyGuest(c *chain) {
	g := c.guest
	d := c.Destruction
	snapshotBeforeLeaving(c)
	save := c.addStep(homelabv1.Action_ACTION_SAVE, "the VM's configuration is saved on "+g.Host.Name)
	save.Kept = d.Retained
	save.Loss = d.Loss
	saveCluster(c)

	leaveCluster(c, func() {
		if c.Departure.LeavesBeforeStop {
			haltK3s(c, "")
		}
		c.addStep(homelabv1.Action_ACTION_STOP, c.Reason)
	})
	if slots := g.Disks().Outgoing(); len(slots) > 0 {
		reason := fmt.Sprintf("the data disks (%s) are retained in VM %d", strings.Join(slots, ", "), d.Placeholder.VMID)
		detach := moveDisks(c, homelabv1.Action_ACTION_DETACH, d.Placeholder, slots, reason)
		detach.UnnamedSlots = g.Disks().Unnamed()
		detach.Onboot = new(false)
	}

	s := c.addStep(homelabv1.Action_ACTION_DESTROY, destroyReason(c))
	s.Destroys = true
	s.Loss = d.Loss
	switch {
	case !g.Disks().AreGivenUp():
		s.Slots = g.Disks().Data()
	case !g.Disks().AreDestroyedWithVM():
		s.Slots = g.Disks().Named()
	}
	s.Kept = d.Retained
	s.HolderVmid = d.Retained.GetVmid()
	s.HolderUuid = d.RollbackDiskVMUUID
}

func destroyReason(c *chain) string {
	g := c.guest
	d := c.Destruction
	reason := fmt.Sprintf("destroys VM %d and its system disk", g.VMID)
	if d.Retained != nil {
		reason = fmt.Sprintf("destroys VM %d; its system disk is retained in %s", g.VMID, assess.RetainedDiskText(d.Retained))
	}
	if data := g.Disks().PlaceholderSlotsAfterDetach(); len(data) > 0 {
		reason += fmt.Sprintf("; its data disks (%s) are retained in placeholder VM %d", strings.Join(data, ", "), d.Placeholder.VMID)
	}
	if c.Kind == decide.Delete && d.Retained == nil {
		reason = "permanently " + reason
	}
	return reason
}

// freeRetainedDisk destroys the VM that retains an old system disk.
func freeRetainedDisk(c *chain) {
	k := c.Retained
	s := addFreeStep(c, k.Host, k.RetainedDisk.Guest, k.VM, c.Reason)
	s.Generation = k.Owner.Generation
	s.Kept = k.Describe()
}

// freePlaceholder destroys a placeholder VM whose guest has no other step for it.
func freePlaceholder(c *chain) {
	h := c.PlaceholderVM
	reason := fmt.Sprintf("permanently destroys the data disks and placeholder VM %d", h.VM.GetVmid())
	switch {
	case h.IsRetired():
		reason = fmt.Sprintf("permanently destroys the retired VM %d with its disks", h.VM.GetVmid())
	case len(h.Disks()) == 0:
		reason = fmt.Sprintf("placeholder VM %d is empty", h.VM.GetVmid())
	}
	addFreeStep(c, h.Host, h.Guest, h.VM, reason)
}

// addFreeStep adds the destruction of a VM that retains disks of a guest. It waits for no step of the guest.
func addFreeStep(c *chain, host, guest string, vm *homelabv1.VirtualMachine, reason string) *homelabv1.Step {
	return c.add(&homelabv1.Step{
		Id: fmt.Sprintf("free/%s/%s/%d", host, guest, vm.GetVmid()), Action: homelabv1.Action_ACTION_FREE, Guest: guest, Host: host, Reason: reason,
		Vmid: vm.GetVmid(), Uuid: vm.GetUuid(), HolderVmid: vm.GetVmid(), HolderUuid: vm.GetUuid(), Destroys: true, Loss: loss.Of(vm),
	})
}

func removeHostKeys(c *chain) {
	files := c.FileCleanup
	reason := "the private SSH host keys of deleted guests"
	if len(files.Snippets) > 0 {
		reason += ", and their snippets: " + strings.Join(files.Snippets, ", ")
	}
	c.add(&homelabv1.Step{Id: "sweep/" + c.Host.Name, Action: homelabv1.Action_ACTION_SWEEP, Host: c.Host.Name, Reason: reason, SweptSnippets: files.Snippets, SweptKeys: files.Keys})
}

// freeDataDisks destroys a placeholder VM with the guest's data disks.
func freeDataDisks(c *chain) {
	placeholder := c.PlaceholderRemoval.Placeholder
	s := c.addNext(c.draftStep(c.Host, homelabv1.Action_ACTION_FREE, fmt.Sprintf("permanently destroys the data disks and placeholder VM %d", placeholder.VMID)))
	s.HolderVmid = placeholder.VMID
	s.HolderUuid = placeholder.UUID
	s.Destroys = true
	s.Loss = c.PlaceholderRemoval.Loss
}
