package authority

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

const fleetName = fleettest.Name

// fleet is a fleet whose controller is an authority and nothing else.
type fleet struct {
	*fleettest.Fleet
	agents map[string]host
	now    func() time.Time // of the controller
	// tune changes the authority before it is opened; nil changes nothing.
	tune func(*Authority)
}

// host is an agent that has nothing to observe.
type host struct{ *fleettest.Agent }

func (host) Observe(context.Context, *agentv1.ObserveRequest) (*agentv1.ObserveResponse, error) {
	return new(agentv1.ObserveResponse), nil
}

func newFleet(t *testing.T, hosts ...string) *fleet {
	t.Helper()
	f := &fleet{Fleet: fleettest.New(t), agents: make(map[string]host), now: time.Now}
	f.replaceIssuingCA(time.Hour)
	if err := gossip.WriteKeys(f.Path("gossip.keys"), [][]byte{gossip.NewKey()}); err != nil {
		t.Fatal(err)
	}
	for _, name := range hosts {
		f.agents[name] = host{f.NewAgent(name)}
		f.startAgent(name)
		t.Cleanup(func() { f.stopAgent(name) })
	}
	return f
}

// replaceIssuingCA gives the controller another issuing CA.
func (f *fleet) replaceIssuingCA(life time.Duration) *pki.CA {
	f.T.Helper()
	ca := must(f.CA.NewIssuingCA("controller-1", life, f.now()))
	if err := ca.Write(f.Path("issuing-ca.pem"), f.Path("issuing-ca.key")); err != nil {
		f.T.Fatal(err)
	}
	return ca
}

func (f *fleet) startAgent(name string) {
	f.agents[name].Start(f.agents[name], agentv1.AgentService_Observe_FullMethodName)
}
func (f *fleet) stopAgent(name string) { f.agents[name].Stop() }

// waitForRevocationList waits until all named agents have the list with that number, and fails after 5 s.
func (f *fleet) waitForRevocationList(number int64, names ...string) {
	f.T.Helper()
	for _, name := range names {
		f.AwaitRevocations(number, f.agents[name].Agent)
	}
}

// clock is a time that tests set, for a controller and its certificates.
type clock struct {
	mu sync.Mutex
	t  time.Time
}

func (c *clock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.t
}

func (c *clock) add(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.t = c.t.Add(d)
}

// testAuthority is a running authority with its clients.
type testAuthority struct {
	*Authority
	end            context.CancelFunc
	done           chan error
	client, viewer controllerv1.ControllerServiceClient
}

// startController starts the controller. It runs until the test ends or calls kill.
func (f *fleet) startController() *testAuthority {
	f.T.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &testAuthority{end: cancel, done: make(chan error, 1)}
	listens := make(chan *Authority, 1)
	go func() { r.done <- f.serve(ctx, listens) }()
	f.T.Cleanup(r.kill)
	select {
	case r.Authority = <-listens:
	case err := <-r.done:
		r.done = nil // kill must not wait for a second result
		f.T.Fatalf("the controller did not start: %v", err)
	}
	r.client, r.viewer = r.dial("admin-1", f), r.dial("viewer-1", f)
	return r
}

// serve serves an authority until ctx ends. listens receives it once it can be called.
func (f *fleet) serve(ctx context.Context, listens chan<- *Authority) error {
	cfg := Config{
		Name: "controller-1", Advertise: "127.0.0.1", State: f.Path("state"), GossipKeys: f.Path("gossip.keys"),
		IssuingCA: f.Path("issuing-ca.pem"), IssuingKey: f.Path("issuing-ca.key"), CertificateLife: time.Hour,
	}
	creds := f.Creds("controller-1")
	log := slog.New(slog.DiscardHandler)
	creds.Now = f.now
	conns := &connections{creds: creds, log: log, all: make(map[string]*grpc.ClientConn)}
	defer conns.close()

	a, err := New(cfg, creds, f.Key(), f.now, Controller{
		Agents: func() map[string]gossip.Peer {
			agents := make(map[string]gossip.Peer)
			for _, p := range f.Peers() {
				agents[p.Name] = p
			}
			return agents
		},
		Watch: f.Watch, SetKeys: f.SetKeys, Client: conns.client,
		CurrentRun: func(context.Context) (int64, error) { return 0, nil },
		Observe:    func(context.Context) {},
		Go:         func(do func(context.Context)) { do(ctx) },
		Enrolled:   func(string, string, string) {}, Refused: func(Refusal) {},
	}, log)
	if err != nil {
		return err
	}
	if f.tune != nil {
		f.tune(a)
	}

	if err := errors.Join(os.MkdirAll(cfg.State, 0o700), creds.LoadRevocations(filepath.Join(cfg.State, "revocations.pem"))); err != nil {
		return err
	}
	st, err := f.openStore()
	if err != nil {
		return err
	}
	defer st.Close()
	if err := a.Open(ctx, st); err != nil {
		return err
	}

	server, err := rpc.Listen(ctx, rpc.ServerConfig{
		Address: "127.0.0.1:0", Credentials: creds, Grace: time.Millisecond, Log: log,
		Allow: rpc.AllowOf(controllerv1.ControllerService_ServiceDesc.ServiceName, trustv1.TrustService_ServiceDesc.ServiceName),
	}, func(r grpc.ServiceRegistrar) { controllerv1.RegisterControllerServiceServer(r, service{Authority: a}) }, a.Register)
	if err != nil {
		return err
	}
	if err := a.Listen(ctx, server.Addr().String()); err != nil {
		return err
	}

	listens <- a
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return server.Run(ctx) })
	g.Go(func() error { return a.Run(ctx) })
	return g.Wait()
}

// openStore opens the controller's store, while it does not run.
func (f *fleet) openStore() (*store.Store, error) {
	return store.Open(f.T.Context(), store.Config{Dir: f.Path("state/store"), Fleet: fleetName, Controller: "controller-1", Log: slog.New(slog.DiscardHandler), NoSync: true})
}

func (r *testAuthority) dial(name string, f *fleet) controllerv1.ControllerServiceClient {
	conn := must(rpc.Dial(rpc.Target{Address: r.address, Role: pki.RoleController, Credentials: f.Creds(name), Log: r.log}))
	f.T.Cleanup(func() { _ = conn.Close() })
	return controllerv1.NewControllerServiceClient(conn)
}

func (r *testAuthority) kill() {
	r.end()
	if r.done != nil {
		if err := <-r.done; err != nil {
			r.log.Debug("ended", "error", err)
		}
		r.done = nil
	}
}

// service is the part of the controller's service that the authority answers.
type service struct {
	unimplemented
	*Authority
}

type unimplemented struct {
	controllerv1.UnimplementedControllerServiceServer
}

func (s service) Version(ctx context.Context, _ *controllerv1.VersionRequest) (*controllerv1.VersionResponse, error) {
	s.RecordCaller(ctx)
	return new(controllerv1.VersionResponse), nil
}

// connections caches the connections to the agents.
type connections struct {
	creds *rpc.Credentials
	log   *slog.Logger
	mu    sync.Mutex
	all   map[string]*grpc.ClientConn
}

func (c *connections) client(host, address string) (agentv1.AgentServiceClient, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all[host+address] == nil {
		conn, err := rpc.Dial(rpc.Target{Address: address, Role: pki.RoleAgent, Name: host, Credentials: c.creds, Log: c.log})
		if err != nil {
			return nil, err
		}
		c.all[host+address] = conn
	}
	return agentv1.NewAgentServiceClient(c.all[host+address]), nil
}

func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.all {
		_ = conn.Close()
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func must2[A, B any](_ A, b B, err error) B { return must(b, err) }
