package rpc_test

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// serialOf returns the serial number of the certificate that f.load finds.
func (f *fleet) serialOf(role, name string) string {
	f.t.Helper()
	cert, _ := readPair(f.t, f.path(role+"-"+name+".pem"), f.path(role+"-"+name+"-key.pem"))
	return pki.Serial(cert)
}

// revokedAt is one time for all lists, so that two with the same serials are equal.
var revokedAt = time.Now().Truncate(time.Second)

// signRevocations signs a list of revoked certificates.
func signRevocations(t *testing.T, ca *pki.CA, number int64, serials ...string) []byte {
	t.Helper()
	revoked := make(map[string]time.Time)
	for _, s := range serials {
		revoked[s] = revokedAt
	}
	r, err := ca.SignRevocations(number, revoked, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return r.PEM()
}

func revoke(t *testing.T, c *rpc.Credentials, data []byte) {
	t.Helper()
	if changed, err := c.SetRevocations(data); err != nil || !changed {
		t.Fatalf("SetRevocations = %t, %v, want a change", changed, err)
	}
}

// streamingHandlers returns handlers whose streams continue until the caller disconnects.
func streamingHandlers(ended chan<- struct{}) handlers {
	h := echoHandlers()
	h.stream = func(ctx context.Context, send func(string) error) error {
		if err := send("first"); err != nil {
			return err
		}
		<-ctx.Done()
		ended <- struct{}{}
		return ctx.Err()
	}
	return h
}

func TestServerDisconnectsRevokedCaller(t *testing.T) {
	f := newFleet(t, "home")
	ca := f.newIssuingCA("c1")
	server := f.credsIssuedBy(ca, pki.RoleAgent, "pve1")
	ended := make(chan struct{}, 1)
	addr := serve(t, server, streamingHandlers(ended), quiet)
	conn := dial(t, rpc.Target{Address: addr, Credentials: f.credsIssuedBy(ca, pki.RoleController, "bad")})
	other := dial(t, rpc.Target{Address: addr, Credentials: f.credsIssuedBy(ca, pki.RoleController, "good")})

	s, err := openStream(t.Context(), conn, "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := receive(s); err != nil {
		t.Fatal(err)
	}
	if _, err := call(t, other, echoMethod, ""); err != nil {
		t.Fatal(err)
	}

	revoke(t, server, signRevocations(t, f.newIssuingCA("c2"), 1, f.serialOf(pki.RoleController, "bad"))) // any CA of the fleet signs
	<-ended
	if _, err := receive(s); err == nil {
		t.Error("the stream goes on")
	}

	_, err = call(t, conn, echoMethod, "")
	for range 20 { // the first call may still use the closed connection
		if !errors.Is(err, errdefs.ErrUnavailable) {
			break
		}
		_, err = call(t, conn, echoMethod, "")
	}
	wantDenied(t, err, "refuses the certificate")

	if _, err := call(t, other, echoMethod, ""); err != nil {
		t.Errorf("others are cut off too: %v", err)
	}
}

func TestClientRejectsRevokedServer(t *testing.T) {
	f := newFleet(t, "home")
	ca := f.newIssuingCA("c1")
	addr := serve(t, f.credsIssuedBy(ca, pki.RoleAgent, "pve1"), streamingHandlers(make(chan struct{}, 1)), quiet)
	client := f.credsIssuedBy(ca, pki.RoleController, "c1")
	conn := dial(t, rpc.Target{Address: addr, Credentials: client})
	s, err := openStream(t.Context(), conn, "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := receive(s); err != nil {
		t.Fatal(err)
	}
	revoke(t, client, signRevocations(t, ca, 1, f.serialOf(pki.RoleAgent, "pve1")))
	if _, err := receive(s); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("the stream: %v", err)
	}
	_, err = call(t, conn, echoMethod, "")
	wantDenied(t, err, "certificate of agent@pve1 (", "was revoked", "hlctl token create pve1 --replace")
}

func TestRevokingAnIssuingCARevokesItsCertificates(t *testing.T) {
	f := newFleet(t, "home")
	lost := f.newIssuingCA("c1")
	trusted := f.newIssuingCA("c2")
	server := f.credsIssuedBy(trusted, pki.RoleAgent, "pve1")
	addr := serve(t, server, echoHandlers(), quiet)
	conn := dial(t, rpc.Target{Address: addr, Credentials: f.credsIssuedBy(lost, pki.RoleController, "c1")})
	if _, err := call(t, conn, echoMethod, ""); err != nil {
		t.Fatal(err)
	}

	if err := lost.Write(f.path("lost.pem"), f.path("lost-key.pem")); err != nil {
		t.Fatal(err)
	}
	cert, _ := readPair(t, f.path("lost.pem"), f.path("lost-key.pem"))
	revoke(t, server, signRevocations(t, trusted, 1, pki.Serial(cert)))

	_, err := call(t, conn, echoMethod, "")
	for range 20 { // the first call may still use the closed connection
		if !errors.Is(err, errdefs.ErrUnavailable) {
			break
		}
		_, err = call(t, conn, echoMethod, "")
	}
	wantDenied(t, err, "refuses the certificate")

	// A list that the revoked CA signs is refused from now on.
	if _, err := server.SetRevocations(signRevocations(t, lost, 9)); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("a list of the lost CA: %v", err)
	}
}

func TestSetRevocationsAcceptsOnlyNewerListsOfTheFleet(t *testing.T) {
	f := newFleet(t, "home")
	other := newFleet(t, "home")
	ca := f.newIssuingCA("c1")
	creds := f.credsIssuedBy(ca, pki.RoleAgent, "pve1")
	if err := creds.LoadRevocations(f.path("revocations.pem")); err != nil {
		t.Fatal(err)
	}

	seven := signRevocations(t, ca, 7, "abc", "def")
	revoke(t, creds, seven)
	if changed, err := creds.SetRevocations(signRevocations(t, f.newIssuingCA("c2"), 7, "def", "abc")); changed || err != nil {
		t.Errorf("SetRevocations with the same list = %t, %v, want no change and no error", changed, err)
	}

	foreign, err := pki.NewCA("away", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	// This list is signed with our CA's name, but with another key.
	swapped := signRevocations(t, other.newIssuingCA("c1"), 9)
	block, _ := pem.Decode(swapped)
	swapped = append(pem.EncodeToMemory(block), ca.Cert()...)

	for _, c := range []struct {
		name string
		data []byte
		kind errdefs.Kind
	}{
		{"an older one", signRevocations(t, ca, 6, "abc", "def", "123"), errdefs.ErrRefused},
		{"another of the same number", signRevocations(t, ca, 7, "abc"), errdefs.ErrRefused},
		{"of another root", signRevocations(t, other.newIssuingCA("c1"), 8), errdefs.ErrDenied},
		{"of another fleet", signRevocations(t, foreign, 8), errdefs.ErrDenied},
		{"of somebody without the key", swapped, errdefs.ErrDenied},
		{"nothing", nil, errdefs.ErrInvalid},
		{"half of it", seven[:len(seven)/2], errdefs.ErrInvalid},
		{"twice", append(append([]byte{}, seven...), seven...), errdefs.ErrInvalid},
		{"a key beside it", append([]byte("-----BEGIN PRIVATE KEY-----\nAA==\n-----END PRIVATE KEY-----\n"), seven...), errdefs.ErrInvalid},
		{"far too large", []byte(strings.Repeat("x", 2<<20)), errdefs.ErrInvalid},
	} {
		if changed, err := creds.SetRevocations(c.data); changed || !errors.Is(err, c.kind) {
			t.Errorf("%s: SetRevocations = %t, %v, want no change and %v", c.name, changed, err, c.kind)
		}
	}

	inForce := creds.Revocations()
	if got := inForce.Number(); got != 7 {
		t.Errorf("number in force = %v, want 7", got)
	}
	for serial, want := range map[string]bool{"abc": true, "def": true, "123": false} {
		if got := inForce.Has(serial); got != want {
			t.Errorf("Has(%q) = %v, want %v", serial, got, want)
		}
	}

	fi, err := os.Stat(f.path("revocations.pem"))
	if err != nil {
		t.Fatalf("the list is not stored: %v", err)
	}
	if got, want := fi.Mode(), fs.FileMode(0o600); got != want {
		t.Errorf("mode = %v, want %v", got, want)
	}
}

func TestRevocationListAppliesBeforeFirstCall(t *testing.T) {
	f := newFleet(t, "home")
	ca := f.newIssuingCA("c1")
	creds := f.credsIssuedBy(ca, pki.RoleAgent, "pve1")
	if err := creds.LoadRevocations(f.path("revocations.pem")); err != nil {
		t.Fatal(err)
	}
	bad := f.credsIssuedBy(ca, pki.RoleAdmin, "bad")
	revoke(t, creds, signRevocations(t, ca, 1, f.serialOf(pki.RoleAdmin, "bad")))

	again := f.load(pki.RoleAgent, "pve1")
	if err := again.LoadRevocations(f.path("revocations.pem")); err != nil {
		t.Fatal(err)
	}
	_, err := call(t, dial(t, rpc.Target{Address: serve(t, again, echoHandlers(), quiet), Credentials: bad}), echoMethod, "")
	wantDenied(t, err, "refuses the certificate")

	// An unreadable list must not count as an empty list.
	if err := os.WriteFile(f.path("revocations.pem"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := again.LoadRevocations(f.path("revocations.pem")); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("LoadRevocations of a damaged file = %v, want ErrInvalid", err)
	}
}

func TestRootsChangeOnlyWithOneOverlapping(t *testing.T) {
	f := newFleet(t, "home")
	next := newFleet(t, "home")
	creds := f.credsIssuedBy(f.newIssuingCA("c1"), pki.RoleAgent, "pve1")
	both := append(f.ca.Cert(), next.ca.Cert()...)
	foreign, err := pki.NewCA("away", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name    string
		data    []byte
		changed bool
		kind    errdefs.Kind
	}{
		{name: "the same", data: f.ca.Cert(), changed: false, kind: ""},
		{name: "only the new one", data: next.ca.Cert(), changed: false, kind: errdefs.ErrRefused},
		{name: "one of another fleet", data: append(f.ca.Cert(), foreign.Cert()...), changed: false, kind: errdefs.ErrInvalid},
		{name: "an issuing CA", data: append(f.ca.Cert(), f.newIssuingCA("c1").Cert()...), changed: false, kind: errdefs.ErrInvalid},
		{name: "nothing", data: nil, changed: false, kind: errdefs.ErrInvalid},
		{name: "both", data: both, changed: true, kind: ""},
		{name: "ours is of the old one still", data: next.ca.Cert(), changed: false, kind: errdefs.ErrRefused},
	} {
		changed, err := creds.SetRoots(c.data)
		if errdefs.KindOf(err) != c.kind {
			t.Errorf("%s: SetRoots = %v, want the kind %q", c.name, err, c.kind)
		}
		if changed != c.changed {
			t.Errorf("%s: changed = %v, want %v", c.name, changed, c.changed)
		}
	}

	roots, err := creds.Roots()
	if err != nil {
		t.Fatalf("Roots: %v", err)
	}
	if got, want := string(roots), string(both); got != want {
		t.Errorf("roots in force = %q, want %q", got, want)
	}
}

// Lists and bundles come from agents and controllers, before it is known who signed them.
func FuzzTrust(f *testing.F) {
	ca, err := pki.NewCA("home", time.Hour, time.Now())
	if err != nil {
		f.Fatal(err)
	}
	list, err := ca.SignRevocations(3, map[string]time.Time{"2a": time.Now()}, time.Now())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(list.PEM())
	f.Add(append(list.PEM(), ca.Cert()...))
	f.Add(pki.EncodeBundle(7, []*x509.Certificate{ca.Certificate()}))
	f.Add([]byte("-----BEGIN X509 CRL-----\nMAA=\n-----END X509 CRL-----\n"))

	f.Fuzz(func(t *testing.T, data []byte) {
		if list, err := pki.ParseRevocations(data); err == nil {
			if list.Number() <= 0 {
				t.Errorf("number = %d, want a positive one", list.Number())
			}
			again, err := pki.ParseRevocations(list.PEM())
			if err != nil {
				t.Fatalf("parse the list again: %v", err)
			}
			if got, want := again.Number(), list.Number(); got != want {
				t.Errorf("number after a round trip = %v, want %v", got, want)
			}
		}

		if roots, err := pki.ParseRoots(data, "home"); err == nil {
			again, err := pki.ParseRoots(pki.EncodeBundle(pki.BundleNumber(data), roots), "home")
			if err != nil {
				t.Fatalf("parse the roots again: %v", err)
			}
			if got, want := len(again), len(roots); got != want {
				t.Errorf("roots after a round trip = %v, want %v", got, want)
			}
		}
	})
}
