package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/memberlist"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
)

// subnet is a 127.X.Y.0/24 of one test.
type subnet struct {
	t      *testing.T
	prefix string
	keys   [][]byte
}

func newSubnet(t *testing.T) *subnet {
	return &subnet{
		t: t, keys: [][]byte{NewKey()},
		prefix: loopbacktest.Network(t) + ".",
	}
}

func (n *subnet) ip(host int) string { return fmt.Sprintf("%s%d", n.prefix, host) }

// process is a running Gossip that can be stopped or cut off.
type process struct {
	*Gossip
	stop  context.CancelFunc
	ended chan error
	cable *cable
}

func (n *subnet) start(host int, role, name string, change ...func(*Config)) *process {
	n.t.Helper()
	p := &process{cable: &cable{}, ended: make(chan error, 1)}
	cfg := Config{
		Name: name, Role: role, Advertise: n.ip(host), RPCAddress: n.ip(host) + ":7443", Version: "v1",
		Seeds: []string{n.ip(1), n.ip(2)}, Keys: n.keys, Log: slog.New(slog.DiscardHandler), wrap: p.cable.attach,
	}
	for _, c := range change {
		c(&cfg)
	}
	g, err := New(cfg)
	if err != nil {
		n.t.Fatal(err)
	}
	p.Gossip = g
	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	go func() { p.ended <- g.Run(ctx) }()
	n.t.Cleanup(func() { p.stopGracefully(n.t) })
	return p
}

// stopGracefully stops the process with a graceful leave. A second call does nothing.
func (p *process) stopGracefully(t *testing.T) {
	t.Helper()
	p.stop()
	if err, ok := <-p.ended; ok {
		close(p.ended)
		if err != nil {
			t.Error(err)
		}
	}
}

// kill stops the process without notifying its peers.
func (p *process) kill(t *testing.T) {
	p.cable.cut.Store(true)
	p.stopGracefully(t)
}

// waitForPeers waits until the peers of p satisfy ok.
func (p *process) waitForPeers(t *testing.T, what string, ok func([]Peer) bool) []Peer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	changes := p.Watch(ctx)
	for {
		peers := p.Peers()
		if ok(peers) {
			return peers
		}
		if _, more := <-changes; !more {
			t.Fatalf("%s: not seen by %s: %+v", what, p.cfg.Name, p.Peers())
		}
	}
}

func peerNamed(peers []Peer, name string) Peer {
	i := slices.IndexFunc(peers, func(p Peer) bool { return p.Name == name })
	if i < 0 {
		return Peer{}
	}
	return peers[i]
}

func allAlive(n int) func([]Peer) bool {
	return func(all []Peer) bool {
		return len(all) == n && !slices.ContainsFunc(all, func(p Peer) bool { return !p.Alive })
	}
}

func peerIsDead(name string) func([]Peer) bool {
	return func(all []Peer) bool { p := peerNamed(all, name); return p.Name != "" && !p.Alive }
}

// cable is a network connection that can be cut. It then drops all traffic, and refuses no connection.
type cable struct{ cut atomic.Bool }

func (c *cable) attach(t memberlist.NodeAwareTransport) memberlist.NodeAwareTransport {
	w := &cutTransport{NodeAwareTransport: t, cable: c, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn)}
	go func() {
		for p := range t.PacketCh() {
			if !c.cut.Load() {
				w.packets <- p
			}
		}
	}()
	go func() {
		for s := range t.StreamCh() {
			if !c.cut.Load() {
				w.streams <- cutStream{s, c}
			}
			// Otherwise left open and unread, as in a full accept queue.
		}
	}()
	return w
}

type cutTransport struct {
	memberlist.NodeAwareTransport
	cable   *cable
	packets chan *memberlist.Packet
	streams chan net.Conn
}

func (w *cutTransport) PacketCh() <-chan *memberlist.Packet { return w.packets }
func (w *cutTransport) StreamCh() <-chan net.Conn           { return w.streams }

func (w *cutTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if w.cable.cut.Load() {
		return time.Now(), nil
	}
	return w.NodeAwareTransport.WriteToAddress(b, a)
}

func (w *cutTransport) DialAddressTimeout(a memberlist.Address, d time.Duration) (net.Conn, error) {
	if w.cable.cut.Load() {
		return nil, os.ErrDeadlineExceeded
	}
	s, err := w.NodeAwareTransport.DialAddressTimeout(a, d)
	if err != nil {
		return nil, err
	}
	return cutStream{s, w.cable}, nil
}

// cutStream carries nothing after the cut, also when it was open before.
type cutStream struct {
	net.Conn
	cable *cable
}

func (s cutStream) Write(b []byte) (int, error) {
	if s.cable.cut.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	return s.Conn.Write(b)
}

func TestPeersFindEachOther(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	before := time.Now()

	// pve2 starts before its seed, so it must retry.
	two := n.start(2, pki.RoleAgent, "pve2", func(c *Config) { c.Seeds = []string{n.ip(1)} })
	ctl := n.start(3, pki.RoleController, "pve1") // a controller may have the name of a host
	one := n.start(1, pki.RoleAgent, "pve1")
	got := ctl.waitForPeers(t, "both agents", allAlive(2))
	two.waitForPeers(t, "all", allAlive(2))
	one.waitForPeers(t, "all", allAlive(2))

	for i := range got {
		if got[i].Since.Before(before) || got[i].Started.Before(before.Truncate(time.Millisecond)) {
			t.Errorf("%s since %s, started %s: before the test", got[i].Name, got[i].Since, got[i].Started)
		}
		got[i].Since = time.Time{}
		got[i].Started = time.Time{}
	}
	want := []Peer{
		{Name: "pve1", Role: pki.RoleAgent, Address: n.ip(1) + ":7443", Version: "v1", Alive: true},
		{Name: "pve2", Role: pki.RoleAgent, Address: n.ip(2) + ":7443", Version: "v1", Alive: true},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("peers (-want +got):\n%s", diff)
	}

	one.stopGracefully(t)
	left := ctl.waitForPeers(t, "pve1 gone", peerIsDead("pve1"))
	if !peerNamed(left, "pve1").LeftGracefully {
		t.Error("a polite end was not taken for one")
	}
}

func TestPeerWithoutTheKeyCannotJoin(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	one := n.start(1, pki.RoleAgent, "pve1")
	two := n.start(2, pki.RoleAgent, "pve2")
	one.waitForPeers(t, "pve2", allAlive(1))

	stranger := n.start(66, pki.RoleAgent, "pve66", func(c *Config) { c.Keys = [][]byte{NewKey()} })
	// This peer sends without encryption.
	conf := memberlist.DefaultLANConfig()
	conf.Name, conf.BindAddr, conf.AdvertiseAddr = "agent/pve67", n.ip(67), n.ip(67)
	conf.Logger = newLogBridge(slog.New(slog.DiscardHandler))
	plain, err := memberlist.Create(conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = plain.Shutdown() })
	for range 3 {
		if _, err := plain.Join([]string{n.ip(1), n.ip(2)}); err == nil {
			t.Error("joined without encryption")
		}
	}

	// Once a later peer with the key has joined, the peers without it have had enough time too.
	n.start(3, pki.RoleAgent, "pve3")
	for _, p := range []*process{one, two} {
		p.waitForPeers(t, "pve3 and no stranger", allAlive(2))
	}
	if got := stranger.Peers(); len(got) != 0 {
		t.Errorf("the stranger sees %+v", got)
	}
}

func TestKeysChangeOneHostAtATime(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	old := n.keys[0]
	fresh := NewKey()
	one := n.start(1, pki.RoleAgent, "pve1", func(c *Config) { c.Keys = [][]byte{old, fresh} })
	two := n.start(2, pki.RoleAgent, "pve2", func(c *Config) { c.Keys = [][]byte{fresh, old} })
	one.waitForPeers(t, "pve2", allAlive(1))
	two.waitForPeers(t, "pve1", allAlive(1))
}

func TestHostGoesOffAndComesBack(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	ctl := n.start(10, pki.RoleController, "controller-1")
	n.start(1, pki.RoleAgent, "pve1")
	n.start(2, pki.RoleAgent, "pve2")
	off := n.start(3, pki.RoleAgent, "pve3")
	first := peerNamed(ctl.waitForPeers(t, "all", allAlive(3)), "pve3")

	off.kill(t)
	start := time.Now()
	unreachable := peerNamed(ctl.waitForPeers(t, "pve3 silent", peerIsDead("pve3")), "pve3")
	if unreachable.LeftGracefully {
		t.Error("a killed peer counts as having left gracefully")
	}
	if unreachable.Since.Before(start) {
		t.Errorf("unreachable since %s, want after the kill at %s", unreachable.Since, start)
	}

	n.start(3, pki.RoleAgent, "pve3", func(c *Config) { c.Version = "v2" })
	back := peerNamed(ctl.waitForPeers(t, "pve3 back", allAlive(3)), "pve3")
	if want := "v2"; back.Version != want {
		t.Errorf("Version = %q, want %q", back.Version, want)
	}
	if !back.Started.After(first.Started) {
		t.Errorf("Started = %s, want after %s", back.Started, first.Started)
	}
	if !back.Since.After(unreachable.Since) {
		t.Errorf("Since = %s, want after %s", back.Since, unreachable.Since)
	}
	if back.Conflict != "" {
		t.Errorf("Conflict = %q, want none", back.Conflict)
	}
}

func TestQuickRestartIsTheSamePeer(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	ctl := n.start(10, pki.RoleController, "controller-1")
	n.start(1, pki.RoleAgent, "pve1")
	two := n.start(2, pki.RoleAgent, "pve2")
	ctl.waitForPeers(t, "all", allAlive(2))

	two.kill(t)
	n.start(2, pki.RoleAgent, "pve2", func(c *Config) { c.RPCAddress = n.ip(2) + ":7444" })
	got := ctl.waitForPeers(t, "pve2 anew", func(all []Peer) bool {
		p := peerNamed(all, "pve2")
		return p.Alive && p.Address == n.ip(2)+":7444"
	})
	if len(got) != 2 {
		t.Errorf("peers = %+v, want 2", got)
	}
	if got := peerNamed(got, "pve2").Conflict; got != "" {
		t.Errorf("Conflict = %q, want none", got)
	}
}

func TestPeerThatRestartsUnnoticedLearnsOfTheOthers(t *testing.T) {
	t.Parallel()
	restartUnnoticed(t)
}

// restartUnnoticed restarts a controller, and returns how long it needs to learn of the agents.
func restartUnnoticed(t *testing.T) time.Duration {
	t.Helper()
	n := newSubnet(t)
	// The controller is the only seed of the agents, and knows none of them after its start.
	alone := func(c *Config) { c.Seeds = []string{n.ip(9)} }
	one := n.start(1, pki.RoleAgent, "pve1", alone)
	two := n.start(2, pki.RoleAgent, "pve2", alone)
	ctl := n.start(9, pki.RoleController, "controller-1", alone)
	for _, p := range []*process{one, two, ctl} {
		p.waitForPeers(t, "all", allAlive(2))
	}
	ctl.kill(t)
	began := time.Now()
	n.start(9, pki.RoleController, "controller-1", alone).waitForPeers(t, "the agents", allAlive(2))
	for _, p := range []*process{one, two} {
		if c := peerNamed(p.Peers(), "controller-1"); !c.Alive {
			t.Errorf("%s noticed it", p.cfg.Name)
		}
	}
	return time.Since(began)
}

func TestPartitionedPeersReconnect(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	one := n.start(1, pki.RoleAgent, "pve1")
	two := n.start(2, pki.RoleAgent, "pve2", func(c *Config) { c.Seeds = nil })
	three := n.start(3, pki.RoleAgent, "pve3", func(c *Config) { c.Seeds = []string{n.ip(1), n.ip(2)} })
	for _, p := range []*process{one, two, three} {
		p.waitForPeers(t, "all", allAlive(2))
	}
	two.cable.cut.Store(true) // this peer has no seeds, only the peers that it remembers
	one.waitForPeers(t, "pve2 gone", peerIsDead("pve2"))
	two.waitForPeers(t, "all gone", func(all []Peer) bool { return peerIsDead("pve1")(all) && peerIsDead("pve3")(all) })
	two.cable.cut.Store(false)
	for _, p := range []*process{one, two, three} {
		p.waitForPeers(t, "all again", allAlive(2))
	}
}

func TestDuplicatePeerNamesAreAConflict(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	one := n.start(1, pki.RoleAgent, "pve1")
	two := n.start(2, pki.RoleAgent, "pve2")
	one.waitForPeers(t, "pve2", allAlive(1))
	two.waitForPeers(t, "pve1", allAlive(1))

	n.start(9, pki.RoleAgent, "pve2", func(c *Config) { c.Seeds = []string{n.ip(1)} })
	got := one.waitForPeers(t, "conflict", func(all []Peer) bool { return peerNamed(all, "pve2").Conflict != "" })
	if len(got) != 1 {
		t.Errorf("peers = %+v, want 1", got)
	}
	p := peerNamed(got, "pve2")
	if want := n.ip(9) + ":7946"; p.Conflict != want {
		t.Errorf("Conflict = %q, want %q", p.Conflict, want)
	}
	if want := n.ip(2) + ":7443"; p.Address != want {
		t.Errorf("Address = %q, want %q", p.Address, want)
	}
}

func TestInvalidConfigIsRefused(t *testing.T) {
	good := Config{Name: "pve1", Role: pki.RoleAgent, Advertise: "127.0.0.1", RPCAddress: "127.0.0.1:1", Keys: [][]byte{NewKey()}}
	if _, err := New(good); err != nil {
		t.Fatal(err)
	}

	for want, change := range map[string]func(*Config){
		"advertise":   func(c *Config) { c.Advertise = "0.0.0.0" },
		"bind":        func(c *Config) { c.Bind = "eth0" },
		"role":        func(c *Config) { c.Role = pki.RoleAdmin },
		"name":        func(c *Config) { c.Name = "a/b" },
		"port":        func(c *Config) { c.Port = 70000 },
		"RPC address": func(c *Config) { c.RPCAddress = "pve1:1" },
		"no key":      func(c *Config) { c.Keys = nil },
		"a key must":  func(c *Config) { c.Keys = [][]byte{[]byte("short")} },
		"seed":        func(c *Config) { c.Seeds = []string{"pve2"} },
		"version":     func(c *Config) { c.Version = strings.Repeat("v", 600) },
	} {
		c := good
		change(&c)
		if _, err := New(c); !errors.Is(err, errdefs.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("New = %v, want ErrInvalid with %q", err, want)
		}
	}
}

func TestRunFailsIfAddressIsInUse(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", n.ip(1)+":7946")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()

	g, err := New(Config{Name: "pve1", Role: pki.RoleAgent, Advertise: n.ip(1), RPCAddress: n.ip(1) + ":1", Keys: n.keys})
	if err != nil {
		t.Fatal(err)
	}
	if err := g.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("Run = %v, want an error about the address in use", err)
	}
}

func TestKeysFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "gossip.keys")
	keys := [][]byte{NewKey(), NewKey()}
	if err := WriteKeys(file, keys); err != nil {
		t.Fatal(err)
	}
	got, err := ReadKeys(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(keys, got); diff != "" {
		t.Errorf("keys (-want +got):\n%s", diff)
	}

	for text, want := range map[string]string{
		"":                          "contains no key",
		"# only this\n":             "contains no key",
		"# a\n\nc2VjcmV0IQ==\n":     ":3 is not",
		"not base64, but a secret!": ":1 is not",
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := ReadKeys(file)
		if !errors.Is(err, errdefs.ErrInvalid) {
			t.Fatalf("ReadKeys of %q = %v, want ErrInvalid", text, err)
		}
		if got := err.Error(); !strings.Contains(got, want) {
			t.Errorf("error = %q, want %q in it", got, want)
		}
		if got, unwanted := err.Error(), "secret"; strings.Contains(got, unwanted) {
			t.Errorf("error = %q, want no %q in it", got, unwanted)
		}
	}
}

func TestKeysChangeAtRuntime(t *testing.T) {
	t.Parallel()
	n := newSubnet(t)
	one := n.start(1, pki.RoleController, "c1")
	two := n.start(2, pki.RoleAgent, "pve1")
	one.waitForPeers(t, "both", allAlive(1))
	two.waitForPeers(t, "both", allAlive(1))

	fresh := NewKey()
	// All peers can decrypt with the new key before any peer encrypts with it.
	for _, keys := range [][][]byte{{n.keys[0], fresh}, {fresh, n.keys[0]}, {fresh}} {
		for _, p := range []*process{one, two} {
			if err := p.SetKeys(keys); err != nil {
				t.Fatal(err)
			}
		}
	}

	// A peer with only the old key can no longer join, and a peer with the new key can.
	n.start(3, pki.RoleAgent, "old")
	n.keys = [][]byte{fresh}
	n.start(4, pki.RoleAgent, "new")
	peers := one.waitForPeers(t, "the one with the new key", func(all []Peer) bool { return peerNamed(all, "new").Alive })
	if peerNamed(peers, "old").Name != "" {
		t.Errorf("peers = %+v, want none with only the old key", peers)
	}
	if !peerNamed(peers, "pve1").Alive {
		t.Errorf("peers = %+v, want pve1 alive", peers)
	}

	if err := one.SetKeys(nil); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("no key: %v", err)
	}
}
