package years

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent"
	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/controller"
	"github.com/homeiac/homelab/controller/store/storetest"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/version"
)

const (
	agentPort      = 8400
	controllerPort = 8401
	enrolPort      = 8402
	controllerName = "controller-1"
	// longLife is that of the CAs and of the user's certificate. The daemons renew their own.
	longLife = 20 * 365 * day
)

// host is a Proxmox host with the real host agent.
type host struct {
	*memorytest.Host
	ip      string
	agent   process
	kernels kernels
	// isRemoved is true after `hosts remove`. The host's agent then has no access to the fleet.
	isRemoved bool
	// reconnect ends the silence of a host that is off.
	reconnect func()
}

func (h *host) address(port int) string { return fmt.Sprint(h.ip, ":", port) }

// process is a daemon.
type process struct {
	stop  context.CancelFunc // nil unless it runs
	ended chan struct{}      // nil before its first start
}

// launch runs a daemon once its predecessor has ended.
func (p *process) launch(run func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	before := p.ended
	ended := make(chan struct{})
	*p = process{stop: stop, ended: ended}

	go func() {
		defer close(ended)
		if before != nil {
			<-before
		}
		if ctx.Err() != nil {
			return
		}
		if err := run(ctx); ctx.Err() == nil {
			panic(fmt.Sprint("a daemon has exited: ", err))
		}
	}()
}

func (p *process) runs() bool { return p.stop != nil }

func (p *process) terminate() {
	if p.runs() {
		p.stop()
		p.stop = nil
	}
}

type controllerProcess struct {
	process
	etcd     *storetest.Etcd
	state    string
	killEtcd func()
	// holds counts the faults that keep the controller from running.
	holds     int
	reconnect []func()
}

// installFleet does the work of `hlctl init` and `hlctl hosts add`.
func (w *world) installFleet() {
	now := time.Now()
	w.CA = must(pki.NewCA("lab", 2*longLife, now))
	check(must(w.CA.NewIssuingCA(controllerName, longLife, now)).Write(w.Path("issuing-ca.pem"), w.Path("issuing-ca.key")))
	w.Write("ca.pem", w.CA.Cert())
	w.Issue(w.CA, pki.RoleAdmin, "admin-1", now, longLife)

	check(os.Mkdir(w.Path("files"), 0o755))
	w.Write("files/noble.img", image)
	w.Write("files/install.sh", []byte("#!/bin/sh\n"))

	keys := [][]byte{gossip.NewKey()}
	installIdentity := func(role, name string) {
		w.Issue(w.CA, role, name, now, 90*day)
		w.Write(name+".roots", w.CA.Cert())
		check(gossip.WriteKeys(w.Path(name+".gossip"), keys))
	}
	for i, name := range w.start.hostNames() {
		installIdentity(pki.RoleAgent, name)
		w.addHost(name, fmt.Sprint(subnet, i+1))
	}

	installIdentity(pki.RoleController, controllerName)
	w.controller = controllerProcess{etcd: &storetest.Etcd{}, state: w.Path("state"), holds: 1}
	w.Write("hlctl.yaml", fmt.Appendf(nil, "current: lab\ncontexts:\n  lab: {controllers: [%q], ca: %q, cert: %q, key: %q}\n",
		w.hosts[0].address(controllerPort), w.Path("ca.pem"), w.Path("admin-1.pem"), w.Path("admin-1.key")))
}

func (w *world) addHost(name, ip string) {
	cfg := memorytest.HostConfig{Name: name, Address: ip}
	isCluster := w.start.hosts == proxmoxCluster
	if isCluster {
		cfg.Cluster = "home"
	}
	if w.start.has(ownRetention) && (isCluster || len(w.hosts) == 0) {
		cfg.NASRetention = storageRetention.String()
	}

	h := &host{Host: w.site.AddHost(cfg), ip: ip}
	h.reconnect = w.lan.silence(h.address(agentPort))
	w.hosts = append(w.hosts, h)
}

func (w *world) daemonConfig(name, ip string, port int, state string) config.Daemon {
	return config.Daemon{
		Name: name, Advertise: ip, Port: port, GossipPort: 7946, State: state,
		CA: w.Path(name + ".roots"), Cert: w.Path(name + ".pem"), Key: w.Path(name + ".key"), GossipKeys: w.Path(name + ".gossip"),
	}
}

func (w *world) powerOn(h *host) {
	h.kernels.boot()
	h.PowerOn()
	w.notef("%s is on", h.Name)
	if h.isRemoved {
		return
	}

	h.reconnect()
	w.startAgent(h)
	if h == w.hosts[0] {
		w.releaseController()
	}
}

// powerOff takes a host down by one of its methods.
func (w *world) powerOff(h *host, goDown func()) {
	if h == w.hosts[0] {
		w.holdController()
	}
	if !h.isRemoved {
		h.reconnect = w.lan.silence(h.address(agentPort))
	}

	goDown()
	w.stopAgent(h)
	w.notef("%s is off", h.Name)
}

func (w *world) startAgent(h *host) {
	cfg := agent.Config{
		Daemon: w.daemonConfig(h.Name, h.ip, agentPort, h.stateFolder()), Root: h.Root, SSHPort: 22, FileRoots: []string{w.Path("files")},
		Parts: agent.Parts{Driver: plugin{h.NewDriver()}, Gossip: w.Fleet, Guests: &guests{w: w, host: h}},
	}
	h.agent.launch(func(ctx context.Context) error {
		w.withLock(func() { w.announce(pki.RoleAgent, h.Name, h.address(agentPort)) })
		return agent.New(cfg, w.log.With("host", h.Name)).Run(ctx)
	})
}

// plugin is a driver that needs no process.
type plugin struct{ driver.Full }

func (plugin) WaitUp(context.Context) error { return nil }
func (plugin) End()                         {}

func (plugin) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func (h *host) bootID() string {
	return strings.TrimSpace(string(must(os.ReadFile(filepath.Join(h.Root, "proc/sys/kernel/random/boot_id")))))
}

func (h *host) stateFolder() string { return filepath.Join(h.Root, "var/lib/hl-agent") }

func (w *world) stopAgent(h *host) {
	h.agent.terminate()
	w.reportDeath(h.Name, &h.agent)
}

func (w *world) announce(role, name, address string) {
	now := time.Now()
	w.SetPeer(name, gossip.Peer{Name: name, Role: role, Address: address, Version: version.String(), Alive: true, Since: now, Started: now})
	w.stir()
}

// reportDeath lets the gossip notice that a daemon has ended, unless it is back before that.
func (w *world) reportDeath(name string, p *process) {
	w.later(gossipDeadTime, func() {
		if peer := w.Peer(name); peer.Alive && !p.runs() {
			peer.Alive = false
			peer.Since = time.Now()
			w.SetPeer(name, peer)
			w.stir()
		}
	})
}

// holdController kills the controller, which stays off until releaseController. Nothing that it does afterwards reaches the store
// or a host.
func (w *world) holdController() {
	c := &w.controller
	c.holds++
	if !c.runs() {
		return
	}

	c.killEtcd()
	c.reconnect = []func(){w.lan.silence(w.hosts[0].address(controllerPort)), w.lan.silence(w.hosts[0].address(enrolPort))}
	var agents []func()
	for _, h := range w.hosts {
		agents = append(agents, w.lan.silence(h.address(agentPort)))
	}
	c.terminate()
	w.reportDeath(controllerName, &c.process)

	// A connection does not say who has opened it, so the agents answer nobody until the controller's goroutines have ended.
	ended := c.ended
	go func() {
		<-ended
		for _, reconnect := range agents {
			reconnect()
		}
	}()
}

func (w *world) releaseController() {
	c := &w.controller
	c.holds--
	if c.holds > 0 {
		return
	}

	first := w.hosts[0]
	cfg := controller.Config{
		Daemon: w.daemonConfig(controllerName, first.ip, controllerPort, c.state), Gossip: w.Fleet, FleetKey: w.Path("fleet.key"),
		IssuingCA: w.Path("issuing-ca.pem"), IssuingKey: w.Path("issuing-ca.key"), EnrolPort: enrolPort, CertificateLife: 90 * day,
	}
	cfg.Etcd.Client, c.killEtcd = c.etcd.Connect()
	reconnects := slices.Clone(c.reconnect)
	c.launch(func(ctx context.Context) error {
		for _, reconnect := range reconnects {
			reconnect()
		}
		w.withLock(func() { w.announce(pki.RoleController, controllerName, first.address(controllerPort)) })
		return must(controller.New(cfg, version.String(), w.log)).Run(ctx)
	})
}
