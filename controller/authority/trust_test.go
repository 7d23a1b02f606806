package authority

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// unknownSerial is the serial number of a certificate that nobody has seen.
const unknownSerial = "abcabcabcabcabcabcabcabcabc"

// waitAfterPush waits for a condition that becomes true some time after an agent has received the current trust, and the
// controller has processed the response.
func (a *Authority) waitAfterPush(holds func() bool) {
	for {
		a.pusher.mu.Lock()
		took := a.pusher.changed
		a.pusher.mu.Unlock()
		if holds() {
			return
		}
		<-took
	}
}

func (r *testAuthority) revokeNow(t *testing.T, serial string) *controllerv1.RevokeCertificateResponse {
	t.Helper()
	resp, err := r.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Serial: serial})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

func TestRevocationTakesEffectEverywhereWithinFiveSeconds(t *testing.T) {
	f := newFleet(t, "pve1", "pve2", "pve3")
	c := f.startController()
	if _, err := c.viewer.Version(t.Context(), &controllerv1.VersionRequest{}); err != nil {
		t.Fatal(err)
	}

	resp := c.revokeNow(t, f.Serial("viewer-1"))
	if resp.GetNumber() != 1 {
		t.Errorf("resp.Number = %v, want 1", resp.GetNumber())
	}
	if len(resp.GetSerials()) != 1 {
		t.Errorf("resp.Serials = %v, want one", resp.GetSerials())
	}

	// The controller itself, at once.
	_, err := c.viewer.Version(t.Context(), &controllerv1.VersionRequest{})
	for range 20 { // the first may still be on the connection that was cut
		if !errors.Is(err, errdefs.ErrUnavailable) {
			break
		}
		_, err = c.viewer.Version(t.Context(), &controllerv1.VersionRequest{})
	}
	if !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("the revoked viewer: %v", err)
	}

	f.waitForRevocationList(1, "pve1", "pve2", "pve3")
	resp = c.revokeNow(t, f.Serial("viewer-1"))
	if resp.GetNumber() != 1 {
		t.Errorf("again: resp.Number = %v, want 1", resp.GetNumber())
	}
	if len(resp.GetSerials()) != 0 {
		t.Errorf("again: resp.Serials = %v, want none", resp.GetSerials())
	}

	if _, err := c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Serial: "no number"}); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("revoking a malformed serial: got %v, want invalid", err)
	}
	// A mistyped serial number must not look like a successful revocation.
	if _, err := c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Serial: "abc"}); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("revoking an unknown serial: got %v, want not found", err)
	}

	// The controller no longer talks to a revoked agent.
	c.revokeNow(t, strings.ToUpper(f.Serial("pve3")[:10]))
	f.waitForRevocationList(2, "pve1", "pve2")
	client, err := c.controller.Client("pve3", f.agents["pve3"].Address())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Observe(t.Context(), &agentv1.ObserveRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("the revoked agent: %v", err)
	}
}

// No peer would accept a revocation list that names its own signer, nor any later list.
func TestControllerCannotRevokeItsOwnChain(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	for _, r := range []struct {
		name string
		req  *controllerv1.RevokeCertificateRequest
		next string
	}{
		{"the root", &controllerv1.RevokeCertificateRequest{Serial: pki.Serial(f.CA.Certificate())}, "hlctl trust rotate-ca"},
		{"its issuing CA", &controllerv1.RevokeCertificateRequest{Serial: pki.Serial(c.issuing.currentCA().Certificate())}, "hlctl hosts remove"},
		{"its own certificate", &controllerv1.RevokeCertificateRequest{Serial: f.Serial("controller-1")}, "hlctl hosts remove"},
		{"itself by name", &controllerv1.RevokeCertificateRequest{Holder: "controller@controller-1"}, "hlctl hosts remove"},
	} {
		_, err := c.client.RevokeCertificate(t.Context(), r.req)
		if !errors.Is(err, errdefs.ErrRefused) {
			t.Fatalf("%s: error = %v, want %v", r.name, err, errdefs.ErrRefused)
		}
		if got := err.Error(); !strings.Contains(got, r.next) {
			t.Errorf("%s: error = %q, want it to contain %q", r.name, got, r.next)
		}
	}

	if n := c.creds.Revocations().Number(); n != 0 {
		t.Errorf("revocation list number = %d, want 0", n)
	}
	c.revokeNow(t, unknownSerial)
	f.waitForRevocationList(1, "pve1")
}

// A revoked controller has the key of an issuing CA, and could issue itself a certificate that is not revoked.
func TestRevokedControllerStopsAndCannotRestart(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()

	// Revoke the controller as another controller would, through the shared store.
	other := must(f.CA.NewIssuingCA("controller-2", time.Hour, time.Now()))
	list := must(other.SignRevocations(1, map[string]time.Time{f.Serial("controller-1"): time.Now()}, time.Now()))
	if ok, err := c.store.Trust.PutRevocations(t.Context(), list.PEM(), 0); !ok || err != nil {
		t.Fatalf("PutRevocations = %t, %v; want true", ok, err)
	}

	ended := func(when string, err error) {
		if !errors.Is(err, errdefs.ErrInvalid) {
			t.Fatalf("%s: error = %v, want %v", when, err, errdefs.ErrInvalid)
		}
		if got, want := err.Error(), "hlctl hosts add --controller"; !strings.Contains(got, want) {
			t.Errorf("%s: error = %q, want it to contain %q", when, got, want)
		}
	}
	select {
	case err := <-c.done:
		c.done = nil
		ended("at work", err)
	case <-time.After(time.Minute):
		t.Fatal("it goes on")
	}
	ended("after a start", f.serve(t.Context(), make(chan *Authority, 1)))

	// The root was rotated without this controller, which therefore knows none of the roots in the store.
	st := must(f.openStore())
	next := must(pki.NextCA(f.CA.Certificate(), time.Hour, time.Now()))
	sealed := must(seal(f.Key(), rootsPurpose, pki.EncodeBundle(1, []*x509.Certificate{next.Certificate()})))
	if ok, err := st.Trust.PutRoots(t.Context(), sealed, 0); !ok || err != nil {
		t.Fatalf("PutRoots = %t, %v; want true", ok, err)
	}
	st.Close()
	ended("after a start below another root", f.serve(t.Context(), make(chan *Authority, 1)))
}

// A controller may be asked to sign before it has learned of its own revocation.
func TestRevokedControllerSignsNoList(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	c.kill()
	c.store = must(f.openStore())
	defer c.store.Close()

	now := time.Now()
	other := must(f.CA.NewIssuingCA("controller-2", time.Hour, now))
	gone := map[string]time.Time{f.Serial("controller-1"): now, pki.Serial(c.issuing.currentCA().Certificate()): now}
	list := must(other.SignRevocations(1, gone, now))
	if ok, err := c.store.Trust.PutRevocations(t.Context(), list.PEM(), 0); !ok || err != nil {
		t.Fatalf("PutRevocations = %t, %v; want true", ok, err)
	}

	_, err := c.revokeSerials(t.Context(), unknownSerial)
	expect.Error(t, err, errdefs.ErrInvalid, "was revoked")
	text, _, err := c.store.Trust.Revocations(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Creds("admin-1").VerifyRevocations(must(pki.ParseRevocations(text))); err != nil {
		t.Errorf("nobody can take the list any more: %v", err)
	}
}

// Whoever has the key of a removed controller's issuing CA makes certificates for anybody.
func TestIssuingCAOfRemovedControllerIsRevokedOnceUnused(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	other := must(f.CA.NewIssuingCA("controller-2", time.Hour, time.Now()))
	ca := pki.Serial(other.Certificate())
	told := store.IssuingCA{Controller: "controller-2", Certificates: other.Cert()}
	now := time.Now().UTC()

	issued := func(serial, role, name, by string, at time.Time) {
		t.Helper()
		err := c.store.Certificates.Put(t.Context(), store.Certificate{Serial: serial, Role: role, Name: name, Issuer: pki.IssuingName(by, fleetName), NotBefore: at, NotAfter: at.Add(time.Hour)})
		if err != nil {
			t.Fatal(err)
		}
	}

	if err := c.store.Trust.PutIssuingCA(t.Context(), told); err != nil {
		t.Fatal(err)
	}
	issued("2c", pki.RoleController, "controller-2", "controller-2", now)
	issued("1a", pki.RoleAgent, "pve1", "controller-2", now)
	trust, err := c.client.Trust(t.Context(), &controllerv1.TrustRequest{})
	if err != nil {
		t.Fatalf("Trust: %v", err)
	}
	if !slices.ContainsFunc(trust.GetAuthorities(), func(s *controllerv1.CertificateStatus) bool { return s.GetSerial() == ca }) {
		t.Errorf("authorities = %v, want %s among them", trust.GetAuthorities(), ca)
	}

	remove := func() ([]string, error) {
		resp, err := c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "controller@controller-2"})
		return resp.GetSerials(), err
	}
	got, err := remove()
	if err != nil {
		t.Fatalf("while pve1 needs it: remove: %v", err)
	}
	if want := []string{"2c"}; !slices.Equal(got, want) {
		t.Errorf("while pve1 needs it: revoked = %v, want %v", got, want)
	}
	_, err = remove()
	expect.Error(t, err, errdefs.ErrNotFound, "agent@pve1", "hlctl trust revoke "+ca)

	issued("1b", pki.RoleAgent, "pve1", "controller-1", now.Add(time.Minute))
	got, err = remove()
	if err != nil {
		t.Fatalf("when nobody needs it: remove: %v", err)
	}
	if want := []string{ca}; !slices.Equal(got, want) {
		t.Errorf("when nobody needs it: revoked = %v, want %v", got, want)
	}
	if _, err := remove(); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("again: %v", err)
	}
}

func TestControllerEnrolledByAnotherUsesItsOwnIssuingCA(t *testing.T) {
	f := newFleet(t, "pve1")
	id := pki.Identity{Role: pki.RoleController, Name: "controller-1"}
	other := must(f.CA.NewIssuingCA("controller-2", time.Hour, time.Now()))
	if err := must(other.Issue(id, time.Hour, time.Now())).Write(filepath.Join(f.Dir, "controller-1.pem"), filepath.Join(f.Dir, "controller-1.key")); err != nil {
		t.Fatal(err)
	}
	c := f.startController()
	if by := c.creds.Leaf().Issuer.CommonName; by != pki.IssuingName("controller-1", fleetName) {
		t.Errorf("issued by %q", by)
	}
}

func TestAgentReceivesTrustAsSoonAsItIsReachable(t *testing.T) {
	f := newFleet(t, "pve1", "pve2")
	c := f.startController()
	f.stopAgent("pve2")
	c.revokeNow(t, f.Serial("viewer-1"))
	f.waitForRevocationList(1, "pve1")
	f.startAgent("pve2")
	f.waitForRevocationList(1, "pve2")
}

func TestRevocationListSurvivesLossOfStore(t *testing.T) {
	for _, c := range []struct{ name, lost string }{{"of the store", "state/store"}, {"of all its state", "state"}} {
		t.Run(c.name, func(t *testing.T) {
			f := newFleet(t, "pve1")
			one := f.startController()
			one.revokeNow(t, f.Serial("viewer-1"))
			f.waitForRevocationList(1, "pve1")

			one.kill()
			if err := os.RemoveAll(filepath.Join(f.Dir, c.lost)); err != nil {
				t.Fatal(err)
			}
			two := f.startController()
			two.waitAfterPush(func() bool { return two.creds.Revocations().Number() > 0 }) // its own file, or the agent's answer

			// The next revocation is added to the earlier ones.
			two.revokeNow(t, unknownSerial)
			if got := two.creds.Revocations(); !got.Has(unknownSerial) || !got.Has(f.Serial("viewer-1")) {
				t.Errorf("list %d = %v, want both the old and the new revocation", got.Number(), got.Serials())
			}
			f.waitForRevocationList(two.creds.Revocations().Number(), "pve1")
		})
	}
}

func TestControllerThatLostItsListAddsToWhatTheAgentsHave(t *testing.T) {
	f := newFleet(t, "pve1")
	issuing := must(f.CA.NewIssuingCA("controller-2", time.Hour, time.Now()))
	theirs := must(issuing.SignRevocations(7, map[string]time.Time{"def": time.Now()}, time.Now()))
	must(f.agents["pve1"].Creds().SetRevocations(theirs.PEM()))
	f.stopAgent("pve1")
	c := f.startController()
	c.revokeNow(t, unknownSerial) // list number 1, which is older than the agent's list
	f.startAgent("pve1")
	f.waitForRevocationList(8, "pve1")
	if got := f.agents["pve1"].Creds().Revocations(); !got.Has(unknownSerial) || !got.Has("def") {
		t.Errorf("list %d = %v, want the revocations of both the agent and the controller", got.Number(), got.Serials())
	}
}

func TestGossipKeysAreSentOnlyToAgents(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	for _, name := range []string{"admin-1", "viewer-1", "controller-1"} {
		conn := must(rpc.Dial(rpc.Target{Address: c.address, Role: pki.RoleController, Credentials: f.Creds(name)}))
		if _, err := trustv1.NewTrustServiceClient(conn).Present(t.Context(), &trustv1.PresentRequest{}); !errors.Is(err, errdefs.ErrDenied) {
			t.Errorf("Present as %s: got %v, want denied", name, err)
		}
		_ = conn.Close()
	}
	if _, err := c.viewer.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Serial: "abc"}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("viewer revokes: %v", err)
	}
}

func TestGossipKeyRotationLosesNoReachablePeer(t *testing.T) {
	f := newFleet(t, "pve1", "pve2", "pve3")
	c := f.startController()
	f.waitForRevocationList(0, "pve1")
	old := must(gossip.ReadKeys(c.cfg.GossipKeys))
	f.stopAgent("pve3")

	for range 2 {
		resp, err := c.client.RotateGossip(t.Context(), &controllerv1.RotateGossipRequest{})
		if err != nil {
			t.Fatalf("RotateGossip: %v", err)
		}
		if len(resp.GetLate()) != 0 {
			t.Fatalf("resp.Late = %v, want none", resp.GetLate())
		}
	}

	now := must(gossip.ReadKeys(c.cfg.GossipKeys))
	if len(now) != 1 {
		t.Fatalf("gossip keys = %v, want one", now)
	}
	if bytes.Equal(now[0], old[0]) {
		t.Error("the gossip key is unchanged, want a new one")
	}

	for _, name := range []string{"pve1", "pve2"} {
		rings := f.agents[name].Keyrings()
		// Between two consecutive key rings, no peer sends with a key that another peer lacks.
		for i := 1; i < len(rings); i++ {
			has := func(ring [][]byte, key []byte) bool {
				return slices.ContainsFunc(ring, func(k []byte) bool { return bytes.Equal(k, key) })
			}
			if !has(rings[i-1], rings[i][0]) || !has(rings[i], rings[i-1][0]) {
				t.Errorf("%s: ring %d and the one before cannot hear each other", name, i)
			}
		}
		if !slices.EqualFunc(rings[len(rings)-1], now, bytes.Equal) {
			t.Errorf("%s has another ring at the end", name)
		}
	}

	// An agent that was off gets the key when it returns. A controller gets the key from the store.
	f.startAgent("pve3")
	for done := false; !done; {
		<-f.Sent
		rings := f.agents["pve3"].Keyrings()
		done = len(rings) > 0 && slices.EqualFunc(rings[len(rings)-1], now, bytes.Equal)
	}

	c.kill()
	if err := gossip.WriteKeys(c.cfg.GossipKeys, old); err != nil {
		t.Fatal(err)
	}
	c = f.startController()
	if got := must(gossip.ReadKeys(c.cfg.GossipKeys)); !slices.EqualFunc(got, now, bytes.Equal) {
		t.Error("the controller goes by the old key")
	}
	if _, err := c.viewer.RotateGossip(t.Context(), &controllerv1.RotateGossipRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("a viewer: %v", err)
	}
}

func TestRotationDoesNotWaitForRevokedPeers(t *testing.T) {
	f := newFleet(t, "pve1", "pve2")
	c := f.startController()
	f.waitForRevocationList(0, "pve1", "pve2")
	c.revokeNow(t, f.Serial("pve2")) // it is alive in the gossip still
	f.waitForRevocationList(1, "pve1")

	resp, err := c.client.RotateGossip(t.Context(), &controllerv1.RotateGossipRequest{})
	if err != nil {
		t.Fatalf("RotateGossip: %v", err)
	}
	if len(resp.GetLate()) != 0 {
		t.Errorf("resp.Late = %v, want none", resp.GetLate())
	}

	now := must(gossip.ReadKeys(c.cfg.GossipKeys))
	for _, ring := range f.agents["pve2"].Keyrings() {
		if bytes.Equal(ring[0], now[0]) {
			t.Error("who is revoked was given the new key")
		}
	}
}

func TestGossipKeysInTheStoreAreSealed(t *testing.T) {
	f := newFleet(t)
	keys := [][]byte{gossip.NewKey()}
	sealed := must(sealKeyring(f.Key(), keys))
	if bytes.Contains(sealed, keys[0]) {
		t.Error("a key is there to be read")
	}
	if got := must(openKeyring(f.Key(), sealed)); !slices.EqualFunc(got, keys, bytes.Equal) {
		t.Error("another ring came back")
	}

	sealed[len(sealed)-1]++
	for _, bad := range [][]byte{sealed, sealed[:5], nil} {
		if _, err := openKeyring(f.Key(), bad); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("openKeyring of damaged data = %v, want invalid", err)
		}
	}
}

func TestRemovalOfAHostWithAnUnknownCertificateLocksItOut(t *testing.T) {
	calls := map[string]func(*testAuthority, *rpc.Credentials) error{
		"it asks for the gossip key": func(c *testAuthority, creds *rpc.Credentials) error {
			conn := must(rpc.Dial(rpc.Target{Address: c.address, Role: pki.RoleController, Credentials: creds}))
			defer conn.Close()
			_, err := trustv1.NewTrustServiceClient(conn).Present(t.Context(), &trustv1.PresentRequest{})
			return err
		},
		"it renews": func(c *testAuthority, creds *rpc.Credentials) error {
			_, err := renew(t, c.enrolAddress, creds)
			return err
		},
	}

	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t)
			f.Issue(f.CA, pki.RoleAgent, "pve2", time.Now().Add(-time.Minute), time.Hour)
			c := f.startController()
			must(c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "agent@pve2", RemovesHost: true}))
			expect.Equal(t, "removed", c.RemovedHosts(t.Context())["pve2"], true)

			// The revocation may close the connection before the denial arrives.
			expect.Equal(t, "the old certificate is served", call(c, f.Creds("pve2")) == nil, false)
			expect.Equal(t, "the old certificate is revoked", c.creds.Revocations().Has(f.Serial("pve2")), true)
			expect.Equal(t, "still removed", c.RemovedHosts(t.Context())["pve2"], true)

			f.Issue(f.CA, pki.RoleAgent, "pve2", time.Now(), time.Hour)
			expect.NoError(t, "a later certificate", call(c, f.Creds("pve2")))
		})
	}
}

func TestUnreadableStoreAdmitsNoRemovedHost(t *testing.T) {
	f := newFleet(t)
	f.Issue(f.CA, pki.RoleAgent, "pve2", time.Now().Add(-time.Minute), time.Hour)
	c := f.startController()
	must(c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "agent@pve2", RemovesHost: true}))

	chain := f.Creds("pve2").PresentedChain()
	caller := &peer.Peer{AuthInfo: credentials.TLSInfo{State: tls.ConnectionState{PeerCertificates: chain}}}
	timedOut, cancel := context.WithTimeout(peer.NewContext(t.Context(), caller), 0)
	defer cancel()

	err := c.checkHostNotRemoved(timedOut, pki.Identity{Role: pki.RoleAgent, Name: "pve2"})
	expect.Equal(t, "the host is admitted", err == nil, false)
}
