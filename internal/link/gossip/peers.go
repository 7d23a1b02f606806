package gossip

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// conflictExpiry is how long a name conflict is reported after it was last detected. An ongoing
// conflict is detected about once a minute.
const conflictExpiry = 5 * time.Minute

// maxPeers limits how many peers are remembered. A process with only a gossip key can invent any
// number of names. A fleet has a few thousand peers at most.
const maxPeers = 10_000

// Peer is another agent or controller, as seen through gossip.
type Peer struct {
	// Name and Role are unverified claims of the peer. TLS must confirm both.
	Name string
	Role string
	// Address is the IP:PORT of the peer's gRPC server.
	Address string
	// Version is the peer's program version.
	Version string
	// Started is the start time of the peer's process, by the peer's clock.
	Started time.Time
	// Alive is true if the peer answers probes, or did until a few seconds ago.
	Alive bool
	// Since is when Alive last changed. A restart that is too quick to be detected does not reset
	// it.
	Since time.Time
	// LeftGracefully is true if the peer is down because it shut down cleanly.
	LeftGracefully bool
	// Conflict is the gossip address of a second process that claims the same name, or empty.
	// Address belongs to the process that was seen first.
	Conflict string
}

// member is a Peer plus this package's private state.
type member struct {
	Peer
	gossip     netip.AddrPort
	conflictAt time.Time
	// restarted is true if the process restarted before it was detected as dead. It may then know
	// no peers.
	restarted bool
}

// peers stores the membership events from memberlist. memberlist holds its own lock while it calls
// these methods, so they must not call memberlist.
type peers struct {
	self string
	log  *slog.Logger
	now  func() time.Time

	mu       sync.Mutex
	members  map[string]*member
	watchers map[chan struct{}]struct{}
}

func newPeers(self string, log *slog.Logger) *peers {
	return &peers{
		self: self, log: log, now: time.Now,
		members: make(map[string]*member), watchers: make(map[chan struct{}]struct{}),
	}
}

func (p *peers) list() []Peer {
	p.mu.Lock()
	defer p.mu.Unlock()

	all := make([]Peer, 0, len(p.members))
	for _, m := range p.members {
		peer := m.Peer
		// A peer announces its leave while it is still alive.
		peer.LeftGracefully = peer.LeftGracefully && !peer.Alive
		if p.now().Sub(m.conflictAt) > conflictExpiry {
			peer.Conflict = ""
		}
		all = append(all, peer)
	}

	slices.SortFunc(all, func(a, b Peer) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name))
	})
	return all
}

func (p *peers) watch(ctx context.Context) <-chan struct{} {
	c := make(chan struct{}, 1)
	p.mu.Lock()
	p.watchers[c] = struct{}{}
	p.mu.Unlock()
	context.AfterFunc(ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.watchers, c)
		close(c)
	})
	return c
}

// notifyWatchers notifies the watchers. The lock must be held.
func (p *peers) notifyWatchers() {
	for c := range p.watchers {
		select {
		case c <- struct{}{}:
		default: // a notification is pending already
		}
	}
}

// addresses returns the gossip addresses to rejoin: dead peers, and live peers that may not know
// us. It also returns the addresses of the remaining live peers.
func (p *peers) addresses() (absent []netip.AddrPort, alive map[netip.AddrPort]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	alive = make(map[netip.AddrPort]bool)
	for _, m := range p.members {
		if m.Alive && !m.restarted {
			alive[m.gossip] = true
		} else {
			absent = append(absent, m.gossip)
		}
	}
	return absent, alive
}

// NotifyJoin implements memberlist.EventDelegate.
func (p *peers) NotifyJoin(n *memberlist.Node) { p.update(n, "peer is there") }

// NotifyUpdate implements memberlist.EventDelegate. It is called when a peer has restarted or
// announces its leave.
func (p *peers) NotifyUpdate(n *memberlist.Node) { p.update(n, "") }

func (p *peers) update(n *memberlist.Node, message string) {
	role, name, ok := splitMemberName(n.Name)
	if n.Name == p.self || !ok {
		return
	}

	var announced meta
	if err := json.Unmarshal(n.Meta, &announced); err != nil {
		// The peer has the key, so it belongs to the fleet, but its metadata has another format.
		// Treat it as a peer without an address.
		p.log.Warn("metadata of a peer cannot be read", "peer", n.Name, "error", err)
	}
	if a, err := netip.ParseAddrPort(announced.RPC); err != nil || a.Port() == 0 || a.Addr().Zone() != "" {
		announced.RPC = "" // only valid addresses are ever dialed
	}
	announced.Version = versionText(announced.Version)

	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[n.Name]
	if m == nil && len(p.members) >= maxPeers {
		return
	}
	if m == nil {
		m = &member{Name: name, Role: role}
		p.members[n.Name] = m
	}

	if !m.Alive {
		m.Alive = true
		m.Since = p.now()
	} else if m.Started.UnixMilli() != announced.Started {
		m.restarted = true // the peer refuted our suspicion, but may not know us
	}
	m.Address = announced.RPC
	m.Version = announced.Version
	m.Started = time.UnixMilli(announced.Started)
	m.LeftGracefully = announced.Leaving
	m.gossip = gossipAddress(n)

	p.notifyWatchers()
	if message != "" {
		p.log.Info(message, "peer", name, "role", role, "address", m.Address, "version", m.Version)
	}
}

// noteStart marks a peer as restarted if the start time that it reports has changed.
func (p *peers) noteStart(name string, started time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.members[name]; m != nil && !m.Started.Equal(started) {
		m.restarted = true
	}
}

// markJoined records that we joined the peer at address, so that peer now knows us.
func (p *peers) markJoined(address netip.AddrPort) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.members {
		if m.gossip == address {
			m.restarted = false
		}
	}
}

// NotifyLeave implements memberlist.EventDelegate.
func (p *peers) NotifyLeave(n *memberlist.Node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[n.Name]
	if m == nil || !m.Alive {
		return
	}
	// The peer's earlier announcement has set m.LeftGracefully.
	m.Alive = false
	m.Since = p.now()
	p.notifyWatchers()
	p.log.Info("peer is gone", "peer", m.Name, "role", m.Role, "leftByItself", m.LeftGracefully)
}

// NotifyConflict implements memberlist.ConflictDelegate. memberlist keeps the process that it knew
// first.
func (p *peers) NotifyConflict(existing, other *memberlist.Node) {
	first := gossipAddress(existing)
	second := gossipAddress(other)
	if existing.Name == p.self {
		p.log.Error("another process has the same name: rename one of them", "name", existing.Name, "ours", first, "its", second)
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[existing.Name]
	// A dead peer that returns at another address is not a conflict. memberlist accepts it after
	// reclaimAfter.
	if m == nil || !m.Alive {
		return
	}

	news := m.Conflict != second.String() || p.now().Sub(m.conflictAt) > conflictExpiry
	m.Conflict = second.String()
	m.conflictAt = p.now()
	if news {
		p.notifyWatchers()
		p.log.Error("two processes have one name: give one another name", "name", existing.Name, "first", first, "second", second)
	}
}

// versionText returns s if it is one word of printable ASCII, and "" otherwise.
func versionText(s string) string {
	if strings.IndexFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) >= 0 {
		return ""
	}
	return s
}

func gossipAddress(n *memberlist.Node) netip.AddrPort {
	a, _ := netip.AddrFromSlice(n.Addr) // an invalid address matches no peer
	return netip.AddrPortFrom(a.Unmap(), n.Port)
}
