// Package gossip finds the processes of a fleet. Agents and controllers learn each other's
// addresses from memberlist, encrypted with the fleet's gossip keys.
//
// It authorizes nobody. A process with a key can claim any name. So a peer is trusted only after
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
	"github.com/homeiac/homelab/internal/pki"
)

// DefaultPort is the UDP and TCP port when none is configured.
const DefaultPort = 7946

// These values decide how fast a dead host is detected (5 hosts: median under 3 s, worst under 5 s,
// see TestBenchDetection), and how long an overloaded host has to object.
const (
	probeInterval = 500 * time.Millisecond
	probeTimeout  = 300 * time.Millisecond
	// News also travels with the probes. Each tick of its own wakes an idle process.
	gossipInterval = 500 * time.Millisecond
	// A suspected peer is dead after suspicionMult x probeInterval when a second peer suspects it
	// too, and after suspicionMaxMult times that when none does.
	suspicionMult    = 3
	suspicionMaxMult = 2
	// streamTimeout limits an exchange over TCP, in which a peer sends all that it knows.
	streamTimeout = 2 * time.Second
	// reclaimAfter is how long a peer must be silent at one address before its name can move to
	// another address, after a host got a new address.
	reclaimAfter = 10 * time.Second
	// leaveTimeout limits each of the two messages of a graceful leave.
	leaveTimeout = 500 * time.Millisecond
)

// Config is the configuration of this process in the gossip.
type Config struct {
	// Name is the host's name in the Spec for an agent, and the controller's own name for a
	// controller. It is unique within its role.
	Name string
	// Role is pki.RoleAgent or pki.RoleController.
	Role string
	// Advertise is the IP address at which others reach us. It is never guessed, because hosts have
	// several networks.
	Advertise string
	// Bind is the IP address to listen on; empty is Advertise.
	Bind string
	// Port is for both, UDP and TCP; 0 is DefaultPort.
	Port int
	// RPCAddress is the IP:PORT of our gRPC server. Others get it.
	RPCAddress string
	// Version is the version of our program. Others get it.
	Version string
	// Seeds are addresses, IP or IP:PORT, of peers to contact first. One that answers is enough.
	// The list can contain our own address. It can be empty for the first process.
	Seeds []string
	// Keys encrypt everything: 16, 24 or 32 bytes each. The first one encrypts, and all of them
	// decrypt. So keys can be changed one host at a time.
	Keys [][]byte
	// Log gets memberlist's own lines at debug level; nil is slog.Default().
	Log *slog.Logger

	// wrap lets tests cut the network.
	wrap func(memberlist.NodeAwareTransport) memberlist.NodeAwareTransport
}

// Gossip is this process as a member of the gossip.
type Gossip struct {
	cfg   Config
	self  netip.AddrPort
	seeds []netip.AddrPort
	peers *peers
	ring  *memberlist.Keyring
}

// New checks the configuration. Run does the work. Faults are errdefs.ErrInvalid.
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
	ring, err := keyring(cfg.Keys)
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
	if _, err := (meta{RPC: cfg.RPCAddress, Version: cfg.Version, Started: 1 << 40, Leaving: true}).encode(); err != nil {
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

// Peers returns all peers that this process has ever seen, dead ones too, ordered by role and name.
func (g *Gossip) Peers() []Peer { return g.peers.list() }

// Watch returns a channel that receives a value when the result of Peers changes. Several changes
// can cause one value. Call Peers after Watch for the first state. The channel is closed when ctx
// ends.
func (g *Gossip) Watch(ctx context.Context) <-chan struct{} { return g.peers.watch(ctx) }

// Run takes part in the gossip until ctx ends, and then leaves it gracefully. It returns nil when
// ctx has ended. It returns an error when it cannot listen on the address. It tries unreachable
// peers again and again.
func (g *Gossip) Run(ctx context.Context) error {
	// The network survives ctx for the time that the leave takes.
	netCtx, cut := context.WithCancel(context.WithoutCancel(ctx))
	defer cut()
	ml, self, err := g.create(netCtx)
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
		// Others cannot see whether a leave was intended (memberlist 0.7.0 does not say), so it is
		// announced first.
		self.leave()
		err := errors.Join(ml.UpdateNode(leaveTimeout), ml.Leave(leaveTimeout))
		if err != nil {
			g.cfg.Log.Debug("left without being heard", "error", err)
		}
		cut() // ends joins under way
		return nil
	})
	err = group.Wait()
	if e := ml.Shutdown(); err == nil && e != nil {
		err = fmt.Errorf("gossip: %w", e)
	}
	return err
}

func (g *Gossip) create(ctx context.Context) (*memberlist.Memberlist, *self, error) {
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
	c.BindAddr, c.BindPort = g.cfg.Bind, g.cfg.Port
	c.AdvertiseAddr, c.AdvertisePort = g.cfg.Advertise, g.cfg.Port
	c.Keyring = g.ring
	c.Logger = bridge
	c.Delegate, c.Events, c.Conflict, c.Ping = me, g.peers, g.peers, pings{me, g.peers}
	c.ProbeInterval, c.ProbeTimeout = probeInterval, probeTimeout
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = suspicionMult, suspicionMaxMult
	c.GossipInterval = gossipInterval
	c.TCPTimeout = streamTimeout
	c.PushPullInterval = 15 * time.Second
	// A probe has about 50 bytes. Compressing each one was a sixth of the CPU time and garbage of
	// an idle agent. We can still read what others compress.
	c.EnableCompression = false
	c.DeadNodeReclaimTime = reclaimAfter
	ml, err := memberlist.Create(c)
	if err != nil {
		_ = tr.Shutdown()
		return nil, nil, fmt.Errorf("gossip: %w", err)
	}
	return ml, me, nil
}

// memberName makes names unique across roles. A controller can have the name of its host.
func memberName(role, name string) string { return role + "/" + name }

func splitMemberName(s string) (role, name string, ok bool) {
	role, name, ok = strings.Cut(s, "/")
	// A process with the key chooses its name. Ignore names that no certificate can have.
	return role, name, ok && pki.Identity{Fleet: "any", Role: role, Name: name}.Check() == nil
}
