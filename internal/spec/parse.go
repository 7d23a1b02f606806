package spec

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The VMIDs that Proxmox accepts.
const (
	minVMID = 100
	maxVMID = 999999999
)

// Parse parses and validates a Spec. name is the file name for messages. It returns either a valid
// Spec, or nil and all faults sorted by position. Top-level keys that begin with x- are ignored, so
// that authors can put YAML anchors there. The Spec may be short: see Spec.Open.
func Parse(name string, data []byte) (*Spec, Faults) {
	s, misread, faults := parseText(name, data, newText)
	if len(misread) == 0 {
		return s, faults
	}
	faults = slices.DeleteFunc(faults, func(f Fault) bool { // what is left of such a value may be invalid too
		return slices.ContainsFunc(misread, func(m Fault) bool { return m.Line == f.Line && m.Column == f.Column })
	})
	faults = append(faults, misread...)
	faults.sort()
	return nil, faults
}

// ParseStored is Parse for a Spec that was accepted once. A value that YAML misreads keeps the meaning that it had, and is
// listed in Spec.Misread.
func ParseStored(name string, data []byte) (*Spec, Faults) {
	s, misread, faults := parseText(name, data, storedText)
	if s != nil {
		s.Misread = misread
	}
	return s, faults
}

func parseText(name string, data []byte, from origin) (s *Spec, misread, faults Faults) {
	root, dropped, faults := parseDocument(name, data, from)
	if len(faults) > 0 {
		faults.sort()
		return nil, nil, faults
	}

	p := newParser(name, root)
	p.origin = from
	for _, tag := range dropped {
		p.misread = append(p.misread, p.newFault(tag.Node, tag.Path, droppedMark))
	}
	s, faults = p.parse()
	p.misread.sort()
	return s, onceForEachCount(p.misread, p.open.Counts), faults
}

func (p *parser) parse() (*Spec, Faults) {
	p.readTopLevel(p.spec.root)
	placeGuests(p.reader, p.spec, p.guests)
	inheritRoleSettings(p.spec.K3s, p.guests)

	checkHosts(p.reader, p.spec)
	checkTemplates(p.reader, p.spec)
	checkGuests(p.reader, p.draft, p.guests)
	checkRanges(p.reader, p.draft, p.guests)
	p.implyCluster()
	checkCluster(p.reader, p.spec, p.guests)

	if faults := p.allFaults(); len(faults) > 0 {
		return nil, onceForEachCount(faults, p.open.Counts)
	}
	p.warnings.sort()
	p.spec.Warnings = onceForEachCount(slices.Compact(p.warnings), p.open.Counts)
	return p.spec, nil
}

func newParser(name string, root *yaml.Node) *parser {
	return &parser{
		reader: &reader{file: name, absent: map[string]Fault{}, nodes: map[string]*yaml.Node{}},
		draft: &draft{
			spec: &Spec{
				File: name, Heal: HealOff, Templates: DefaultTemplates, root: root,
				Networks: map[string]*Network{}, Hosts: map[string]*Host{},
				Images: map[string]*Image{}, Guests: map[string]*Guest{},
			},
			open: &Open{
				Counts: map[string]int{}, Renamed: map[string]string{}, Ranges: map[string]AddressRange{}, Images: map[string]bool{}, Guests: map[string]OpenGuest{},
			},
		},
	}
}

// parser reads the top level of a Spec, section by section, and then has the result checked. It leaves faulty items
// out, but records them in nodes, so that references to them cause no follow-up faults.
type parser struct {
	*reader
	*draft
	guests []guestEntry // in file order
}

func (p *parser) readTopLevel(root *yaml.Node) {
	m := p.readMapping(root, "")
	if v, ok := m.readText("apiVersion"); ok && v != APIVersion {
		p.addFault(m.by["apiVersion"].value, "apiVersion", "%s is not %s", showValue(v), APIVersion)
	} else if !m.has("apiVersion") {
		p.addFault(root, "", "has no apiVersion (write apiVersion: %s)", APIVersion)
	}
	if n := m.value("name"); n != nil {
		if v, ok := p.readText(n, "name"); ok && (v == SelftestName || checkName(p.reader, n, "name", v)) {
			p.spec.Name = v
		}
	} else if !m.has("name") {
		p.addFault(root, "", "has no name%s", exampleAt("name"))
	}
	if n := m.value("was"); n != nil {
		if v, ok := p.readText(n, "was"); ok && checkName(p.reader, n, "was", v) {
			p.spec.Was = v
		}
	}

	p.readProtect(m)
	if n := m.value("vmids"); n != nil {
		if r, ok := readVMIDRange(p.reader, n, "vmids"); ok {
			p.spec.VMIDs = r
		}
	}
	if n := m.value("templates"); n != nil {
		if r, ok := readVMIDRange(p.reader, n, "templates"); ok {
			p.spec.Templates = r
			p.nodes["templates"] = n
		}
	}
	setWord(m, "heal", &p.spec.Heal)

	p.forEachItem(m, "networks", p.readNetwork)
	p.forEachItem(m, "hosts", func(e entry, path string) { p.spec.Hosts[e.key.Value] = readHost(p.reader, e, path) })
	p.forEachItem(m, "images", func(e entry, path string) { p.spec.Images[e.key.Value] = readImage(p.reader, e, path) })
	p.open.AllHosts = !p.complete && !p.hasTopLevelKey("hosts")
	p.open.VMIDs = !p.hasTopLevelKey("vmids")
	p.readGuests(m)

	if n := m.value("k3s"); n != nil {
		readK3s(p.reader, p.draft, m.by["k3s"].key, n)
	}
	if n := m.value("backups"); n != nil {
		p.spec.Backups = readBackups(p.reader, m.by["backups"].key, n)
	}
	if n := m.value("updates"); n != nil {
		p.spec.Window = readWindow(p.reader, m.by["updates"].key, n)
	}

	for _, key := range m.order {
		if strings.HasPrefix(key, "x-") {
			m.known = append(m.known, key)
		}
	}
	m.reportUnknownKeys()
}

// readGuests reads the sections defaults and guests.
func (p *parser) readGuests(top *mapping) {
	r := &guestReader{reader: p.reader, draft: p.draft, fitted: map[userData]*Guest{}}
	base := r.readDefaults(top)
	p.spec.Defaults = base.guest
	p.expandCounts(top)

	p.forEachItem(top, "guests", func(e entry, path string) {
		one := r.readGuest(e, path, base)
		p.spec.Guests[e.key.Value] = one.guest
		p.guests = append(p.guests, one)
	})
}

// implyCluster gives a Spec with k3s nodes, but without the section k3s, an empty one.
func (p *parser) implyCluster() {
	if first := slices.IndexFunc(p.guests, guestEntry.isK3sNode); first >= 0 && !p.hasTopLevelKey("k3s") {
		readK3s(p.reader, p.draft, p.guests[first].key, mappingAt(p.guests[first].key))
	}
}

// expandCounts replaces the entries that have a count with their guests.
func (p *parser) expandCounts(top *mapping) {
	written, ok := top.by["guests"]
	if !ok || p.complete {
		return
	}

	guests := countExpander{p.reader, p.open.Counts, p.open.Renamed}.expand(written.value)
	if guests == written.value {
		return
	}

	if n := len(entries(guests)); n > maxGuests && p.origin == newText {
		p.addFault(written.key, "guests", "%s", tooManyGuests(n))
		guests = mappingAt(guests)
	}

	p.mayLeaveOpen()
	p.spec.root = withKey(p.spec.root, "guests", guests)
	r := resolver{size: map[*yaml.Node]int{}}
	expandedBytes := int64(r.resolve(p.spec.root)) + r.inheritedBytes(p.spec.root)
	if expandedBytes > MaxBytes {
		p.faults = append(p.faults, tooLargeFault(p.file, " once each count is expanded into guests")...)
		guests = mappingAt(guests)
	}
	top.by["guests"] = entry{written.key, guests}
}

// hasTopLevelKey reports whether the file has a top-level key, valid or not.
func (p *parser) hasTopLevelKey(key string) bool {
	_, n := child(p.spec.root, key)
	return n != nil
}

// forEachItem calls read for every named item of a section, such as hosts or guests.
func (p *parser) forEachItem(m *mapping, section string, read func(entry, string)) {
	n := m.value(section)
	if n == nil {
		return
	}

	items := p.readMapping(n, section)
	for _, name := range items.order {
		e := items.by[name]
		path := joinPath(section, name)
		p.nodes[path] = e.key
		if !(section == "images" && IsImageName(name)) && !checkName(p.reader, e.key, path, name) {
			if meant := joinPath(section, suggestName(name)); p.nodes[meant] == nil {
				p.nodes[meant] = e.key // a reference to the corrected name causes no follow-up fault
			}
			continue
		}

		if isNull(e.value) {
			e.value = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: e.key.Line, Column: e.key.Column}
		}
		read(e, path)
	}
}

var labelPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// IsName reports whether s is a valid name for a fleet, host, guest or network.
func IsName(s string) bool { return labelPattern.MatchString(s) }

// imageNamePattern also allows a dot before a digit, as in ubuntu-24.04. No key begins with a digit, so
// splitKeys can distinguish such a dot from a separator.
var imageNamePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[0-9]([a-z0-9-]*[a-z0-9])?)*$`)

// IsImageName reports whether s is a valid key of images.
func IsImageName(s string) bool { return len(s) <= 63 && imageNamePattern.MatchString(s) }

// checkName checks that name is a DNS label. Guest names become hostnames, and all names appear in
// paths and step ids, where dots would act as separators.
func checkName(r *reader, n *yaml.Node, path, name string) bool {
	if IsName(name) {
		return true
	}
	try := suggestName(name)
	if try != "" {
		try = " (try " + try + ")"
	}
	r.addFault(n, path, "%s is not a valid name: use up to 63 lower-case letters, digits and inner hyphens%s", showValue(name), try)
	return false
}

func (p *parser) readProtect(m *mapping) {
	n := m.value("protect")
	if n == nil {
		return
	}
	for i, item := range p.readList(n, "protect") {
		if r, ok := readVMIDRange(p.reader, item, indexPath("protect", i)); ok {
			p.nodes[indexPath("protect", i)] = item
			p.spec.Protect = append(p.spec.Protect, r)
		}
	}
	slices.SortFunc(p.spec.Protect, func(a, b VMIDRange) int { return a.First - b.First })
}

var rangePattern = regexp.MustCompile(`^([1-9]\d{0,9})(?:\s*(?:-|–|\.\.)\s*([1-9]\d{0,9}))?$`)

// readVMIDRange reads a single VMID (116) or a range (100-103).
func readVMIDRange(r *reader, n *yaml.Node, path string) (VMIDRange, bool) {
	s, ok := r.readScalar(n, path)
	if !ok {
		return VMIDRange{}, false
	}
	if !rangePattern.MatchString(s) {
		r.addFault(n, path, "%s is neither a VMID nor a range (e.g. 200-299)", showValue(s))
		return VMIDRange{}, false
	}

	ids := readRange(s)
	switch {
	case ids.First < minVMID || ids.Last > maxVMID:
		r.addFault(n, path, "%s is outside of %d to %d", showValue(s), minVMID, maxVMID)
	case ids.Last < ids.First:
		r.addFault(n, path, "%s ends before it begins", showValue(s))
	default:
		return ids, true
	}
	return VMIDRange{}, false
}

// readRange parses a text that matches rangePattern. It returns the zero range for any other text.
func readRange(s string) VMIDRange {
	found := rangePattern.FindStringSubmatch(s)
	if found == nil {
		return VMIDRange{}
	}
	first, _ := strconv.Atoi(found[1]) // the pattern allows at most ten digits
	last := first
	if found[2] != "" {
		last, _ = strconv.Atoi(found[2])
	}
	return VMIDRange{First: first, Last: last}
}

func (p *parser) readNetwork(e entry, path string) {
	m := p.readMapping(e.value, path)
	net := &Network{Name: e.key.Value}
	p.spec.Networks[net.Name] = net

	if n := m.value("subnet"); n != nil {
		net.Subnet = readSubnet(p.reader, n, m.pathOf("subnet"))
	} else if !m.has("subnet") && !p.mayLeaveOpen() {
		m.reportMissing(e.key, "subnet", " (e.g. 192.0.2.0/24)")
	}
	if n := m.value("range"); n != nil {
		p.readAddressRange(n, m.pathOf("range"), net)
	}
	if a, ok := m.readAddress("gateway"); ok {
		net.Gateway = a
		checkGateway(p.reader, m.by["gateway"].value, m.pathOf("gateway"), net)
	}

	if n := m.value("dns"); n != nil {
		for i, item := range p.readList(n, m.pathOf("dns")) {
			if a, ok := p.readAddress(item, indexPath(m.pathOf("dns"), i)); ok {
				net.DNS = append(net.DNS, a)
			}
		}
	}
	if n := m.value("search"); n != nil {
		for i, item := range p.readList(n, m.pathOf("search")) {
			path := indexPath(m.pathOf("search"), i)
			domain, ok := p.readText(item, path)
			domain = strings.TrimSuffix(domain, ".")
			switch {
			case !ok:
			case domainPattern.MatchString(domain):
				net.Search = append(net.Search, domain)
			default:
				p.addFault(item, path, "%s is not a domain (e.g. home.example.org)", showValue(domain))
			}
		}
	}

	m.setInteger("vlan", &net.VLAN)
	if v, ok := m.readInt("mtu"); ok {
		net.MTU = v
		switch {
		case v == BridgeMTU:
		case v < 576:
			m.addFault("mtu", "%d is below the minimum for IPv4 (576); use 1 for the MTU of the bridge", v)
		case net.Subnet.IsValid() && net.Subnet.Addr().Is6() && v < 1280:
			m.addFault("mtu", "%d is below the minimum for IPv6 (1280)", v)
		}
	}
	m.reportUnknownKeys()
}

var (
	domainPattern  = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?){0,9}$`)
	bridgePattern  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]{0,14}$`)
	storagePattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*[A-Za-z0-9]$`)
	kindPattern    = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,62}$`)
)

func readHost(r *reader, e entry, path string) *Host {
	m := r.readMapping(e.value, path)
	h := &Host{Name: e.key.Value, Enabled: true, Bridges: map[string]string{}, Storages: map[string]string{}}
	if n := m.value("address"); n != nil {
		r.nodes[m.pathOf("address")] = n
		h.Address, _ = r.readAddress(n, m.pathOf("address"))
	}
	m.setBoolean("enabled", &h.Enabled)

	if n := m.value("bridges"); n != nil {
		b := r.readMapping(n, m.pathOf("bridges"))
		for _, network := range b.order {
			r.nodes[b.pathOf(network)] = b.by[network].key
			h.Bridges[network] = "" // counts as mapped even if the value is invalid
			if v, ok := b.readText(network); ok {
				if !bridgePattern.MatchString(v) {
					b.addFault(network, "%s is not the name of a bridge (e.g. vmbr0)", showValue(v))
				}
				h.Bridges[network] = v
			}
		}
	}

	if n := m.value("storage"); n != nil {
		s := r.readMapping(n, m.pathOf("storage"))
		for _, k := range s.order {
			h.Storages[k] = ""
			if !kindPattern.MatchString(k) {
				r.addFault(s.by[k].key, s.pathOf(k), "%s is not a valid storage key (e.g. disks, images, iso or snippets)", showValue(k))
			}
			if v, ok := s.readText(k); ok {
				if !storagePattern.MatchString(v) {
					s.addFault(k, "%s is not the name of a Proxmox storage (e.g. local-zfs)", showValue(v))
				}
				h.Storages[k] = v
			}
		}
	}

	if n := m.value("reserve"); n != nil {
		reserve := r.readMapping(n, m.pathOf("reserve"))
		h.Reserve.Memory, h.Reserve.HasExplicitMemory = reserve.readSize("memory", parseMemorySize, 0)
		h.Reserve.CPUs, _ = reserve.readInt("cpus")
		reserve.reportUnknownKeys()
	}
	if n := m.value("limits"); n != nil {
		l := r.readMapping(n, m.pathOf("limits"))
		h.Limits.CPUs, _ = l.readInt("cpus")
		setParsed(l, "images", &h.Limits.Images, parseRate)
		h.Limits.New, _ = l.readInt("newGuests")
		l.reportUnknownKeys()
	}
	m.reportUnknownKeys()
	return h
}
