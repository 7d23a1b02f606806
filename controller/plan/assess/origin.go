package assess

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Origin is somebody's template that an image is copied from. It matters only while no host has the copy.
type Origin struct {
	Host    *inventory.Host
	VM      *homelabv1.VirtualMachine
	Missing blocker.Reason // why Host and VM are nil
}

// findOrigin looks for an image's template on the hosts of the Spec.
func findOrigin(st *State, i *spec.Image) Origin {
	vmid := int32(i.Template)
	var found Origin
	for _, h := range st.Fleet.SortedHosts {
		if !h.InService() || (i.Host != "" && i.Host != h.Name) {
			continue
		}
		switch vm := h.VMs[vmid]; {
		case mayHideVM(st, h, vmid):
			why := blocker.Skipped(fmt.Sprintf("cannot check for template %d on %s now", vmid, h.Name))
			return Origin{Missing: why.With(imageHostFix(st, i, "bring "+h.Name+" back online, or set another host that has the template"))}
		case !vm.GetTemplate() || hasOurMark(st, vm):
		case found.VM != nil:
			why := blocker.Refused(fmt.Sprintf("both %s and %s have a template %d", found.Host.Name, h.Name, vmid))
			return Origin{Missing: why.With(imageHostFix(st, i, "set one of these hosts"))}
		default:
			found = Origin{Host: h, VM: vm}
		}
	}

	if found.VM == nil {
		found.Missing = blocker.Refused(whyNoOrigin(st, i)).With(st.CorrectKeyFix("images." + i.Name))
	}
	return found
}

func imageHostFix(st *State, i *spec.Image, what string) remediation.Fix {
	path := "images." + i.Name + ".host"
	return st.EditKeyFix(path, "%s as %s", what, path)
}

// mayHideVM reports whether a host may have a VM with that VMID which cannot be read now.
func mayHideVM(st *State, h *inventory.Host, vmid int32) bool {
	if fact.IsYes(h.Obs.GetVmsKnown()) {
		return h.VMs[vmid] != nil && !fact.IsYes(h.VMs[vmid].GetReadable())
	}
	return !st.Fleet.ShowsAllVMs(h) || slices.ContainsFunc(st.Fleet.Used[vmid], func(p inventory.Place) bool { return p.Host == h.Name })
}

func hasOurMark(st *State, vm *homelabv1.VirtualMachine) bool {
	m, err := mark.Parse(vm.GetMark())
	return err == nil && slices.ContainsFunc(st.Fleet.Ours[m.Guest], func(p inventory.Place) bool { return p.VM == vm })
}

// whyNoOrigin says what is there in place of an image's template.
func whyNoOrigin(st *State, i *spec.Image) string {
	for _, p := range st.Fleet.Used[int32(i.Template)] {
		switch h := st.Fleet.Hosts[p.Host]; {
		case i.Host != "" && i.Host != p.Host:
		case p.Kind != "qemu":
			return fmt.Sprintf("%d on %s is a container, not the template of a VM", i.Template, p.Host)
		case h == nil || !h.InService():
			return fmt.Sprintf("VM %d is on %s, which is not an enabled host of the Spec", i.Template, p.Host)
		case hasOurMark(st, p.VM):
			return fmt.Sprintf("VM %d on %s belongs to homelab, and is not a template of yours", i.Template, p.Host)
		default:
			return fmt.Sprintf("VM %d on %s is not a template, or not yet", i.Template, p.Host)
		}
	}

	if i.Host != "" {
		return fmt.Sprintf("no template %d was found on %s", i.Template, i.Host)
	}
	return fmt.Sprintf("no host of the Spec has a template %d", i.Template)
}

// Origin returns the template of an image. It is zero for an image with a URL.
func (im *Images) Origin(i *spec.Image) Origin { return im.origins[i.Name] }

// NeedsCopy reports whether an image must be copied from its template before any host can get it.
func (im *Images) NeedsCopy(c *ImageChoice) bool {
	return c.Entry.Template != 0 && !c.Old && im.copyOf(c.SHA256) == nil
}

// CheckCopy adds why an image that no host has cannot be copied from its template now.
func CheckCopy(st *State, c *ImageChoice, f *blocker.Reasons) {
	if st.Images.NeedsCopy(c) {
		f.Add(checkCopyable(st, c).WithPrefix("image " + c.Entry.Name + ": "))
	}
}

func checkCopyable(st *State, c *ImageChoice) blocker.Reason {
	o := st.Images.Origin(c.Entry)
	if o.VM == nil {
		return o.Missing
	}

	h := o.Host
	name := fmt.Sprintf("template %d on %s", c.Entry.Template, h.Name)
	switch disk := o.VM.GetTemplateDisk(); {
	case h.Blocked.Blocks():
		return h.Blocked
	case disk == nil:
		return blocker.Refused("the driver of " + h.Name + " cannot copy a template").With(st.CorrectKeyFix("images." + c.Entry.Name + ".template"))
	case o.VM.GetLock() != "":
		return blocker.Busy(name + " is locked (" + o.VM.GetLock() + ")")
	case st.Work.Transfers[c.FetchID(h.Name)]:
		return blocker.Busy(name + " is still being copied")
	case disk.GetSlot() == "" && len(disk.GetOtherSlots()) == 0:
		return blocker.Refused(name + " has no disk").With(st.CorrectKeyFix("images." + c.Entry.Name + ".template"))
	case disk.GetSlot() == "":
		return blocker.Refused(name + " has several disks, and none is in its boot order").With(
			remediation.OnHost(h.Name, "to name its system disk", "qm set %d --boot order=SLOT", c.Entry.Template))
	}
	return checkCopyStorages(st, o, name, ImageStorage(h.Want, c.Entry))
}

// checkCopyStorages returns what is wrong with the storage of a template's disk, and with the one for its copy.
func checkCopyStorages(st *State, o Origin, name, target string) blocker.Reason {
	var f blocker.Reasons
	for _, v := range o.VM.GetVolumes() {
		storage := parse.Storage(v.GetVolid())
		if v.GetSlot() == o.VM.GetTemplateDisk().GetSlot() && fact.IsNo(o.Host.Storages[storage].GetActive()) {
			f.Refuse("the disk of %s is on storage %s, which is not active", name, storage).AddFixes(remediation.Manual("activate it in Proxmox"))
		}
	}
	if target == "" {
		f.Refuse("%s has no storage for the copy of its template", o.Host.Name).AddFixes(st.CorrectKeyFix(StorageKey(o.Host, KindImages)))
	} else {
		checkStorage(st, o.Host, target, KindImages, &f)
	}
	return f.Reason()
}

// checkOrigin adds why a guest cannot be created from the template of its image.
func (cp *Capacity) checkOrigin(g *Guest, f *blocker.Reasons) {
	st := cp.st
	c := st.Images.For(g, false)
	if c == nil || c.Entry.Template == 0 {
		return
	}

	cloned := cp.CloneKind(g) != homelabv1.CloneKind_CLONE_KIND_IMPORT && st.Images.Template(g, c.SHA256) != nil
	if !cloned {
		CheckCopy(st, c, f)
	}

	hadIt := c.SHA256 != "" && c.SHA256 == g.Record.ImageSHA256
	uefi := st.Images.Origin(c.Entry).VM.GetHardware().GetFirmware() == homelabv1.Firmware_FIRMWARE_OVMF
	if uefi && g.Want.Firmware != spec.FirmwareOVMF && !hadIt {
		f.Refuse("template %d of image %s boots with UEFI, and the guest does not", c.Entry.Template, c.Entry.Name).AddFixes(
			st.EditKeyFix("guests."+g.Name+".firmware", "set firmware: ovmf for the guest, or under defaults"))
	}
}

// originVMIDs returns the VMIDs of the templates that any Spec names. They are free while a template is rebuilt.
func originVMIDs(w Desired) (vmids []int32) {
	specs := []*spec.Spec{w.Spec}
	for _, other := range w.Others {
		specs = append(specs, other.Spec)
	}
	for _, sp := range specs {
		for _, i := range sp.Images {
			if i.Template != 0 {
				vmids = append(vmids, int32(i.Template))
			}
		}
	}
	return vmids
}
