package fleettest

import (
	"bytes"
	"context"
	"crypto"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
)

// Agent is the agent of a host. It adopts the trust that controllers send, as a real one does,
// and renews its certificate when there is a new root.
type Agent struct {
	agentv1.UnimplementedAgentServiceServer
	Name string

	f       *Fleet
	mu      sync.Mutex
	address string
	creds   *rpc.Credentials
	rings   [][][]byte
	stop    func()
	writes  sync.RWMutex // held for reading by SetTrust, which writes files
}

// NewAgent makes an agent with a certificate. Start serves it.
func (f *Fleet) NewAgent(name string) *Agent {
	f.Issue(f.CA, pki.RoleAgent, name, time.Now(), time.Hour)
	return &Agent{f: f, Name: name}
}

// Start serves a service with the agent's certificate, at the address that it had before.
// Controllers may call the methods.
func (a *Agent) Start(service agentv1.AgentServiceServer, methods ...string) {
	t := a.f.T
	t.Helper()
	creds := a.f.Creds(a.Name)
	if err := creds.LoadRevocations(a.f.Path(a.Name + ".revocations")); err != nil {
		t.Fatal(err)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.creds = creds
	if a.address == "" {
		a.address = loopbacktest.Address(t)
	}

	allow := make(rpc.Allow)
	for _, m := range append(methods, agentv1.AgentService_SetTrust_FullMethodName) {
		allow[m] = []string{pki.RoleController}
	}
	ctx, cancel := context.WithCancel(context.Background())
	server, err := rpc.Listen(ctx, rpc.ServerConfig{
		Address: a.address, Credentials: creds, Grace: time.Millisecond, Log: slog.New(slog.DiscardHandler), Allow: allow,
	}, func(r grpc.ServiceRegistrar) { agentv1.RegisterAgentServiceServer(r, service) })
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Run(ctx)
	}()
	a.stop = func() { cancel(); <-done }
	a.f.SetPeer(a.Name, gossip.Peer{Name: a.Name, Role: pki.RoleAgent, Address: a.address, Alive: true, Since: time.Now(), Started: time.Now()})
}

// Stop stops the agent, so that its host refuses connections.
func (a *Agent) Stop() {
	a.mu.Lock()
	stop := a.stop
	a.stop = nil
	a.mu.Unlock()
	p := a.f.Peer(a.Name)
	p.Alive = false
	p.Since = time.Now()
	a.f.SetPeer(a.Name, p)
	if stop != nil {
		stop()
		a.writes.Lock()   // waits for a SetTrust in progress
		a.writes.Unlock() //nolint:staticcheck // nothing is to be done meanwhile
	}
}

// Address returns the address at which the agent listens.
func (a *Agent) Address() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.address
}

// Creds returns the agent's credentials since the last Start.
func (a *Agent) Creds() *rpc.Credentials {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.creds
}

// Keyrings returns each set of gossip keys that the agent has received, in order.
func (a *Agent) Keyrings() [][][]byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.rings)
}

// SetTrust implements the agent's service.
func (a *Agent) SetTrust(_ context.Context, req *agentv1.SetTrustRequest) (*agentv1.SetTrustResponse, error) {
	a.writes.RLock()
	defer a.writes.RUnlock()

	creds := a.Creds()
	trust := req.GetTrust()
	if _, err := creds.SetRoots(trust.GetRoots()); err != nil {
		return nil, err
	}
	if at := trust.GetController().GetEnrol(); at != "" && !creds.ChainsToAllRoots() {
		if err := Renew(context.Background(), at, creds); err != nil {
			return nil, err
		}
	}

	if list := trust.GetRevocations(); len(list) > 0 {
		if _, err := creds.SetRevocations(list); err != nil && !errors.Is(err, errdefs.ErrRefused) {
			return nil, err
		}
	}
	if ring := trust.GetGossipKeys(); len(ring) > 0 {
		a.mu.Lock()
		if n := len(a.rings); n == 0 || !slices.EqualFunc(a.rings[n-1], ring, bytes.Equal) {
			a.rings = append(a.rings, ring)
		}
		a.mu.Unlock()
	}

	select {
	case a.f.Sent <- a.Name:
	default:
	}
	return &agentv1.SetTrustResponse{Revocations: creds.Revocations().PEM()}, nil
}

// Renew gets a new certificate from an enrolment service, and adopts it with its roots.
func Renew(ctx context.Context, at string, creds *rpc.Credentials) error {
	conn, err := rpc.DialEnrol(at, nil, creds)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	resp, err := trustv1.NewEnrolServiceClient(conn).Renew(ctx, &trustv1.RenewRequest{})
	if err == nil {
		_, err = creds.SetCertificateAndRoots(resp.GetCertificate(), resp.GetTrust().GetRoots())
	}
	return err
}

// AwaitRevocations waits until the agents have a list of revoked certificates with at least
// this number, and fails after 5 s.
func (f *Fleet) AwaitRevocations(number int64, agents ...*Agent) {
	f.T.Helper()
	timeout := time.After(5 * time.Second)
	for _, a := range agents {
		for a.Creds().Revocations().Number() < number {
			select {
			case <-f.Sent:
			case <-timeout:
				f.T.Fatalf("%s has list %d, want %d", a.Name, a.Creds().Revocations().Number(), number)
			}
		}
	}
}

// Enrol asks for a certificate with a token, for a key. secret is that of the token if it is nil.
func Enrol(ctx context.Context, at string, key crypto.Signer, text string, secret []byte) (*trustv1.EnrolResponse, error) {
	token, err := pki.ParseToken(text)
	if err != nil {
		return nil, err
	}
	if secret == nil {
		secret = token.Secret
	}

	csr, err := pki.NewCSR(key)
	if err != nil {
		return nil, err
	}

	conn, err := rpc.DialEnrol(at, &token, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return trustv1.NewEnrolServiceClient(conn).Enrol(ctx, &trustv1.EnrolRequest{Secret: secret, Csr: csr})
}
