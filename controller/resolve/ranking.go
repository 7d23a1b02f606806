package resolve

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/internal/spec"
)

// ranking holds the hosts in the order in which the guests of one entry prefer them.
type ranking struct {
	hosts  []*host
	entry  string
	server bool
}

// compare prefers the host with fewer servers, then with fewer guests of the same count, then with more uncommitted memory.
func (k *ranking) compare(a, b *host) int {
	switch {
	case k.server && a.servers != b.servers:
		return a.servers - b.servers
	case a.entryGuests != b.entryGuests:
		return a.entryGuests - b.entryGuests
	case a.uncommitted != b.uncommitted:
		return cmp.Compare(b.uncommitted, a.uncommitted)
	}
	return strings.Compare(a.Name, b.Name)
}

// sortFor sorts the hosts for a guest, unless it prefers the same ones as the guest before it.
func (k *ranking) sortFor(g *guest) {
	if g.entry == k.entry && g.IsServer() == k.server {
		return
	}
	if g.entry != k.entry {
		for _, h := range k.hosts {
			h.entryGuests = 0
			if g.number > 0 {
				h.entryGuests = h.entries[g.entry]
			}
		}
	}
	k.entry = g.entry
	k.server = g.IsServer()
	slices.SortFunc(k.hosts, k.compare)
}

// update moves a host to its new place, after it got a guest. h may be nil.
func (k *ranking) update(h *host) {
	if i := slices.Index(k.hosts, h); i >= 0 {
		k.hosts = slices.Delete(k.hosts, i, i+1)
		i, _ = slices.BinarySearchFunc(k.hosts, h, k.compare)
		k.hosts = slices.Insert(k.hosts, i, h)
	}
}

// manyHosts is the number of hosts from which a guest counts as not constrained.
const manyHosts = 8

// mostConstrainedFirst sorts guests by the number of hosts that would take them. Among equals, servers come first, so that
// they are spread, and then the larger guests. As in the planner, a standby is checked before all of them, because it takes no
// memory, and a share of memory is of what the others leave.
func (r *resolver) mostConstrainedFirst(guests []*guest) []*guest {
	for i, g := range guests {
		if i > 0 && g.needsTheSameAs(guests[i-1]) {
			g.candidateHosts = guests[i-1].candidateHosts
			continue
		}
		for _, h := range r.hosts {
			if g.candidateHosts < manyHosts && r.acceptsGuest(h, g) {
				g.candidateHosts++
			}
		}
	}

	first := func(is bool) int {
		if is {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(guests, func(a, b *guest) int {
		return cmp.Or(
			first(a.Memory.Percent == 0)-first(b.Memory.Percent == 0),
			first(!assess.TakesMemory(a.Guest))-first(!assess.TakesMemory(b.Guest)),
			a.candidateHosts-b.candidateHosts,
			first(a.IsServer())-first(b.IsServer()),
			cmp.Compare(b.Memory.Bytes, a.Memory.Bytes),
			cmp.Compare(b.Disk, a.Disk),
		)
	})
	return guests
}

// needsTheSameAs reports whether two guests are known to fit on the same hosts.
func (g *guest) needsTheSameAs(other *guest) bool {
	plain := func(g *guest) bool { return len(g.DataDisks)+len(g.PCI)+len(g.USB)+len(g.HookScript) == 0 }
	sameNetworks := slices.EqualFunc(g.NICs, other.NICs, func(a, b spec.NIC) bool { return a.Network == b.Network })
	samePlaces := sameNetworks && slices.Equal(g.open.Hosts, other.open.Hosts) && g.Image == other.Image
	return samePlaces && g.hasSizesOf(other) && plain(g) && plain(other)
}

func (g *guest) hasSizesOf(other *guest) bool {
	return g.CPUs == other.CPUs && g.Memory == other.Memory && g.Disk == other.Disk
}
