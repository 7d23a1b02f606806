// Package authority decides who is trusted in a fleet. It issues, renews and revokes certificates, creates the
// tokens with which new hosts enrol, replaces roots and gossip keys, and sends all of that to every agent.
//
// Several controllers can do this at the same time, and agree through the store. Each controller writes by
// compare-and-swap, watches for changes, and adopts newer versions. A controller that lost its store gets the
// revocation list back from the agents.
package authority

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// Config is the part of a controller's configuration that is about trust.
type Config struct {
	config.Daemon
	// IssuingCA and IssuingKey are the files of the controller's issuing CA.
	IssuingCA, IssuingKey string
	// EnrolPort is the port of the enrolment service, which needs no certificate.
	EnrolPort int
	// CertificateLife is how long issued certificates are valid.
	CertificateLife time.Duration
	// SharedStore says that several controllers can use the store.
	SharedStore bool
}

// Controller is what the authority needs from the rest of the controller. Its functions must be safe for concurrent
// use.
type Controller struct {
	// Agents returns the agents in the gossip, by host. Watch reports that they have changed.
	Agents func() map[string]gossip.Peer
	Watch  func(ctx context.Context) <-chan struct{}
	// SetKeys replaces the keys of the running gossip.
	SetKeys func(keys [][]byte) error
	// Client returns a client of the agent of a host.
	Client func(host, address string) (agentv1.AgentServiceClient, error)
	// CurrentRun returns the number of the run in progress, 0 for none.
	CurrentRun func(ctx context.Context) (int64, error)
	// Observe observes all hosts again, after a certificate was revoked.
	Observe func(ctx context.Context)
	// Go runs f in the background. life ends with the controller.
	Go func(f func(life context.Context))
	// Enrolled and Refused write successful and refused enrolments to the audit log.
	Enrolled func(subject, method, what string)
	Refused  func(r Refusal)
}

// rotationTimeouts bound the waits during a change of roots.
type rotationTimeouts struct {
	// agree is the wait for all controllers, in each step. renew is the wait until all hosts have a certificate
	// that chains to the new root.
	agree, renew time.Duration
}

// Authority is the certificate authority of one controller.
type Authority struct {
	cfg        Config
	log        *slog.Logger
	now        func() time.Time
	creds      *rpc.Credentials
	fleet      string
	key        mark.Key
	controller Controller
	timeouts   rotationTimeouts
	issuing    issuingCA
	pusher     *pusher
	store      *store.Store // set by Open

	// Listen sets these: the addresses of the controller's services and of the enrolment service, and that service
	// itself. Without an issuing CA, there is no enrolment service.
	address, enrolAddress string
	enrolment             *rpc.Server

	// rotationLock serialises rotations of the gossip keys, and keyringLock the copies of those keys from the store.
	// rootsLock serialises changes of roots and issuing CAs.
	rotationLock, keyringLock, rootsLock sync.Mutex

	mu      sync.Mutex
	callers map[string]bool // certificates that RecordCaller has recorded
}

// New reads the issuing CA. Call Open, Listen and Run next, in this order.
func New(cfg Config, creds *rpc.Credentials, key mark.Key, now func() time.Time, c Controller, log *slog.Logger) (*Authority, error) {
	a := &Authority{
		cfg: cfg, log: log, now: now, creds: creds, fleet: creds.Identity().Fleet, key: key, controller: c,
		timeouts: rotationTimeouts{agree: 5 * time.Second, renew: 15 * time.Second}, callers: make(map[string]bool),
	}
	a.pusher = newPusher(a)
	ca, err := loadIssuingCA(cfg, a.fleet)
	if err != nil {
		return nil, err
	}
	return a, a.setIssuingCA(ca)
}

// Open adopts the newer keys, roots and revocations from the store. It returns an error if this controller was
// removed from the fleet. The controller must not serve or make calls before Open returns.
func (a *Authority) Open(ctx context.Context, st *store.Store) error {
	a.store = st
	err := a.syncTrust(ctx)
	// A removed controller may know none of the roots in the store. systemd would restart it forever after that
	// error, so report the removal first.
	if err := cmp.Or(a.checkRemoved(ctx), err); err != nil {
		return err
	}
	return a.useOwnIssuingCA(ctx)
}

// Register adds the service from which agents fetch the present trust.
func (a *Authority) Register(r grpc.ServiceRegistrar) {
	trustv1.RegisterTrustServiceServer(r, trustService{Authority: a})
}

// Listen opens the port of the enrolment service. address is where the controller's other services listen. Agents
// are told both addresses.
func (a *Authority) Listen(ctx context.Context, address string) (err error) {
	a.address = address
	if a.issuing.currentCA() == nil {
		return nil
	}
	if a.enrolment, err = a.listenEnrol(ctx); err != nil {
		return err
	}
	a.enrolAddress = a.enrolment.Addr().String()
	return nil
}

// Run serves enrolments, renews this controller's own certificate, and keeps store, agents and
// this controller in agreement until ctx ends. It returns an error if this controller is
// removed from the fleet.
func (a *Authority) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.watchTrust(ctx) })
	g.Go(func() error { return a.pusher.run(ctx) })
	if a.enrolment != nil {
		g.Go(func() error { return a.enrolment.Run(ctx) })
		renewal := &rpc.Renewal{Credentials: a.creds, Renew: a.renewOwnCertificate, Log: a.log}
		g.Go(func() error { return renewal.Run(ctx) })
	}
	return g.Wait()
}
