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

// conflictFor is how long a conflict is reported after it was last detected. While it lasts, it is
// detected about once a minute.
const conflictFor = 5 * time.Minute

// maxPeers limits how many peers are remembered. A process with only a gossip key can invent any
// number of names. A fleet has a few thousand peers at most.
const maxPeers = 10_000

// Peer is another process, as the gossip knows it.
type Peer struct {
	// Name and Role are what the peer claims. TLS must confirm both.
	Name string
	Role string
	// Address is the IP:PORT of its gRPC server.
	Address string
	// Version is the version of its program.
	Version string
	// Started is when its process started, by its own clock.
	Started time.Time
	// Alive says whether it answers the probes, or did until a few seconds ago.
	Alive bool
	// Since is since when the peer has been alive, or not alive, without interruption. A restart
	// that is too quick to be detected is no interruption.
	Since time.Time
	// LeftGracefully says that it is not alive because it was stopped in order.
	LeftGracefully bool
	// Conflict is the gossip address of another process that claims the same name; empty when there
	// is none. Address belongs to the first one.
	Conflict string
}

// member is a Peer with the data that only this package needs.
type member struct {
	Peer
	gossip     netip.AddrPort
	conflictAt time.Time
	// restarted says that its process restarted before anybody missed it. It may not know any peer.
	restarted bool
}

// peers stores what memberlist reports. memberlist calls it while it holds its own lock, so nothing
// here calls memberlist.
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
		// The announcement arrives while the peer is still alive.
		peer.LeftGracefully = peer.LeftGracefully && !peer.Alive
		if p.now().Sub(m.conflictAt) > conflictFor {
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

// changed notifies the watchers. The lock must be held.
func (p *peers) changed() {
	for c := range p.watchers {
		select {
		case c <- struct{}{}:
		default: // a notification is pending already
		}
	}
}

// addresses returns the gossip addresses to join: those of dead peers, and of alive peers that may
// not know us. The second result are the other alive peers.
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

// NotifyUpdate implements memberlist.EventDelegate. The peer has restarted, or announces that it
// leaves.
func (p *peers) NotifyUpdate(n *memberlist.Node) { p.update(n, "") }

func (p *peers) update(n *memberlist.Node, message string) {
	role, name, ok := splitMemberName(n.Name)
	if n.Name == p.self || !ok {
		return
	}
	var told meta
	if err := json.Unmarshal(n.Meta, &told); err != nil {
		// It has the key, so it belongs to the fleet, but it sends another format. Treat it as a
		// peer without an address.
		p.log.Warn("metadata of a peer cannot be read", "peer", n.Name, "error", err)
	}
	if a, err := netip.ParseAddrPort(told.RPC); err != nil || a.Port() == 0 || a.Addr().Zone() != "" {
		told.RPC = "" // only valid addresses are ever dialed
	}
	told.Version = versionText(told.Version)
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[n.Name]
	if m == nil && len(p.members) >= maxPeers {
		return
	}
	if m == nil {
		m = &member{Peer: Peer{Name: name, Role: role}}
		p.members[n.Name] = m
	}
	if !m.Alive {
		m.Alive, m.Since = true, p.now()
	} else if m.Started.UnixMilli() != told.Started {
		m.restarted = true // it refuted our suspicion, which does not prove that it knows us
	}
	m.Address, m.Version, m.Started = told.RPC, told.Version, time.UnixMilli(told.Started)
	m.LeftGracefully = told.Leaving
	m.gossip = gossipAddress(n)
	p.changed()
	if message != "" {
		p.log.Info(message, "peer", name, "role", role, "address", m.Address, "version", m.Version)
	}
}

// noteStart compares the start time that the process of a peer reports.
func (p *peers) noteStart(name string, started time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.members[name]; m != nil && !m.Started.Equal(started) {
		m.restarted = true
	}
}

// markJoined records that the peer at an address was joined, and so knows us.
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
	// m.LeftGracefully was set by the announcement that comes before.
	m.Alive, m.Since = false, p.now()
	p.changed()
	p.log.Info("peer is gone", "peer", m.Name, "role", m.Role, "leftByItself", m.LeftGracefully)
}

// NotifyConflict implements memberlist.ConflictDelegate. memberlist keeps the process that it knew
// first.
func (p *peers) NotifyConflict(existing, other *memberlist.Node) {
	first, second := gossipAddress(existing), gossipAddress(other)
	if existing.Name == p.self {
		p.log.Error("another process has the same name: rename one of them", "name", existing.Name, "ours", first, "its", second)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[existing.Name]
	// A dead peer that comes back at another address is no conflict. It is accepted after
	// reclaimAfter.
	if m == nil || !m.Alive {
		return
	}
	news := m.Conflict != second.String() || p.now().Sub(m.conflictAt) > conflictFor
	m.Conflict, m.conflictAt = second.String(), p.now()
	if news {
		p.changed()
		p.log.Error("two processes have one name: give one another name", "name", existing.Name, "first", first, "second", second)
	}
}

// versionText returns a version for people. It must be one word without control characters.
func versionText(s string) string {
	if strings.IndexFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) >= 0 {
		return ""
	}
	return s
}

func gossipAddress(n *memberlist.Node) netip.AddrPort {
	a, _ := netip.AddrFromSlice(n.Addr) // an invalid one equals nothing
	return netip.AddrPortFrom(a.Unmap(), n.Port)
}
