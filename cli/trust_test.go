package cli

import (
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc/rpctest"
)

// setUpTrustScene sets up a fleet with a host that is enrolled and one that was revoked.
func setUpTrustScene(f *clitest.Fake) {
	at := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(clitest.StartTime.Add(d)) }
	const days = 24 * time.Hour
	cert := func(role, name, serial string, end time.Duration, how string) *controllerv1.CertificateStatus {
		return &controllerv1.CertificateStatus{
			Role: role, Name: name, Serial: serial, NotBefore: at(end - 90*days), NotAfter: at(end), How: how, Issuer: "homelab issuing CA of controller-1 of fleet home",
		}
	}

	root := cert("root", "homelab CA of fleet home", "1a", 3650*days, "")
	root.Issuer = root.Name
	root.Sha256 = "00ff"
	gone := cert("agent", "pve2", "2c", 80*days, "token 0123456789ab")
	gone.Revoked = at(-days)
	f.Trusted = &controllerv1.TrustResponse{
		Authorities: []*controllerv1.CertificateStatus{root},
		Certificates: []*controllerv1.CertificateStatus{
			cert("admin", "laptop", "2a", -days, "seen"), cert("agent", "pve1", "2b", 10*days, "token 0123456789aa"), gone,
		},
		Revocations: 3,
	}

	f.Fleet = &controllerv1.StatusResponse{Fleet: "home", Hosts: mixedStatus().GetHosts(), Ending: []*controllerv1.CertificateStatus{
		cert("root", "homelab CA of fleet home", "1a", 300*days, ""), cert("admin", "laptop", "2a", 10*days, "seen"),
		cert("agent", "pve1", "2b", 10*days, ""), cert("agent", "pve3", "2d", -2*days, ""), cert("controller", "controller-1", "2e", 3*days, ""),
	}}
	f.Tokens = []*controllerv1.TokenStatus{
		{Id: "0123456789ac", Name: "pve3", Role: "agent", By: "admin@laptop", Created: at(0), Expires: at(15 * time.Minute), Addresses: []string{"192.0.2.3"}},
		{Id: "0123456789ab", Name: "pve2", Role: "agent", By: "admin@laptop", Created: at(-time.Hour), Expires: at(-time.Minute), Used: at(-50 * time.Minute), Serial: "2c"},
		{Id: "0123456789aa", Name: "pve9", Role: "agent", By: "admin@laptop", Created: at(-time.Hour), Expires: at(-time.Minute)},
	}
}

func TestRevokeListsTheGrantsOfAnAdmin(t *testing.T) {
	r := newRig(t)
	clitest.Succeeds(t, r.Run("trust", "revoke", "admin@anna"), "Also revoked: the link 7zq2 for phone", "Also revoked: the token 1a2b for pve4", "kubeconfig", "sshKeys")
	clitest.Succeeds(t, r.Run("trust", "revoke", "admin@anna", "-o", "json"), `"grants"`, `"7zq2"`)
}

func TestRevokeMentionsTheIssuingCAOfAController(t *testing.T) {
	r := newRig(t)
	setUpTrustScene(r.Fake)
	ca := &controllerv1.CertificateStatus{Serial: "1b", Role: "issuing", Name: "homelab issuing CA of controller-1 of fleet home"}
	r.Fake.Trusted.Authorities = append(r.Fake.Trusted.Authorities, ca)

	clitest.Wants(t, r.Run("trust", "revoke", "controller@controller-1"), 0, "signed the certificates of admin@laptop and agent@pve1.", "hlctl trust rotate-ca", "hlctl trust revoke controller@controller-1")
	clitest.Lacks(t, r.Run("trust", "revoke", "agent@pve1").Out, "issuing")

	ca.Revoked = timestamppb.New(clitest.StartTime)
	got := r.Run("trust", "revoke", "controller@controller-1")
	clitest.Succeeds(t, got)
	clitest.Lacks(t, got.Out, "issuing")
}

func TestRevokeOfTheOwnCertificateReportsSuccess(t *testing.T) {
	for _, asked := range []string{"admin@laptop", "serial"} {
		t.Run(asked, func(t *testing.T) {
			r := newRig(t)
			cert := r.Certificate("admin.pem")
			own := pki.Serial(cert)
			list, err := r.CA.SignRevocations(1, map[string]time.Time{own: time.Now()}, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			r.OnRevoke = func() {
				if _, err := r.ControllerCredentials.SetRevocations(list.PEM()); err != nil {
					t.Error(err)
				}
			}
			if asked == "serial" {
				asked = own[:12]
			}

			// A second controller that is off does not change the result.
			conf, err := os.ReadFile(r.Path("hlctl.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			r.Write("hlctl.yaml", strings.Replace(string(conf), `"]`, `", "127.0.0.1:9"]`, 1))

			clitest.Succeeds(t, r.Run("trust", "revoke", asked), "including your own certificate: "+own, "hlctl trust renew")
			clitest.Fails(t, r.Run("trust", "revoke", "agent@pve1"), "hlctl trust renew")
		})
	}
}

func TestTokenIsForTheProgramOfItsRole(t *testing.T) {
	r := newRig(t)
	clitest.Wants(t, r.Run("token", "create", "pve4"), 0, "| hl-agent enrol --controller 192.0.2.10:8402 --token - && systemctl enable --now hl-agent\n")
	clitest.Wants(t, r.Run("token", "create", "c2", "--role", "controller"), 0, "| hl-controller enrol --controller 192.0.2.10:8402 --token - --etcd-endpoints https://IP:PORT && systemctl enable --now hl-controller\n", "hlctl hosts add --controller")
}

func TestRenewIssuesACertificateWithTheRootKey(t *testing.T) {
	r := newRig(t)
	r.Issue("admin", pki.Identity{Role: pki.RoleAdmin, Name: "laptop"}, -time.Minute)
	if err := r.CA.Write(r.Path("root-ca.pem"), r.Path("root-ca.key")); err != nil {
		t.Fatal(err)
	}
	rpctest.EncryptKeyFile(t, r.Path("root-ca.key"), []byte("correct horse"))

	got := r.Run("version")
	clitest.Contains(t, got.Out+got.Err, "hlctl trust renew", "hl-controller issue-admin")

	clitest.Fails(t, r.RunWith(t.Context(), strings.NewReader("wrong\n"), nil, "trust", "renew"), "passphrase is wrong")
	clitest.Succeeds(t, r.RunWith(t.Context(), strings.NewReader("correct horse\n"), nil, "trust", "renew"), "admin@laptop has a new certificate, valid until")
	setUpTrustScene(r.Fake)
	clitest.Succeeds(t, r.Run("trust"))

	// If the certificate is lost too, the user must give the name.
	for _, name := range []string{"admin.pem", "admin.key"} {
		if err := os.Remove(r.Path(name)); err != nil {
			t.Fatal(err)
		}
	}
	clitest.Fails(t, r.Run("trust"), "hlctl trust renew")

	again := func(args ...string) clitest.Result {
		return r.RunWith(t.Context(), strings.NewReader("correct horse\n"), nil, append([]string{"trust", "renew"}, args...)...)
	}
	clitest.Fails(t, again(), "--name NAME")
	clitest.Fails(t, again("--name", "pve1", "--role", "agent"), "choose admin or viewer")
	clitest.Succeeds(t, again("--name", "laptop"))
	clitest.Succeeds(t, r.Run("trust"))
}

func TestRenewRefusesToWriteAnUnusableCertificate(t *testing.T) {
	r := newRig(t)
	const day = 24 * time.Hour
	gone, err := pki.NewCA("homelab", 20*365*day, time.Now().Add(-30*day))
	if err != nil {
		t.Fatal(err)
	}
	for name, ca := range map[string]*pki.CA{"root-ca": r.CA, "gone": gone} {
		if err := ca.Write(r.Path(name+".pem"), r.Path(name+".key")); err != nil {
			t.Fatal(err)
		}
	}

	files := func() (all string) {
		for _, name := range []string{"admin.pem", "admin.key", "ca.pem"} {
			all += clitest.ReadFile(t, r.Path(name))
		}
		return all
	}
	before := files()

	for _, life := range []string{"0s", "-5h"} {
		clitest.Fails(t, r.Run("trust", "renew", "--life", life), "--life "+life, "would already have expired")
	}
	// The replaced root may have been stolen, so its certificate is not trusted again either.
	clitest.Fails(t, r.Run("trust", "renew", "--root-cert", r.Path("gone.pem"), "--root-key", r.Path("gone.key")), "was replaced by", "--root-cert", "hl-controller issue-admin")

	if files() != before {
		t.Error("files have changed")
	}
	clitest.Wants(t, r.Run("version"), 0)
}

// The old root predates the rotation, so what its key signs is no longer trusted.
func TestRenewWithANewRootDropsTheOldRoot(t *testing.T) {
	r := newRig(t)
	old, err := pki.NewCA("homelab", time.Hour, time.Now().Add(-30*24*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := r.CA.Write(r.Path("root-ca.pem"), r.Path("root-ca.key")); err != nil {
		t.Fatal(err)
	}

	r.Write("ca.pem", string(old.Cert()))
	clitest.Succeeds(t, r.Run("trust", "renew"))
	if roots := r.Roots("ca.pem"); len(roots) != 1 || !roots[0].Equal(r.CA.Certificate()) {
		t.Errorf("%d roots are trusted, want only the new one", len(roots))
	}
	clitest.Succeeds(t, r.Run("version"))
}

func TestRenewGivesTheRequestedRole(t *testing.T) {
	r := newRig(t)
	if err := r.CA.Write(r.Path("root-ca.pem"), r.Path("root-ca.key")); err != nil {
		t.Fatal(err)
	}
	clitest.Succeeds(t, r.Run("trust", "renew", "--role", "viewer"), "viewer@")
	clitest.Succeeds(t, r.Run("trust", "renew"), "viewer@")
	clitest.Fails(t, r.Run("trust", "renew", "--role", "controller"), "choose admin or viewer")
}

func TestHlctlRefusesARevokedController(t *testing.T) {
	r := newRig(t)
	list := func(number int64, serials ...string) *pki.Revocations {
		revoked := make(map[string]time.Time)
		for _, s := range serials {
			revoked[s] = time.Now()
		}
		l, err := r.CA.SignRevocations(number, revoked, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return l
	}

	cert := r.Certificate("controller.pem")
	const kept = "revocations-homelab.pem"
	r.Revoked = list(3, "abc")
	clitest.Wants(t, r.Run("version"), 0, "controller-1")

	// The revocation list is saved across commands, and an older list never replaces it.
	r.Revoked = list(2)
	clitest.Wants(t, r.Run("version"), 0, "controller-1")
	data, err := os.ReadFile(r.Path(kept))
	if err != nil {
		t.Fatal(err)
	}
	saved, err := pki.ParseRevocations(data)
	if err != nil {
		t.Fatalf("ParseRevocations: %v", err)
	}
	if n := saved.Number(); n != 3 {
		t.Errorf("number of the saved list = %v, want 3", n)
	}

	// A controller is refused whether its own list revokes it, or the list of another controller.
	r.Revoked = list(4, pki.Serial(cert))
	clitest.Wants(t, r.Run("version"), 1, "was revoked")
	r.Revoked = nil
	clitest.Wants(t, r.Run("version"), 1, "was revoked")
	if err := os.Remove(r.Path(kept)); err != nil {
		t.Fatal(err)
	}

	// A list that cannot be saved still applies to this command, and does not make the command fail.
	r.Revoked = list(5, "abc")
	if err := os.Mkdir(r.Path(kept), 0o700); err != nil {
		t.Fatal(err)
	}
	clitest.Fails(t, r.Run("version"), kept)

	other, err := pki.NewCA("homelab", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if r.Revoked, err = other.SignRevocations(9, nil, time.Now()); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(r.Path(kept)); err != nil {
		t.Fatal(err)
	}
	clitest.Wants(t, r.Run("version"), 1, "list of revoked certificates")
}

func TestHlctlWarnsThatItsCertificateExpiresSoon(t *testing.T) {
	r := newRig(t)
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		ago, life time.Duration
		warned    bool
	}{
		"a year, 15 days left":   {350 * day, 365 * day, false},
		"a year, 13 days left":   {352 * day, 365 * day, true},
		"a day, 12 hours left":   {12 * time.Hour, day, false},
		"three days, 2 hours ed": {70 * time.Hour, 3 * day, true},
	} {
		t.Run(name, func(t *testing.T) {
			root, err := pki.NewCA("homelab", 20*365*day, time.Now().Add(-400*day))
			if err != nil {
				t.Fatal(err)
			}
			pair, err := root.Issue(pki.Identity{Role: pki.RoleAdmin, Name: "laptop"}, c.life, time.Now().Add(-c.ago))
			if err == nil {
				err = pair.Write(r.Path("admin.pem"), r.Path("admin.key"))
			}
			if err != nil {
				t.Fatal(err)
			}

			got := r.Run("version") // the controller does not know the certificate, which does not matter here
			if strings.Contains(got.Err, "warning: the certificate of admin@laptop expires on") != c.warned {
				t.Errorf("stderr = %q, want a warning: %v", got.Err, c.warned)
			}
			if c.warned {
				clitest.Contains(t, got.Err, "hlctl trust renew", "hl-controller issue-admin")
				clitest.Lacks(t, got.Out, "warning")
			}
		})
	}
}

func TestRenewWithoutTheRootNamesTheAlternatives(t *testing.T) {
	r := newRig(t)
	clitest.Fails(t, r.Run("trust", "renew", "--root-cert", r.Path("gone.pem")), "gone.pem: no such file", "--root-cert", "--root-key", "hl-controller issue-admin --out DIR")
}

func TestInitWithoutAControllerShowsUsage(t *testing.T) {
	r := newRig(t)
	clitest.Fails(t, r.Run("init", "home"), `"controller" not set`, "hlctl init --help")
}
