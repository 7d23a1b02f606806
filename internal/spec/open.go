package spec

import (
	"net/netip"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/k3s"
)

// What a new guest gets if the Spec does not say.
const (
	DefaultCPUs   = 2
	DefaultMemory = 4 * GiB
	DefaultDisk   = 32 * GiB
)

// DefaultNetwork is the network of a Spec that names none.
const DefaultNetwork = "lan"

// DefaultVMIDs is the range of a Spec without vmids. It ends before DefaultTemplates.
var DefaultVMIDs = VMIDRange{First: 200, Last: 8999}

// Open describes what a short Spec leaves to the controller, as far as the Spec's empty fields do not show it.
type Open struct {
	AllHosts bool              // it has no hosts section, so it has all hosts of the fleet
	VMIDs    bool              // it has no vmids
	Channel  k3s.Channel       // where the version of k3s comes from; empty if it is stated, or not needed
	Counts   map[string]int    // by the name of the entry
	Renamed  map[string]string // the entries with a count, by the name in their was
	Ranges   map[string]AddressRange
	Images   map[string]bool // the images that come from NamedImages
	Guests   map[string]OpenGuest
}

// Channel returns the channel of a Spec that leaves the version of k3s open, or else "". s may be nil.
func (s *Spec) Channel() k3s.Channel {
	if s == nil || s.Open == nil {
		return ""
	}
	return s.Open.Channel
}

// OpenGuest is the part of Open for one guest.
type OpenGuest struct {
	Hosts []string // where it may be placed; empty for anywhere
	User  bool     // it has no user
	// IPs has the indexes of its interfaces that state an ip, as bits. An address that lacks its subnet has a full mask.
	IPs uint64
}

// StatesIP reports whether an interface has the key ip.
func (g OpenGuest) StatesIP(nic int) bool { return g.IPs>>nic&1 == 1 }

// FromHosts reports whether a network gets its gateway and its DNS servers from the hosts, unless it states them. A
// network that has a subnet and no range means exactly what it says.
func (o *Open) FromHosts(n *Network) bool {
	_, ranged := o.Ranges[n.Name]
	return ranged || !n.Subnet.IsValid()
}

// AddressRange holds the IPv4 addresses from First to Last.
type AddressRange struct{ First, Last netip.Addr }

// String formats the range in the Spec's syntax.
func (r AddressRange) String() string { return r.First.String() + "-" + r.Last.String() }

// Within reports whether a subnet has the whole range. That is true for the zero range.
func (r AddressRange) Within(subnet netip.Prefix) bool {
	return !r.First.IsValid() || subnet.Contains(r.First) && subnet.Contains(r.Last)
}

// Usable reports whether a machine in a subnet can have an address.
func Usable(subnet netip.Prefix, a netip.Addr) bool { return unusable(subnet, a) == "" }

// mayLeaveOpen notes that the Spec is short. It returns false if the Spec must be complete, so that the caller reports
// a fault.
func (p *parser) mayLeaveOpen() bool {
	if !p.complete {
		p.spec.Open = p.open
	}
	return !p.complete
}

var addressRangeForm = regexp.MustCompile(`^(\d+\.\d+\.\d+\.)(\d+)\s*(?:-|–|\.\.)\s*((?:\d+\.\d+\.\d+\.)?\d+)$`)

// addressRange reads 192.0.2.20-192.0.2.49 or 192.0.2.20-49.
func (p *parser) addressRange(n *yaml.Node, path string, net *Network) {
	s, ok := p.scalar(n, path)
	if !ok {
		return
	}
	var r AddressRange
	if found := addressRangeForm.FindStringSubmatch(s); found != nil {
		if !strings.Contains(found[3], ".") {
			found[3] = found[1] + found[3]
		}
		r.First, _ = netip.ParseAddr(found[1] + found[2])
		r.Last, _ = netip.ParseAddr(found[3])
	}
	switch {
	case !r.First.IsValid() || !r.Last.IsValid():
		p.fault(n, path, "%s is not a range of IPv4 addresses (e.g. 192.0.2.20-192.0.2.49)", show(s))
	case r.Last.Less(r.First):
		p.fault(n, path, "%s ends before it begins", show(s))
	case net.Subnet.IsValid() && !r.Within(net.Subnet):
		p.fault(n, path, "%s is not within the subnet %s", r, net.Subnet)
	default:
		p.mayLeaveOpen()
		p.open.Ranges[net.Name], p.nodes[path] = r, n
	}
}

// narrowHosts reads the key hosts of a guest or of defaults.
func (p *parser) narrowHosts(m *mapping, e *guestEntry) {
	if !m.has("hosts") {
		return
	}
	p.mayLeaveOpen()
	names, nodes := m.texts("hosts")
	e.hosts = names
	switch n := m.by["hosts"].value; {
	case n.Kind == yaml.SequenceNode && len(n.Content) == 0:
		p.fault(n, m.at("hosts"), "is empty, so the guest could run nowhere")
	case m.by["host"].key != nil:
		p.fault(m.by["hosts"].key, m.at("hosts"), "the guest has a host already: keep host or hosts")
	}
	for i, name := range names {
		if !p.open.AllHosts && p.nodes[join("hosts", name)] == nil {
			p.fault(nodes[i], m.at("hosts"), "there is no host %s%s", name, hint(name, p.spec.HostNames()))
		}
	}
}

// noteOpenGuest records what a guest leaves open. A named image brings its source and its user.
func (p *parser) noteOpenGuest(e guestEntry) {
	if p.complete {
		return
	}
	g := e.guest
	open := OpenGuest{Hosts: e.hosts, User: !e.has("user")}
	for i := range min(len(g.NICs), 64) {
		if below(e.node, index("networks", i)+".ip") != nil {
			open.IPs |= 1 << i
		}
	}
	p.open.Guests[g.Name] = open
	if named, ok := NamedImageOf(g.Image); ok && p.nodes[join("images", g.Image)] == nil {
		p.mayLeaveOpen()
		p.open.Images[g.Image], p.spec.Images[g.Image] = true, named.Image()
		if open.User {
			g.User = named.User
		}
	}
}

// Image returns the entry of images that a name stands for.
func (n NamedImage) Image() *Image {
	return &Image{Name: n.Name, Type: ImageDisk, URL: n.URL, Checksums: n.Checksums}
}

// checkRanges warns of a range with fewer addresses than guests. That is no fault, because a guest may have an address
// from an earlier range.
func (p *parser) checkRanges() {
	if len(p.open.Ranges) == 0 {
		return
	}
	need := map[string]int{}
	for _, e := range p.guests {
		for i, nic := range e.guest.NICs {
			if !p.open.Guests[e.guest.Name].StatesIP(i) {
				need[nic.Network]++
			}
		}
		if len(e.guest.NICs) == 0 && len(p.spec.Networks) == 1 {
			need[p.spec.NetworkNames()[0]]++
		}
	}
	for name, r := range p.open.Ranges {
		has := 0
		for a := r.First; has < need[name] && a.IsValid() && !r.Last.Less(a); a = a.Next() {
			has++
		}
		if path := "networks." + name + ".range"; has < need[name] {
			p.warn(p.nodes[path], path, "has %d addresses, but %d guests need one", has, need[name])
		}
	}
}
