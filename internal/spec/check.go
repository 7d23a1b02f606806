package spec

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/catalogue"
	"github.com/homeiac/homelab/internal/k3s"
)

// check runs the checks that span several items of the Spec. It visits guests in file order, so a
// conflict is reported at the later guest.
func (p *parser) check() {
	p.inheritRoles()
	p.checkHosts()
	p.checkTemplates()
	vmids, nodes := map[int]owner{}, make(map[string]owner, len(p.guests))
	macs, addresses := map[string]owner{}, p.hostAddresses()
	devices := map[string]owner{}
	unnamed := 0
	for _, e := range p.guests {
		g := e.guest
		p.checkVMID(e, vmids)
		if g.Was != "" && p.nodes[join("guests", g.Was)] != nil {
			p.fault(p.at(e, "was"), e.path+".was", "%s is still a guest: was: names only the old name of a renamed one", g.Was)
		}
		if g.VMID == 0 && !e.has("vmid") {
			unnamed++
		}
		p.checkImage(e.origin("image"), "image", g.Image, ImageDisk)
		p.checkImage(e.origin("cdrom"), "cdrom", g.CDROM, ImageISO)
		for i, nic := range g.NICs {
			p.checkNIC(e.origin("networks"), i, nic, macs, addresses)
		}
		p.checkPlace(e)
		p.checkDevices(e, devices)
		p.checkRoute(e)
		p.checkBalloon(e)
		p.warnOfOverwritten(e)
		p.warnOfInterfaceName(e)
		if g.K3s != nil {
			at := p.at(e, "k3s.name", "k3s")
			claim(p, nodes, g.NodeName(), e, at, "k3s", "the node name %s is already used by %s (line %d): choose another", g.NodeName())
		}
		if g.Standby() && g.OnBoot {
			p.warn(p.at(e, "onboot", "state"), e.path, "has state: stopped, but would start with its host: set onboot: false")
		}
	}
	p.checkFree(unnamed, vmids)
	p.checkRanges()
	p.checkCluster()
	p.warnOfOverlap()
	p.warnOfSecrets()
}

// owner is the guest or host that first used a value that must be unique.
type owner struct {
	name string
	line int
}

// claim records the guest as the owner of a unique value, or reports a fault that names the earlier
// owner.
func claim[K comparable](p *parser, owners map[K]owner, what K, e guestEntry, at *yaml.Node, suffix, format string, shown any) {
	if first, taken := owners[what]; taken {
		p.fault(at, strings.TrimSuffix(join(e.path, suffix), "."), format, shown, first.name, first.line)
		return
	}
	owners[what] = owner{name: e.guest.Name, line: at.Line}
}

// at returns the YAML node of the first of keys that the guest sets itself, or else the node of the
// guest's name.
func (p *parser) at(e guestEntry, keys ...string) *yaml.Node {
	for _, key := range keys {
		if n := below(e.node, key); n != nil {
			return n
		}
	}
	return e.key
}

func (p *parser) checkHosts() {
	seen := map[netip.Addr]owner{}
	for _, name := range p.spec.HostNames() {
		h, path := p.spec.Hosts[name], join("hosts", name)
		for _, network := range sortedKeys(h.Bridges) {
			if p.nodes[join("networks", network)] == nil {
				at := join(path, "bridges."+network)
				p.fault(p.nodes[at], at, "there is no network %s%s", network, hint(network, p.spec.NetworkNames()))
			}
		}
		if !h.Address.IsValid() {
			continue
		}
		at := join(path, "address")
		if first, taken := seen[h.Address]; taken {
			p.fault(p.nodes[at], at, "%s is already used by %s (line %d): choose another", h.Address, first.name, first.line)
			continue
		}
		seen[h.Address] = owner{name: name, line: p.nodes[at].Line}
	}
}

func (p *parser) hostAddresses() map[netip.Addr]owner {
	all := make(map[netip.Addr]owner, len(p.guests))
	for _, name := range p.spec.HostNames() {
		if a := p.spec.Hosts[name].Address; a.IsValid() {
			all[a] = owner{name: "host " + name, line: p.nodes["hosts."+name+".address"].Line}
		}
	}
	return all
}

func (p *parser) checkVMID(e guestEntry, vmids map[int]owner) {
	g := e.guest
	if g.VMID == 0 {
		return
	}
	at := p.at(e, "vmid")
	if p.spec.Protected(g.VMID) {
		p.fault(at, e.path, "VMID %d is in protect", g.VMID)
	}
	if p.templates != nil && p.spec.Templates.Contains(g.VMID) {
		p.fault(at, e.path, "VMID %d is in templates (line %d)", g.VMID, p.templates.Line)
	}
	claim(p, vmids, g.VMID, e, at, "", "VMID %d is already used by %s (line %d): choose another", g.VMID)
}

// checkFree checks that the vmids range has enough free VMIDs for the guests without a vmid.
func (p *parser) checkFree(unnamed int, taken map[int]owner) {
	if unnamed == 0 {
		return
	}
	r := p.spec.VMIDs
	if r.First == 0 {
		if p.open.VMIDs && !p.mayLeaveOpen() {
			p.fault(p.spec.root, "", "has guests without a vmid, and no range for them (add vmids: 200-299)")
		}
		return
	}
	free := r.Last - r.First + 1
	for id := range taken {
		if r.Contains(id) && !p.spec.Protected(id) {
			free--
		}
	}
	for i, protected := range p.spec.Protect {
		first, last := max(protected.First, r.First), min(protected.Last, r.Last)
		for _, before := range p.spec.Protect[:i] { // Protect is sorted; count overlapping ranges once
			first = max(first, before.Last+1)
		}
		free -= max(0, last-first+1)
	}
	if free < unnamed {
		line, column := locateNode(p.spec.root, "vmids")
		p.fault(&yaml.Node{Line: line, Column: column}, "vmids", "the range has %d free, but guests without a vmid need %d", max(0, free), unnamed)
	}
}

// stated reports whether the file has a top-level key, valid or not.
func (p *parser) stated(key string) bool {
	_, n := child(p.spec.root, key)
	return n != nil
}

func locateNode(root *yaml.Node, key string) (line, column int) {
	line, column, _ = locate(root, []string{key})
	return line, column
}

// checkTemplates checks that the templates range overlaps neither vmids nor protect. The default
// range may overlap, because the planner skips VMIDs that are taken.
func (p *parser) checkTemplates() {
	n, r := p.templates, p.spec.Templates
	if n == nil {
		return
	}
	if v := p.spec.VMIDs; r.Overlaps(v) {
		line, _ := locateNode(p.spec.root, "vmids")
		p.fault(n, "templates", "%s overlaps vmids %s (line %d)", r, v, line)
	}
	_, protect := child(p.spec.root, "protect")
	if protect == nil {
		return
	}
	for i := range protect.Content {
		item := p.nodes[index("protect", i)]
		if item == nil {
			continue // already reported
		}
		if v := readRange(item.Value); r.Overlaps(v) {
			p.fault(n, "templates", "%s overlaps protect %s (line %d)", r, v, item.Line)
		}
	}
}

// checkImage checks that the image that a guest names under key exists and has the wanted type.
func (p *parser) checkImage(e guestEntry, key, name string, want ImageType) {
	if name == "" {
		return
	}
	image := p.spec.Images[name]
	if image != nil && (image.Type == "" || image.Type == want) { // the right type, or already reported
		return
	}
	at, path := p.at(e, key), join(e.path, key)
	switch {
	case p.nodes[join("images", name)] == nil && image == nil:
		known := p.imagesOf(want)
		for _, named := range catalogue.Images {
			if want == ImageDisk && !slices.Contains(known, named.Name) {
				known = append(known, named.Name)
			}
		}
		p.fault(at, path, "there is no image %s%s", name, hint(name, known))
	case image == nil: // already reported
	case want == ImageISO:
		p.fault(at, path, "%s is a disk image, but cdrom needs an image with type: iso%s", name, hint(name, p.imagesOf(want)))
	default:
		p.fault(at, path, "%s is an ISO file, but a system disk needs a cloud image; cdrom: %s puts it into the drive%s", name, name, hint(name, p.imagesOf(want)))
	}
}

// imagesOf returns the names of the images of a type.
func (p *parser) imagesOf(t ImageType) []string {
	return slices.DeleteFunc(p.spec.ImageNames(), func(name string) bool { return p.spec.Images[name].Type != t })
}

func (p *parser) checkNIC(e guestEntry, i int, nic NIC, macs map[string]owner, addresses map[netip.Addr]owner) {
	suffix := index("networks", i)
	at := func(key string) *yaml.Node { return p.at(e, suffix+"."+key, suffix, "networks") }
	if nic.Network != "" && p.nodes[join("networks", nic.Network)] == nil {
		p.fault(at("network"), join(e.path, suffix), "there is no network %s%s", nic.Network, hint(nic.Network, p.spec.NetworkNames()))
	}
	if nic.MAC != "" {
		claim(p, macs, nic.MAC, e, at("mac"), suffix+".mac", "%s is already used by %s (line %d): choose another", nic.MAC)
	}
	if nic.Address.IsValid() {
		claim(p, addresses, nic.Address.Addr(), e, at("ip"), suffix+".ip", "%s is already used by %s (line %d): choose another", nic.Address.Addr())
	}
}

// checkPlace checks that the guest's host exists and provides its CPUs, bridges and storages. A
// disabled host is skipped, so it needs no bridges or storages.
func (p *parser) checkPlace(e guestEntry) {
	g := e.guest
	if g.Host == "" {
		return
	}
	h := p.spec.Hosts[g.Host]
	if h == nil {
		if p.nodes[join("hosts", g.Host)] == nil && (!p.open.AllHosts || !p.mayLeaveOpen()) {
			p.fault(p.at(e, "host"), join(e.path, "host"), "there is no host %s%s", g.Host, hint(g.Host, p.spec.HostNames()))
		}
		return
	}
	if !h.Enabled {
		return
	}
	if h.Limits.CPUs > 0 && g.CPUs > h.Limits.CPUs {
		p.fault(p.at(e, "cpus"), join(e.path, "cpus"), "%d is more than host %s allows a guest (%d)", g.CPUs, h.Name, h.Limits.CPUs)
	}
	for i, nic := range g.NICs {
		if nic.Network == "" || p.nodes[join("networks", nic.Network)] == nil {
			continue
		}
		if _, ok := h.Bridge(nic.Network); !ok && !p.mayLeaveOpen() {
			at := index("networks", i)
			p.fault(p.at(e, at+".network", at, "networks"), join(e.path, at), "host %s has no bridge for network %s: add it to hosts.%s.bridges (e.g. %[2]s: vmbr0)", h.Name, nic.Network, h.Name)
		}
	}
	p.checkStorages(h)
	for i, disk := range g.DataDisks {
		if kind := h.StorageKind(disk.Storage); kind != "" {
			g.DataDisks[i].Storage = kind
		} else if !p.mayLeaveOpen() {
			at := index("dataDisks", i) + ".storage"
			p.fault(p.at(e, at), join(e.path, at), "%s is not a key of hosts.%s.storage%s", disk.Storage, h.Name,
				cmp.Or(hint(disk.Storage, sortedKeys(h.Storages)), "; add it there, e.g. "+disk.Storage+": PROXMOX-STORAGE"))
		}
	}
}

// checkStorages checks that the host has the storage kinds that every guest needs. A host is
// reported only once.
func (p *parser) checkStorages(h *Host) {
	var lacks []string
	for _, kind := range []string{"disks", "images", "snippets"} {
		if _, ok := h.Storage(kind); !ok {
			lacks = append(lacks, kind)
		}
	}
	if len(lacks) == 0 || p.mayLeaveOpen() {
		return
	}
	path := "hosts." + h.Name + ".storage"
	var at yaml.Node
	at.Line, at.Column = p.spec.Line(path)
	p.fault(&at, path, "names no storage for %s (e.g. storage: {disks: local-lvm, images: local, snippets: local})", either(lacks))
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

// checkRoute warns if a member would have no default route, because k3s does not start without one.
func (p *parser) checkRoute(e guestEntry) {
	if e.guest.K3s == nil || len(e.guest.NICs) == 0 {
		return
	}
	for _, nic := range e.guest.NICs {
		n := p.spec.Networks[nic.Network]
		if n == nil || !nic.Address.IsValid() || n.Gateway.IsValid() || p.open.FromHosts(n) {
			return
		}
	}
	p.warn(p.at(e, "networks"), join(e.path, "networks"), "has fixed addresses, but no network with a gateway: k3s needs a default route")
}

// checkDevices checks PCI and USB passthrough. Guests may share a device only if at most one of
// them is meant to run.
func (p *parser) checkDevices(e guestEntry, devices map[string]owner) {
	g := e.guest
	if slices.ContainsFunc(g.PCI, func(d string) bool { return pcieFlag(d) }) && !q35(g.Machine) {
		p.fault(p.at(e, "pci"), join(e.path, "pci"), "pcie=1 needs machine: q35")
	}
	if g.Standby() || g.Host == "" {
		return
	}
	for _, list := range []struct {
		key     string
		devices []string
	}{{"pci", g.PCI}, {"usb", g.USB}} {
		for _, device := range list.devices {
			for _, a := range exclusive(device) {
				claim(p, devices, g.Host+" "+list.key+" "+a, e, p.at(e, list.key), list.key, "%s is also passed to %s (line %d)", a)
			}
		}
	}
}

func (p *parser) checkCluster() {
	var servers, agents []guestEntry // only the first agent matters
	for _, e := range p.guests {
		switch {
		case e.guest.IsServer() && !e.guest.Standby() && p.enabled(e.guest.Host):
			servers = append(servers, e)
		case e.guest.IsAgent() && len(agents) == 0:
			agents = append(agents, e)
		}
	}
	first := slices.IndexFunc(p.guests, func(e guestEntry) bool { return e.guest.K3s != nil })
	if first < 0 {
		return
	}
	if !p.stated("k3s") {
		p.k3s(p.guests[first].key, mappingAt(p.guests[first].key))
	}
	if p.spec.K3s == nil {
		return
	}
	p.checkPerNodeSettings()
	p.checkVIP()
	if p.spec.K3s.Existing != nil {
		return // an existing cluster may have servers outside the Spec
	}
	if len(servers) == 0 && len(agents) > 0 && !p.anyServer() && !p.anyInvalidRole() {
		p.fault(p.at(agents[0], "k3s"), join(agents[0].path, "k3s"), "no running guest has role: server, so the agents have no cluster to join")
	}
	if n := len(servers); n > 0 && n%2 == 0 {
		last := servers[n-1]
		p.warn(p.at(last, "k3s"), join(last.path, "k3s"), "%d servers tolerate the failure of %s, the same as %d: use an odd number",
			n, count((n-1)/2), n-1)
	}
	p.checkPlacement(servers)
}

// checkPlacement warns if one host holds a majority of the servers. With a single host, no placement is better.
func (p *parser) checkPlacement(servers []guestEntry) {
	hostOfServer := map[string]string{}
	for _, e := range servers {
		hostOfServer[e.guest.Name] = e.guest.Host
	}
	host, crowd := k3s.CrowdedHost(hostOfServer)
	hosts := slices.DeleteFunc(p.spec.HostNames(), func(name string) bool { return !p.enabled(name) })
	if len(hosts) < 2 || !slices.Contains(hosts, host) {
		return
	}
	advice := "spread the servers over at least three hosts"
	if len(hosts) == 2 {
		advice = "it takes a third host to survive the loss of any one"
	}
	last := servers[slices.IndexFunc(servers, func(e guestEntry) bool { return e.guest.Name == crowd[len(crowd)-1] })]
	p.warn(p.at(last, "host"), join(last.path, "host"), "%d of %d servers are on %s (%s), so the cluster stops if that host fails: %s",
		len(crowd), len(servers), host, strings.Join(crowd, ", "), advice)
}

// anyServer reports whether any guest that is meant to run is a server. Disabled hosts count,
// because the cluster may have been created while they were enabled.
func (p *parser) anyServer() bool {
	return slices.ContainsFunc(p.guests, func(e guestEntry) bool { return e.guest.IsServer() && !e.guest.Standby() })
}

// anyInvalidRole reports whether any member has a missing or invalid role, which has been reported
// already.
func (p *parser) anyInvalidRole() bool {
	return slices.ContainsFunc(p.guests, func(e guestEntry) bool { return e.guest.K3s != nil && e.guest.K3s.Role == "" })
}

func (p *parser) enabled(host string) bool {
	h := p.spec.Hosts[host]
	return h == nil || h.Enabled
}

func count(n int) string {
	if n == 0 {
		return "none"
	}
	return strconv.Itoa(n)
}
