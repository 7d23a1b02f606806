package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// From its first fetch on, an image's name stands for one digest in the whole fleet. A recreated guest
// gets the same image as before if any host still has it. All others get the one that the name stands
// for now.

// Present is what an image of the Spec stands for now. Its SHA256 is empty while
// it is not resolved: the first fetch does that.
func (w Want) Present(i *spec.Image) records.Image {
	known, ok := w.Images[i.Name]
	switch {
	case i.SHA256 != "" && known.SHA256 != i.SHA256:
		return records.Image{SHA256: i.SHA256, Verification: homelabv1.Verification_VERIFICATION_SPEC}
	case i.SHA256 != "":
		known.Verification = homelabv1.Verification_VERIFICATION_SPEC
		return known
	case i.SHA512 != "" && (!ok || known.SHA512 != i.SHA512):
		return records.Image{SHA512: i.SHA512, Verification: homelabv1.Verification_VERIFICATION_SPEC}
	case ok && known.Source == records.SourceOf(i):
		return known
	}
	return records.Image{SHA512: i.SHA512}
}

// choice is the image that a guest is to be made of.
type choice struct {
	image         *spec.Image
	records.Image        // SHA256 is empty while it is not known
	old           bool   // it is not what the name stands for now
	why           string // why it is another one than the guest was made of; empty when it is not
}

// imageOf gives the image of a guest's system disk, or of the CD in its drive; nil
// when it has none, or the Spec has none of that name.
func (m *model) imageOf(g *guestView, cdrom bool) *choice {
	name, was, wasName := g.want.Image, g.record.ImageSHA256, g.record.Image
	if cdrom {
		name, was, wasName = g.want.CDROM, g.record.CDROMSHA256, g.record.CDROM
	}
	image := m.spec.Images[name]
	if image == nil {
		return nil
	}
	now := &choice{image: image, Image: m.present(image)}
	switch {
	case was == "" || was == now.SHA256 || wasName != "" && wasName != name, !cdrom && m.renews():
		return now
	case m.copyOf(was) != nil:
		c := m.copyOf(was)
		return &choice{image: image, old: true, Image: records.Image{
			SHA256: was, SHA512: c.GetSha512(), Bytes: c.GetBytes(), VirtualBytes: c.GetVirtualBytes(), UnpackedBytes: c.GetUnpackedBytes(),
			Verification: c.GetVerification(),
		}}
	case !cdrom && m.templateAt(g, was) != nil:
		return &choice{image: image, old: true, Image: records.Image{SHA256: was}}
	}
	now.why = fmt.Sprintf("the image that it was created from (%s, sha256 %s…) is on no host that answers, and its source has another one now", name, short(was))
	return now
}

// present caches Want.Present for each image.
func (m *model) present(i *spec.Image) records.Image {
	p, ok := m.presents[i.Name]
	if !ok {
		p = m.want.Present(i)
		m.presents[i.Name] = p
	}
	return p
}

func short(sha256 string) string { return sha256[:min(12, len(sha256))] }

// copyOf is a whole copy of the image with that digest, on any host that answers.
func (m *model) copyOf(sha256 string) *homelabv1.ImageCopy {
	if sha256 == "" {
		return nil
	}
	for _, h := range m.fleet.Order {
		for _, c := range h.Obs.GetImages() {
			if c.GetSha256() == sha256 {
				return c
			}
		}
	}
	return nil
}

// holds says whether a host has a whole copy on the storage where it is to be, and of
// the type that is wanted: the same bytes as an ISO file lie elsewhere.
func holds(h *inventory.Host, c *choice) bool {
	storage, iso := imageStorage(h.Want, c.image), c.image.Type == spec.ImageISO
	return c.SHA256 != "" && slices.ContainsFunc(h.Obs.GetImages(), func(held *homelabv1.ImageCopy) bool {
		return held.GetSha256() == c.SHA256 && held.GetStorage() == storage && (held.GetType() == homelabv1.ImageType_IMAGE_TYPE_ISO) == iso
	})
}

// imageStorage is where a host keeps an image.
func imageStorage(h *spec.Host, i *spec.Image) string {
	kind := kindImages
	if i.Type == spec.ImageISO {
		kind = kindISO
	}
	storage, _ := h.Storage(kind)
	return storage
}

// fetchID is the id of the step that brings an image to a host. What is not what
// the name stands for now has its digest in it: both may be needed on one host.
func fetchID(host string, c *choice) string { return imageStepID("fetch", host, c) }

func imageStepID(verb, host string, c *choice) string {
	id := verb + "/" + host + "/" + c.image.Name
	if c.old {
		id += "@" + short(c.SHA256)
	}
	return id
}

// fetch plans to fetch an image to a host, once for all guests there. It returns the steps to
// wait for.
func (m *model) fetch(h *inventory.Host, c *choice) []string {
	if c == nil || holds(h, c) {
		return nil
	}
	id := fetchID(h.Name, c)
	if !m.fetched[id] {
		m.fetched[id] = true
		reason := h.Name + " does not have it yet"
		if c.SHA256 == "" {
			reason += "; the Spec has no checksum, so the first download is trusted"
		}
		if c.old {
			reason = fmt.Sprintf("a guest of %s was created from this older image (sha256 %s…)", h.Name, short(c.SHA256))
		}
		m.addFetch(h, c, id, reason).Missing = !c.old
	}
	return []string{id}
}

func (m *model) addFetch(h *inventory.Host, c *choice, id, reason string) *homelabv1.Step {
	s := &homelabv1.Step{
		Id: id, Action: homelabv1.Action_ACTION_FETCH, Host: h.Name, Image: c.image.Name, ImageSha256: c.SHA256,
		Reason: reason, ImageType: homelabv1.ImageType_IMAGE_TYPE_DISK,
	}
	if c.image.Type == spec.ImageISO {
		s.ImageType = homelabv1.ImageType_IMAGE_TYPE_ISO
	}
	m.add(s)
	return s
}

// gather plans the fetches and the template that a creation needs. It returns the steps to wait
// for, and a function that describes the image in the CREATE step.
func (m *model) gather(g *guestView) (after []string, tell func(*homelabv1.Step)) {
	disk, cd := m.imageOf(g, false), m.imageOf(g, true)
	if g.situation == Unfinished {
		// What it was made of is in it already; the rest of its creation needs no image.
		return nil, func(s *homelabv1.Step) {
			s.Image, s.ImageSha256 = g.want.Image, g.record.ImageSHA256
		}
	}
	after = m.fetch(g.host, cd)
	kind := m.cloneKind(g)
	if kind == homelabv1.CloneKind_CLONE_KIND_IMPORT || disk == nil {
		after = append(after, m.fetch(g.host, disk)...)
		return after, func(s *homelabv1.Step) { describeImage(s, g, disk, kind) }
	}
	t := m.template(g, disk)
	if t.step != "" {
		after = append(after, t.step)
	}
	return after, func(s *homelabv1.Step) {
		describeImage(s, g, disk, kind)
		s.TemplateVmid, s.TemplateUuid = t.vmid, t.uuid
		s.Reason += fmt.Sprintf(", %s clone of template %d", cloneWord(kind), t.vmid)
	}
}

func describeImage(s *homelabv1.Step, g *guestView, disk *choice, kind homelabv1.CloneKind) {
	s.Image, s.Clone = g.want.Image, kind
	if disk == nil {
		return
	}
	s.ImageSha256 = disk.SHA256
	switch {
	case disk.why != "":
		s.Reason += "; " + disk.why
	case disk.old:
		s.Reason += fmt.Sprintf("; from its older image (sha256 %s…), not from the current %s", short(disk.SHA256), disk.image.Name)
	}
}

// imageRoom adds to need the space that the guest's images take on its host's storages, as far
// as it is known. Images that another guest of this plan needs too count once.
func (m *model) imageRoom(g *guestView, c *claim, need map[string]int64) {
	for _, cd := range []bool{false, true} {
		i := m.imageOf(g, cd)
		if i == nil || i.Bytes == 0 || g.situation == Unfinished {
			continue
		}
		storage := imageStorage(g.host.Want, i.image)
		if key := storage + "/" + i.SHA256; !holds(g.host, i) && !c.images[key] {
			need[storage] += i.Bytes
		}
		if !cd && i.UnpackedBytes > 0 {
			need[storage] += i.UnpackedBytes
		}
		if kind := m.cloneKind(g); !cd && kind != homelabv1.CloneKind_CLONE_KIND_IMPORT && m.templateAt(g, i.SHA256) == nil {
			disks, _ := g.host.Want.Storage(kindDisks)
			if !c.images["template/"+i.SHA256] {
				need[disks] += i.VirtualBytes
			}
		}
	}
}

// claimImages marks the guest's images as counted.
func (m *model) claimImages(g *guestView, c *claim) {
	for _, cd := range []bool{false, true} {
		if i := m.imageOf(g, cd); i != nil {
			c.images[imageStorage(g.host.Want, i.image)+"/"+i.SHA256] = true
			if !cd {
				c.images["template/"+i.SHA256] = true
			}
		}
	}
}

// imageFits refuses an image that is larger than the guest's disk.
func (m *model) imageFits(g *guestView, f *block.Reasons) {
	if i := m.imageOf(g, false); i != nil && i.VirtualBytes > g.want.Disk {
		f.Refuse("image %s has a disk of %s, but the guest's disk has only %s\n  %s", i.image.Name, human.Size(i.VirtualBytes), human.Size(g.want.Disk), m.correct("guests."+g.name+".disk"))
	}
}

// A template is a VM of ours without a guest, from whose disk guests are cloned.
// Its mark names the image's digest (mark.TemplateName); it is looked for by that
// mark alone, so nothing about it needs to be remembered.

// linking are the types of storage on which a disk can stand on another one.
var linking = []string{"dir", "nfs", "cifs", "btrfs", "zfspool", "lvmthin", "rbd"}

// cloneKind says how the guest's system disk is created.
func (m *model) cloneKind(g *guestView) homelabv1.CloneKind {
	switch g.want.Clone {
	case spec.CloneLinked:
		return homelabv1.CloneKind_CLONE_KIND_LINKED
	case spec.CloneFull:
		if m.templateless(g) != "" {
			return homelabv1.CloneKind_CLONE_KIND_IMPORT
		}
		return homelabv1.CloneKind_CLONE_KIND_FULL
	case spec.CloneOff:
		return homelabv1.CloneKind_CLONE_KIND_IMPORT
	}
	if m.siblings(g) < 2 || !m.canLink(g) {
		return homelabv1.CloneKind_CLONE_KIND_IMPORT
	}
	if c := m.imageOf(g, false); c == nil || m.templateVMID(g, c) == 0 {
		return homelabv1.CloneKind_CLONE_KIND_IMPORT
	}
	return homelabv1.CloneKind_CLONE_KIND_LINKED
}

// templateless is the type of the guest's storage if it cannot hold templates, such as thick
// LVM; empty otherwise.
func (m *model) templateless(g *guestView) string {
	disks, _ := g.host.Want.Storage(kindDisks)
	kind := g.host.Storages[disks].GetType()
	if slices.Contains(linking, kind) || kind == "zfs" {
		return ""
	}
	return kind
}

func cloneWord(kind homelabv1.CloneKind) string {
	if kind == homelabv1.CloneKind_CLONE_KIND_FULL {
		return "full"
	}
	return "linked"
}

// reserveTemplates reserves a VMID for every template that may be needed, also on hosts that do
// not answer. So no VMID depends on which hosts answer.
func (m *model) reserveTemplates() {
	for _, g := range m.guests {
		image := m.spec.Images[g.want.Image]
		if image == nil || g.host == nil || g.want.Clone == spec.CloneOff {
			continue
		}
		if g.want.Clone == spec.CloneLinked || g.want.Clone == spec.CloneFull || m.siblings(g) > 1 {
			m.templateVMID(g, &choice{image: image, Image: m.present(image)})
		}
	}
}

// siblings counts the Spec's guests with the same image on the same host.
func (m *model) siblings(g *guestView) int {
	if m.perHost == nil {
		m.perHost = make(map[[2]string]int)
		for _, other := range m.spec.Guests {
			m.perHost[[2]string{other.Host, other.Image}]++
		}
	}
	return m.perHost[[2]string{g.want.Host, g.want.Image}]
}

func (m *model) canLink(g *guestView) bool {
	disks, _ := g.host.Want.Storage(kindDisks)
	return slices.Contains(linking, g.host.Storages[disks].GetType())
}

// cloning refuses a kind of clone that the guest's storage cannot hold.
func (m *model) cloning(g *guestView, f *block.Reasons) {
	disks, _ := g.host.Want.Storage(kindDisks)
	if g.want.Clone == spec.CloneLinked && g.host.Storages[disks] != nil && !m.canLink(g) {
		f.Refuse("storage %s of %s (%s) cannot hold linked clones\n  %s", disks, g.host.Name, g.host.Storages[disks].GetType(), m.correct("guests."+g.name+".clone"))
	}
	if kind := m.templateless(g); g.want.Clone == spec.CloneFull && kind != "" {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, fmt.Sprintf("its disk is imported from the image and not cloned: storage %s (%s) has no templates", disks, kind))
		return
	}
	if g.want.Clone != spec.CloneLinked && g.want.Clone != spec.CloneFull {
		return
	}
	if i := m.imageOf(g, false); i != nil && m.templateVMID(g, i) == 0 {
		f.Refuse("no VMID is free in templates: %d-%d (%s)", m.spec.Templates.First, m.spec.Templates.Last, m.at("templates"))
	}
}

// templateRef is the template that guests are cloned from.
type templateRef struct {
	vmid int32  // 0 when none can be had
	uuid string // empty while it is still to be made
	step string // that makes or finishes it; empty when it is there
}

// templateAt is the complete template of an image on the guest's host and storage; nil for none.
func (m *model) templateAt(g *guestView, sha256 string) *homelabv1.VirtualMachine {
	if g.host == nil {
		return nil
	}
	disks, _ := g.host.Want.Storage(kindDisks)
	for _, p := range m.fleet.Ours[mark.TemplateName(sha256)] {
		if p.Host == g.host.Name && onStorage(p.VM, disks) && fact.IsYes(p.VM.GetReadable()) && p.VM.GetTemplate() && !p.VM.GetHalfBuilt() {
			return p.VM
		}
	}
	return nil
}

func onStorage(vm *homelabv1.VirtualMachine, storage string) bool {
	return slices.ContainsFunc(vm.GetDisks(), func(d *homelabv1.Disk) bool { return d.GetStorage() == storage })
}

// template is the template for a guest: an existing one, or one that this plan creates for all
// guests there.
func (m *model) template(g *guestView, c *choice) templateRef {
	key := templateKey(g, c)
	if t, ok := m.templates[key]; ok {
		return t
	}
	there := m.templateAt(g, c.SHA256)
	open := m.templateIntent(g.host.Name, c.SHA256)
	if there != nil && open == nil {
		t := templateRef{vmid: there.GetVmid(), uuid: there.GetUuid()}
		m.templates[key] = t
		return t
	}
	return m.planTemplate(g, c, key, there, open)
}

func templateKey(g *guestView, c *choice) string {
	disks, _ := g.host.Want.Storage(kindDisks)
	return imageStepID("template", g.host.Name, c) + " " + disks
}

// planTemplate plans the creation of a template, or the rest of it.
func (m *model) planTemplate(g *guestView, c *choice, key string, there *homelabv1.VirtualMachine, open *openIntent) templateRef {
	h := g.host
	if there == nil {
		there = m.unfinishedTemplate(g, c.SHA256)
	}
	var after []string
	t := templateRef{vmid: m.templateVMID(g, c)}
	reason := "new guests of " + h.Name + " are cloned from it"
	if there != nil {
		t.uuid = there.GetUuid()
		reason = "its creation was interrupted"
	}
	if there == nil || !there.GetTemplate() {
		after = m.fetch(h, c)
	}
	if open != nil && there == nil {
		after = append(after, m.undoTemplate(open))
	}
	t.step = m.add(&homelabv1.Step{
		Id: imageStepID("template", h.Name, c), Action: homelabv1.Action_ACTION_TEMPLATE, Host: h.Name, Image: c.image.Name,
		ImageSha256: c.SHA256, Vmid: t.vmid, Uuid: t.uuid, After: slices.DeleteFunc(after, func(id string) bool { return id == "" }), Reason: reason,
	})
	m.templates[key] = t
	return t
}

// unfinishedTemplate is a VM that is complete and not a template yet; nil for none.
func (m *model) unfinishedTemplate(g *guestView, sha256 string) *homelabv1.VirtualMachine {
	disks, _ := g.host.Want.Storage(kindDisks)
	for _, p := range m.fleet.Ours[mark.TemplateName(sha256)] {
		if p.Host == g.host.Name && onStorage(p.VM, disks) && fact.IsYes(p.VM.GetReadable()) && !p.VM.GetHalfBuilt() && p.VM.GetLock() == "" {
			return p.VM
		}
	}
	return nil
}

// templateIntent is the unfinished creation of a template on a host; nil for none.
func (m *model) templateIntent(host, sha256 string) *openIntent {
	name := mark.TemplateName(sha256)
	for i := range m.intents[name] {
		if m.intents[name][i].host.Name == host && !m.intents[name][i].intent.GetDestroying() {
			return &m.intents[name][i]
		}
	}
	return nil
}

// templateVMID is the VMID of a template, or the lowest free one for it; 0 when none is free.
func (m *model) templateVMID(g *guestView, c *choice) int32 {
	if there := m.templateAt(g, c.SHA256); there != nil {
		return there.GetVmid()
	}
	if there := m.unfinishedTemplate(g, c.SHA256); there != nil {
		return there.GetVmid()
	}
	if open := m.templateIntent(g.host.Name, c.SHA256); open != nil && m.mayUndo(open) {
		return open.intent.GetIdentity().GetVmid() // it is undone first
	}
	key := templateKey(g, c)
	if vmid, ok := m.templateVMIDs[key]; ok {
		return vmid
	}
	taken := m.takenNow()
	for n := m.spec.Templates.First; m.spec.Templates.Contains(n); n++ {
		vmid := int32(n) //nolint:gosec // checked by the Spec
		if !taken[vmid] && !m.spec.Protected(n) && !m.spec.VMIDs.Contains(n) {
			taken[vmid] = true
			m.templateVMIDs[key] = vmid
			return vmid
		}
	}
	m.templateVMIDs[key] = 0
	return 0
}

// takenNow are the VMIDs that no holder and no template may get, including those that this plan
// assigned.
func (m *model) takenNow() map[int32]bool {
	if m.taken == nil {
		m.taken, m.free = m.takenVMIDs(), m.spec.VMIDs.First
		for _, other := range m.guests {
			m.taken[other.vmid], m.taken[other.holder.VMID] = true, true
		}
	}
	return m.taken
}

// planTemplateUndo plans the roll-back of every half-built template.
func (m *model) planTemplateUndo() {
	for _, name := range slices.Sorted(maps.Keys(m.intents)) {
		if _, ok := mark.TemplateOf(name); !ok {
			continue
		}
		for i := range m.intents[name] {
			open := &m.intents[name][i]
			m.undoTemplate(open)
		}
	}
}

// mayUndo says whether a half-built template may be rolled back now.
func (m *model) mayUndo(open *openIntent) bool {
	vmid := open.intent.GetIdentity().GetVmid()
	there := open.host.VMs[vmid]
	return fact.IsNo(open.intent.GetWorker()) && fact.IsYes(open.host.Obs.GetVmsKnown()) && !open.host.Blocked.Blocks() && !m.spec.Protected(int(vmid)) &&
		(there == nil || there.GetHalfBuilt() && !there.GetHaManaged() && !there.GetProtection() && len(there.GetTasks()) == 0)
}

// undoTemplate plans the roll-back of a half-built template, once. It returns the step's id, or
// nothing if the template must stay.
func (m *model) undoTemplate(open *openIntent) string {
	name, id := open.intent.GetIdentity().GetGuest(), open.intent.GetIdentity()
	step := "rollback/" + open.host.Name + "/" + name
	if m.fetched[step] {
		return step
	}
	if there := open.host.VMs[id.GetVmid()]; there != nil && !there.GetHalfBuilt() {
		return "" // whatever it is, it is whole
	}
	if !m.mayUndo(open) {
		m.note(homelabv1.NoteKind_NOTE_KIND_BUSY, "", open.host.Name, fmt.Sprintf("a task may still be running on template %d", id.GetVmid()))
		return ""
	}
	g := &guestView{name: name, undo: open, want: &spec.Guest{Name: name, Host: open.host.Name}, host: open.host}
	if m.planUndo(g); g.why.Blocks() {
		m.note(g.why.Kind, "", open.host.Name, g.why.Text)
		return ""
	}
	m.fetched[step] = true
	return g.last
}
