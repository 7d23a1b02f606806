package agent

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// rotatedFleet is a fleet whose root was replaced while a host was off.
type rotatedFleet struct {
	p          *fleetCA
	next       *pki.CA
	old, fresh *pki.CA // the issuing CA below either root
	bundle     []byte
}

func (p *fleetCA) rotate() rotatedFleet {
	p.t.Helper()
	now := time.Now()
	next, err := pki.NextCA(p.ca.Certificate(), 24*time.Hour, now)
	if err != nil {
		p.t.Fatal(err)
	}
	old, err := p.ca.NewIssuingCA("c1", time.Hour, now)
	if err != nil {
		p.t.Fatal(err)
	}
	cert, err := next.CrossSign(old.Certificate(), time.Hour, now)
	if err != nil {
		p.t.Fatal(err)
	}
	both, err := old.WithCertificate(cert)
	if err != nil {
		p.t.Fatal(err)
	}
	roots := []*x509.Certificate{next.Certificate()}
	return rotatedFleet{p, next, both.ChainingTo([]*x509.Certificate{p.ca.Certificate()}), both.ChainingTo(roots), pki.EncodeBundle(2, roots)}
}

// credentialsFor returns credentials with a certificate from ca, which trust bundle.
func (r rotatedFleet) credentialsFor(ca *pki.CA, role, name string, bundle []byte) *rpc.Credentials {
	r.p.t.Helper()
	pair, err := ca.Issue(pki.Identity{Fleet: "home", Role: role, Name: name}, time.Hour, time.Now())
	file := filepath.Join(r.p.t.TempDir(), name)
	if err == nil {
		err = pair.Write(file+".crt", file+".key")
	}
	if err == nil {
		err = os.WriteFile(file+".ca", bundle, 0o600)
	}
	if err != nil {
		r.p.t.Fatal(err)
	}
	creds, err := rpc.LoadTLS(file+".ca", file+".crt", file+".key")
	if err != nil {
		r.p.t.Fatal(err)
	}
	return creds
}

func TestRenewalDeliversRootThatChangedWhileHostWasOff(t *testing.T) {
	p := newFleet(t)
	r := p.rotate()
	list, err := r.fresh.SignRevocations(7, map[string]time.Time{"abc": time.Now()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}

	// The controller's main port uses only the new root. Its enrolment port can authenticate itself to an agent that knows only
	// the old root.
	e := &enroller{roots: r.bundle, list: list.PEM(), issuing: r.fresh}
	at := p.serveEnrolment(e, func() *rpc.Credentials {
		creds := r.credentialsFor(r.fresh, pki.RoleController, "c1", r.bundle)
		creds.SetIntermediates(append(r.old.Certificates(), r.fresh.Certificates()...))
		return creds
	})
	main := p.serve(r.credentialsFor(r.fresh, pki.RoleController, "c1", r.bundle), &trustv1.Trust{Roots: r.bundle, Revocations: list.PEM()})

	creds := r.credentialsFor(r.old, pki.RoleAgent, "pve1", p.ca.Cert())
	tr, cfg := p.newTrust(creds)
	if err := tr.storeControllers(knownController{Name: "c1", Address: main, Enrol: at}); err != nil {
		t.Fatal(err)
	}

	tr.refreshAtStartup(t.Context())
	roots, err := creds.Roots()
	if err != nil {
		t.Fatalf("Roots: %v", err)
	}
	if want := string(r.bundle); string(roots) != want {
		t.Fatalf("roots = %q, want %q", string(roots), want)
	}
	if !creds.ChainsToAllRoots() {
		t.Fatal("chains to all roots = false, want true")
	}
	if got := creds.Revocations().Number(); got != 7 {
		t.Errorf("revocations number = %v, want 7", got)
	}
	if !tr.hasTrust() {
		t.Error("has trust = false, want true")
	}
	keys, err := gossip.ReadKeys(cfg.GossipKeys)
	if err != nil {
		t.Fatalf("ReadKeys: %v", err)
	}
	if keys[0][0] != 7 {
		t.Errorf("first byte of the gossip key = %v, want 7", keys[0][0])
	}

	// From now on the main port is enough.
	before := pki.Serial(creds.Leaf())
	err = tr.refresh(t.Context())
	if err != nil {
		t.Fatalf("asked again: %v", err)
	}
	if got := pki.Serial(creds.Leaf()); got != before {
		t.Errorf("asked again: pki serial = %v, want %v", got, before)
	}
}

func TestAgentRenewsAtOnceAfterRootChange(t *testing.T) {
	p := newFleet(t)
	r := p.rotate()
	creds := r.credentialsFor(r.old, pki.RoleAgent, "pve1", p.ca.Cert())
	tr, _ := p.newTrust(creds)

	both := pki.EncodeBundle(1, []*x509.Certificate{p.ca.Certificate(), r.next.Certificate()})
	if err := tr.apply(&trustv1.Trust{Roots: both}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-tr.rootsChanged:
	default:
		t.Error("nobody is told")
	}
	if creds.ChainsToAllRoots() {
		t.Error("it has nothing to renew")
	}

	// The agent refuses to trust only the new root until it has a certificate from that root. No peer would accept the agent.
	if err := tr.apply(&trustv1.Trust{Roots: r.bundle}); errdefs.KindOf(err) != errdefs.ErrRefused {
		t.Errorf("apply: got %v of kind %q, want kind %q", err, errdefs.KindOf(err), errdefs.ErrRefused)
	}
}
