// Package gossip finds the processes of a fleet. Agents and controllers learn each other's
// addresses from memberlist, encrypted with the fleet's gossip keys.
//
// Gossip authorizes nobody: any process with a key can claim any name. A peer is trusted only after
// mutual TLS (package rpc) has verified its identity.
package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

// DefaultPort is the UDP and TCP port when none is configured.
const DefaultPort = 7946

// These values decide how fast a dead host is detected (5 hosts: median under 3 s, worst under 5 s,
// see TestBenchDetection), and how long an overloaded host has to refute a suspicion.
const (
	probeInterval = 500 * time.Millisecond
	probeTimeout  = 300 * time.Millisecond
	// Probes carry updates too, so gossip can be infrequent. Every gossip tick wakes an idle
	// process.
	gossipInterval = 500 * time.Millisecond
	// A suspected peer is declared dead after suspicionMult x probeInterval if a second peer
	// confirms the suspicion. Without confirmation it takes suspicionMaxMult times as long.
	suspicionMult    = 3
	suspicionMaxMult = 2
	// streamTimeout limits a full state exchange over TCP.
	streamTimeout = 2 * time.Second
	// reclaimAfter is how long a peer must be dead before its name may reappear at another address,
	// as when a host gets a new IP address.
	reclaimAfter = 10 * time.Second
	// announceTimeout limits the announcement of a graceful leave. The leave itself replaces an announcement that is still queued, so
	// this timeout must outlast a late gossip tick.
	announceTimeout = 2 * gossipInterval
	// leaveTimeout limits the message of the leave itself.
	leaveTimeout = gossipInterval
)

// Config configures this process's gossip member.
type Config struct {
	// Name is the host's name in the Spec for an agent, and the controller's own name for a
	// controller. It is unique within its role.
	Name string
	// Role is pki.RoleAgent or pki.RoleController.
	Role string
	// Advertise is the IP address at which others reach us. It is never guessed, because hosts have
	// several networks.
	Advertise string
	// Bind is the IP address to listen on. It defaults to Advertise.
	Bind string
	// Port is the UDP and TCP port; 0 means DefaultPort.
	Port int
	// RPCAddress is the IP:PORT of our gRPC server, announced to peers.
	RPCAddress string
	// Version is our program's version, announced to peers.
	Version string
	// Seeds are addresses, IP or IP:PORT, of peers to contact first. One that answers is enough.
	// The list can contain our own address. It can be empty for the first process.
	Seeds []string
	// Keys encrypt all traffic, and have 16, 24 or 32 bytes each. The first key encrypts and all
	// keys decrypt, so keys can be rotated one host at a time.
	Keys [][]byte
	// Log receives memberlist's own output at debug level. It defaults to slog.Default().
	Log *slog.Logger

	// wrap lets tests cut the network.
	wrap func(memberlist.NodeAwareTransport) memberlist.NodeAwareTransport
}

// Gossip is this process's membership in the fleet's gossip pool.
type Gossip struct {
	cfg   Config
	self  netip.AddrPort
	seeds []netip.AddrPort
	peers *peers
	ring  *memberlist.Keyring
}

// New validates the configuration, and returns errdefs.ErrInvalid if it is wrong. Call Run to join.
func New(cfg Config) (*Gossip, error) {
	if cfg.Port == 0 {
		cfg.Port = DefaultPort
	}
	if cfg.Bind == "" {
		cfg.Bind = cfg.Advertise
	}
	if cfg.Log == nil {
		cfg.Log = slog.Default()
	}

	if cfg.Role != pki.RoleAgent && cfg.Role != pki.RoleController {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: role %q is not one of agent, controller", cfg.Role)
	}
	if cfg.Name == "" || strings.Contains(cfg.Name, "/") {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: name %q cannot be used", cfg.Name)
	}
	addr, err := netip.ParseAddr(cfg.Advertise)
	if err != nil || addr.IsUnspecified() {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: advertise address %q is not the address of a host", cfg.Advertise)
	}
	if _, err := netip.ParseAddr(cfg.Bind); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: bind address %q is not an IP address", cfg.Bind)
	}
	if cfg.Port < 1 || cfg.Port > 65535 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: port %d is not between 1 and 65535", cfg.Port)
	}
	if _, err := netip.ParseAddrPort(cfg.RPCAddress); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: RPC address %q is not IP:PORT", cfg.RPCAddress)
	}

	ring, err := newKeyring(cfg.Keys)
	if err != nil {
		return nil, err
	}
	port := uint16(cfg.Port) // checked above
	g := &Gossip{cfg: cfg, self: netip.AddrPortFrom(addr, port), ring: ring}

	for _, s := range cfg.Seeds {
		a, err := parseSeed(s, port)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: seed %q is neither IP nor IP:PORT", s)
		}
		if a != g.self && !slices.Contains(g.seeds, a) {
			g.seeds = append(g.seeds, a)
		}
	}

	g.peers = newPeers(memberName(cfg.Role, cfg.Name), cfg.Log)
	longest := meta{RPC: cfg.RPCAddress, Version: cfg.Version, Started: 1 << 40, Leaving: true}
	if _, err := longest.encode(); err != nil {
		return nil, err
	}
	return g, nil
}

func parseSeed(s string, port uint16) (netip.AddrPort, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return netip.AddrPortFrom(a, port), nil
	}
	return netip.ParseAddrPort(s)
}

// Member is what a daemon uses of its Gossip.
type Member interface {
	// Peers returns all known peers. Watch reports that they have changed, and closes its channel when ctx ends.
	Peers() []Peer
	Watch(ctx context.Context) <-chan struct{}
	// SetKeys replaces the encryption keys.
	SetKeys(keys [][]byte) error
	// Run takes part in the gossip until ctx ends.
	Run(ctx context.Context) error
}

// Peers returns all peers that this process has ever seen, dead ones too, ordered by role and name.
func (g *Gossip) Peers() []Peer { return g.peers.list() }

// Watch returns a channel that receives a value when the result of Peers changes. Several changes
// may be coalesced into one value. Call Peers after Watch to get the initial state. The channel is
// closed when ctx ends.
func (g *Gossip) Watch(ctx context.Context) <-chan struct{} { return g.peers.watch(ctx) }

// Run takes part in the gossip until ctx ends, then leaves gracefully and returns nil. It returns
// an error if it cannot listen on the address. It keeps retrying unreachable peers.
func (g *Gossip) Run(ctx context.Context) error {
	// The transport outlives ctx, so that the leave can still be sent.
	netCtx, cut := context.WithCancel(context.WithoutCancel(ctx))
	defer cut()
	ml, self, err := g.createMemberlist(netCtx)
	if err != nil {
		return err
	}

	group, runCtx := errgroup.WithContext(ctx)
	r := &rejoin{peers: g.peers, seeds: g.seeds, self: g.self, join: func(addr string) error {
		_, err := ml.Join([]string{addr})
		return err
	}}
	group.Go(func() error { return r.run(runCtx) })
	group.Go(func() error {
		<-runCtx.Done()
		// memberlist 0.7.0 does not tell peers whether a leave was intended, so announce it in our
		// metadata first.
		self.leave()
		err := errors.Join(ml.UpdateNode(announceTimeout), ml.Leave(leaveTimeout))
		if err != nil {
			g.cfg.Log.Debug("left without being heard", "error", err)
		}
		cut() // cancels joins in progress
		return nil
	})

	err = group.Wait()
	e := ml.Shutdown()
	if err == nil && e != nil {
		err = fmt.Errorf("gossip: %w", e)
	}
	return err
}

func (g *Gossip) createMemberlist(ctx context.Context) (*memberlist.Memberlist, *self, error) {
	bridge := newLogBridge(g.cfg.Log)
	at := netip.AddrPortFrom(netip.MustParseAddr(g.cfg.Bind), uint16(g.cfg.Port)) // New has checked both
	network, err := listen(ctx, at, g.ring, bridge)
	if err != nil {
		return nil, nil, fmt.Errorf("gossip on %s: %w", at, err)
	}
	var tr memberlist.NodeAwareTransport = network
	if g.cfg.wrap != nil {
		tr = g.cfg.wrap(tr)
	}

	me := &self{meta: meta{RPC: g.cfg.RPCAddress, Version: g.cfg.Version, Started: time.Now().UnixMilli()}}
	c := memberlist.DefaultLANConfig()
	c.Name = memberName(g.cfg.Role, g.cfg.Name)
	c.Transport = tr
	c.BindAddr = g.cfg.Bind
	c.BindPort = g.cfg.Port
	c.AdvertiseAddr = g.cfg.Advertise
	c.AdvertisePort = g.cfg.Port
	c.Keyring = g.ring

	c.Logger = bridge
	c.Delegate = me
	c.Events = g.peers
	c.Conflict = g.peers
	c.Ping = pings{me, g.peers}

	c.ProbeInterval = probeInterval
	c.ProbeTimeout = probeTimeout
	c.SuspicionMult = suspicionMult
	c.SuspicionMaxTimeoutMult = suspicionMaxMult
	c.GossipInterval = gossipInterval
	c.TCPTimeout = streamTimeout
	c.PushPullInterval = 15 * time.Second
	// A probe has about 50 bytes. Compressing probes caused a sixth of an idle agent's CPU time and
	// garbage. Compressed messages from peers can still be read.
	c.EnableCompression = false
	c.DeadNodeReclaimTime = reclaimAfter

	ml, err := memberlist.Create(c)
	if err != nil {
		_ = tr.Shutdown()
		return nil, nil, fmt.Errorf("gossip: %w", err)
	}
	return ml, me, nil
}

// memberName prefixes the name with the role, because a controller may have the same name as its
// host.
func memberName(role, name string) string { return role + "/" + name }

func splitMemberName(s string) (role, name string, ok bool) {
	role, name, ok = strings.Cut(s, "/")
	// Any process with the gossip key can choose its name. Ignore names that no certificate can
	// have.
	return role, name, ok && pki.Identity{Fleet: "any", Role: role, Name: name}.Check() == nil
}
