package spec

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/text/human"
)

// guestChecker checks each guest against the rest of the Spec, and against the guests before it.
type guestChecker struct {
	*reader
	*draft
	// The owners of the values that must be unique.
	vmids                    map[int]owner
	addresses                map[netip.Addr]owner
	nodeNames, macs, devices map[string]owner
}

// checkGuests visits guests in file order, so a conflict is reported at the later guest.
func checkGuests(r *reader, d *draft, guests []guestEntry) {
	c := &guestChecker{
		reader: r, draft: d, vmids: map[int]owner{}, addresses: make(map[netip.Addr]owner, len(guests)),
		nodeNames: make(map[string]owner, len(guests)), macs: map[string]owner{}, devices: map[string]owner{},
	}
	for _, name := range d.spec.HostNames() {
		if a := d.spec.Hosts[name].Address; a.IsValid() {
			c.addresses[a] = owner{name: "host " + name, line: r.nodes["hosts."+name+".address"].Line}
		}
	}

	unnamed := 0
	for _, e := range guests {
		c.check(e)
		if e.guest.VMID == 0 && !e.has("vmid") {
			unnamed++
		}
	}
	c.checkFreeVMIDs(unnamed)
}

func (c *guestChecker) check(e guestEntry) {
	g := e.guest
	c.checkVMID(e)
	if g.Was != "" && c.defines("guests", g.Was) {
		c.addFault(e.nodeAt("was"), e.path+".was", "%s is still a guest in the Spec; was must be the previous name of a renamed guest", g.Was)
	}

	c.checkImage(e.origin("image"), "image", g.Image, ImageDisk)
	c.checkImage(e.origin("cdrom"), "cdrom", g.CDROM, ImageISO)
	for i, nic := range g.NICs {
		c.checkNIC(e.origin("networks"), i, nic)
	}
	c.checkHost(e)
	c.checkDevices(e)
	c.checkRoute(e)
	c.checkBalloon(e)

	c.warnOfOverwritten(e)
	c.warnOfInterfaceName(e)
	c.warnOfShortShutdown(e)

	if g.K3s != nil {
		at := e.nodeAt("k3s.name", "k3s")
		claimUniqueValue(c.reader, c.nodeNames, g.NodeName(), e, at, "k3s", "the node name %s is already used by %s"+LineReference+": choose another", g.NodeName())
	}
	if g.IsStandby() && g.OnBoot {
		c.warn(e.nodeAt("onboot", "state"), e.path, "has state: stopped, but would start with its host: set onboot: false")
	}
}

// owner is the guest or host that first used a value that must be unique.
type owner struct {
	name string
	line int
}

// claimUniqueValue records the guest as the owner of a unique value, or reports a fault that names the earlier
// owner.
func claimUniqueValue[K comparable](r *reader, owners map[K]owner, what K, e guestEntry, at *yaml.Node, suffix, format string, shown any) {
	if first, taken := owners[what]; taken {
		r.addFault(at, strings.TrimSuffix(joinPath(e.path, suffix), "."), format, shown, first.name, first.line)
		return
	}
	owners[what] = owner{name: e.guest.Name, line: at.Line}
}

func checkHosts(r *reader, s *Spec) {
	seen := map[netip.Addr]owner{}
	for _, name := range s.HostNames() {
		h := s.Hosts[name]
		path := joinPath("hosts", name)
		for _, network := range sortedKeys(h.Bridges) {
			if !r.defines("networks", network) {
				at := joinPath(path, "bridges."+network)
				r.addFault(r.nodes[at], at, "there is no network %s%s", network, didYouMean(network, s.NetworkNames()))
			}
		}

		if !h.Address.IsValid() {
			continue
		}
		at := joinPath(path, "address")
		if first, taken := seen[h.Address]; taken {
			r.addFault(r.nodes[at], at, "%s is already used by %s"+LineReference+": choose another", h.Address, first.name, first.line)
			continue
		}
		seen[h.Address] = owner{name: name, line: r.nodes[at].Line}
	}
}

func (c *guestChecker) checkVMID(e guestEntry) {
	g := e.guest
	if g.VMID == 0 {
		return
	}
	at := e.nodeAt("vmid")
	if c.spec.Protected(g.VMID) {
		c.addFault(at, e.path, "VMID %d is listed under protect", g.VMID)
	}
	if templates := c.nodes["templates"]; templates != nil && c.spec.Templates.Contains(g.VMID) {
		c.addFault(at, e.path, "VMID %d is in the range reserved for templates"+LineReference, g.VMID, templates.Line)
	}
	claimUniqueValue(c.reader, c.vmids, g.VMID, e, at, "", "VMID %d is already used by %s"+LineReference+": choose another", g.VMID)
}

// checkFreeVMIDs checks that the vmids range has enough free VMIDs for the guests without a vmid.
func (c *guestChecker) checkFreeVMIDs(unnamed int) {
	if unnamed == 0 {
		return
	}
	r := c.spec.VMIDs
	if r.First == 0 {
		if c.open.VMIDs && !c.mayLeaveOpen() {
			c.addFault(c.spec.root, "", "has guests without a vmid, and no range for them (add vmids: 200-299)")
		}
		return
	}

	free := r.Last - r.First + 1
	for id := range c.vmids {
		if r.Contains(id) && !c.spec.Protected(id) {
			free--
		}
	}
	for i, protected := range c.spec.Protect {
		first := max(protected.First, r.First)
		last := min(protected.Last, r.Last)
		for _, before := range c.spec.Protect[:i] { // Protect is sorted; count overlapping ranges once
			first = max(first, before.Last+1)
		}
		free -= max(0, last-first+1)
	}

	if free < unnamed {
		line, column := locateNode(c.spec.root, "vmids")
		c.addFault(&yaml.Node{Line: line, Column: column}, "vmids", "the range has too few free VMIDs (%d free, %d needed)", max(0, free), unnamed)
	}
}

func locateNode(root *yaml.Node, key string) (line, column int) {
	line, column, _ = locate(root, []string{key})
	return line, column
}

// checkTemplates checks that the templates range overlaps neither vmids nor protect. The default
// range may overlap, because the planner skips VMIDs that are taken.
func checkTemplates(r *reader, s *Spec) {
	n := r.nodes["templates"]
	ids := s.Templates
	if n == nil {
		return
	}

	if v := s.VMIDs; ids.Overlaps(v) {
		line, _ := locateNode(s.root, "vmids")
		r.addFault(n, "templates", "%s overlaps vmids %s"+LineReference, ids, v, line)
	}

	_, protect := child(s.root, "protect")
	if protect == nil {
		return
	}
	for i := range protect.Content {
		item := r.nodes[indexPath("protect", i)]
		if item == nil {
			continue // already reported
		}
		if v := readRange(item.Value); ids.Overlaps(v) {
			r.addFault(n, "templates", "%s overlaps protect %s"+LineReference, ids, v, item.Line)
		}
	}
}

// checkImage checks that the image that a guest names under key exists and has the wanted type.
func (c *guestChecker) checkImage(e guestEntry, key, name string, want ImageType) {
	if name == "" {
		return
	}
	image := c.spec.Images[name]
	if image != nil && (image.Type == "" || image.Type == want) { // the right type, or already reported
		return
	}

	at := e.nodeAt(key)
	path := joinPath(e.path, key)
	switch {
	case !c.defines("images", name) && image == nil:
		known := c.imagesOf(want)
		for _, named := range catalogue.Images {
			if want == ImageDisk && !slices.Contains(known, named.Name) {
				known = append(known, named.Name)
			}
		}
		c.addFault(at, path, "there is no image %s%s", name, imageHint(name, known))
	case image == nil: // already reported
	case want == ImageISO:
		c.addFault(at, path, "%s is a disk image, but cdrom needs an image with type: iso%s", name, didYouMean(name, c.imagesOf(want)))
	default:
		c.addFault(at, path, "%s is an ISO file, but a system disk needs a cloud image; to attach the ISO, use cdrom: %s%s", name, name, didYouMean(name, c.imagesOf(want)))
	}
}

// imagesOf returns the names of the images of a type.
func (c *guestChecker) imagesOf(t ImageType) []string {
	return slices.DeleteFunc(c.spec.ImageNames(), func(name string) bool { return c.spec.Images[name].Type != t })
}

func (c *guestChecker) checkNIC(e guestEntry, i int, nic NIC) {
	suffix := indexPath("networks", i)
	at := func(key string) *yaml.Node { return e.nodeAt(suffix+"."+key, suffix, "networks") }
	if nic.Network != "" && !c.defines("networks", nic.Network) {
		c.addFault(at("network"), joinPath(e.path, suffix), "there is no network %s%s", nic.Network, didYouMean(nic.Network, c.spec.NetworkNames()))
	}
	if nic.MAC != "" {
		claimUniqueValue(c.reader, c.macs, nic.MAC, e, at("mac"), suffix+".mac", "%s is already used by %s"+LineReference+": choose another", nic.MAC)
	}
	if nic.Address.IsValid() {
		claimUniqueValue(c.reader, c.addresses, nic.Address.Addr(), e, at("ip"), suffix+".ip", "%s is already used by %s"+LineReference+": choose another", nic.Address.Addr())
	}
}

// checkHost checks that the guest's host exists and provides its CPUs, bridges and storages. A
// disabled host is skipped, so it needs no bridges or storages.
func (c *guestChecker) checkHost(e guestEntry) {
	g := e.guest
	if g.Host == "" {
		return
	}
	h := c.spec.Hosts[g.Host]
	if h == nil {
		if !c.defines("hosts", g.Host) && (!c.open.AllHosts || !c.mayLeaveOpen()) {
			c.addFault(e.nodeAt("host"), joinPath(e.path, "host"), "there is no host %s%s", g.Host, didYouMean(g.Host, c.spec.HostNames()))
		}
		return
	}
	if !h.Enabled {
		return
	}

	if h.Limits.CPUs > 0 && g.CPUs > h.Limits.CPUs {
		c.addFault(e.nodeAt("cpus"), joinPath(e.path, "cpus"), "%d exceeds the CPU limit per guest on host %s (%d)", g.CPUs, h.Name, h.Limits.CPUs)
	}

	for i, nic := range g.NICs {
		if nic.Network == "" || !c.defines("networks", nic.Network) {
			continue
		}
		if _, ok := h.Bridge(nic.Network); !ok && !c.mayLeaveOpen() {
			at := indexPath("networks", i)
			c.addFault(e.nodeAt(at+".network", at, "networks"), joinPath(e.path, at), "host %s has no bridge for network %s: add it to hosts.%s.bridges (e.g. %[2]s: vmbr0)", h.Name, nic.Network, h.Name)
		}
	}

	c.checkStorages(h)
	for i, disk := range g.DataDisks {
		if kind := h.StorageKind(disk.Storage); kind != "" {
			g.DataDisks[i].Storage = kind
		} else if !c.mayLeaveOpen() {
			at := indexPath("dataDisks", i) + ".storage"
			c.addFault(e.nodeAt(at), joinPath(e.path, at), "%s is not a key of hosts.%s.storage%s", disk.Storage, h.Name,
				cmp.Or(didYouMean(disk.Storage, sortedKeys(h.Storages)), "; add it there, e.g. "+disk.Storage+": PROXMOX-STORAGE"))
		}
	}
}

// checkStorages checks that the host has the storage kinds that every guest needs. A host is
// reported only once.
func (c *guestChecker) checkStorages(h *Host) {
	var lacks []string
	for _, kind := range []string{"disks", "images", "snippets"} {
		if _, ok := h.Storage(kind); !ok {
			lacks = append(lacks, kind)
		}
	}
	if len(lacks) == 0 || c.mayLeaveOpen() {
		return
	}
	path := "hosts." + h.Name + ".storage"
	var at yaml.Node
	at.Line, at.Column = c.spec.Line(path)
	c.addFault(&at, path, "names no storage for %s (e.g. storage: {disks: local-lvm, images: local, snippets: local})", human.Either(lacks))
}

// StorageKind returns the key in the host's storage section for a key, or for a storage's name in
// Proxmox. It returns "" if the host has neither.
func (h *Host) StorageKind(name string) string {
	if _, ok := h.Storage(name); ok {
		return name
	}
	for _, kind := range sortedKeys(h.Storages) {
		if h.Storages[kind] == name {
			return kind
		}
	}
	return ""
}

// checkRoute warns if a node would have no default route, because k3s does not start without one.
func (c *guestChecker) checkRoute(e guestEntry) {
	if e.guest.K3s == nil || len(e.guest.NICs) == 0 {
		return
	}
	for _, nic := range e.guest.NICs {
		n := c.spec.Networks[nic.Network]
		if n == nil || !nic.Address.IsValid() || n.Gateway.IsValid() || c.open.FromHosts(n) {
			return
		}
	}
	c.warn(e.nodeAt("networks"), joinPath(e.path, "networks"), "has fixed addresses, but no network with a gateway: k3s needs a default route")
}

// checkDevices checks PCI and USB passthrough. Guests may share a device only if at most one of
// them is meant to run.
func (c *guestChecker) checkDevices(e guestEntry) {
	g := e.guest
	if slices.ContainsFunc(g.PCI, hasPCIeFlag) && !isQ35(g.Machine) {
		c.addFault(e.nodeAt("pci"), joinPath(e.path, "pci"), "pcie=1 needs machine: q35")
	}

	if g.IsStandby() || g.Host == "" {
		return
	}
	for _, list := range []struct {
		key     string
		devices []string
	}{{"pci", g.PCI}, {"usb", g.USB}} {
		for _, device := range list.devices {
			for _, a := range exclusiveAddresses(device) {
				claimUniqueValue(c.reader, c.devices, g.Host+" "+list.key+" "+a, e, e.nodeAt(list.key), list.key, "%s is also passed through to %s"+LineReference, a)
			}
		}
	}
}
