package plan

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
)

// claim is what guests of this plan will take of one host, above what the host
// shows as taken already.
type claim struct {
	memory  int64
	storage map[string]int64
	images  map[string]bool // that are counted in storage already, by storage and digest
}

const (
	mib           = int64(1) << 20
	leastMemory   = 256 * mib // below, a share of the memory is not worth a guest
	kindDisks     = "disks"
	kindImages    = "images"
	kindSnippets  = "snippets"
	kindISO       = "iso"
	contentImages = "images"
)

// claimResources reserves memory and storage for the guests that are created or started, by
// name, fixed sizes before shares, and finds what they lack. A guest that only waits keeps its
// reservation.
func (m *model) claimResources() {
	for _, share := range []bool{false, true} {
		for _, g := range m.guests {
			if (g.want.Memory.Percent > 0 && g.record.MemoryBytes == 0) == share {
				m.claim(g)
			}
		}
	}
}

func (m *model) claim(g *guestView) {
	if g.host == nil || g.host.Obs == nil {
		return
	}
	var f block.Reasons
	c := m.claims[g.host.Name]
	starts := !g.want.Standby()
	var memory int64
	switch g.situation {
	case Absent, HalfBuilt, InFlight, Unseen:
		if len(m.fleet.Ours[g.name]) > 0 && g.situation != HalfBuilt {
			c.memory += g.unstarted()
			return
		}
		m.bridges(g, &f)
		m.devices(g, &f)
		m.cloudInit(g, &f)
		m.storages(g, c, m.room(g, c), &f)
		m.size(g, c, &f)
		memory = g.memory
	case Stopped, Unfinished:
		if !starts || g.vm.GetPower() != homelabv1.Power_POWER_STOPPED {
			return
		}
		m.bridges(g, &f)
		if !g.vm.GetOnboot() { // with onboot the host counts it already
			memory = g.vm.GetMemoryBytes()
			m.fits(g, c, memory, &f)
		}
	case Unreadable:
		c.memory += g.unstarted()
		return
	default:
		return
	}
	g.lacks = f.Reason()
	if g.lacks.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
		return
	}
	if g.situation != Stopped && g.situation != Unfinished {
		for name, bytes := range m.room(g, c) {
			c.storage[name] += bytes
		}
		m.claimImages(g, c)
	}
	if starts || g.want.OnBoot {
		c.memory += memory
	}
}

// unstarted is the memory that a VM of ours needs once it is started and that its host does not
// count yet.
func (g *guestView) unstarted() int64 {
	if g.vm == nil || g.want.Standby() || g.vm.GetOnboot() || g.vm.GetPower() == homelabv1.Power_POWER_RUNNING {
		return 0
	}
	return g.vm.GetMemoryBytes()
}

// size resolves the guest's memory and says whether the host has it.
func (m *model) size(g *guestView, c *claim, f *block.Reasons) {
	w := g.want.Memory
	switch {
	case g.record.MemoryBytes > 0 && w.Percent > 0:
		g.memory = g.record.MemoryBytes // what is relative is resolved once
	case w.Percent > 0:
		if g.host.Obs.GetMemoryBytes() == 0 {
			f.Unknown("the memory of %s is unknown", g.host.Name)
			return
		}
		g.memory = free(g.host, c) * int64(w.Percent) / 100 / mib * mib
		if g.memory < leastMemory {
			f.Refuse("memory: %d %% of what %s has free is %s, less than %s", w.Percent, g.host.Name, human.Size(max(g.memory, 0)), human.Size(leastMemory))
			return
		}
	default:
		g.memory = w.Bytes
	}
	m.fits(g, c, g.memory, f)
}

// free is the memory that a host has for new guests.
func free(h *inventory.Host, c *claim) int64 {
	return h.Obs.GetMemoryBytes() - h.Want.Reserve.Memory - h.Obs.GetGuestsMemoryBytes() - c.memory
}

func (m *model) fits(g *guestView, c *claim, memory int64, f *block.Reasons) {
	h := g.host
	if h.Obs.GetMemoryBytes() == 0 {
		f.Unknown("the memory of %s is unknown", h.Name)
		return
	}
	others, planned := h.Obs.GetGuestsMemoryBytes(), c.memory
	if planned < 0 { // what the guest itself has now
		others, planned = max(others+planned, 0), 0
	}
	if there := free(h, c); memory > there {
		f.Refuse("memory: %s needed, %s has %s free (of %s%s)\n  %s", human.Size(memory), h.Name, human.Less(there, memory), human.Size(h.Obs.GetMemoryBytes()),
			less("reserve", h.Want.Reserve.Memory, "other guests", others, "guests of this plan", planned), m.correct("guests."+g.name+".memory"))
	}
}

// cloudInit refuses a guest whose own user-data the host's agent would ignore.
func (m *model) cloudInit(g *guestView, f *block.Reasons) {
	if g.want.CloudInit != "" && !g.host.Obs.GetTakesCloudInit() {
		f.Refuse("the agent of %s is too old for cloudInit; hlctl hosts upgrade %s", g.host.Name, g.host.Name)
	}
}

// images are the preconditions of what the guest is made of.
func (m *model) images(g *guestView, f *block.Reasons) {
	if m.spec.Images[g.want.Image] == nil {
		f.Refuse("image %q is not in the Spec", g.want.Image)
	}
	if g.want.CDROM != "" && m.spec.Images[g.want.CDROM] == nil {
		f.Refuse("image %q is not in the Spec", g.want.CDROM)
	}
}

// storages are the preconditions of everything that is stored for the guest. need is in bytes, by storage.
func (m *model) storages(g *guestView, c *claim, need map[string]int64, f *block.Reasons) {
	h := g.host
	if !fact.IsYes(h.Obs.GetStoragesKnown()) {
		f.Unknown("the storages of %s are unknown%s", h.Name, block.Because(h.Obs.GetStoragesKnown()))
		return
	}
	kinds := []string{kindDisks, kindImages, kindSnippets}
	if g.want.CDROM != "" {
		kinds = append(kinds, kindISO)
	}
	for _, d := range g.want.DataDisks {
		if !slices.Contains(kinds, d.Storage) {
			kinds = append(kinds, d.Storage)
		}
	}
	for _, kind := range kinds {
		key := "hosts." + h.Name + ".storage." + kind
		name, ok := h.Want.Storage(kind)
		if !ok {
			f.Refuse("%s has no storage for %s\n  %s", h.Name, kind, m.correct(key))
			continue
		}
		s := h.Storages[name]
		switch {
		case s == nil:
			f.Refuse("storage %s (%s) does not exist on %s; it has %s\n  %s", name, kind, h.Name, storageList(h.Obs.GetStorages()), m.correct(key))
		case fact.IsNo(s.GetActive()):
			f.Refuse("storage %s (%s) of %s is not active%s\n  %s", name, kind, h.Name, block.Because(s.GetActive()), m.activate(h, key))
		case !fact.IsYes(s.GetActive()):
			f.Unknown("it is unknown whether storage %s (%s) of %s is active%s", name, kind, h.Name, block.Because(s.GetActive()))
		default:
			m.storage(h, s, kind, key, f)
		}
	}
	m.cloning(g, f)
	m.imageFits(g, f)
	for _, name := range slices.Sorted(maps.Keys(need)) {
		s := h.Storages[name]
		if s == nil || !fact.IsYes(s.GetActive()) {
			continue
		}
		if !fact.IsYes(s.GetSpaceKnown()) {
			f.Unknown("the free space of storage %s of %s is unknown%s", name, h.Name, block.Because(s.GetSpaceKnown()))
		} else if there := s.GetFreeBytes() - c.storage[name]; need[name] > there {
			way := m.correct("guests." + g.name + ".disk")
			if s.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THIN { // a smaller disk needs no less
				way = "nothing was changed; make room there, then hlctl plan"
			}
			f.Refuse("storage %s of %s: %s needed, %s free%s\n  %s", name, h.Name, human.Size(need[name]), human.Less(there, need[name]),
				less("guests of this plan", c.storage[name]), way)
		}
	}
}

// storage says whether a storage may hold what its kind is for.
func (m *model) storage(h *inventory.Host, s *homelabv1.Storage, kind, key string, f *block.Reasons) {
	content := contentImages
	switch kind {
	case kindImages: // a plain folder is used, of no content type
		if s.GetPath() == "" {
			f.Refuse("storage %s (images) of %s is not a directory (%s)\n  %s", s.GetName(), h.Name, s.GetType(), m.correct(key))
		}
		return
	case kindSnippets, kindISO:
		content = kind
		if kind == kindISO && s.GetPath() == "" {
			f.Refuse("storage %s (iso) of %s is not a directory (%s)\n  %s", s.GetName(), h.Name, s.GetType(), m.correct(key))
			return
		}
	}
	if !slices.Contains(s.GetContent(), content) {
		f.Refuse("storage %s (%s) of %s does not allow content %q\n  allow it on the host (pvesm set %s --content %s), or correct %s in %s, then hlctl plan", s.GetName(), kind, h.Name, content,
			s.GetName(), strings.Join(append(slices.Clone(s.GetContent()), content), ","), key, m.at(key))
	}
}

// activate is the last line of the refusal of a storage that is not active.
func (m *model) activate(h *inventory.Host, key string) string {
	return fmt.Sprintf("activate it in Proxmox, or correct %s in %s (%s has %s), then hlctl plan", key, m.at(key), h.Name, storageList(h.Obs.GetStorages()))
}

// storageList names the storages of a host, without those that are not active there.
func storageList(storages []*homelabv1.Storage) string {
	var words []string
	for _, s := range storages {
		if !fact.IsNo(s.GetActive()) {
			words = append(words, s.GetName())
		}
	}
	if len(words) == 0 {
		return "no active storage"
	}
	slices.Sort(words)
	return block.FewReasons(words, 6)
}

// MemorySizes is the memory in bytes of every guest that the plan of the same
// arguments creates, shares resolved. It is to be remembered before the create.
func MemorySizes(want Want, seen Seen, now time.Time) map[string]int64 {
	m := newModel(want, seen, now)
	sizes := map[string]int64{}
	for _, g := range m.guests {
		if (g.situation == Absent || g.situation == HalfBuilt) && !g.lacks.Blocks() {
			sizes[g.name] = g.memory
		}
	}
	return sizes
}

// less is ", 2 GiB for reserve, 4 GiB for other guests", of pairs of names and
// bytes; what is nothing is left out.
func less(pairs ...any) string {
	var b strings.Builder
	for i := 0; i+1 < len(pairs); i += 2 {
		if bytes, ok := pairs[i+1].(int64); ok && bytes > 0 {
			fmt.Fprintf(&b, ", %s for %s", human.Size(bytes), pairs[i])
		}
	}
	return b.String()
}

// bridges are the preconditions of a guest's interfaces. Proxmox notices a
// missing bridge only at the start, so they are looked at before create and
// before start.
func (m *model) bridges(g *guestView, f *block.Reasons) {
	h := g.host
	if !fact.IsYes(h.Obs.GetBridgesKnown()) {
		f.Unknown("the bridges of %s are unknown%s", h.Name, block.Because(h.Obs.GetBridgesKnown()))
		return
	}
	done := map[string]bool{}
	for _, nic := range g.want.NICs {
		if done[nic.Network] {
			continue
		}
		done[nic.Network] = true
		key := "hosts." + h.Name + ".bridges." + nic.Network
		name, ok := h.Want.Bridge(nic.Network)
		if !ok {
			f.Refuse("network %q is mapped to no bridge of %s\n%s", nic.Network, h.Name, m.correct(key))
			continue
		}
		b := h.Bridges[name]
		if b == nil {
			f.Refuse("bridge %s does not exist\n  network %q of host %s is mapped to %s; the host has %s\n  %s",
				name, nic.Network, h.Name, name, bridgeList(h.Obs.GetBridges()), m.correct(key))
			continue
		}
		m.bridge(h, b, nic.Network, f)
	}
}

func (m *model) bridge(h *inventory.Host, b *homelabv1.Bridge, network string, f *block.Reasons) {
	n := m.spec.Networks[network]
	mapped := fmt.Sprintf("network %q of host %s is mapped to %s; the host has %s\n  %s", network, h.Name, b.GetName(),
		bridgeList(h.Obs.GetBridges()), m.correct("hosts."+h.Name+".bridges."+network))
	judge := func(seen *homelabv1.Fact, what, not string) {
		switch {
		case fact.IsNo(seen):
			f.Refuse("bridge %s of %s %s\n  %s", b.GetName(), h.Name, not, mapped)
		case !fact.IsYes(seen):
			f.Unknown("it is unknown whether bridge %s of %s %s%s", b.GetName(), h.Name, what, block.Because(seen))
		}
	}
	judge(b.GetUp(), "is up", "is down")
	if fact.IsYes(b.GetUp()) {
		judge(b.GetCarrier(), "has a carrier", "has no port with a carrier")
	}
	if n == nil {
		return
	}
	if n.VLAN != 0 {
		judge(b.GetVlanAware(), "is VLAN-aware", fmt.Sprintf("is not VLAN-aware, and network %q has tag %d", n.Name, n.VLAN))
	}
	switch {
	case n.MTU == 0:
	case b.GetMtu() == 0:
		f.Unknown("the MTU of bridge %s of %s is unknown; network %q needs %d", b.GetName(), h.Name, n.Name, n.MTU)
	case int(b.GetMtu()) < n.MTU:
		f.Refuse("the MTU of bridge %s of %s is %d; network %q needs %d", b.GetName(), h.Name, b.GetMtu(), n.Name, n.MTU)
	}
}

func bridgeList(bridges []*homelabv1.Bridge) string {
	if len(bridges) == 0 {
		return "none"
	}
	words := make([]string, len(bridges))
	for i, b := range bridges {
		words[i] = b.GetName()
		switch {
		case fact.IsYes(b.GetUp()):
			words[i] += " (up)"
		case fact.IsNo(b.GetUp()):
			words[i] += " (down)"
		}
	}
	slices.Sort(words)
	return strings.Join(words, ", ")
}

// devices are the preconditions of what the host itself gives the guest: CPUs,
// passed-through devices and files.
func (m *model) devices(g *guestView, f *block.Reasons) {
	h := g.host
	key := "guests." + g.name
	if limit := h.Want.Limits.CPUs; limit > 0 && g.want.CPUs > limit {
		f.Refuse("%d CPUs needed, %s allows a guest %d (hosts.%s.limits.cpus)\n  %s", g.want.CPUs, h.Name, limit, h.Name, m.correct(key+".cpus"))
	}
	switch there := int(h.Obs.GetCpus()) - h.Want.Reserve.CPUs; {
	case h.Obs.GetCpus() == 0:
		f.Unknown("the number of CPUs of %s is unknown", h.Name)
	case g.want.CPUs > there:
		f.Refuse("%d CPUs needed, %s has %d and keeps %d for itself\n  %s", g.want.CPUs, h.Name, h.Obs.GetCpus(), h.Want.Reserve.CPUs, m.correct(key+".cpus"))
	}
	for _, d := range g.want.PCI {
		if a := deviceAddress(d); a != "" && !slices.ContainsFunc(h.Obs.GetPciDevices(), func(there string) bool {
			return there == a || strings.HasPrefix(there, a+".")
		}) {
			f.Refuse("PCI device %s does not exist on %s\n  %s", a, h.Name, m.correct(key+".pci"))
		}
	}
	for _, d := range g.want.USB {
		a := deviceAddress(d)
		if strings.Contains(a, "-") {
			a = "" // a port, which may be empty now
		}
		if a != "" && !slices.Contains(h.Obs.GetUsbDevices(), a) {
			f.Refuse("USB device %s does not exist on %s\n  %s", a, h.Name, m.correct(key+".usb"))
		}
	}
	for _, cd := range []bool{false, true} {
		if i := m.imageOf(g, cd); i != nil && (cd || m.templateAt(g, i.SHA256) == nil) {
			m.source(h, i, f)
		}
	}
	m.k3sFiles(g, f)
	m.hookScript(g, f)
}

// hookScript refuses a hook script that the host does not have: Proxmox would neither set it nor
// start the VM. What is not known, the agent checks before it creates the VM.
func (m *model) hookScript(g *guestView, f *block.Reasons) {
	storage, name, _ := strings.Cut(g.want.HookScript, ":snippets/")
	h := g.host
	s := h.Storages[storage]
	switch {
	case g.want.HookScript == "":
	case s == nil && fact.IsYes(h.Obs.GetStoragesKnown()):
		f.Refuse("hook script %s: there is no storage %s on %s\n  %s", name, storage, h.Name, m.correct("guests."+g.name+".hookscript"))
	case fact.IsYes(s.GetHookScriptsKnown()) && !slices.Contains(s.GetHookScripts(), name):
		file := path.Join(cmp.Or(s.GetFolders()["snippets"], path.Join(s.GetPath(), "snippets")), name)
		f.Refuse("hook script %s is not in storage %s of %s, or is not executable\n  copy it to %s on %s, and run there: chmod +x %s\n  or correct guests.%s.hookscript in %s, then hlctl plan",
			name, storage, h.Name, file, h.Name, file, g.name, m.at("guests."+g.name+".hookscript"))
	}
}

// source refuses an image that could only come from files that the host's agent may not
// read. Of a list of checksums nothing is needed once the digest is known.
func (m *model) source(h *inventory.Host, i *choice, f *block.Reasons) {
	if holds(h, i) || m.copyOf(i.SHA256) != nil {
		return
	}
	key := "images." + i.image.Name
	if !slices.ContainsFunc(append([]string{i.image.URL}, i.image.Mirrors...), func(address string) bool {
		file := filePath(address)
		return file == "" || h.Reads(file)
	}) {
		m.unreadable(h, "image "+i.image.Name, filePath(i.image.URL), key+".url", f)
	}
	if list := filePath(i.image.Checksums); list != "" && i.SHA256 == "" && i.SHA512 == "" && !h.Reads(list) {
		m.unreadable(h, "the checksums of image "+i.image.Name, list, key+".checksums", f)
	}
}

// k3sFiles refuses files for a member's k3s that its host's agent may not read.
func (m *model) k3sFiles(g *guestView, f *block.Reasons) {
	if m.spec.K3s == nil || !g.want.IsMember() {
		return
	}
	from := m.spec.K3s.Source
	for _, one := range []struct{ key, address string }{{"script", from.Script}, {"binary", from.Binary}, {"images", from.Images}} {
		if file := filePath(one.address); file != "" && !g.host.Reads(file) {
			m.unreadable(g.host, "k3s's "+one.key, file, "k3s.source."+one.key, f)
		}
	}
}

func (m *model) unreadable(h *inventory.Host, what, file, key string, f *block.Reasons) {
	f.Refuse("%s is the file %s, and the agent on %s reads files only below %s\n  put it there and correct %s in %s, or add its folder to fileRoots in /etc/homelab/agent.yaml on %s (then: systemctl restart hl-agent)",
		what, file, h.Name, strings.Join(h.Obs.GetFileRoots(), ", "), key, m.at(key), h.Name)
}

// filePath is the file that an address of the Spec names; empty for one in the network,
// and for one that is escaped, which only the agent reads.
func filePath(address string) string {
	file, _ := strings.CutPrefix(address, "file:")
	if !strings.HasPrefix(file, "/") || strings.Contains(file, "%") {
		return ""
	}
	return "/" + strings.TrimLeft(file, "/")
}

// deviceAddress is the long form of the address in a passthrough option; empty
// for a mapping of the PVE cluster, which only Proxmox can resolve.
func deviceAddress(option string) string {
	a, _, _ := strings.Cut(option, ",")
	switch {
	case strings.HasPrefix(a, "mapping="):
		return ""
	case len(a) >= 5 && a[2] == ':': // b3:00.0 is 0000:b3:00.0
		return "0000:" + a
	}
	return a
}
