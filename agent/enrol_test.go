package agent

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/enrol"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// enroller is a fake of the controller's enrolment service, for callers without a certificate.
type enroller struct {
	trustv1.UnimplementedEnrolServiceServer
	p *fleetCA
	// issueAs is the identity in the issued certificate, regardless of the request.
	issueAs pki.Identity
	life    time.Duration
	roots   []byte
	list    []byte
	creds   *rpc.Credentials
	// issuing signs renewed certificates. If it is nil, the fleet's root does.
	issuing *pki.CA
}

func (e *enroller) Enrol(_ context.Context, req *trustv1.EnrolRequest) (*trustv1.EnrolResponse, error) {
	key, err := pki.CSRKey(req.GetCsr())
	if err != nil {
		return nil, err
	}
	cert, err := e.p.ca.Sign(key, e.issueAs, nil, e.life, time.Now())
	return &trustv1.EnrolResponse{Certificate: cert, Trust: e.trust(), Seeds: []string{"127.0.0.1:7946"}}, err
}

func (e *enroller) Renew(ctx context.Context, _ *trustv1.RenewRequest) (*trustv1.RenewResponse, error) {
	old, id, err := e.creds.VerifyCaller(ctx, time.Hour)
	if err != nil {
		return nil, err
	}
	ca := e.p.ca
	if e.issuing != nil {
		ca = e.issuing
	}
	cert, err := ca.Sign(old.PublicKey, id, nil, e.life, time.Now())
	return &trustv1.RenewResponse{Certificate: cert, Trust: e.trust()}, err
}

func (e *enroller) trust() *trustv1.Trust {
	return &trustv1.Trust{Roots: e.roots, Revocations: e.list, GossipKeys: [][]byte{bytes.Repeat([]byte{7}, 32)}}
}

// serveEnrolment serves e and returns its address. as replaces the server's credentials, which the root issues by default.
func (p *fleetCA) serveEnrolment(e *enroller, as ...func() *rpc.Credentials) string {
	p.t.Helper()
	e.p, e.life, e.creds = p, time.Hour, p.credentialsFor(pki.RoleController, "c1")
	for _, creds := range as {
		e.creds = creds()
	}
	e.issueAs.Fleet = "home"
	if e.roots == nil {
		e.roots = p.ca.Cert()
	}

	ctx, cancel := context.WithCancel(context.Background())
	srv, err := rpc.ListenEnrol(ctx, rpc.EnrolConfig{
		Address: "127.0.0.1:0", Credentials: e.creds, Log: slog.New(slog.DiscardHandler), Admit: func(string) error { return nil },
	}, func(r grpc.ServiceRegistrar) { trustv1.RegisterEnrolServiceServer(r, e) })
	if err != nil {
		p.t.Fatal(err)
	}

	over := make(chan struct{})
	go func() {
		defer close(over)
		_ = srv.Run(ctx)
	}()
	p.t.Cleanup(func() { cancel(); <-over })
	return srv.Addr().String()
}

func (p *fleetCA) token(role string) string {
	p.t.Helper()
	roots, err := pki.ParseRoots(p.ca.Cert(), "home")
	if err != nil {
		p.t.Fatal(err)
	}
	token, err := pki.NewToken(pki.Identity{Fleet: "home", Role: role, Name: "pve1"}, pki.RootHash(roots[0]))
	if err != nil {
		p.t.Fatal(err)
	}
	return token.Text()
}

// The agent rejects an answer that does not match the token, and then writes no file.
func TestEnrolRejectsWrongTokensAndCertificates(t *testing.T) {
	p := newFleet(t)
	stranger := newFleet(t)
	good := pki.Identity{Role: pki.RoleAgent, Name: "pve1"}
	for _, c := range []struct {
		name, token string
		e           *enroller
		kind        errdefs.Kind
	}{
		{
			name: "another's certificate", token: p.token(pki.RoleAgent),
			e: &enroller{issueAs: pki.Identity{Role: pki.RoleAgent, Name: "pve2"}}, kind: errdefs.ErrRefused,
		},
		{
			name: "roots without the token's", token: p.token(pki.RoleAgent),
			e: &enroller{issueAs: good, roots: stranger.ca.Cert()}, kind: errdefs.ErrRefused,
		},
		{name: "a token for a controller", token: p.token(pki.RoleController), e: &enroller{issueAs: good}, kind: errdefs.ErrInvalid},
		{name: "no token", token: "x", e: &enroller{issueAs: good}, kind: errdefs.ErrInvalid},
		{name: "a token of strangers", token: stranger.token(pki.RoleAgent), e: &enroller{issueAs: good}, kind: errdefs.ErrDenied},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			e := enrol.Request{Controller: p.serveEnrolment(c.e), Token: c.token, Config: filepath.Join(dir, "agent.yaml"), State: filepath.Join(dir, "state"), Out: new(bytes.Buffer)}
			if err := Enrol(t.Context(), e); !errors.Is(err, c.kind) {
				t.Errorf("Enrol: got %v, want %v", err, c.kind)
			}
			for _, name := range []string{"agent.yaml", "state/agent.crt", "state/ca.crt", "state/gossip.keys"} {
				if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
					t.Errorf("%s was written", name)
				}
			}
		})
	}
}

func TestEnrolKeepsExistingConfigAndKey(t *testing.T) {
	p := newFleet(t)
	at := p.serveEnrolment(&enroller{issueAs: pki.Identity{Role: pki.RoleAgent, Name: "pve1"}, list: p.revocationList(5, "abc")})
	_, dir, err := loadConfigText(t, goodConfig)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "agent.yaml")
	text := strings.Replace(goodConfig, "/etc/homelab/agent.key", "agent.key", 1)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	var keys []string
	for range 2 {
		if err := Enrol(t.Context(), enrol.Request{Controller: at, Token: p.token(pki.RoleAgent), Config: file, Out: new(bytes.Buffer)}); err != nil {
			t.Fatal(err)
		}
		key, err := os.ReadFile(filepath.Join(dir, "agent.key"))
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, string(key))
	}
	kept, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("ReadFile: %v", err)
	}
	if string(kept) != text {
		t.Errorf("configuration = %q, want %q", string(kept), text)
	}
	if keys[0] != keys[1] {
		t.Error("the key has changed, want it kept")
	}

	// The agent has the revocation list before its first start.
	creds, err := rpc.LoadTLS(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "agent.pem"), filepath.Join(dir, "agent.key"))
	if err != nil {
		t.Fatal(err)
	}
	err = creds.LoadRevocations(filepath.Join(dir, "state", "revocations.pem"))
	if err != nil {
		t.Fatalf("LoadRevocations: %v", err)
	}
	if got := creds.Revocations().Number(); got != 5 {
		t.Errorf("revocations number = %v, want 5", got)
	}

	other := strings.Replace(text, "name: pve1", "name: pve2", 1)
	if err := os.WriteFile(file, []byte(other), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Enrol(t.Context(), enrol.Request{Controller: at, Token: p.token(pki.RoleAgent), Config: file, Out: new(bytes.Buffer)}); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("a token for another host: %v", err)
	}
}

// The package installs a configuration file that has only comments.
func TestEnrolFillsInPackagedConfig(t *testing.T) {
	p := newFleet(t)
	at := p.serveEnrolment(&enroller{issueAs: pki.Identity{Role: pki.RoleAgent, Name: "pve1"}, list: p.revocationList(5, "abc")})
	packaged, err := os.ReadFile("../deploy/packages/agent.yaml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "agent.yaml")
	state := filepath.Join(dir, "state")
	if err := os.WriteFile(file, packaged, 0o600); err != nil {
		t.Fatal(err)
	}

	var texts []string
	for range 2 {
		e := enrol.Request{Controller: at, Token: p.token(pki.RoleAgent), Config: file, State: state, Advertise: "127.9.1.1", Out: new(bytes.Buffer)}
		if err := Enrol(t.Context(), e); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(text))
	}
	if texts[0] != texts[1] {
		t.Errorf("configuration = %v, want %v", texts[0], texts[1])
	}
	if want := string(packaged); !strings.HasPrefix(texts[0], want) {
		t.Errorf("configuration = %q, want the prefix %q", texts[0], want)
	}

	cfg, err := LoadConfig(file)
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Name != "pve1" {
		t.Errorf("name = %q, want pve1", cfg.Name)
	}
	if cfg.Advertise != "127.9.1.1" {
		t.Errorf("advertise = %q, want 127.9.1.1", cfg.Advertise)
	}
	if cfg.State != state {
		t.Errorf("state = %v, want %v", cfg.State, state)
	}
	if want := filepath.Join(state, "agent.crt"); cfg.Cert != want {
		t.Errorf("cert = %v, want %v", cfg.Cert, want)
	}
	if _, err := rpc.LoadTLS(cfg.CA, cfg.Cert, cfg.Key); err != nil {
		t.Error(err)
	}
}

func TestCertificateThatExpiredWhileHostWasOffIsRenewedFirst(t *testing.T) {
	p := newFleet(t)
	// The certificate expired twenty minutes ago.
	pair, err := p.ca.Issue(pki.Identity{Fleet: "home", Role: pki.RoleAgent, Name: "pve1"}, 10*time.Minute, time.Now().Add(-30*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	ca := filepath.Join(p.dir, "ca.crt")
	cert := filepath.Join(p.dir, "old.crt")
	key := filepath.Join(p.dir, "old.key")
	if err := pair.Write(cert, key); err != nil {
		t.Fatal(err)
	}
	creds, err := rpc.LoadTLS(ca, cert, key)
	if err != nil {
		t.Fatal(err)
	}

	tr, cfg := p.newTrust(creds)
	at := p.serveEnrolment(&enroller{list: p.revocationList(3, "abc")})
	tr.refreshAtStartup(t.Context()) // the agent knows no controller yet
	const gone = "127.0.0.1:1"
	if err := tr.storeControllers(knownController{Name: "c0", Address: gone}, knownController{Name: "c9", Address: gone, Enrol: gone}, knownController{Name: "c1", Address: gone, Enrol: at}); err != nil {
		t.Fatal(err)
	}

	before := pki.Serial(creds.Leaf())
	tr.refreshAtStartup(t.Context())
	if !creds.NotAfter().After(time.Now()) {
		t.Errorf("the certificate ends at %v, want a time in the future", creds.NotAfter())
	}
	if got := pki.Serial(creds.Leaf()); got == before {
		t.Errorf("serial = %v, want other than %v", got, before)
	}
	if got := creds.Revocations().Number(); got != 3 {
		t.Errorf("revocations number = %v, want 3", got)
	}
	keys, err := gossip.ReadKeys(cfg.GossipKeys)
	if err != nil {
		t.Fatalf("ReadKeys: %v", err)
	}
	if keys[0][0] != 7 {
		t.Errorf("first byte of the gossip key = %v, want 7", keys[0][0])
	}

	// Without a known controller, the call fails at once.
	lonely, _ := p.newTrust(p.credentialsFor(pki.RoleAgent, "pve2"))
	if err := lonely.renew(t.Context()); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("renew: got %v, want ErrUnavailable", err)
	}
}
