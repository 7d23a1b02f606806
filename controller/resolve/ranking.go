package resolve

import (
	"cmp"
	"slices"
	"strings"
)

// ranking holds the hosts in the order in which the guests of one entry prefer them.
type ranking struct {
	hosts  []*host
	entry  string
	server bool
}

// compare prefers the host with fewer servers, then with fewer members of the count, then with more free memory.
func (k *ranking) compare(a, b *host) int {
	switch {
	case k.server && a.servers != b.servers:
		return a.servers - b.servers
	case a.members != b.members:
		return a.members - b.members
	case a.free != b.free:
		return cmp.Compare(b.free, a.free)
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
			if h.members = 0; g.number > 0 {
				h.members = h.entries[g.entry]
			}
		}
	}
	k.entry, k.server = g.entry, g.IsServer()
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
