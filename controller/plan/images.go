package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/loss"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// planFetchImages brings images to hosts without making anything of them. With
// newest their names are resolved again; guests that exist stay what they are.
func (m *model) planFetchImages(op Operation) {
	names, cannot := op.Images, homelabv1.NoteKind_NOTE_KIND_REFUSED
	if len(names) == 0 {
		// Of all there are, one for which there is nothing to do is no refusal.
		names, cannot = m.spec.ImageNames(), homelabv1.NoteKind_NOTE_KIND_INFO
	}
	for _, name := range names {
		image := m.spec.Images[name]
		switch {
		case image == nil:
			m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", "", fmt.Sprintf("there is no image %s in the Spec (there are %s)", name, list(m.spec.ImageNames())))
			continue
		case op.Newest && (image.SHA256 != "" || image.SHA512 != ""):
			m.note(cannot, "", "", fmt.Sprintf("image %s has its checksum in the Spec (%s): write the new one there, then hlctl images fetch %s", name, m.at("images."+name), name))
			continue
		}
		hosts := m.hostsOf(name, op.Host)
		switch h := m.fleet.Hosts[op.Host]; {
		case len(hosts) > 0:
		case h != nil && !h.Want.Enabled:
			m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", h.Name, fmt.Sprintf("host %s is disabled, so image %s is not fetched to it\n  %s", h.Name, name, m.correct("hosts."+h.Name+".enabled")))
		default:
			m.note(cannot, "", op.Host, fmt.Sprintf("no guest on an enabled host uses image %s; name a host: hlctl images fetch %s --host HOST", name, name))
		}
		for _, h := range hosts {
			m.planFetchTo(h, &choice{image: image, Image: m.present(image)}, op.Newest)
		}
	}
}

// hostsOf are the hosts that an image is to be brought to.
func (m *model) hostsOf(image, only string) []*inventory.Host {
	var hosts []*inventory.Host
	for _, h := range m.fleet.Order {
		wanted := slices.ContainsFunc(m.guests, func(g *guestView) bool {
			return g.want.Host == h.Name && (g.want.Image == image || g.want.CDROM == image)
		})
		if h.Want.Enabled && (only == h.Name || only == "" && wanted) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func (m *model) planFetchTo(h *inventory.Host, c *choice, newest bool) {
	storage := imageStorage(h.Want, c.image)
	s := h.Storages[storage]
	v := h.Blocked
	kind := kindImages
	if c.image.Type == spec.ImageISO {
		kind = kindISO
	}
	key := "hosts." + h.Name + ".storage." + kind
	switch {
	case h.Obs == nil:
		v = block.Skipped(h.Silence(m.now))
	case v.Blocks():
	case m.fetching[fetchID(h.Name, c)]:
		v = block.Busy("step " + fetchID(h.Name, c) + " is still running")
	case storage == "":
		v = block.Refused(fmt.Sprintf("%s has no storage for image %s\n  %s", h.Name, c.image.Name, m.correct(key)))
	case s == nil && fact.IsYes(h.Obs.GetStoragesKnown()):
		v = block.Refused(fmt.Sprintf("storage %s does not exist on %s; it has %s\n  %s", storage, h.Name, storageList(h.Obs.GetStorages()), m.correct(key)))
	case fact.IsNo(s.GetActive()):
		v = block.Refused(fmt.Sprintf("storage %s of %s is not active%s\n  %s", storage, h.Name, block.Because(s.GetActive()), m.activate(h, key)))
	case !fact.IsYes(s.GetActive()):
		v = block.Skipped(fmt.Sprintf("it is unknown whether storage %s of %s is active%s", storage, h.Name, block.Because(s.GetActive())))
	case !newest && holds(h, c):
		v = block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Text: "has image " + c.image.Name + " already"}
	default:
		var f block.Reasons
		m.storage(h, s, kind, key, &f)
		if newest {
			m.source(h, &choice{image: c.image}, &f) // what hosts hold is of no use
		} else {
			m.source(h, c, &f)
		}
		v = f.Reason()
	}
	if v.Blocks() {
		m.note(v.Kind, "", h.Name, v.Text)
		return
	}
	reason := "you asked for it"
	if newest {
		reason = "its source is read again"
		if c.SHA256 != "" {
			reason += fmt.Sprintf("; now it is sha256 %s…", short(c.SHA256))
		}
		c = &choice{image: c.image}
	}
	m.addFetch(h, c, fetchID(h.Name, c), reason).Newest = newest
}

// planPruneImages removes image files that no guest is made of and no name stands
// for, and templates of such images on which nothing stands.
func (m *model) planPruneImages() {
	needed := m.neededImages()
	for _, h := range m.fleet.Order {
		switch {
		case !h.Want.Enabled:
			continue
		case h.Obs == nil:
			m.note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, "", h.Name, h.Silence(m.now))
			continue
		case h.Blocked.Blocks():
			m.note(h.Blocked.Kind, "", h.Name, h.Blocked.Text)
			continue
		case !fact.IsYes(h.Obs.GetVmsKnown()):
			m.note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, "", h.Name, "the VMs on "+h.Name+" could not be listed"+block.Because(h.Obs.GetVmsKnown()))
			continue
		}
		planned := map[string]bool{}
		for _, c := range h.Obs.GetImages() {
			id := fmt.Sprintf("prune/%s/%s@%s", h.Name, c.GetName(), short(c.GetSha256()))
			if planned[id] {
				id += "@" + c.GetStorage() // another copy, on another storage
			}
			if planned[id] || needed.has(c.GetSha256(), c.GetName()) {
				continue
			}
			planned[id] = true
			m.add(&homelabv1.Step{
				Id: id, Action: homelabv1.Action_ACTION_PRUNE, Host: h.Name,
				Image: c.GetName(), ImageSha256: c.GetSha256(), Storage: c.GetStorage(), ImageType: c.GetType(), Destroys: true,
				Reason: fmt.Sprintf("%s on %s: no guest uses it, and it is not in the Spec", human.Size(c.GetBytes()), c.GetStorage()),
			})
		}
		m.planPruneParts(h, needed)
		m.planPruneTemplates(h, needed)
	}
}

// planPruneParts removes what is left of transfers that were cut off, of images that
// nobody will go on with. Beside a whole file it goes with that.
func (m *model) planPruneParts(h *inventory.Host, needed *neededImages) {
	for _, p := range h.Obs.GetImageParts() {
		whole := slices.ContainsFunc(h.Obs.GetImages(), func(c *homelabv1.ImageCopy) bool {
			return c.GetSha256() == p.GetSha256() && c.GetStorage() == p.GetStorage()
		})
		id := fmt.Sprintf("prune/%s/%s@%s@%s.part", h.Name, p.GetName(), short(p.GetSha256()), p.GetStorage())
		if p.GetActive() || p.GetSha256() == "" || whole || m.fetched[id] || needed.has(p.GetSha256(), p.GetName()) {
			continue
		}
		m.fetched[id] = true
		m.add(&homelabv1.Step{
			Id: id, Action: homelabv1.Action_ACTION_PRUNE, Host: h.Name,
			Image: p.GetName(), ImageSha256: p.GetSha256(), Storage: p.GetStorage(), ImageType: p.GetType(), Destroys: true,
			Reason: fmt.Sprintf("an incomplete download on %s, %s: no guest uses it, and it is not in the Spec", p.GetStorage(), human.Size(p.GetDoneBytes())),
		})
	}
}

func (m *model) planPruneTemplates(h *inventory.Host, needed *neededImages) {
	for _, name := range slices.Sorted(maps.Keys(m.fleet.Ours)) {
		digits, ok := mark.TemplateOf(name)
		if !ok || needed.has(digits, "") {
			continue
		}
		for _, p := range m.fleet.Ours[name] {
			if p.Host != h.Name {
				continue
			}
			if why := m.keepsTemplate(p.VM); why != "" {
				m.note(homelabv1.NoteKind_NOTE_KIND_INFO, "", h.Name, fmt.Sprintf("template %d%s is kept: %s", p.VM.GetVmid(), quoted(p.VM.GetName()), why))
				continue
			}
			m.add(&homelabv1.Step{
				Id: fmt.Sprintf("prune/%s/%s/%d", h.Name, name, p.VM.GetVmid()), Action: homelabv1.Action_ACTION_PRUNE, Host: h.Name,
				Image: strings.TrimPrefix(p.VM.GetName(), "hl-template-"), ImageSha256: digits, Vmid: p.VM.GetVmid(), Uuid: p.VM.GetUuid(), Destroys: true, Loss: loss.Of(p.VM),
				Generation: p.Owner.Generation, Reason: fmt.Sprintf("template %d: it has no clones, no guest uses its image, and the image is not in the Spec", p.VM.GetVmid()),
			})
		}
	}
}

// keepsTemplate is why a template of ours is not removed now; empty when it may
// be. What stands on it is looked for again on the host, in every configuration.
func (m *model) keepsTemplate(vm *homelabv1.VirtualMachine) string {
	switch {
	case len(vm.GetLinkedClones()) > 0:
		return "VMs are linked clones of it: " + strings.Join(vm.GetLinkedClones(), ", ")
	case !fact.IsYes(vm.GetReadable()):
		return "its configuration cannot be read" + block.Because(vm.GetReadable())
	case besideSystemDisk(vm) != "":
		return "it also holds " + besideSystemDisk(vm)
	case m.spec.Protected(int(vm.GetVmid())):
		return "it is in the Spec's protect list (" + m.at("protect") + ")"
	case vm.GetProtection() || vm.GetHaManaged():
		return "it is protected, or managed by Proxmox HA"
	case vm.GetLock() != "":
		return "it is locked (" + vm.GetLock() + ")"
	case len(vm.GetTasks()) > 0:
		return "a task is running on it: " + vm.GetTasks()[0]
	}
	for name, open := range m.intents {
		if _, ok := mark.TemplateOf(name); ok && slices.ContainsFunc(open, func(i openIntent) bool {
			return i.intent.GetIdentity().GetUuid() == vm.GetUuid() && !i.intent.GetDestroying()
		}) {
			return "its creation was interrupted"
		}
	}
	return ""
}

// neededImages are the images that stay: by digest, by its first twelve digits
// (as templates know it), and by name where it is not known which digest counts.
type neededImages struct {
	digits map[string]bool
	names  map[string]string // with why
}

func (n *neededImages) has(sha256, name string) bool {
	return n.digits[short(sha256)] || n.names[name] != ""
}

func (n *neededImages) add(sha256 string) {
	if sha256 != "" {
		n.digits[short(sha256)] = true
	}
}

// neededImages finds what must stay: what a name of the Spec stands for, what a guest
// is remembered to be made of, and what is on its way. Of a guest of which that is
// not remembered all images of its name stay.
func (m *model) neededImages() *neededImages {
	n := &neededImages{digits: map[string]bool{}, names: map[string]string{}}
	for _, name := range m.spec.ImageNames() {
		p := m.present(m.spec.Images[name])
		if n.add(p.SHA256); p.SHA256 == "" {
			n.names[name] = "its checksum is unknown"
		}
	}
	for _, r := range m.want.Guests {
		if !m.gone(r) {
			n.add(r.ImageSHA256)
			n.add(r.CDROMSHA256)
		}
	}
	for _, g := range m.guests {
		if there := len(m.fleet.Ours[g.name]) > 0 || g.record.UUID != ""; !there {
			continue
		}
		if g.record.ImageSHA256 == "" && g.record.Generation > 0 {
			n.names[g.want.Image] = "there is no record of which one " + g.name + " is made of"
		}
		if g.record.CDROMSHA256 == "" && g.want.CDROM != "" {
			n.names[g.want.CDROM] = "there is no record of which one " + g.name + " has"
		}
	}
	for _, h := range m.fleet.Order {
		for _, p := range h.Obs.GetImageParts() {
			switch {
			case !p.GetActive(): // a transfer that was cut off needs nothing
			case p.GetSha256() == "":
				n.names[p.GetName()] = "it is being fetched"
			default:
				n.add(p.GetSha256())
			}
		}
		for _, s := range h.Obs.GetSteps() {
			if s.GetGuest() != "" {
				continue
			}
			if parts := strings.Split(s.GetStep(), "/"); len(parts) == 3 {
				name, _, _ := strings.Cut(parts[2], "@")
				n.names[name] = "step " + s.GetStep() + " is still running"
			}
		}
	}
	return n
}

// gone says that a guest is only remembered: the Spec does not name it, and its host and all others
// show that it has no VM.
func (m *model) gone(r records.Guest) bool {
	h := m.fleet.Hosts[r.Host]
	return m.spec.Guests[r.Name] == nil && h != nil && m.fleet.Shows(h) && len(m.fleet.Unseen) == 0 && len(m.fleet.Ours[r.Name]) == 0 &&
		!slices.ContainsFunc(h.Obs.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetUuid() == r.UUID })
}

// renews says whether guests are recreated from what their image names stand for now.
func (m *model) renews() bool {
	return m.want.Operation != nil && m.want.Operation.Kind == OpRecreateOutdated
}

// outdated says whether the guest's VM was created from another image than the one that its image
// name stands for now. It is false when either is not known.
func (m *model) outdated(g *guestView) bool {
	image := m.spec.Images[g.want.Image]
	if image == nil || g.vm == nil || g.record.UUID != g.vm.GetUuid() || g.record.ImageSHA256 == "" {
		return false
	}
	now := m.present(image).SHA256
	return now != "" && now != g.record.ImageSHA256
}

// noteOutdated notes the guests that a newer image has no effect on yet.
func (m *model) noteOutdated() {
	var names []string
	for _, g := range m.guests {
		if m.outdated(g) && !g.recreated && !g.want.Standby() {
			names = append(names, g.name)
		}
	}
	if len(names) > 0 {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, "", "", "created from an older image: "+block.Few(names, 5)+"\nto recreate them from the present one: hlctl guests recreate --outdated")
	}
}

func (m *model) outdatedText(g *guestView) string {
	return fmt.Sprintf("created from an older image: sha256 %s…, %s is %s… now", short(g.record.ImageSHA256), g.want.Image, short(m.present(m.spec.Images[g.want.Image]).SHA256))
}

// planRecreateOutdated recreates the outdated guests one after the other. Each must have been
// healthy for its soak time, and its verify commands must have succeeded, before the next one is
// stopped. A recreation that was cut off is finished first and alone, since its guest is missing in
// the cluster.
func (m *model) planRecreateOutdated(op Operation) {
	guests := slices.DeleteFunc(slices.Clone(m.guests), func(g *guestView) bool { return op.Guest != "" && op.Guest != g.name })
	if i := slices.IndexFunc(m.guests, m.unfinishedRecreation); i >= 0 {
		first := m.guests[i]
		m.planLater(guests, first)
		if guests = []*guestView{first}; !m.outdated(first) {
			m.planFinish(first)
			return
		}
	}
	last := m.soaking()
	unwatched := last.unobserved()
	for _, g := range guests {
		if g.why.Blocks() || !m.outdated(g) {
			continue
		}
		l, v := m.mayRenew(g)
		if !v.Blocks() {
			v = unwatched
		}
		if v.Blocks() {
			m.explain(g, v.After("its image is outdated, but it is not recreated: "))
			continue
		}
		m.recreateAfter(last, g, l, m.outdatedText(g))
		m.verify(g)
		last = g
	}
	for _, g := range guests {
		if g.last == "" && !g.noted {
			m.explain(g, m.staysAsItIs(g))
		}
	}
}

// unfinishedRecreation says whether a recreation of the guest was begun and it is not back yet.
func (m *model) unfinishedRecreation(g *guestView) bool {
	health := m.condition(g).health
	return g.record.Recreating && health != Healthy && health != Standby
}

// planLater notes which outdated guests are left to the next plan.
func (m *model) planLater(guests []*guestView, first *guestView) {
	for _, g := range guests {
		if g != first && m.outdated(g) {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.want.Host, "its image is outdated; it is recreated after "+first.name+", whose recreation was interrupted")
			m.notes[len(m.notes)-1].Cause = homelabv1.Cause_CAUSE_ANOTHER_FIRST
		}
	}
}

// planFinish finishes a recreation that was cut off after the old VM was destroyed, as an apply
// would, and does nothing else.
func (m *model) planFinish(g *guestView) {
	later := m.notes
	m.notes = nil
	m.planSpec()
	m.only(func(s *homelabv1.Step) bool { return s.GetGuest() == g.name })
	m.notes = append(later, slices.DeleteFunc(m.notes, func(n *homelabv1.Note) bool { return n.GetGuest() != g.name })...)
}

// staysAsItIs is why a guest is not recreated that is not known to be outdated, or that cannot be
// changed now.
func (m *model) staysAsItIs(g *guestView) block.Reason {
	text := "its image is up to date"
	switch image := m.spec.Images[g.want.Image]; {
	case g.why.Blocks():
		return g.why
	case g.vm == nil:
		return block.Skipped("it has no VM; to create it: hlctl apply")
	case image == nil:
		text = "it was created without an image"
	case g.record.ImageSHA256 == "":
		text = "it is unknown which image it was created from"
	case m.present(image).SHA256 == "":
		return block.Skipped(fmt.Sprintf("image %s has a new source in the Spec, and was not fetched from it yet\nfetch it first: hlctl images fetch %[1]s", image.Name))
	}
	return block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Text: text}
}

// mayRenew gathers the reasons against the recreation of an outdated guest. Nobody named it, so it
// keeps a system disk that may hold the only copy of something until it is confirmed by name.
func (m *model) mayRenew(g *guestView) (cluster.Leaving, block.Reason) {
	named := m.want.Destroy[g.name]
	keeps, kind := m.keeps(g), homelabv1.NoteKind_NOTE_KIND_REFUSED
	switch {
	case named:
		if v := m.onlyCopy(g); v.Blocks() {
			return cluster.Leaving{}, v
		}
	case g.want.Standby():
		keeps, kind = "the Spec says state: stopped", homelabv1.NoteKind_NOTE_KIND_INFO
	case g.policy() == spec.PolicyReport:
		keeps = "its policy is report"
	case g.policy() == spec.PolicyRecreate && !g.want.IsMember():
		keeps = "" // its own entry in the Spec says that nothing is lost
	}
	if keeps != "" && !named {
		text := fmt.Sprintf("%s, so it keeps its system disk\nto recreate it with a new one: hlctl guests recreate %s --outdated --destroy %[2]s", keeps, g.name)
		return cluster.Leaving{}, block.Reason{Kind: kind, Text: text}
	}
	l, v := m.mayDestroy(g, forRecreation, named)
	if !v.Blocks() && !named {
		v = m.backOff(g)
	}
	return l, v
}
