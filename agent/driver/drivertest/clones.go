package drivertest

import (
	"slices"
	"strings"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

var cloneContracts = []contract{
	{"a template is made once, of an image that is there", templateTwice},
	{"a template is made over nobody", templateRefused},
	{"a clone has everything that a create gives, linked and full", clonesAreComplete},
	{"a VM is cloned only from the very template that is meant", cloneRefused},
	{"a template goes only as one, and only when nothing stands on it", templateDestroyed},
	{"a guest that is a linked clone goes, and its base stays", linkedCloneDestroyed},
	{"an ISO file is in its drive and outlives the VM", cdromStays},
	{"the storages tell their space", storagesReportSpace},
}

// templateID is the VMID of the test template.
const templateID = int32(9000)

// Template returns the identity of the test template.
func Template() *homelabv1.Identity {
	id := Identity(templateID)
	id.Guest = "template@0011223344aa"
	id.Mark = "hl1:home:template@0011223344aa:1:00112233445566778899aabbccddeeff"
	return id
}

// TemplateRequest returns a request that creates the test template.
func TemplateRequest(w World) *driverv1.CreateTemplateRequest {
	return &driverv1.CreateTemplateRequest{
		Identity: Template(), Name: "hl-template-noble", ImagePath: w.Image, Storage: w.Storage, Deadline: deadline(),
	}
}

// CloneRequest returns a request that clones the test template.
func CloneRequest(w World, vmid int32, linked bool) *driverv1.CreateRequest {
	req := Request(w, vmid)
	req.ImagePath = ""
	req.Template = Template()
	req.Linked = linked
	return req
}

func (c *caller) createTemplate() (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.CreateTemplate(c.context(), TemplateRequest(c.w), c.report)
}

func (c *caller) clone(vmid int32, linked bool) (*homelabv1.VirtualMachine, error) {
	return c.createFrom(CloneRequest(c.w, vmid, linked))
}

func templateTwice(c *caller) {
	vm := c.must(c.createTemplate())
	wantIdentity(c, vm, Template(), "hl-template-noble")
	wantEqual(c, "template", vm.GetTemplate(), true)
	wantEqual(c, "number of volumes", len(vm.GetVolumes()), 1)
	wantEqual(c, "number of disks", len(vm.GetDisks()), 1)
	wantList(c, "MACs", vm.GetMacs())
	wantEqual(c, "onboot", vm.GetOnboot(), false)
	wantEqual(c, "half-built", vm.GetHalfBuilt(), false)

	c.watch(templateID)
	c.must(c.createTemplate())
	wantNoChange(c)

	seen, observed := c.observeOne()
	wantEqual(c, "observed as a template", observed.GetTemplate(), true)
	wantList(c, "leftovers", seen.GetLeftoverVmids())
}

func templateRefused(c *caller) {
	try := func(kind errdefs.Kind, says string, spoil func(*driverv1.CreateTemplateRequest)) {
		c.t.Helper()
		c.watch(templateID)
		req := TemplateRequest(c.w)
		spoil(req)
		_, err := c.w.Driver.CreateTemplate(c.context(), req, c.report)
		wantKind(c, err, kind, says)
		wantNoChange(c)
	}

	asIs := func(*driverv1.CreateTemplateRequest) {}
	try(errdefs.ErrInvalid, "uuid", func(r *driverv1.CreateTemplateRequest) { r.Identity.Uuid = "x" })
	try(errdefs.ErrRefused, "/nowhere/x.img", func(r *driverv1.CreateTemplateRequest) { r.ImagePath = "/nowhere/x.img" })
	try(errdefs.ErrRefused, "nosuch", func(r *driverv1.CreateTemplateRequest) { r.Storage = "nosuch" })

	c.w.BreakOff(templateID)
	try(errdefs.ErrRefused, "half-built", asIs)
	c.must(c.destroy(&driverv1.DestroyRequest{Identity: Template(), HalfBuilt: true, Template: true}))
	wantList(c, "remaining volumes", volumeIDsAt(c, templateID))

	c.w.MakeForeign(templateID, "dns")
	try(errdefs.ErrRefused, "dns", asIs)
}

func clonesAreComplete(c *caller) {
	c.must(c.createTemplate())
	was := c.w.Digest(templateID)
	for id, linked := range map[int32]bool{vmid: true, otherVMID: false} {
		vm := c.must(c.clone(id, linked))
		want := CloneRequest(c.w, id, linked)
		wantIdentity(c, vm, want.GetIdentity(), want.GetHardware().GetName())
		wantEqual(c, "template", vm.GetTemplate(), false)
		wantEqual(c, "half-built", vm.GetHalfBuilt(), false)
		wantEqual(c, "linked clone", vm.GetLinkedClone(), linked)

		wantEqual(c, "CPUs", vm.GetCpus(), 1)
		wantEqual(c, "memory", vm.GetMemoryBytes(), 256<<20)
		wantEqual(c, "size of scsi0", diskSize(vm, "scsi0"), gib)
		wantEqual(c, "size of scsi1", diskSize(vm, "scsi1"), 2*gib)
		wantList(c, "MACs", vm.GetMacs(), want.GetHardware().GetNics()[0].GetMac())

		c.watch(id)
		c.must(c.clone(id, linked))
		wantNoChange(c)
		wantPower(c, "after the start", c.must(c.start(want.GetIdentity())), homelabv1.Power_POWER_RUNNING)
	}

	if c.w.Digest(templateID) != was {
		c.t.Error("the template was changed")
	}
}

func cloneRefused(c *caller) {
	try := func(kind errdefs.Kind, says string, spoil func(*driverv1.CreateRequest)) {
		c.t.Helper()
		c.watch(vmid, templateID)
		req := CloneRequest(c.w, vmid, true)
		spoil(req)
		_, err := c.createFrom(req)
		wantKind(c, err, kind, says)
		wantNoChange(c)
	}

	asIs := func(*driverv1.CreateRequest) {}
	try(errdefs.ErrRefused, "9000", asIs)
	c.w.MakeForeign(templateID, "dns")
	try(errdefs.ErrRefused, "dns", asIs)
	c.must(c.create(otherVMID))
	try(errdefs.ErrRefused, "no template", func(r *driverv1.CreateRequest) { r.Template = Identity(otherVMID) })
	try(errdefs.ErrInvalid, "itself", func(r *driverv1.CreateRequest) { r.Template = Identity(vmid) })
}

func templateDestroyed(c *caller) {
	c.must(c.createTemplate())
	c.must(c.clone(vmid, true))
	try := func(says string, req *driverv1.DestroyRequest) {
		c.t.Helper()
		volumes := volumeIDsAt(c, templateID)
		c.watch(templateID, vmid)
		_, err := c.destroy(req)
		wantRefused(c, err, says)
		wantNoChange(c)
		wantList(c, "volumes of the template", volumeIDsAt(c, templateID), volumes...)
	}

	try("201", &driverv1.DestroyRequest{Identity: Template(), Template: true})
	try("whole", &driverv1.DestroyRequest{Identity: Template(), Template: true, HalfBuilt: true})
	try("no template", &driverv1.DestroyRequest{Identity: Identity(vmid), Template: true})

	c.must(c.destroyVM(Identity(vmid)))
	try("it is a template", &driverv1.DestroyRequest{Identity: Template()})
	wrong := Template()
	wrong.Mark = Identity(vmid).GetMark()
	try("mark", &driverv1.DestroyRequest{Identity: wrong, Template: true})

	for range 2 {
		wantPower(c, "after the destroy", c.must(c.destroy(&driverv1.DestroyRequest{Identity: Template(), Template: true})), homelabv1.Power_POWER_ABSENT)
	}
	wantList(c, "remaining volumes", volumeIDsAt(c, templateID))
}

func linkedCloneDestroyed(c *caller) {
	c.must(c.createTemplate())
	was := c.w.Digest(templateID)
	base := volumeIDsAt(c, templateID)
	c.must(c.clone(vmid, true))
	c.must(c.clone(otherVMID, true))

	c.must(c.destroyVM(Identity(vmid)))
	wantList(c, "remaining volumes", volumeIDsAt(c, vmid))
	wantEqual(c, "digest of the template", c.w.Digest(templateID), was)
	wantList(c, "volumes of the template", volumeIDsAt(c, templateID), base...)
	wantPower(c, "of the other clone", c.must(c.start(Identity(otherVMID))), homelabv1.Power_POWER_RUNNING)
	c.must(c.clone(vmid, true)) // clone again, as a recreation does
}

func cdromStays(c *caller) {
	c.must(c.createTemplate())
	for id, req := range map[int32]*driverv1.CreateRequest{vmid: Request(c.w, vmid), otherVMID: CloneRequest(c.w, otherVMID, true)} {
		req.Cdrom = strings.TrimSuffix(c.w.ISO, ".iso") + "-gone.iso"
		c.clearEvents()
		_, err := c.createFrom(req)
		wantRefused(c, err, "-gone.iso", "is not there")
		wantList(c, "changing calls", c.mutatingCalls())

		req.Cdrom = c.w.ISO
		vm := c.must(c.createFrom(req))
		for _, v := range vm.GetVolumes() {
			if v.GetVolid() == c.w.ISO {
				c.t.Errorf("it counts as the VM's data: %v", vm.GetVolumes())
			}
		}

		c.must(c.createFrom(req))
		c.must(c.destroyVM(Identity(id)))
		// The ISO still exists for the next VM.
		c.must(c.createFrom(req))
	}

	wantList(c, "orphans", c.orphans().GetOrphans())
}

func storagesReportSpace(c *caller) {
	all, err := c.w.Driver.Storages(c.context())
	if err != nil {
		c.t.Fatal(err)
	}
	i := slices.IndexFunc(all, func(s *homelabv1.Storage) bool { return s.GetName() == c.w.Storage })
	if i < 0 {
		c.t.Fatalf("no %s among %v", c.w.Storage, all)
	}

	st := all[i]
	wantEqual(c, "active", st.GetActive().GetTruth(), homelabv1.Truth_TRUTH_YES)
	wantEqual(c, "space known", st.GetSpaceKnown().GetTruth(), homelabv1.Truth_TRUTH_YES)
	if free := st.GetFreeBytes(); free <= 0 || free > st.GetTotalBytes() {
		c.t.Errorf("free bytes = %d, want 1 to %d", free, st.GetTotalBytes())
	}
	wantEqual(c, "has a type", st.GetType() != "", true)
	wantEqual(c, "allows images", slices.Contains(st.GetContent(), "images"), true)
}
