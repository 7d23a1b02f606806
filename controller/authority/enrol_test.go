package authority

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent"
	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/enrol"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

func (r *testAuthority) token(t *testing.T, req *controllerv1.CreateTokenRequest) *controllerv1.CreateTokenResponse {
	t.Helper()
	resp, err := r.client.CreateToken(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// enrolClient is a caller with a key, and perhaps a token.
type enrolClient struct {
	t   *testing.T
	key crypto.Signer
}

func newEnrolClient(t *testing.T) enrolClient {
	return enrolClient{t, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
}

func (s enrolClient) enrol(at string, text string, secret []byte) (*trustv1.EnrolResponse, error) {
	s.t.Helper()
	return fleettest.Enrol(s.t.Context(), at, s.key, text, secret)
}

func TestEmptyHostEnrolsWithOnePastedToken(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	dir := t.TempDir()
	token := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7", Addresses: []string{"192.0.2.7"}})
	e := enrol.Request{
		Controller: token.GetEnrol(), Token: token.GetToken() + "\n", Config: filepath.Join(dir, "etc", "agent.yaml"), State: filepath.Join(dir, "state"), Out: new(bytes.Buffer),
	}
	if err := agent.Enrol(t.Context(), e); err != nil {
		t.Fatal(err)
	}

	cfg, err := agent.LoadConfig(e.Config)
	if err != nil {
		t.Fatalf("agent.LoadConfig: %v", err)
	}
	if cfg.Advertise != "192.0.2.7" {
		t.Fatalf("cfg.Advertise = %q, want 192.0.2.7", cfg.Advertise)
	}
	if len(cfg.Seeds) != 1 {
		t.Fatalf("cfg.Seeds = %v, want one", cfg.Seeds)
	}

	creds, err := rpc.LoadTLS(cfg.CA, cfg.Cert, cfg.Key)
	if err != nil {
		t.Fatalf("rpc.LoadTLS: %v", err)
	}
	if got, want := creds.Identity(), (pki.Identity{Fleet: fleetName, Role: pki.RoleAgent, Name: "pve7"}); got != want {
		t.Fatalf("creds.Identity = %v, want %v", got, want)
	}
	if ips := creds.Leaf().IPAddresses; len(ips) != 1 || ips[0].String() != "192.0.2.7" {
		t.Errorf("addresses = %v, want only 192.0.2.7", ips)
	}

	for _, file := range []string{cfg.Key, cfg.GossipKeys, cfg.Cert} {
		fi, err := os.Stat(file)
		if err != nil {
			t.Fatalf("%s: os.Stat: %v", file, err)
		}
		if got := fi.Mode().Perm(); got != 0o600 {
			t.Errorf("%s: fi.Mode.Perm = %v, want 0o600", file, got)
		}
	}

	// The host's new credentials are enough to fetch the rest of the trust.
	conn := must(rpc.Dial(rpc.Target{Address: c.address, Role: pki.RoleController, Credentials: creds}))
	defer conn.Close()
	if _, err := trustv1.NewTrustServiceClient(conn).Present(t.Context(), &trustv1.PresentRequest{}); err != nil {
		t.Error(err)
	}

	// A retry after a lost response gives the same certificate and the same key.
	before := string(must(os.ReadFile(cfg.Cert))) + string(must(os.ReadFile(cfg.Key)))
	if err := agent.Enrol(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	if after := string(must(os.ReadFile(cfg.Cert))) + string(must(os.ReadFile(cfg.Key))); after != before {
		t.Error("another certificate for the same key and token")
	}

	trust, err := c.client.Trust(t.Context(), &controllerv1.TrustRequest{})
	if err != nil {
		t.Fatalf("Trust: %v", err)
	}
	expect.Contains(t, trust.String(), `"pve7"`)
	expect.Absent(t, trust.String(), must(pki.ParseToken(token.GetToken())).Text())
}

func TestEnrolRefusesBadTokensAndRequests(t *testing.T) {
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now()}
	f.now = clk.now
	c := f.startController()
	one := newEnrolClient(t)
	token := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7"})
	if _, err := one.enrol(token.GetEnrol(), token.GetToken(), []byte("guessed")); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("a guessed secret: %v", err)
	}

	if _, err := one.enrol(token.GetEnrol(), token.GetToken(), nil); err != nil {
		t.Fatal(err)
	}
	_, err := newEnrolClient(t).enrol(token.GetEnrol(), token.GetToken(), nil)
	expect.Error(t, err, errdefs.ErrDenied, "hlctl token create")

	late := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve8", Ttl: durationpb.New(time.Minute)})
	clk.add(time.Minute)
	if _, err := newEnrolClient(t).enrol(late.GetEnrol(), late.GetToken(), nil); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("an expired token: %v", err)
	}

	back := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve8"})
	if _, err := c.client.RevokeToken(t.Context(), &controllerv1.RevokeTokenRequest{Id: back.GetStatus().GetId()}); err != nil {
		t.Fatal(err)
	}
	if _, err := newEnrolClient(t).enrol(back.GetEnrol(), back.GetToken(), nil); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("a token that was taken back: %v", err)
	}

	// A key of another kind, and no key at all.
	sound := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve8"})
	if _, err := (enrolClient{t, must(rsa.GenerateKey(rand.Reader, 2048))}).enrol(sound.GetEnrol(), sound.GetToken(), nil); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("an RSA key: %v", err)
	}

	parsed := must(pki.ParseToken(sound.GetToken()))
	conn := must(rpc.DialEnrol(sound.GetEnrol(), &parsed, nil))
	defer conn.Close()
	client := trustv1.NewEnrolServiceClient(conn)
	if _, err := client.Enrol(t.Context(), &trustv1.EnrolRequest{Secret: parsed.Secret, Csr: []byte("x")}); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("no request: %v", err)
	}
	if _, err := client.Enrol(t.Context(), &trustv1.EnrolRequest{Secret: parsed.Secret, Csr: make([]byte, 17<<10)}); err == nil {
		t.Error("17 KiB were taken")
	}
	if _, err := client.Renew(t.Context(), &trustv1.RenewRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("renewal without a certificate: %v", err)
	}

	// The enrolment port serves no other service.
	if _, err := controllerv1.NewControllerServiceClient(conn).Version(t.Context(), &controllerv1.VersionRequest{}); err == nil {
		t.Error("another service answers strangers")
	}
	if _, err := trustv1.NewTrustServiceClient(conn).Present(t.Context(), &trustv1.PresentRequest{}); err == nil {
		t.Error("the trust service answers strangers")
	}
}

// A token must not be revealed to the controller of another fleet.
func TestTokenIsSentOnlyToAControllerOfItsRoot(t *testing.T) {
	f := newFleet(t, "pve1")
	other := newFleet(t, "pve1")
	ours := f.startController()
	theirs := other.startController()

	token := ours.token(t, &controllerv1.CreateTokenRequest{Name: "pve7"})
	_, err := newEnrolClient(t).enrol(theirs.enrolAddress, token.GetToken(), nil)
	expect.Error(t, err, errdefs.ErrDenied, "nothing was sent to it")

	// An agent at that address has a certificate under the same root, but is not a controller.
	_, err = newEnrolClient(t).enrol(f.agents["pve1"].Address(), token.GetToken(), nil)
	if !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("enrolment with an agent: got %v, want denied", err)
	}
}

func TestNameThatHasACertificateIsReplacedOnlyOnPurpose(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	first := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7"})
	second := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7"}) // made before the first was used
	old := newEnrolClient(t)
	if _, err := old.enrol(first.GetEnrol(), first.GetToken(), nil); err != nil {
		t.Fatal(err)
	}

	if _, err := newEnrolClient(t).enrol(second.GetEnrol(), second.GetToken(), nil); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("the second: %v", err)
	}
	if _, err := c.client.CreateToken(t.Context(), &controllerv1.CreateTokenRequest{Name: "pve7"}); !errors.Is(err, errdefs.ErrExists) {
		t.Errorf("CreateToken for an enrolled host: got %v, want that it exists", err)
	}

	third := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7", Replace: true})
	if n := c.creds.Revocations().Number(); n != 0 {
		t.Error("revoked before it is used")
	}
	fresh := newEnrolClient(t)
	for range 2 {
		if _, err := fresh.enrol(third.GetEnrol(), third.GetToken(), nil); err != nil {
			t.Fatal(err)
		}
	}

	list, err := c.client.ListTokens(t.Context(), &controllerv1.ListTokensRequest{})
	if err != nil {
		t.Fatalf("ListTokens: %v", err)
	}
	if len(list.GetTokens()) != 3 {
		t.Fatalf("list.Tokens = %v, want 3 of them", list.GetTokens())
	}
	serials := map[string]string{}
	for _, token := range list.GetTokens() {
		serials[token.GetId()] = token.GetSerial()
	}
	in := c.creds.Revocations()
	if !in.Has(serials[first.GetStatus().GetId()]) {
		t.Error("the first certificate is valid, want it revoked")
	}
	if in.Has(serials[third.GetStatus().GetId()]) {
		t.Error("the new certificate is revoked, want it valid")
	}
	if got := in.Serials(); len(got) != 1 {
		t.Errorf("revoked serials = %v, want one", got)
	}

	for _, req := range []*controllerv1.CreateTokenRequest{
		{Name: "../pve"}, {Name: "pve9", Role: pki.RoleAdmin}, {Name: "pve9", Role: pki.RoleViewer}, {Name: "pve9", Role: "root"}, {},
		{Name: "pve9", Addresses: []string{"pve9.lan"}}, {Name: "pve9", Addresses: []string{"0.0.0.0"}}, {Name: "pve9", Ttl: durationpb.New(365 * 24 * time.Hour)},
		{Name: "pve9", Ttl: durationpb.New(-time.Hour)},
	} {
		if _, err := c.client.CreateToken(t.Context(), req); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("CreateToken(%v) = %v, want invalid", req, err)
		}
	}
	if _, err := c.viewer.CreateToken(t.Context(), &controllerv1.CreateTokenRequest{Name: "pve9"}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("CreateToken by a viewer: got %v, want denied", err)
	}
}

// The response to a token contains the gossip keys, which are rotated to lock a revoked host out.
func TestRevokedHostCannotReuseItsToken(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	token := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7", Ttl: durationpb.New(time.Hour)})
	host := newEnrolClient(t)
	if _, err := host.enrol(token.GetEnrol(), token.GetToken(), nil); err != nil {
		t.Fatal(err)
	}

	open := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7", Replace: true})
	other := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve8"})
	if _, err := c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "agent@pve7"}); err != nil {
		t.Fatal(err)
	}

	if _, err := newEnrolClient(t).enrol(open.GetEnrol(), open.GetToken(), nil); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("with a token from before: %v", err)
	}
	if _, err := newEnrolClient(t).enrol(other.GetEnrol(), other.GetToken(), nil); err != nil {
		t.Errorf("another host: %v", err)
	}
	again := c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7"})
	if _, err := newEnrolClient(t).enrol(again.GetEnrol(), again.GetToken(), nil); err != nil {
		t.Errorf("with a token from after: %v", err)
	}
	if _, err := host.enrol(token.GetEnrol(), token.GetToken(), nil); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("enrolment after the revocation: got %v, want denied", err)
	}
}

func TestStoreKeepsNoSecretOfAToken(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	token := must(pki.ParseToken(c.token(t, &controllerv1.CreateTokenRequest{Name: "pve7"}).GetToken()))
	c.kill()

	err := filepath.WalkDir(filepath.Join(f.Dir, "state"), func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, token.Secret) || bytes.Contains(data, []byte(token.Text())) {
			t.Errorf("%s contains the secret, want only its hash", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLimiterRefusesTooFrequentCalls(t *testing.T) {
	clk := &clock{t: time.Now()}
	l := newLimiter(clk.now)
	for i := range sourceBurst {
		if err := l.admit("192.0.2.1"); err != nil {
			t.Fatalf("call %d: %v", i+1, err)
		}
	}

	if err := l.admit("192.0.2.1"); !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("admit after a burst = %v, want busy", err)
	}
	if err := l.admit("192.0.2.2"); err != nil {
		t.Errorf("another source: %v", err)
	}

	clk.add(sourceEvery)
	if err := l.admit("192.0.2.1"); err != nil {
		t.Errorf("later: %v", err)
	}

	many := 0
	for i := range 10 * maxSources {
		if l.admit(string(rune('a'+i%26))+strings.Repeat("x", i%50)+string(rune(i))) == nil {
			many++
		}
	}
	if many > allBurst {
		t.Errorf("admitted calls = %v, want at most %v", many, allBurst)
	}
	if len(l.by) > maxSources {
		t.Errorf("%d sources are stored, want at most %d", len(l.by), maxSources)
	}
}

func TestControllerTokenNeedsSharedStore(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	_, err := c.client.CreateToken(t.Context(), &controllerv1.CreateTokenRequest{Name: "c2", Role: pki.RoleController})
	expect.Error(t, err, errdefs.ErrRefused, "etcd.endpoints")
}

func TestOneOfTwoTokensForANameGivesACertificate(t *testing.T) {
	clk := &clock{t: time.Now()}
	f := newFleet(t, "pve1")
	f.now = clk.now
	c := f.startController()
	for i := range 8 {
		clk.add(10 * time.Minute) // avoids the rate limit
		name := fmt.Sprintf("pve-new%d", i)
		var tokens []*controllerv1.CreateTokenResponse
		for range 3 {
			tokens = append(tokens, c.token(t, &controllerv1.CreateTokenRequest{Name: name}))
		}

		var all sync.WaitGroup
		var got atomic.Int32
		for _, token := range tokens {
			who := newEnrolClient(t)
			all.Go(func() {
				_, err := who.enrol(token.GetEnrol(), token.GetToken(), nil)
				switch {
				case err == nil:
					got.Add(1)
				case !errors.Is(err, errdefs.ErrDenied):
					t.Error(err)
				}
			})
		}
		all.Wait()
		if got.Load() != 1 {
			t.Errorf("%d hosts are %s", got.Load(), name)
		}
	}
}

func TestTokenNameMustBeValidInASpec(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	for _, name := range []string{"PVE4", "pve_4", "pve4.lan", "", "../pve4"} {
		if _, err := c.client.CreateToken(t.Context(), &controllerv1.CreateTokenRequest{Name: name}); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("CreateToken(%q) = %v, want invalid", name, err)
		}
	}
}
