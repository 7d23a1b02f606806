package authority

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// useTwoLevelPKI gives each agent and the controller its own root bundle and a certificate from the issuing CA. The CA is
// stored in files, as in a fleet that init has created.
func (f *fleet) useTwoLevelPKI(clk *clock) {
	f.now = clk.now
	issuing := f.replaceIssuingCA(3 * 365 * 24 * time.Hour)
	own := func(role, name string) {
		f.Issue(issuing, role, name, clk.now(), time.Hour)
		f.Write(name+".roots", f.CA.Cert())
	}
	own(pki.RoleController, "controller-1")
	for name := range f.agents {
		f.stopAgent(name)
		own(pki.RoleAgent, name)
		f.startAgent(name)
	}
	for _, name := range []string{"admin-1", "viewer-1"} {
		f.Write(name+".roots", f.CA.Cert())
	}
}

// admin carries a rotation out, as hlctl does.
type admin struct {
	f    *fleet
	next *pki.CA
	key  []byte // for the proofs
}

func (f *fleet) newRotatingAdmin(clk *clock) admin {
	old := f.CA.Certificate()
	return admin{f, must(pki.NextCA(old, 10*365*24*time.Hour, clk.now())), f.Key().Derive(proofPurpose)}
}

func (a admin) hash() string { return pki.RootHash(a.next.Certificate()) }

func (a admin) offerRoot(c controllerv1.ControllerServiceClient) (*controllerv1.OfferRootResponse, error) {
	root := a.next.Certificate()
	return c.OfferRoot(a.f.T.Context(), &controllerv1.OfferRootRequest{
		Root: a.next.Cert(), Voucher: must(a.f.CA.Endorse(root)), Proof: pki.OfferProof(a.key, root),
	})
}

// certifyIssuingCA returns the new root's certificate for an issuing CA that was offered.
func (a admin) certifyIssuingCA(issuing *controllerv1.IssuingCertificate, clk *clock) []byte {
	cert := must(a.next.CrossSign(must(parseCertificate(issuing.GetCertificate())), 365*24*time.Hour, clk.now()))
	return pki.EncodeCertificates([]*x509.Certificate{cert})
}

func (a admin) addRoot(c controllerv1.ControllerServiceClient, offered *controllerv1.OfferRootResponse, clk *clock) (*controllerv1.AddRootResponse, error) {
	req := &controllerv1.AddRootRequest{Sha256: a.hash()}
	for _, i := range offered.GetIssuing() {
		req.Issuing = append(req.Issuing, &controllerv1.IssuingCertificate{Controller: i.GetController(), Certificate: a.certifyIssuingCA(i, clk)})
	}
	return c.AddRoot(a.f.T.Context(), req)
}

func trustStatesBySubject(all []*controllerv1.TrustHolder) map[string]string {
	m := make(map[string]string)
	for _, h := range all {
		m[h.GetHolder()] = strings.ToLower(strings.TrimPrefix(h.GetState().String(), "TRUST_STATE_"))
	}
	return m
}

// issueUserCertificate gives a user a certificate from a root, and the root bundle.
func (f *fleet) issueUserCertificate(ca *pki.CA, role, name string, roots []byte, now time.Time) {
	f.Issue(ca, role, name, now, time.Hour)
	f.Write(name+".roots", roots)
}

func TestRootRotationLocksNobodyOut(t *testing.T) {
	f := newFleet(t, "pve1", "pve2", "pve3")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	c := f.startController()
	c.revokeNow(t, unknownSerial)
	f.waitForRevocationList(1, "pve1", "pve2", "pve3")

	f.stopAgent("pve3")
	lost := f.Creds("pve3")
	if _, err := c.viewer.Version(t.Context(), &controllerv1.VersionRequest{}); err != nil {
		t.Fatal(err)
	}
	for !strings.Contains(must(c.client.Trust(t.Context(), &controllerv1.TrustRequest{})).String(), `"viewer-1"`) {
	}

	a := f.newRotatingAdmin(clk)
	offered, err := a.offerRoot(c.client)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(offered.GetProof(), pki.IssuingProof(a.key, a.next.Certificate(), map[string][]byte{"controller-1": offered.GetIssuing()[0].GetCertificate()})) {
		t.Error("the controllers' CAs are not vouched for")
	}
	if n := len(must(c.trustedRoots())); n != 1 {
		t.Errorf("%d roots before one was added", n)
	}

	for range 2 { // a retry after a lost response
		added, err := a.addRoot(c.client, offered, clk)
		if err != nil {
			t.Fatal(err)
		}
		got := trustStatesBySubject(added.GetHolders())
		want := map[string]string{"controller@controller-1": "renewed", "agent@pve1": "renewed", "agent@pve2": "renewed", "agent@pve3": "off", "admin@admin-1": "person", "viewer@viewer-1": "person"}
		for who, state := range want {
			if got[who] != state {
				t.Errorf("%s is %q, want %q: %v", who, got[who], state, got)
			}
		}
	}

	// The old admin certificate is valid as long as the old root, which is not dropped while that would lock somebody out.
	dropped, err := c.client.DropRoots(t.Context(), &controllerv1.DropRootsRequest{Sha256: a.hash()})
	if err != nil {
		t.Fatalf("DropRoots: %v", err)
	}
	if dropped.GetDropped() {
		t.Fatal("dropped.Dropped = true, want false")
	}

	f.issueUserCertificate(a.next, pki.RoleAdmin, "admin-1", a.next.Cert(), clk.now())
	me := c.dial("admin-1", f)
	dropped, err = me.DropRoots(t.Context(), &controllerv1.DropRootsRequest{Sha256: a.hash()})
	if err != nil {
		t.Fatalf("with a viewer left: me.DropRoots: %v", err)
	}
	if dropped.GetDropped() {
		t.Fatal("with a viewer left: dropped.Dropped = true, want false")
	}
	if got := trustStatesBySubject(dropped.GetHolders())["admin@admin-1"]; got != "renewed" {
		t.Fatalf("with a viewer left: states(dropped.Holders)[admin@admin-1] = %q, want renewed", got)
	}

	dropped, err = me.DropRoots(t.Context(), &controllerv1.DropRootsRequest{Sha256: a.hash(), Force: true})
	if err != nil {
		t.Fatalf("me.DropRoots: %v\n%v", err, trustStatesBySubject(dropped.GetHolders()))
	}
	if !dropped.GetDropped() {
		t.Fatalf("dropped.Dropped = false, want true\n%v", trustStatesBySubject(dropped.GetHolders()))
	}
	if err := errors.Join(f.observeAgent(c, "pve1"), f.observeAgent(c, "pve2")); err != nil {
		t.Error(err)
	}
	if _, err := c.dial("viewer-1", f).Version(t.Context(), &controllerv1.VersionRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("a viewer below the old root: %v", err)
	}

	// The agent returns after the rotation, and after its certificate has expired.
	clk.add(40 * 24 * time.Hour)
	if err := c.renewOwnCertificate(t.Context()); err != nil {
		t.Fatal(err)
	}
	lost.Now = clk.now
	if err := fleettest.Renew(t.Context(), c.enrolAddress, lost); err != nil {
		t.Fatal(err)
	}
	if !lost.ChainsToAllRoots() {
		t.Error("the certificate does not chain to the new root")
	}
	if got := must(pki.ParseRoots(must(lost.Roots()), fleetName)); len(got) != 1 {
		t.Errorf("roots = %v, want one", got)
	}
	changed, err := lost.SetRevocations(c.creds.Revocations().PEM())
	if err != nil {
		t.Fatalf("the list of revoked certificates: lost.SetRevocations: %v", err)
	}
	if !changed {
		t.Error("the list of revoked certificates: changed = false, want true")
	}

	conn := must(rpc.Dial(rpc.Target{Address: c.address, Role: pki.RoleController, Credentials: lost}))
	defer conn.Close()
	if _, err := trustv1.NewTrustServiceClient(conn).Present(t.Context(), &trustv1.PresentRequest{}); err != nil {
		t.Errorf("with what it was given: %v", err)
	}
}

func (f *fleet) observeAgent(c *testAuthority, host string) error {
	client, err := c.controller.Client(host, f.agents[host].Address())
	if err != nil {
		return err
	}
	_, err = client.Observe(f.T.Context(), &agentv1.ObserveRequest{}, grpc.WaitForReady(true))
	return err
}

func TestRotationResumesWhereverTheControllerWasKilled(t *testing.T) {
	f := newFleet(t, "pve1", "pve2")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	a := f.newRotatingAdmin(clk)
	c := f.startController()
	again := func() { c.kill(); c = f.startController() }
	offered := must(a.offerRoot(c.client))
	again()

	// Only the certificate of the issuing CA was stored.
	if err := c.store.Trust.PutNewIssuingCert(t.Context(), "controller-1", a.certifyIssuingCA(offered.GetIssuing()[0], clk)); err != nil {
		t.Fatal(err)
	}
	again()
	if n := len(c.issuing.fullCA().Certificates()); n != 2 {
		t.Errorf("the issuing CA has %d certificates", n)
	}

	// It has another certificate by the next time.
	if _, err := a.addRoot(c.client, must(a.offerRoot(c.client)), clk); err != nil {
		t.Fatal(err)
	}
	f.issueUserCertificate(a.next, pki.RoleAdmin, "admin-1", must(c.creds.Roots()), clk.now())
	again()
	if !c.creds.ChainsToAllRoots() {
		t.Error("the controller's certificate does not chain to both roots")
	}
	if got := must(c.trustedRoots()); len(got) != 2 {
		t.Errorf("roots = %v, want 2 of them", got)
	}

	for range 2 {
		resp, err := c.client.DropRoots(t.Context(), &controllerv1.DropRootsRequest{Sha256: a.hash(), Force: true})
		if err != nil {
			t.Fatalf("DropRoots: %v", err)
		}
		if !resp.GetDropped() {
			t.Fatal("resp.Dropped = false, want true")
		}
		f.issueUserCertificate(a.next, pki.RoleAdmin, "admin-1", a.next.Cert(), clk.now())
		again()
	}
	if err := errors.Join(f.observeAgent(c, "pve1"), f.observeAgent(c, "pve2")); err != nil {
		t.Error(err)
	}

	// Like a lost store, an older or a foreign store does not bring the old root back.
	c.kill()
	if err := os.RemoveAll(filepath.Join(f.Dir, "state", "store")); err != nil {
		t.Fatal(err)
	}
	c = f.startController()
	if roots := must(c.trustedRoots()); len(roots) != 1 || !roots[0].Equal(a.next.Certificate()) {
		t.Errorf("got %d roots, want only the new one", len(roots))
	}

	if _, err := c.putRoots(t.Context(), pki.EncodeBundle(1, []*x509.Certificate{f.CA.Certificate(), a.next.Certificate()}), must2(c.store.Trust.Roots(t.Context()))); err != nil {
		t.Fatal(err)
	}
	if err := c.syncTrust(t.Context()); err != nil {
		t.Fatalf("an older bundle in the store: syncTrust: %v", err)
	}
	if got := must(c.trustedRoots()); len(got) != 1 {
		t.Errorf("an older bundle in the store: roots = %v, want one", got)
	}
}

func TestRecoveredControllerIgnoresWhatARotationLeftForItsPredecessor(t *testing.T) {
	f := newFleet(t)
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	c := f.startController()
	a := f.newRotatingAdmin(clk)
	offered := must(a.offerRoot(c.client)).GetIssuing()[0]
	offered.Certificate = must(f.CA.NewIssuingCA("controller-1", time.Hour, clk.now())).Cert()
	if err := errors.Join(c.store.Trust.PutNewIssuingCert(t.Context(), "controller-1", a.certifyIssuingCA(offered, clk)), c.syncTrust(t.Context())); err != nil {
		t.Fatal(err)
	}
}

// With two controllers, one had sent the new root to an agent. The other did not know that root yet, and renewed the
// certificate of the agent under the old root only.
func TestRenewWaitsUntilTheControllerKnowsANewRoot(t *testing.T) {
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	c := f.startController()
	f.stopAgent("pve1")

	a := f.newRotatingAdmin(clk)
	given := a.certifyIssuingCA(must(a.offerRoot(c.client)).GetIssuing()[0], clk)
	if err := errors.Join(c.store.Trust.PutNewIssuingCert(t.Context(), "controller-1", given), c.syncTrust(t.Context())); err != nil {
		t.Fatal(err)
	}

	both := []*x509.Certificate{f.CA.Certificate(), a.next.Certificate()}
	host := f.Creds("pve1")
	func() {
		c.rootsLock.Lock() // keeps the controller from adopting the new root
		defer c.rootsLock.Unlock()
		if ok, err := c.putRoots(t.Context(), pki.EncodeBundle(1, both), must2(c.store.Trust.Roots(t.Context()))); !ok || err != nil {
			t.Fatalf("putRoots = %t, %v; want true", ok, err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if err := fleettest.Renew(ctx, c.enrolAddress, host); err == nil {
			t.Error("it is renewed by who does not know what is in the store")
		}
		for _, i := range must(c.store.Certificates.All(t.Context())) {
			if strings.HasPrefix(i.How, "renewal") {
				t.Errorf("%s: %s, below %d roots", i.Name, i.How, len(i.Roots))
			}
		}
	}()

	if err := fleettest.Renew(t.Context(), c.enrolAddress, host); err != nil {
		t.Fatal(err)
	}
	if !host.ChainsToAllRoots() {
		t.Error("the agent's certificate does not chain to both roots")
	}
	if got := must(pki.ParseRoots(must(host.Roots()), fleetName)); len(got) != 2 {
		t.Errorf("roots = %v, want 2 of them", got)
	}
}

func TestCertificateIssuedDuringRotationIsRecordedUnderBothRoots(t *testing.T) {
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	c := f.startController()
	a := f.newRotatingAdmin(clk)
	given := must(a.next.CrossSign(c.issuing.fullCA().Certificate(), 365*24*time.Hour, clk.now()))
	both := []*x509.Certificate{f.CA.Certificate(), a.next.Certificate()}
	undo := c.issuing.signWith(must(c.issuing.fullCA().WithCertificate(given)).ChainingTo(both), both)

	id := pki.Identity{Role: pki.RoleAgent, Name: "pve1"}
	_, i, err := c.issueCertificate(c.creds.PublicKey(), id, nil, "test")
	if err != nil {
		t.Fatalf("sign: %v", err)
	}
	if want := a.hash(); !slices.Contains(i.Roots, want) {
		t.Errorf("Roots = %v, want %v among them", i.Roots, want)
	}
	if len(i.Roots) != 2 {
		t.Errorf("Roots = %v, want 2 of them", i.Roots)
	}

	undo()
	_, i, err = c.issueCertificate(c.creds.PublicKey(), id, nil, "test")
	if err != nil {
		t.Fatalf("when it came to nothing: sign: %v", err)
	}
	if want := []string{pki.RootHash(both[0])}; !slices.Equal(i.Roots, want) {
		t.Errorf("when it came to nothing: Roots = %v, want %v", i.Roots, want)
	}
}

// No peer talks to a controller whose revocation list cannot be verified. That would include an admin whose rotation was
// interrupted before step 4, who could then never finish it.
func TestRevocationDuringARotationIsValidUnderBothRoots(t *testing.T) {
	f := newFleet(t, "pve1", "pve2")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	c := f.startController()
	a := f.newRotatingAdmin(clk)
	c.revokeNow(t, unknownSerial)
	known := func(when string) {
		t.Helper()
		for who, creds := range map[string]*rpc.Credentials{"the old root": f.Creds("admin-1"), "the new one": f.Creds("viewer-1")} {
			if _, err := creds.SetRevocations(c.creds.Revocations().PEM()); err != nil {
				t.Errorf("%s: who knows %s only: %v", when, who, err)
			}
		}
	}
	if _, err := a.addRoot(c.client, must(a.offerRoot(c.client)), clk); err != nil {
		t.Fatal(err)
	}
	f.issueUserCertificate(a.next, pki.RoleViewer, "viewer-1", a.next.Cert(), clk.now())
	known("what was revoked before")
	c.revokeNow(t, f.Serial("pve2"))
	known("what was revoked meanwhile")
}

// A revoked controller still has its issuing CA, and a change of roots makes every controller renew its certificate.
func TestRevokedControllerStaysRevokedInARotation(t *testing.T) {
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	f.Write("controller-1.roots", f.CA.Cert())
	before := make(map[string][]byte)
	for _, name := range []string{"controller-1.pem", "controller-1.roots"} {
		before[name] = must(os.ReadFile(filepath.Join(f.Dir, name)))
	}
	revoked := f.Serial("controller-1")

	c := f.startController()
	a := f.newRotatingAdmin(clk)
	if _, err := a.addRoot(c.client, must(a.offerRoot(c.client)), clk); err != nil {
		t.Fatal(err)
	}

	other := must(f.CA.NewIssuingCA("controller-2", time.Hour, clk.now()))
	list := must(other.SignRevocations(1, map[string]time.Time{revoked: clk.now()}, clk.now()))
	if ok, err := c.store.Trust.PutRevocations(t.Context(), list.PEM(), 0); !ok || err != nil {
		t.Fatalf("PutRevocations = %t, %v; want true", ok, err)
	}
	c.kill()

	// Like a controller that was off during the rotation.
	for name, data := range before {
		f.Write(name, data)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	listens := make(chan *Authority, 1)
	go func() { ended <- f.serve(ctx, listens) }()
	select {
	case err := <-ended:
		expect.Error(t, err, errdefs.ErrInvalid, "was revoked")
	case again := <-listens:
		t.Errorf("it serves, with certificate %s in the place of %s", pki.Serial(again.creds.Leaf()), revoked)
		cancel()
		t.Log(<-ended)
	}
	if f.Serial("controller-1") != revoked {
		t.Error("it has renewed its certificate")
	}
}

func TestOldRootKeyIsUselessAfterARotation(t *testing.T) {
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	c := f.startController()

	// Before the rotation, the thief can impersonate anybody, but cannot start a rotation.
	thief := admin{f, must(pki.NextCA(f.CA.Certificate(), time.Hour, clk.now().Add(time.Minute))), []byte("guessed")}
	_, err := thief.offerRoot(c.client)
	expect.Error(t, err, errdefs.ErrDenied, "fleet's key")

	known := f.Serial("pve1")
	a := f.newRotatingAdmin(clk)
	if _, err := a.addRoot(c.client, must(a.offerRoot(c.client)), clk); err != nil {
		t.Fatal(err)
	}

	was := &controllerv1.DropRootsRequest{Sha256: pki.RootHash(f.CA.Certificate()), Force: true}
	if _, err := c.client.DropRoots(t.Context(), was); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("the new root is dropped: %v", err)
	}
	f.issueUserCertificate(a.next, pki.RoleAdmin, "admin-1", a.next.Cert(), clk.now())
	resp, err := c.dial("admin-1", f).DropRoots(t.Context(), &controllerv1.DropRootsRequest{Sha256: a.hash(), Force: true})
	if err != nil {
		t.Fatalf("DropRoots: %v", err)
	}
	if !resp.GetDropped() {
		t.Fatal("resp.Dropped = false, want true")
	}

	forge := func(ca *pki.CA, role, name string) *rpc.Credentials {
		pair := must(ca.Issue(pki.Identity{Role: role, Name: name}, time.Hour, clk.now()))
		file := filepath.Join(t.TempDir(), "forged")
		if err := errors.Join(pair.Write(file+".pem", file+".key"), os.WriteFile(file+".roots", append(f.CA.Cert(), a.next.Cert()...), 0o600)); err != nil {
			t.Fatal(err)
		}
		return must(rpc.LoadTLS(file+".roots", file+".pem", file+".key"))
	}

	// An issuing CA that looks like the controller's in all but its key.
	posing := must(f.CA.NewIssuingCA("controller-1", time.Hour, clk.now()))
	for name, creds := range map[string]*rpc.Credentials{
		"an agent of the root":           forge(f.CA, pki.RoleAgent, "pve1"),
		"an agent of a forged CA":        forge(posing, pki.RoleAgent, "pve1"),
		"a controller of a forged CA":    forge(posing, pki.RoleController, "controller-1"),
		"a controller with another name": forge(f.CA, pki.RoleController, "controller-9"),
	} {
		if _, err := renew(t, c.enrolAddress, creds); !errors.Is(err, errdefs.ErrDenied) {
			t.Errorf("%s is renewed: %v", name, err)
		}
	}

	admin := forge(f.CA, pki.RoleAdmin, "admin-1")
	conn := must(rpc.Dial(rpc.Target{Address: c.address, Role: pki.RoleController, Credentials: admin}))
	defer conn.Close()
	if _, err := controllerv1.NewControllerServiceClient(conn).Version(t.Context(), &controllerv1.VersionRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("an admin of the old root: %v", err)
	}

	// The agent accepts neither the old root nor a controller whose certificate chains to it.
	agent := f.agents["pve1"]
	if _, err := agent.Creds().SetRoots(append(f.CA.Cert(), a.next.Cert()...)); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("the old root, told again: %v", err)
	}
	controller := forge(f.CA, pki.RoleController, "controller-1")
	there := must(rpc.Dial(rpc.Target{Address: agent.Address(), Role: pki.RoleAgent, Credentials: controller}))
	defer there.Close()
	if _, err := agentv1.NewAgentServiceClient(there).Observe(t.Context(), &agentv1.ObserveRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("a controller of the old root: %v", err)
	}
	if known == f.Serial("pve1") {
		t.Error("pve1 has its old certificate")
	}
}

func TestRootWithLostKeyIsReplacedByFileOnControllerHost(t *testing.T) {
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	c := f.startController()
	a := f.newRotatingAdmin(clk)
	root := a.next.Certificate()
	req := &controllerv1.OfferRootRequest{Root: a.next.Cert(), Proof: pki.OfferProof(a.key, root)}
	_, err := c.client.OfferRoot(t.Context(), req)
	expect.Error(t, err, errdefs.ErrDenied, newRootFile)

	req.Voucher = must(a.next.Endorse(root))
	if _, err := c.client.OfferRoot(t.Context(), req); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("it vouches for itself: %v", err)
	}

	f.Write(filepath.Join("state", newRootFile), f.CA.Cert())
	if _, err := c.client.OfferRoot(t.Context(), req); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("another root lies there: %v", err)
	}

	f.Write(filepath.Join("state", newRootFile), a.next.Cert())
	if _, err := c.client.OfferRoot(t.Context(), req); err != nil {
		t.Error(err)
	}
}

func TestRotationWithoutAllControllersIsRefusedBeforeAnything(t *testing.T) {
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now()}
	f.useTwoLevelPKI(clk)
	f.tune = func(a *Authority) { a.timeouts.agree = 300 * time.Millisecond }
	c := f.startController()
	two := store.Certificate{Serial: "2c", Name: "controller-2", Role: pki.RoleController, NotBefore: clk.now(), NotAfter: clk.now().Add(time.Hour)}
	if err := c.store.Certificates.Put(t.Context(), two); err != nil {
		t.Fatal(err)
	}

	a := f.newRotatingAdmin(clk)
	_, err := a.offerRoot(c.client)
	expect.Error(t, err, errdefs.ErrUnavailable, "controller-2")
	expect.Absent(t, err.Error(), "controller-1")
	if n := len(must(c.trustedRoots())); n != 1 {
		t.Errorf("got %d roots, want 1", n)
	}

	c.revokeNow(t, "2c")
	if _, err := a.offerRoot(c.client); err != nil {
		t.Errorf("without the one that is gone for good: %v", err)
	}

	if _, err := c.client.AddRoot(t.Context(), &controllerv1.AddRootRequest{Sha256: "00"}); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a root that nobody offered: %v", err)
	}
	if _, err := c.client.AddRoot(t.Context(), &controllerv1.AddRootRequest{Sha256: a.hash()}); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("no certificate for controller-1: %v", err)
	}
	if _, err := c.client.DropRoots(t.Context(), &controllerv1.DropRootsRequest{Sha256: a.hash(), Force: true}); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("the only root that is trusted: %v", err)
	}
	if n := len(must(c.trustedRoots())); n != 1 {
		t.Errorf("got %d roots, want 1", n)
	}
}

func TestTrustStatesShowEachSubjectsProgress(t *testing.T) {
	now := time.Now()
	cert := func(role, name string, ends time.Duration, roots ...string) store.Certificate {
		return store.Certificate{Role: role, Name: name, NotAfter: now.Add(ends), Roots: roots}
	}
	got := trustStates([]store.Certificate{
		cert(pki.RoleAdmin, "gone", -time.Hour), cert(pki.RoleAdmin, "me", time.Hour, "new"), cert(pki.RoleAdmin, "me", time.Minute, "old"),
		cert(pki.RoleAgent, "pve1", time.Hour, "old"), cert(pki.RoleAgent, "pve2", time.Minute, "old"), cert(pki.RoleAgent, "pve2", time.Hour, "old", "new"),
		cert(pki.RoleAgent, "pve3", -time.Hour), cert(pki.RoleController, "c1", time.Hour), cert(pki.RoleViewer, "me", time.Hour, "old"),
	}, "new", map[string]bool{"pve1": true, "pve2": true}, now)

	var lines []string
	for _, h := range got {
		lines = append(lines, fmt.Sprintf("%s %s %s", h.GetHolder(), trustStatesBySubject(got)[h.GetHolder()], h.GetNotAfter().AsTime().Sub(now.UTC()).Round(time.Minute)))
	}
	want := []string{"admin@me renewed 1h0m0s", "agent@pve1 late 1h0m0s", "agent@pve2 renewed 1h0m0s", "agent@pve3 off -1h0m0s", "controller@c1 late 1h0m0s", "viewer@me person 1h0m0s"}
	if !slices.Equal(lines, want) {
		t.Errorf("states = %q, want %q", lines, want)
	}
}
