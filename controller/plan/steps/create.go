package steps

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// createGuest creates the VM, gives it its data disks back, and brings it up.
func createGuest(c *chain) {
	n := c.Creation
	s := c.addStep(homelabv1.Action_ACTION_CREATE, n.Reason)
	s.Image = c.guest.Want.Image
	s.ImageSha256 = n.ImageSHA256
	s.Clone = n.Clone
	s.Slots = n.Slots
	s.TemplateVmid = n.TemplateVMID
	s.TemplateUuid = n.TemplateUUID
	returnDisks(c)
	startGuest(c, "the new VM")
	mountAndRejoin(c)
}

func allowSnippets(c *chain) {
	c.add(&homelabv1.Step{
		Id: "allow/" + c.Host.Name + "/" + c.Storage, Action: homelabv1.Action_ACTION_ALLOW, Host: c.Host.Name, Reason: c.Reason, Storage: c.Storage,
		PveCluster: c.Host.Obs.GetPveClusterName(),
	})
}

func recreateGuest(c *chain) {
	destroyGuest(c)
	markRestored(c)
	c.guest = c.Becomes
	createGuest(c)
}

// rollBack removes what an interrupted creation or destruction left.
func rollBack(c *chain) {
	h := c.Intent.Host
	id := c.Intent.Intent.GetIdentity()
	s := c.add(&homelabv1.Step{
		Id: "rollback/" + h.Name + "/" + id.GetGuest(), Action: homelabv1.Action_ACTION_ROLLBACK, Guest: id.GetGuest(), Host: h.Name,
		Reason: c.Intent.Reason(), Vmid: id.GetVmid(), Uuid: id.GetUuid(), Generation: id.GetGeneration(), Destroys: true,
	})
	c.builder.last[id.GetGuest()] = s.GetId()
}

// reclaimGuest repairs the marker of a VM and the access to it, and starts the VM if the decision says so.
func reclaimGuest(c *chain) {
	s := c.addStep(homelabv1.Action_ACTION_ADOPT, c.Reason)
	s.TakesBack = true
	s.FormerVmid = c.FormerVMID
	markMove(c, s)
	startGuest(c, "the VM is stopped")
}

// renameGuest writes the new name into the guest's VM, and then into the VMs that retain its disks.
func renameGuest(c *chain) {
	r := c.Renaming
	if r.VM {
		s := c.draftStep(c.guest.Host, homelabv1.Action_ACTION_ADOPT, c.Reason)
		s.Id = "adopt/" + s.GetHost() + "/" + r.To
		s.Guest = r.To
		s.Was = r.From
		c.addNext(s)
	}

	carry := func(at inventory.Place, what string) *homelabv1.Step {
		vmid := at.VM.GetVmid()
		return c.addNext(&homelabv1.Step{
			Id: fmt.Sprintf("adopt/%s/%s/%d", at.Host, r.To, vmid), Action: homelabv1.Action_ACTION_ADOPT, Guest: r.To, Was: r.From, Host: at.Host,
			Reason: fmt.Sprintf("VM %d retains %s of %s, and is renamed too", vmid, what, r.From), Vmid: vmid, Uuid: at.VM.GetUuid(), HolderVmid: vmid, HolderUuid: at.VM.GetUuid(),
		})
	}
	for _, at := range r.Placeholders {
		carry(at, "data disks")
	}
	for _, k := range r.Retained {
		carry(k.Place, "an old system disk").Kept = k.Describe()
	}
}
