// Package portal serves the dashboard of internal/present/web to browsers on the network, if the controller's configuration
// enables that. An admin creates a link that works once. The browser that opens it gets a session with a role,
// until the session expires or is revoked. Its calls pass the same table of roles and the same audit log as those
// of hlctl.
package portal

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/web"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	// checkEvery is how soon open pages close after their session is revoked with its creator, or through another controller.
	checkEvery = 5 * time.Second
	// listenRetry is the delay between attempts to listen, for example on an address that is not configured yet.
	listenRetry = 10 * time.Second
)

// Config is the section web of the controller's configuration.
type Config struct {
	// Address is IP:PORT. Without it, there are no web pages.
	Address string `yaml:"address"`
	// Cert and Key are PEM files that browsers trust. They are read again when they change. Without
	// them, the pages use the controller's own certificate, and browsers warn.
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// URL is how browsers reach the pages, if not at https://ADDRESS: through a name, or a reverse
	// proxy.
	URL string `yaml:"url"`
}

// Check adds an error to f for each wrong setting.
func (c *Config) Check(f *config.File) {
	f.ResolvePaths(&c.Cert, &c.Key)
	if _, err := netip.ParseAddrPort(c.Address); err != nil && c.Address != "" {
		f.Errorf("web.address", "%q is not IP:PORT", c.Address)
	}
	if (c.Cert == "") != (c.Key == "") {
		f.Errorf("web.cert", "cert and key must be set together")
	}
	u, err := url.Parse(c.URL)
	isOrigin := err == nil && u.Scheme == "https" && u.Host != "" && strings.Trim(u.Path, "/") == ""
	if c.URL != "" && !isOrigin {
		f.Errorf("web.url", "%q is not https://NAME", c.URL)
	}
}

// Portal serves the pages, and answers the calls about sessions.
type Portal struct {
	cfg   Config
	creds *rpc.Credentials
	now   func() time.Time
	log   *slog.Logger
	table store.SessionTable
	calls *rpc.InProcessServer

	mu   sync.Mutex
	open map[string]*site // by the id of the session
}

// site serves the pages of one session.
type site struct {
	http.Handler
	end func()
}

// New returns a portal. Call SetSessionTable next.
func New(cfg Config, creds *rpc.Credentials, now func() time.Time, log *slog.Logger) *Portal {
	return &Portal{cfg: cfg, creds: creds, now: now, log: log, open: map[string]*site{}}
}

// SetSessionTable sets the table of sessions. It must precede all other calls.
func (p *Portal) SetSessionTable(table store.SessionTable) { p.table = table }

// Serve serves the pages until ctx ends. calls configures the in-process server that the pages call, and register
// adds the controller's service to it.
func (p *Portal) Serve(ctx context.Context, calls rpc.ServerConfig, register func(grpc.ServiceRegistrar)) error {
	if p.cfg.Address == "" {
		return nil
	}

	p.calls = rpc.NewInProcessServer(calls, register)
	defer p.calls.Close()

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return p.closeEndedSessions(ctx) })
	g.Go(func() error {
		for ctx.Err() == nil {
			if err := p.listen(ctx); err != nil && ctx.Err() == nil {
				// Hosts and guests do not depend on the pages.
				p.log.Error("web pages are not served", "address", p.cfg.Address, "error", err)
				sleep.For(ctx, listenRetry)
			}
		}
		return nil
	})
	return g.Wait()
}

func (p *Portal) listen(ctx context.Context) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", p.cfg.Address)
	if err != nil {
		return err
	}

	server := &http.Server{
		Handler: p, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10,
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: p.certificate},
		ErrorLog:  slog.NewLogLogger(p.log.Handler(), slog.LevelDebug), // browsers refuse certificates all the time
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()

	p.log.Info("serving web pages", "url", p.url())
	if err := server.ServeTLS(listener, "", ""); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// certificate returns the custom certificate, or the controller's own.
func (p *Portal) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if p.cfg.Cert == "" {
		return p.creds.Certificate(), nil
	}
	pair, err := pki.LoadKeyPair(p.cfg.Cert, p.cfg.Key)
	if err != nil {
		p.log.Error("certificate of the web pages not read", "error", err)
	}
	return &pair, err
}

func (p *Portal) url() string {
	if p.cfg.URL != "" {
		return strings.TrimSuffix(p.cfg.URL, "/")
	}
	host, port, _ := net.SplitHostPort(p.cfg.Address)
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		if name, err := os.Hostname(); err == nil {
			host = name
		}
	}
	return "https://" + net.JoinHostPort(host, port)
}

// siteOf returns the pages of a session. They call the controller as the session's name and role.
func (p *Portal) siteOf(s store.Session) (http.Handler, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if open := p.open[s.ID]; open != nil {
		return open, nil
	}

	id := pki.Identity{Fleet: p.creds.Identity().Fleet, Role: s.Role, Name: "web-" + s.Name}
	conn, err := p.calls.Client(id)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(context.Background())
	open := &site{end: func() {
		cancel()
		_ = conn.Close()
	}}
	open.Handler = web.New(ctx, web.Options{
		Client: controllerv1.NewControllerServiceClient(conn), Who: id.String(), Admin: id.Role == pki.RoleAdmin, Invited: true, Log: p.log, Now: p.now,
	})
	p.open[s.ID] = open
	return open, nil
}

// closeEndedSessions closes the pages of sessions that have expired, or were revoked through another controller, until ctx
// ends.
func (p *Portal) closeEndedSessions(ctx context.Context) error {
	defer func() {
		for _, id := range p.openSessionIDs() {
			p.closeSessionPages(id)
		}
	}()

	for sleep.Idle(ctx, checkEvery) {
		for _, id := range p.openSessionIDs() {
			s, err := p.table.Get(ctx, id)
			expired := err == nil && !p.now().Before(s.Expires)
			if expired || errors.Is(err, errdefs.ErrNotFound) {
				p.closeSessionPages(id)
			}
		}
	}
	return nil
}

func (p *Portal) openSessionIDs() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var ids []string
	for id := range p.open {
		ids = append(ids, id)
	}
	return ids
}

// closeSessionPages closes the open pages of a session. The runs that they started continue.
func (p *Portal) closeSessionPages(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if open := p.open[id]; open != nil {
		delete(p.open, id)
		open.end()
	}
}
