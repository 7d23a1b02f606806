package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// provideImages decides how a new VM gets its image: by a fetch, from a template, or both. It returns the
// creation and the decisions that must precede it.
func provideImages(p *planner, g *assess.Guest, reason string) (c *Creation, needs []*Decision) {
	c = &Creation{Reason: reason}
	if g.Situation == assess.Unfinished { // the VM already has its disk
		c.ImageSHA256 = g.Record.ImageSHA256
		return c, nil
	}

	disk := p.Images.For(g, false)
	needs = fetchImage(p, g.Host, p.Images.For(g, true))
	c.Clone = p.capacity.CloneKind(g)
	snippets, _ := g.Host.Want.Storage(assess.KindSnippets)
	needs = append(needs, allowSnippets(p, g.Host, snippets)...)
	if disk == nil {
		return c, needs
	}

	c.ImageSHA256 = disk.SHA256
	c.OtherImage = disk.Why != "" || disk.Old
	switch {
	case disk.Why != "":
		c.Reason += "; " + disk.Why
	case disk.Old:
		c.Reason += fmt.Sprintf("; from the guest's older image (sha256 %s…), not from the current %s", assess.ShortDigest(disk.SHA256), disk.Entry.Name)
	}

	if c.Clone == homelabv1.CloneKind_CLONE_KIND_IMPORT {
		return c, append(needs, fetchImage(p, g.Host, disk)...)
	}
	if there := p.Images.Template(g, disk.SHA256); there != nil && p.Images.TemplateIntent(g.Host.Name, disk.SHA256) == nil {
		c.TemplateVMID = there.GetVmid()
		c.TemplateUUID = there.GetUuid()
	} else {
		t := buildTemplate(p, g, disk)
		c.TemplateVMID = t.Image.VMID
		c.TemplateUUID = t.Image.UUID
		needs = append(needs, t)
	}

	kind := "linked"
	if c.Clone == homelabv1.CloneKind_CLONE_KIND_FULL {
		kind = "full"
	}
	c.Reason += fmt.Sprintf(", %s clone of template %d", kind, c.TemplateVMID)
	return c, needs
}

// fetchImage brings an image to a host that lacks it, once for all guests there.
func fetchImage(p *planner, h *inventory.Host, c *assess.ImageChoice) []*Decision {
	if c == nil || assess.HasImage(h, c) {
		return nil
	}
	if p.Images.NeedsCopy(c) && p.Images.Origin(c.Entry).VM != nil {
		return []*Decision{fetchFromTemplate(p, h, ImageWork{ImageChoice: c}, Missing)}
	}

	key := c.FetchID(h.Name)
	if p.shared[key] == nil {
		reason := action.NotDownloaded
		newest := c.Replaces != ""
		switch {
		case c.Old:
			reason = fmt.Sprintf("a guest on %s was created from this older image (sha256 %s…)", h.Name, assess.ShortDigest(c.SHA256))
		case c.Replaces != "":
			reason = buildGoneText(c)
		case c.SHA256 == "" && c.Entry.SHA512 == "" && c.Entry.Checksums == "":
			reason += "; the Spec has no checksum, so the first download is trusted"
		}

		work := &ImageWork{ImageChoice: c, Missing: !c.Old && !newest, Newest: newest}
		p.shared[key] = p.add(Decision{Kind: Fetch, Cause: Missing, Reason: reason, Host: h, Image: work})
	}
	return []*Decision{p.shared[key]}
}

// fetchFromTemplate has the template's host copy its disk, once for all hosts, and brings that copy to h.
func fetchFromTemplate(p *planner, h *inventory.Host, work ImageWork, cause Cause) *Decision {
	once := func(to *inventory.Host, work ImageWork, reason string, needs ...*Decision) *Decision {
		key := work.FetchID(to.Name)
		if p.shared[key] == nil {
			p.shared[key] = p.add(Decision{Kind: Fetch, Cause: cause, Reason: reason, Host: to, Image: &work, Needs: needs})
		}
		return p.shared[key]
	}

	origin := p.Images.Origin(work.Entry)
	copying := work
	copying.Disk = origin.VM.GetTemplateDisk()
	reason := fmt.Sprintf("copies disk %s of template %d%s", copying.Disk.GetSlot(), work.Entry.Template, assess.InBrackets(origin.VM.GetName()))
	if p.Images.Rebuilt(work.Entry) {
		reason += ", which was rebuilt"
	}
	if others := copying.Disk.GetOtherSlots(); len(others) > 0 {
		reason += "; guests do not get the template's " + assess.JoinOrNone(others)
	}

	copied := once(origin.Host, copying, reason)
	return once(h, work, "the template's disk is not copied yet", copied)
}

func buildGoneText(c *assess.ImageChoice) string {
	return fmt.Sprintf("no host has the previously downloaded build (sha256 %s…), so the build in the current checksum list is used", assess.ShortDigest(c.Replaces))
}

// buildTemplate creates or completes the template that a guest needs, once for all guests that can be cloned from it.
func buildTemplate(p *planner, g *assess.Guest, c *assess.ImageChoice) *Decision {
	key := assess.TemplateKey(g, c)
	if d := p.shared[key]; d != nil {
		return d
	}
	shared := p.Images.SharedTemplateKey(g, c)
	if d := p.shared[shared]; d != nil && !p.Images.TemplateBegun(g, c.SHA256) {
		d.Reason = "used to clone new guests on all hosts that share the storage"
		return d
	}

	there := cmp.Or(p.Images.Template(g, c.SHA256), p.Images.UnfinishedTemplate(g, c.SHA256))
	d := Decision{Kind: Template, Cause: Missing, Reason: "used to clone new guests"}
	d.Host = g.Host
	d.Image = &ImageWork{ImageChoice: c, VMID: p.capacity.VMIDs.Template(g, c), UUID: there.GetUuid()}
	if !there.GetTemplate() {
		d.Needs = fetchImage(p, g.Host, c)
	}
	if there != nil {
		d.Reason = "the creation of the template was interrupted"
	} else if open := p.Images.TemplateIntent(g.Host.Name, c.SHA256); open != nil {
		if undo := rollBackTemplate(p, open, Missing); undo != nil {
			d.Needs = append(d.Needs, undo)
		}
	}

	p.shared[key] = p.add(d)
	p.shared[shared] = cmp.Or(p.shared[shared], p.shared[key])
	return p.shared[key]
}

// fetchImages brings images to hosts without creating anything from them. With Newest their sources are read again;
// existing guests keep the images that they have.
func fetchImages(p *planner, op assess.Operation) {
	names := op.Images
	cannot := blocker.Refused
	if len(names) == 0 {
		// If no image was named, one that cannot be fetched is only a remark.
		names = p.Spec.ImageNames()
		cannot = blocker.Info
	}

	for _, name := range names {
		image := p.Spec.Images[name]
		switch {
		case image == nil:
			p.noteFleet(blocker.Refused(fmt.Sprintf("there is no image %s in the Spec (available: %s)", name, assess.JoinOrNone(p.Spec.ImageNames()))))
			continue
		case op.Newest && (image.SHA256 != "" || image.SHA512 != ""):
			p.noteFleet(cannot("image " + name + " is pinned by a checksum in the Spec").With(p.EditKeyFix("images."+name, "set the new checksum").Then(remediation.Apply)))
			continue
		}

		if last := p.Desired.Last; last != nil && last.Images[name] != nil && records.SourceOf(last.Images[name]) != records.SourceOf(image) {
			p.noteFleet(blocker.Info("image " + name + " has a different source in the applied Spec").With(remediation.Apply.To("to make guests use the source in this file", "-f", p.File())))
		}

		hosts := hostsForImage(p, name, op.Host)
		switch h := p.Fleet.Hosts[op.Host]; {
		case len(hosts) > 0:
		case h != nil && !h.Want.Enabled:
			p.noteHost(h.Name, blocker.Refused(fmt.Sprintf("host %s is disabled, so image %s is not fetched to it", h.Name, name)).With(p.CorrectKeyFix("hosts."+h.Name+".enabled")))
		default:
			p.noteHost(op.Host, cannot("no guest on an enabled host uses image "+name).With(remediation.FetchImages.To("to fetch it to a specific host", name, "--host", "HOST")))
		}
		for _, h := range hosts {
			fetchImageToHost(p, h, p.Images.ForNew(name), op.Newest)
		}
	}
}

// hostsForImage returns the hosts that an image is fetched to: the host named in only, or else all with a guest of that image.
func hostsForImage(p *planner, image, only string) []*inventory.Host {
	var hosts []*inventory.Host
	for _, h := range p.Fleet.SortedHosts {
		wanted := slices.ContainsFunc(p.guests, func(g *assess.Guest) bool {
			return g.Want.Host == h.Name && (g.Want.Image == image || g.Want.CDROM == image)
		})
		if chosen := only == h.Name || (only == "" && wanted); chosen && h.Want.Enabled {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func fetchImageToHost(p *planner, h *inventory.Host, c *assess.ImageChoice, newest bool) {
	wanted := c
	if newest {
		wanted = &assess.ImageChoice{Entry: c.Entry} // copies on other hosts do not count
	}

	storage := assess.ImageStorage(h.Want, c.Entry)
	s := h.Storages[storage]
	obstacle := h.CheckWritable()
	kind := assess.StorageKindOf(c.Entry)
	key := assess.StorageKey(h, kind)
	switch {
	case h.Obs == nil:
		obstacle = blocker.Skipped(h.UnreachableReason(p.Now))
	case obstacle.Blocks():
	case p.Work.Transfers[c.FetchID(h.Name)]:
		obstacle = blocker.Busy("step " + c.FetchID(h.Name) + " is still running")
	case storage == "":
		obstacle = blocker.Refused(fmt.Sprintf("%s has no storage for image %s", h.Name, c.Entry.Name)).With(p.CorrectKeyFix(key))
	case s == nil && fact.IsYes(h.Obs.GetStoragesKnown()):
		obstacle = blocker.Refused(fmt.Sprintf("storage %s does not exist on %s; it has %s", storage, h.Name, assess.StorageList(h.Obs.GetStorages()))).With(p.CorrectKeyFix(key))
	case fact.IsNo(s.GetActive()):
		obstacle = blocker.Refused(fmt.Sprintf("storage %s of %s is not active%s", storage, h.Name, blocker.ReasonSuffix(s.GetActive()))).With(assess.ActivateStorageFix(p.State, h, kind))
	case !fact.IsYes(s.GetActive()):
		obstacle = blocker.Skipped(fmt.Sprintf("cannot determine whether storage %s of %s is active%s", storage, h.Name, blocker.ReasonSuffix(s.GetActive())))
	case !newest && assess.HasImage(h, c):
		obstacle = blocker.Unchanged("image " + c.Entry.Name + " is already downloaded")
	default:
		var f blocker.Reasons
		assess.CheckContent(p.State, h, s, kind, &f)
		assess.CheckSource(p.State, h, wanted, &f)
		assess.CheckCopy(p.State, wanted, &f)
		obstacle = f.Reason()
	}
	if obstacle.Blocks() {
		p.noteHost(h.Name, obstacle)
		return
	}

	if p.Images.NeedsCopy(wanted) {
		fetchFromTemplate(p, h, ImageWork{ImageChoice: wanted, Newest: newest}, Requested)
		return
	}

	reason := requested
	if c.Replaces != "" {
		reason = buildGoneText(c)
		newest = true
	} else if newest {
		reason = "the image is fetched from its source again"
		if c.SHA256 != "" {
			reason += fmt.Sprintf(" (currently sha256 %s…)", assess.ShortDigest(c.SHA256))
		}
		c = wanted
	}
	p.add(Decision{Kind: Fetch, Cause: Requested, Reason: reason, Host: h, Image: &ImageWork{ImageChoice: c, Newest: newest}})
}

// pruneImages removes the image files that no guest uses and the Spec does not name, and their templates if those have
// no clones.
func pruneImages(p *planner, _ assess.Operation) {
	needed := imagesOfGuests(p, nil)
	needed.why = "not used by any guest, and not in the Spec"
	for _, name := range p.Spec.ImageNames() {
		current := p.Images.Current(p.Spec.Images[name])
		needed.add(current.SHA256)
		if current.SHA256 == "" {
			needed.names[name] = true
		}
	}
	templates := templateNames(p)
	for _, h := range prunableHosts(p) {
		pruneFiles(p, h, needed)
		pruneTemplates(p, h, templates, needed)
	}
}

// prunableHosts returns the hosts whose VMs are known and that take steps, and says why the others are skipped.
func prunableHosts(p *planner) (hosts []*inventory.Host) {
	for _, h := range p.Fleet.SortedHosts {
		switch {
		case !h.Want.Enabled:
		case h.Obs == nil:
			p.noteHost(h.Name, blocker.Skipped(h.UnreachableReason(p.Now)))
		case h.Blocked.Blocks():
			p.noteHost(h.Name, h.Blocked)
		case !fact.IsYes(h.Obs.GetVmsKnown()):
			p.noteHost(h.Name, blocker.Skipped("the VMs on "+h.Name+" could not be listed"+blocker.ReasonSuffix(h.Obs.GetVmsKnown())))
		default:
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func addPruning(p *planner, h *inventory.Host, what Pruning, reason string, first []*Decision) {
	p.add(Decision{Kind: Prune, Cause: Requested, Reason: reason, Host: h, Pruning: &what, Needs: first})
}

// pruneFiles removes a host's unneeded image files and incomplete downloads. An incomplete download beside a complete
// file is removed with that file.
func pruneFiles(p *planner, h *inventory.Host, needed *neededImages) {
	type file struct{ name, sha256, storage string }
	seen := map[file]bool{}
	for _, c := range h.Obs.GetImages() {
		image := file{name: c.GetName(), sha256: c.GetSha256()}
		here := file{c.GetName(), c.GetSha256(), c.GetStorage()}
		if seen[here] || needed.has(c.GetSha256(), c.GetName()) {
			continue
		}

		what := Pruning{Name: c.GetName(), SHA256: c.GetSha256(), Storage: c.GetStorage(), Type: c.GetType(), SecondCopy: seen[image]}
		addPruning(p, h, what, fmt.Sprintf("%s on %s: %s", human.Size(c.GetBytes()), c.GetStorage(), needed.why), destructionsOnHost(h, needed.goesWith))
		seen[image] = true
		seen[here] = true
	}

	for _, part := range h.Obs.GetImageParts() {
		here := file{part.GetName(), part.GetSha256(), part.GetStorage()}
		complete := slices.ContainsFunc(h.Obs.GetImages(), func(c *homelabv1.ImageCopy) bool {
			return c.GetSha256() == part.GetSha256() && c.GetStorage() == part.GetStorage()
		})
		abandoned := !part.GetActive() && part.GetSha256() != "" && !complete
		if !abandoned || seen[here] || needed.has(part.GetSha256(), part.GetName()) {
			continue
		}

		seen[here] = true
		addPruning(p, h, Pruning{Name: part.GetName(), SHA256: part.GetSha256(), Storage: part.GetStorage(), Type: part.GetType(), Partial: true},
			fmt.Sprintf("an incomplete download on %s, %s: %s", part.GetStorage(), human.Size(part.GetDoneBytes()), needed.why), nil)
	}
}

func pruneTemplates(p *planner, h *inventory.Host, names []string, needed *neededImages) {
	for _, name := range names {
		digits, _ := mark.TemplateOf(name)
		if needed.has(digits, "") {
			continue
		}
		for _, place := range p.Fleet.Ours[name] {
			if place.Host != h.Name {
				continue
			}

			first, clones := clonesOf(p, place, needed.goesWith)
			vm := place.VM
			why := whyKeepTemplate(p, place.VM, clones)
			if why != "" {
				p.noteHost(h.Name, blocker.Info(fmt.Sprintf("template %d%s is kept: %s", vm.GetVmid(), assess.InBrackets(vm.GetName()), why)))
				continue
			}
			addPruning(p, h, Pruning{Name: imageOfTemplate(h, vm, digits), SHA256: digits, Template: &place}, needed.why, first)
		}
	}
}

// templateNames returns the names in the marks of our templates, sorted.
func templateNames(p *planner) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.Fleet.Ours)), func(name string) bool {
		_, ok := mark.TemplateOf(name)
		return !ok
	})
}

// clonesOf returns the decisions that destroy linked clones of a template, and the clones that stay.
func clonesOf(p *planner, template inventory.Place, removes map[*homelabv1.VirtualMachine]*Decision) (first []*Decision, stay []string) {
	for _, clone := range template.VM.GetLinkedClones() {
		number, _, _ := strings.Cut(clone, " ")
		vmid, _ := strconv.ParseInt(number, 10, 32) // a text without a VMID matches no VM
		places := p.Fleet.Used[int32(vmid)]
		if i := slices.IndexFunc(places, func(at inventory.Place) bool {
			return removes[at.VM] != nil && (at.Host == template.Host || p.Fleet.SamePVE(p.Fleet.Hosts[at.Host], p.Fleet.Hosts[template.Host]))
		}); i >= 0 {
			first = append(first, removes[places[i].VM])
		} else {
			stay = append(stay, clone)
		}
	}
	return first, stay
}

// whyKeepTemplate says why a template of ours is not removed now, or returns "". The agent looks for clones again
// before it removes one.
func whyKeepTemplate(p *planner, vm *homelabv1.VirtualMachine, clones []string) string {
	switch guard := p.CheckVMChange("", vm); {
	case len(clones) > 0:
		return "it has linked clones: " + strings.Join(clones, ", ")
	case !fact.IsYes(vm.GetReadable()):
		return "its configuration cannot be read" + blocker.ReasonSuffix(vm.GetReadable())
	case describeExtraDisks(vm) != "":
		return "it also contains " + describeExtraDisks(vm)
	case guard.Blocks():
		return guard.Headline()
	}

	createsIt := func(i assess.Intent) bool {
		return i.Intent.GetIdentity().GetUuid() == vm.GetUuid() && !i.Intent.GetDestroying()
	}
	for name, open := range p.Work.Intents {
		if _, ok := mark.TemplateOf(name); ok && slices.ContainsFunc(open, createsIt) {
			return "its creation was interrupted"
		}
	}
	return ""
}

// neededImages are the images that must stay.
type neededImages struct {
	digits map[string]bool // the first twelve digits of their digests, which is all that a template's mark has
	names  map[string]bool // names whose digest is unknown, so that all their images stay
	only   map[string]bool // if not nil, only images with these digits may go
	why    string          // the reason for which any other image goes
	// goesWith has the VMs that the same plan destroys. An image goes after them.
	goesWith map[*homelabv1.VirtualMachine]*Decision
}

func (n *neededImages) has(sha256, name string) bool {
	digits := assess.ShortDigest(sha256)
	return n.digits[digits] || n.names[name] || (n.only != nil && !n.only[digits])
}

func (n *neededImages) add(sha256 string) {
	if sha256 != "" {
		n.digits[assess.ShortDigest(sha256)] = true
	}
}

// imagesOfGuests collects the images that guests were created from, that other Specs name, and that are being fetched.
// Guests in gone do not count.
func imagesOfGuests(p *planner, gone map[string]bool) *neededImages {
	n := &neededImages{digits: map[string]bool{}, names: map[string]bool{}}
	for _, r := range p.Desired.Guests {
		if !gone[r.Name] && !existsOnlyAsRecord(p, r) {
			n.add(r.ImageSHA256)
			n.add(r.CDROMSHA256)
		}
	}

	for _, other := range p.Desired.Others {
		for name, image := range other.Spec.Images {
			present := assess.Desired{Images: other.Images}.CurrentImage(image)
			n.add(present.SHA256)
			if present.SHA256 == "" {
				n.names[name] = true
			}
		}
	}

	for _, g := range p.guests {
		if there := len(p.Fleet.Ours[g.Name]) > 0 || g.Record.UUID != ""; !there || gone[g.Name] {
			continue
		}
		if g.Record.ImageSHA256 == "" && g.Record.Generation > 0 {
			n.names[g.Want.Image] = true
		}
		if g.Record.CDROMSHA256 == "" && g.Want.CDROM != "" {
			n.names[g.Want.CDROM] = true
		}
	}

	for _, h := range p.Fleet.SortedHosts {
		for _, part := range h.Obs.GetImageParts() {
			switch {
			case !part.GetActive(): // an interrupted transfer keeps nothing
			case part.GetSha256() == "":
				n.names[part.GetName()] = true
			default:
				n.add(part.GetSha256())
			}
		}

		for _, s := range h.Obs.GetSteps() {
			if s.GetGuest() != "" {
				continue
			}
			if parts := strings.Split(s.GetStep(), "/"); len(parts) == 3 {
				name, _, _ := strings.Cut(parts[2], "@")
				n.names[name] = true
			}
		}
	}
	return n
}

// existsOnlyAsRecord reports whether a guest has left the Spec and is known to have no VM on any host.
func existsOnlyAsRecord(p *planner, r records.Guest) bool {
	h := p.Fleet.Hosts[r.Host]
	if allSeen := h != nil && p.Fleet.ShowsAllVMs(h) && len(p.Fleet.Unseen) == 0; !allSeen || p.Spec.Guests[r.Name] != nil {
		return false
	}
	return len(p.Fleet.Ours[r.Name]) == 0 && !slices.ContainsFunc(h.Obs.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetUuid() == r.UUID })
}

// imageOfTemplate returns the name of a template's image. The VM's own name has hyphens for dots.
func imageOfTemplate(h *inventory.Host, template *homelabv1.VirtualMachine, digits string) string {
	for _, file := range h.Obs.GetImages() {
		if assess.ShortDigest(file.GetSha256()) == digits {
			return file.GetName()
		}
	}
	return strings.TrimPrefix(template.GetName(), "hl-template-")
}
