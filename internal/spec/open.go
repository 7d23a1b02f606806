package spec

import (
	"net/netip"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/k3s"
)

// The defaults for a new guest.
const (
	DefaultCPUs   = 2
	DefaultMemory = 4 * GiB
	DefaultDisk   = 32 * GiB
)

// The smallest guest that homelab proposes: k3s needs that much.
const (
	SmallMemory = 2 * GiB
	SmallDisk   = 8 * GiB
)

// DefaultNetwork is the network of a Spec that names none.
const DefaultNetwork = "lan"

// DefaultVMIDs is the range of a Spec without vmids. It ends before DefaultTemplates.
var DefaultVMIDs = VMIDRange{First: 200, Last: 8999}

// Open describes what a short Spec leaves to the controller, as far as the Spec's empty fields do not show it.
type Open struct {
	AllHosts bool              // it has no hosts section, so it has all hosts of the fleet
	VMIDs    bool              // it has no vmids
	Channel  k3s.Channel       // where the version of k3s comes from; empty if it is set in the Spec, or not needed
	Counts   map[string]int    // by the name of the entry
	Renamed  map[string]string // the entries with a count, by the name in their was
	Ranges   map[string]AddressRange
	Images   map[string]bool // the images that come from the catalogue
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
	// IPs has the indexes of the interfaces that set an ip, as bits. An address that lacks its subnet has a full mask.
	IPs uint64
}

// HasExplicitIP reports whether an interface has the key ip.
func (g OpenGuest) HasExplicitIP(nic int) bool { return g.IPs>>nic&1 == 1 }

// FromHosts reports whether a network gets its gateway and its DNS servers from the hosts, unless the Spec sets them. A
// network that has a subnet and no range gets nothing from the hosts.
func (o *Open) FromHosts(n *Network) bool {
	_, ranged := o.Ranges[n.Name]
	return ranged || !n.Subnet.IsValid()
}

// IsUsableAddress reports whether a machine in a subnet can have an address.
func IsUsableAddress(subnet netip.Prefix, a netip.Addr) bool { return whyUnusable(subnet, a) == "" }

// draft is a Spec while it is read and checked, with what it leaves open so far.
type draft struct {
	spec     *Spec
	open     *Open // becomes Spec.Open once something is left open
	complete bool  // nothing may be left open
}

// mayLeaveOpen notes that the Spec is short. It returns false if the Spec must be complete, so that the caller reports
// a fault.
func (d *draft) mayLeaveOpen() bool {
	if !d.complete {
		d.spec.Open = d.open
	}
	return !d.complete
}

// narrowHosts reads the key hosts of a guest or of defaults.
func (r *guestReader) narrowHosts(m *mapping, e *guestEntry) {
	if !m.has("hosts") {
		return
	}

	r.mayLeaveOpen()
	names, nodes := m.readTexts("hosts")
	e.hosts = names
	switch n := m.by["hosts"].value; {
	case n.Kind == yaml.SequenceNode && len(n.Content) == 0:
		r.addFault(n, m.pathOf("hosts"), "must list at least one host")
	case m.by["host"].key != nil && !slices.Contains(names, m.by["host"].value.Value):
		r.addFault(m.by["hosts"].key, m.pathOf("hosts"), "does not include the guest's host; set either host or hosts")
	}

	for i, name := range names {
		if !r.open.AllHosts && !r.defines("hosts", name) {
			r.addFault(nodes[i], m.pathOf("hosts"), "there is no host %s%s", name, didYouMean(name, r.spec.HostNames()))
		}
	}
}

// noteOpenGuest records what a guest leaves open. A named image brings its source and its user.
func (r *guestReader) noteOpenGuest(e guestEntry) {
	if r.complete {
		return
	}

	g := e.guest
	open := OpenGuest{Hosts: e.hosts, User: !e.has("user")}
	for i := range min(len(g.NICs), 64) {
		if valueAtPath(e.node, indexPath("networks", i)+".ip") != nil {
			open.IPs |= 1 << i
		}
	}
	r.open.Guests[g.Name] = open

	if named, ok := catalogue.Find(g.Image); ok && !r.defines("images", g.Image) {
		r.mayLeaveOpen()
		r.open.Images[g.Image] = true
		r.spec.Images[g.Image] = ImageFor(named)
		if open.User {
			g.User = named.User
		}
	}
}
