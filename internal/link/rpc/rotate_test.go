package rpc_test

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

	"google.golang.org/protobuf/types/known/wrapperspb"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

const days = 24 * time.Hour

// newPeerCredentials returns the credentials of a process that has its own files.
func newPeerCredentials(t interface{ Fatal(...any) }, dir string, cert, key, bundle []byte) *rpc.Credentials {
	file := func(name string) string { return filepath.Join(dir, name) }
	for name, data := range map[string][]byte{"ca.pem": bundle, "cert.pem": cert, "key.pem": key} {
		if err := os.WriteFile(file(name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := rpc.LoadTLS(file("ca.pem"), file("cert.pem"), file("key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	c.Log = quiet
	return c
}

// crossSignedCA returns the issuing CA with an additional certificate from another root.
func crossSignedCA(t interface{ Fatal(...any) }, ca, root *pki.CA, now time.Time) *pki.CA {
	cert, err := root.CrossSign(ca.Certificate(), 3650*days, now)
	if err == nil {
		ca, err = ca.WithCertificate(cert)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func TestTrustBetweenTheStagesOfARootRotation(t *testing.T) {
	now := time.Now()
	f := newFleet(t, "home")
	next, err := pki.NextCA(f.ca.Certificate(), 3650*days, now)
	if err != nil {
		t.Fatal(err)
	}
	old := f.ca.Certificate()
	new := next.Certificate()
	issuing := crossSignedCA(t, f.newIssuingCA("c1"), next, now)

	stages := []struct {
		name         string
		trusts, show []*x509.Certificate
	}{
		{"before", []*x509.Certificate{old}, []*x509.Certificate{old}},
		{"trusts both", []*x509.Certificate{old, new}, []*x509.Certificate{old}},
		{"renewed", []*x509.Certificate{old, new}, []*x509.Certificate{old, new}},
		{"after", []*x509.Certificate{new}, []*x509.Certificate{new}},
	}
	of := func(i int, role string) *rpc.Credentials {
		pair, err := issuing.ChainingTo(stages[i].show).Issue(pki.Identity{Role: role, Name: "one"}, time.Hour, now)
		if err != nil {
			t.Fatal(err)
		}
		return newPeerCredentials(t, t.TempDir(), pair.Cert, pair.Key, pki.EncodeBundle(int64(i), stages[i].trusts))
	}

	for i, server := range stages {
		addr := serve(t, of(i, pki.RoleAgent), echoHandlers(), quiet)
		for j, client := range stages {
			// A peer that has not renewed cannot connect on this port with a peer that has dropped the old root.
			want := max(i, j) < 3 || min(i, j) >= 2
			_, err := call(t, dial(t, rpc.Target{Address: addr, Credentials: of(j, pki.RoleController)}), echoMethod, "")
			if want && err != nil {
				t.Errorf("server %s, client %s: %v, want success", server.name, client.name, err)
			}
			if !want && !errors.Is(err, errdefs.ErrDenied) {
				t.Errorf("server %s, client %s: %v, want ErrDenied", server.name, client.name, err)
			}
		}
	}

	for i, want := range []bool{true, false, true, true} {
		if got := of(i, pki.RoleAgent).ChainsToAllRoots(); got != want {
			t.Errorf("%s: below all roots: %v", stages[i].name, got)
		}
	}
}

func TestSetRootsAcceptsOnlyNewerCompatibleBundles(t *testing.T) {
	now := time.Now()
	f := newFleet(t, "home")
	next, err := pki.NextCA(f.ca.Certificate(), 3650*days, now)
	if err != nil {
		t.Fatal(err)
	}
	old := f.ca.Certificate()
	new := next.Certificate()
	issuing := crossSignedCA(t, f.newIssuingCA("c1"), next, now)
	both := func(n int64) []byte { return pki.EncodeBundle(n, []*x509.Certificate{old, new}) }
	only := func(n int64, root *x509.Certificate) []byte { return pki.EncodeBundle(n, []*x509.Certificate{root}) }
	id := pki.Identity{Role: pki.RoleAgent, Name: "pve1"}

	for _, c := range []struct {
		name      string
		show      []*x509.Certificate
		have, new []byte
		changed   bool
		kind      errdefs.Kind
	}{
		{name: "another root comes", show: []*x509.Certificate{old}, have: f.ca.Cert(), new: both(1), changed: true, kind: ""},
		{name: "the same again", show: []*x509.Certificate{old}, have: both(1), new: both(1), changed: false, kind: ""},
		{
			name: "an older one", show: []*x509.Certificate{old, new}, have: only(2, new), new: both(1),
			changed: false, kind: errdefs.ErrRefused,
		},
		{
			name: "another of the same number", show: []*x509.Certificate{old, new}, have: both(2),
			new: only(2, new), changed: false, kind: errdefs.ErrRefused,
		},
		{name: "the old root goes", show: []*x509.Certificate{old, new}, have: both(1), new: only(2, new), changed: true, kind: ""},
		{
			name: "the old root goes too soon", show: []*x509.Certificate{old}, have: both(1),
			new: only(2, new), changed: false, kind: errdefs.ErrRefused,
		},
		{
			name: "a root that is not known", show: []*x509.Certificate{old, new}, have: only(1, old),
			new: only(2, new), changed: false, kind: errdefs.ErrRefused,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			pair, err := issuing.ChainingTo(c.show).Issue(id, time.Hour, now)
			if err != nil {
				t.Fatal(err)
			}
			creds := newPeerCredentials(t, t.TempDir(), pair.Cert, pair.Key, c.have)
			changed, err := creds.SetRoots(c.new)
			if errdefs.KindOf(err) != c.kind {
				t.Errorf("SetRoots = %v, want the kind %q", err, c.kind)
			}
			if changed != c.changed {
				t.Errorf("changed = %v, want %v", changed, c.changed)
			}
		})
	}

	// Together with a certificate from a controller, an entirely new root is accepted.
	pair, err := issuing.ChainingTo([]*x509.Certificate{old}).Issue(id, time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	creds := newPeerCredentials(t, t.TempDir(), pair.Cert, pair.Key, f.ca.Cert())
	if _, err := creds.SetCertificateAndRoots(pair.Cert, only(2, new)); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("its own certificate: %v", err)
	}

	cert, err := issuing.ChainingTo([]*x509.Certificate{new}).Sign(creds.PublicKey(), id, nil, time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := creds.SetCertificateAndRoots(cert, only(0, new)); err != nil {
		t.Error(err)
	}
	if !creds.ChainsToAllRoots() {
		t.Error("not below what it trusts")
	}
}

func TestRenewalRepeatsUntilItChainsToAllRoots(t *testing.T) {
	now := time.Now()
	f := newFleet(t, "home")
	next, err := pki.NextCA(f.ca.Certificate(), 3650*days, now)
	if err != nil {
		t.Fatal(err)
	}
	old := []*x509.Certificate{f.ca.Certificate()}
	both := append(old, next.Certificate())
	issuing := crossSignedCA(t, f.newIssuingCA("c1"), next, now)
	id := pki.Identity{Role: pki.RoleAgent, Name: "pve1"}
	pair, err := issuing.ChainingTo(old).Issue(id, 90*days, now)
	if err != nil {
		t.Fatal(err)
	}
	creds := newPeerCredentials(t, t.TempDir(), pair.Cert, pair.Key, pki.EncodeBundle(1, both))

	known := [][]*x509.Certificate{old, old, both} // the roots that the controller knows at each renewal
	var waits []time.Duration
	renewal := rpc.Renewal{
		Credentials: creds, Log: quiet,
		Renew: func(context.Context) error {
			cert, err := issuing.ChainingTo(known[0]).Sign(creds.PublicKey(), id, nil, 90*days, now)
			known = known[1:]
			return errors.Join(err, creds.SetCertificate(cert))
		},
		Wait: func(_ context.Context, d time.Duration) bool {
			waits = append(waits, d)
			return len(known) > 0
		},
	}

	if err := renewal.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if want := []time.Duration{time.Second, 2 * time.Second, time.Hour}; !slices.Equal(waits, want) {
		t.Errorf("waits = %v, want %v", waits, want)
	}
	if !creds.ChainsToAllRoots() {
		t.Error("the last certificate does not chain to both roots")
	}
}

func TestIssuingCAAcceptsOnlyItsOwnCertificates(t *testing.T) {
	now := time.Now()
	f := newFleet(t, "home")
	next, err := pki.NextCA(f.ca.Certificate(), 3650*days, now)
	if err != nil {
		t.Fatal(err)
	}
	ca := f.newIssuingCA("c1")
	other := f.newIssuingCA("c1")

	for name, bad := range map[string]*pki.CA{"of another key": other, "a root": next} {
		if _, err := ca.WithCertificate(bad.Certificate()); !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%s: WithCertificate = %v, want ErrRefused", name, err)
		}
	}
	if _, err := ca.CrossSign(other.Certificate(), time.Hour, now); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("signed by an issuing CA: %v", err)
	}
	if _, err := next.CrossSign(f.ca.Certificate(), time.Hour, now); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("a root signed: %v", err)
	}

	both := crossSignedCA(t, ca, next, now)
	if pki.Serial(both.Certificates()[1]) != pki.Serial(ca.Certificate()) {
		t.Error("who revokes one does not revoke the other")
	}

	// The CA's file has all its certificates, and a list that the CA signs chains to the latest root.
	if err := both.Write(f.path("issuing.pem"), f.path("issuing.key")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(f.path("issuing.pem"), pki.EncodeCertificates(both.Certificates()), 0o600); err != nil {
		t.Fatal(err)
	}
	read, err := pki.LoadCA(f.path("issuing.pem"), f.path("issuing.key"), nil)
	if err != nil {
		t.Fatalf("LoadCA: %v", err)
	}
	if n := len(read.Certificates()); n != 2 {
		t.Fatalf("the CA has %d certificates, want 2", n)
	}

	use := read.ChainingTo([]*x509.Certificate{f.ca.Certificate(), next.Certificate()})
	if got := len(use.Certificates()); got != 2 {
		t.Errorf("certificates for both roots = %v, want 2", got)
	}
	if err := use.Certificate().CheckSignatureFrom(next.Certificate()); err != nil {
		t.Errorf("the first certificate is not from the latest root: %v", err)
	}
	if read.ChainingTo([]*x509.Certificate{other.Certificate()}) != nil {
		t.Error("below a root that never signed it")
	}
}

func TestRootEndorsesNextRootAndFleetKeyEndorsesBoth(t *testing.T) {
	f := newFleet(t, "home")
	next, err := pki.NextCA(f.ca.Certificate(), time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	voucher, err := f.ca.Endorse(next.Certificate())
	if err != nil {
		t.Fatal(err)
	}

	if !pki.IsEndorsed(f.ca.Certificate(), next.Certificate(), voucher) {
		t.Error("the word of the old root does not count")
	}
	if pki.IsEndorsed(f.ca.Certificate(), f.ca.Certificate(), voucher) {
		t.Error("the voucher counts for another root")
	}
	if pki.IsEndorsed(next.Certificate(), next.Certificate(), voucher) {
		t.Error("the voucher counts as that of another root")
	}
	if pki.IsEndorsed(f.ca.Certificate(), next.Certificate(), nil) {
		t.Error("a root is endorsed without a voucher")
	}

	root := next.Certificate()
	key := []byte("k")
	a := pki.IssuingProof(key, root, map[string][]byte{"c1": []byte("x"), "c2": []byte("y")})
	for name, b := range map[string][]byte{
		"names swapped": pki.IssuingProof(key, root, map[string][]byte{"c1": []byte("y"), "c2": []byte("x")}),
		"one fewer":     pki.IssuingProof(key, root, map[string][]byte{"c1": []byte("x")}),
		"another root":  pki.IssuingProof(key, f.ca.Certificate(), map[string][]byte{"c1": []byte("x"), "c2": []byte("y")}),
		"another key":   pki.IssuingProof([]byte("l"), root, map[string][]byte{"c1": []byte("x"), "c2": []byte("y")}),
		"an offer":      pki.OfferProof(key, root),
	} {
		if bytes.Equal(a, b) {
			t.Errorf("%s: the same proof", name)
		}
	}

	if strings.Contains(root.Subject.CommonName, f.ca.Certificate().Subject.CommonName) == root.Equal(f.ca.Certificate()) {
		t.Errorf("%q and %q", root.Subject.CommonName, f.ca.Certificate().Subject.CommonName)
	}
}

// A host that was off can renew after any number of rotations, with any pauses between them, before and after its
// certificate expires. It is refused if it is revoked or too late. A caller with the key of a former root is always refused.
func TestOfflineHostRenewsAfterAnyRootRotations(t *testing.T) {
	folder := t.TempDir()
	n := 0
	rapid.Check(t, func(t *rapid.T) {
		dir := func() string {
			n++
			name := filepath.Join(folder, fmt.Sprint(n))
			if err := os.Mkdir(name, 0o700); err != nil {
				t.Fatal(err)
			}
			return name
		}

		now := time.Now()
		root, err := pki.NewCA("home", 7300*days, now)
		if err != nil {
			t.Fatal(err)
		}
		var former []*pki.CA
		var issuing [2]*pki.CA // of two controllers; the first is asked
		for i := range issuing {
			if issuing[i], err = root.NewIssuingCA(fmt.Sprintf("c%d", i), 3650*days, now); err != nil {
				t.Fatal(err)
			}
		}

		id := pki.Identity{Role: pki.RoleAgent, Name: "pve1"}
		pair, err := issuing[rapid.IntRange(0, 1).Draw(t, "issuer")].Issue(id, time.Duration(rapid.IntRange(1, 90).Draw(t, "life"))*days, now)
		if err != nil {
			t.Fatal(err)
		}
		host := newPeerCredentials(t, dir(), pair.Cert, pair.Key, root.Cert())

		number := int64(0)
		for range rapid.IntRange(1, 4).Draw(t, "rotations") {
			now = now.Add(time.Duration(rapid.IntRange(0, 120).Draw(t, "days")) * days)
			next, err := pki.NextCA(root.Certificate(), 7300*days, now)
			if err != nil {
				t.Fatal(err)
			}
			for i := range issuing {
				issuing[i] = crossSignedCA(t, issuing[i], next, now)
			}
			former = append(former, root)
			root = next
			number += 2
		}
		now = now.Add(time.Duration(rapid.IntRange(0, 300).Draw(t, "days")) * days)
		clock := func() time.Time { return now }

		bundle := pki.EncodeBundle(number, []*x509.Certificate{root.Certificate()})
		use := issuing[0].ChainingTo([]*x509.Certificate{root.Certificate()})
		pair, err = use.Issue(pki.Identity{Role: pki.RoleController, Name: "c0"}, 90*days, now)
		if err != nil {
			t.Fatal(err)
		}
		controller := newPeerCredentials(t, dir(), pair.Cert, pair.Key, bundle)
		controller.Now = clock
		host.Now = clock
		controller.SetIntermediates(slices.Concat(issuing[0].Certificates(), issuing[1].Certificates()))

		revoked := rapid.Bool().Draw(t, "revoked")
		if revoked {
			list, err := use.SignRevocations(1, map[string]time.Time{pki.Serial(host.Leaf()): now}, now)
			if err == nil {
				_, err = controller.SetRevocations(list.PEM())
			}
			if err != nil {
				t.Fatal(err)
			}
		}

		const year = 365 * days
		ctx, cancel := context.WithCancel(context.Background())
		server, err := rpc.ListenEnrol(ctx, rpc.EnrolConfig{
			Address: "127.0.0.1:0", Credentials: controller, Log: quiet, Admit: func(string) error { return nil },
		}, handlers{unary: func(ctx context.Context, _, _ string) (string, error) {
			old, id, err := controller.VerifyCaller(ctx, year)
			if err != nil {
				return "", err
			}
			cert, err := use.Sign(old.PublicKey, id, nil, 90*days, now)
			return string(cert), err
		}}.register)
		if err != nil {
			t.Fatal(err)
		}
		over := make(chan struct{})
		go func() {
			defer close(over)
			_ = server.Run(ctx)
		}()
		defer func() { cancel(); <-over }()

		renew := func(creds *rpc.Credentials) (string, error) {
			conn, err := rpc.DialEnrol(server.Addr().String(), nil, creds)
			if err != nil {
				return "", err
			}
			defer conn.Close()
			ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
			defer cancel()
			out := new(text)
			err = conn.Invoke(ctx, echoMethod, wrapperspb.String(""), out)
			return out.GetValue(), rpc.FromStatus(err)
		}

		cert, err := renew(host)
		if expiredFor := now.Sub(host.NotAfter()); revoked || expiredFor > year {
			if !errors.Is(err, errdefs.ErrDenied) {
				t.Fatalf("renew %s after the expiry (revoked: %t) = %v, want ErrDenied", expiredFor, revoked, err)
			}
		} else {
			if err != nil {
				t.Fatalf("renew %s after the expiry: %v", expiredFor, err)
			}
			if _, err := host.SetCertificateAndRoots([]byte(cert), bundle); err != nil {
				t.Fatalf("SetCertificateAndRoots: %v", err)
			}
			if !host.ChainsToAllRoots() {
				t.Fatal("the renewed certificate does not chain to all roots")
			}
		}

		// The attacker has a former root's key, and can sign anything with it. The attacker's client trusts any server.
		thief := former[rapid.IntRange(0, len(former)-1).Draw(t, "stolen")]
		forged, err := thief.NewIssuingCA("c0", 3650*days, now)
		if err != nil {
			t.Fatal(err)
		}
		for _, ca := range []*pki.CA{thief, forged} {
			pair, err := ca.Issue(id, 90*days, now)
			if err != nil {
				t.Fatal(err)
			}
			creds := newPeerCredentials(t, dir(), pair.Cert, pair.Key, bundle)
			creds.Now = clock
			if _, err := renew(creds); !errors.Is(err, errdefs.ErrDenied) {
				t.Fatalf("forged below a former root: %v", err)
			}
		}
	})
}
