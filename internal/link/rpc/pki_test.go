package rpc_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// newIssuingCA makes an issuing CA of the fleet's root.
func (f *fleet) newIssuingCA(name string) *pki.CA {
	f.t.Helper()
	ca, err := f.ca.NewIssuingCA(name, time.Hour, time.Now())
	if err != nil {
		f.t.Fatal(err)
	}
	return ca
}

// credsIssuedBy returns credentials that a CA issued.
func (f *fleet) credsIssuedBy(ca *pki.CA, role, name string) *rpc.Credentials {
	f.t.Helper()
	pair, err := ca.Issue(pki.Identity{Role: role, Name: name}, time.Hour, time.Now())
	if err != nil {
		f.t.Fatal(err)
	}
	if err := pair.Write(f.path(role+"-"+name+".pem"), f.path(role+"-"+name+"-key.pem")); err != nil {
		f.t.Fatal(err)
	}
	return f.load(role, name)
}

func TestCertificatesOfAllControllersAreOfOneFleet(t *testing.T) {
	f := newFleet(t, "home")
	one := f.newIssuingCA("c1")
	two := f.newIssuingCA("c2")
	addr := serve(t, f.credsIssuedBy(one, pki.RoleAgent, "pve1"), echoHandlers(), quiet)

	for _, creds := range []*rpc.Credentials{
		f.credsIssuedBy(two, pki.RoleController, "c2"),
		f.creds(pki.RoleAdmin, "me"), // signed by the root itself, as before there were issuing CAs
	} {
		if got, err := call(t, dial(t, rpc.Target{Address: addr, Name: "pve1", Credentials: creds}), echoMethod, "hello"); got != "hello" || err != nil {
			t.Errorf("call as %s = %q, %v, want hello", creds.Identity(), got, err)
		}
	}
}

func TestIssuingCAOfAnotherRootIsNotTrusted(t *testing.T) {
	f := newFleet(t, "home")
	other := newFleet(t, "home")
	addr := serve(t, f.credsIssuedBy(f.newIssuingCA("c1"), pki.RoleAgent, "pve1"), echoHandlers(), quiet)
	other.credsIssuedBy(other.newIssuingCA("c1"), pki.RoleAdmin, "me")
	creds, err := rpc.LoadTLS(f.path("ca.pem"), other.path("admin-me.pem"), other.path("admin-me-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = call(t, dial(t, rpc.Target{Address: addr, Credentials: creds}), echoMethod, "")
	wantDenied(t, err, "refuses the certificate", "unknown certificate authority")
}

func TestBundleContainsTheOldRootAndTheNew(t *testing.T) {
	f := newFleet(t, "home")
	next := newFleet(t, "home")
	both := append(f.ca.Cert(), next.ca.Cert()...)
	for _, g := range []*fleet{f, next} {
		if err := os.WriteFile(g.path("ca.pem"), both, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	addr := serve(t, f.credsIssuedBy(f.newIssuingCA("c1"), pki.RoleAgent, "pve1"), echoHandlers(), quiet)
	conn := dial(t, rpc.Target{Address: addr, Credentials: next.credsIssuedBy(next.newIssuingCA("c1"), pki.RoleAdmin, "me")})
	if _, err := call(t, conn, echoMethod, ""); err != nil {
		t.Fatal(err)
	}
}

func TestIssuingCASignsNoFurtherCA(t *testing.T) {
	f := newFleet(t, "home")
	one := f.newIssuingCA("c1")
	if _, err := one.NewIssuingCA("c2", time.Hour, time.Now()); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("NewIssuingCA by an issuing CA = %v, want ErrRefused", err)
	}
	if _, err := f.ca.NewIssuingCA("../c2", time.Hour, time.Now()); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("NewIssuingCA with a bad name = %v, want ErrInvalid", err)
	}
}

// forge signs a certificate with a CA's files, as somebody with the key could, and
// puts it with its chain where f.load finds it.
func (f *fleet) forge(ca *pki.CA, template *x509.Certificate, role, name string) *rpc.Credentials {
	f.t.Helper()
	if err := ca.Write(f.path("stolen.pem"), f.path("stolen-key.pem")); err != nil {
		f.t.Fatal(err)
	}
	parent, signer := readPair(f.t, f.path("stolen.pem"), f.path("stolen-key.pem"))

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		f.t.Fatal(err)
	}
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	template.NotBefore = time.Now().Add(-time.Minute)
	template.NotAfter = time.Now().Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		f.t.Fatal(err)
	}

	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		f.t.Fatal(err)
	}
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	if !ca.IsRoot() {
		cert = append(cert, ca.Cert()...)
	}
	pair := pki.Pair{Cert: cert, Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})}
	if err := pair.Write(f.path(role+"-"+name+".pem"), f.path(role+"-"+name+"-key.pem")); err != nil {
		f.t.Fatal(err)
	}
	return f.load(role, name)
}

func readPair(t *testing.T, certFile, keyFile string) (*x509.Certificate, any) {
	t.Helper()
	certPEM, err := os.ReadFile(certFile)
	if err != nil {
		t.Fatal(err)
	}
	keyPEM, err := os.ReadFile(keyFile)
	if err != nil {
		t.Fatal(err)
	}
	certBlock, _ := pem.Decode(certPEM)
	keyBlock, _ := pem.Decode(keyPEM)
	cert, err := x509.ParseCertificate(certBlock.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.ParsePKCS8PrivateKey(keyBlock.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return cert, key
}

func adminURI(fleet string) *url.URL {
	return pki.Identity{Fleet: fleet, Role: pki.RoleAdmin, Name: "me"}.URI()
}

// These chains are valid in X.509, but a fleet must refuse them.
func TestValidChainsThatBreakFleetRulesAreRefused(t *testing.T) {
	f := newFleet(t, "home")
	addr := serve(t, f.credsIssuedBy(f.newIssuingCA("c1"), pki.RoleAgent, "pve1"), echoHandlers(), quiet)
	client := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	leaf := func() *x509.Certificate {
		return &x509.Certificate{URIs: []*url.URL{adminURI("home")}, ExtKeyUsage: client, DNSNames: []string{"admin.homelab.internal"}}
	}

	t.Run("an issuing CA of another fleet", func(t *testing.T) {
		f.forge(f.ca, &x509.Certificate{
			Subject: pkix.Name{CommonName: "x", Organization: []string{"other"}}, URIs: []*url.URL{adminURI("home")},
			IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
		}, pki.RoleAdmin, "other-ca")
		ca, err := pki.LoadCA(f.path("admin-other-ca.pem"), f.path("admin-other-ca-key.pem"), nil)
		if err != nil {
			t.Fatal(err)
		}
		_, err = call(t, dial(t, rpc.Target{Address: addr, Credentials: f.forge(ca, leaf(), pki.RoleAdmin, "me")}), echoMethod, "")
		wantDenied(t, err, "refuses the certificate")
	})

	t.Run("a CA that poses as somebody", func(t *testing.T) {
		template := leaf()
		template.IsCA = true
		template.BasicConstraintsValid = true
		template.MaxPathLenZero = true
		_, err := call(t, dial(t, rpc.Target{Address: addr, Credentials: f.forge(f.ca, template, pki.RoleAdmin, "me")}), echoMethod, "")
		wantDenied(t, err, "refuses the certificate")
	})
}

func TestRootKeyMayHaveAPassphrase(t *testing.T) {
	f := newFleet(t, "home")
	cert := f.path("sealed.pem")
	key := f.path("sealed-key.pem")
	if err := f.ca.WriteEncrypted(cert, key, nil); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("empty passphrase: %v", err)
	}

	if err := f.ca.WriteEncrypted(cert, key, []byte("correct horse")); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(key)
	if err != nil {
		t.Fatalf("read the key: %v", err)
	}
	if !bytes.HasPrefix(data, []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----")) {
		t.Errorf("the file begins with %.40q, want an encrypted key", data)
	}

	for _, passphrase := range []string{"", "wrong horse"} {
		if _, err := pki.LoadCA(cert, key, []byte(passphrase)); !errors.Is(err, errdefs.ErrDenied) {
			t.Errorf("LoadCA with the passphrase %q = %v, want ErrDenied", passphrase, err)
		}
	}

	ca, err := pki.LoadCA(cert, key, []byte("correct horse"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ca.NewIssuingCA("c1", time.Hour, time.Now()); err != nil {
		t.Error(err)
	}
}

// The root has the form of releases without issuing CAs.
func TestOldRootKeepsWorkingWithOneLevel(t *testing.T) {
	f := newFleet(t, "home")
	f.forge(f.ca, &x509.Certificate{
		Subject: pkix.Name{CommonName: "old", Organization: []string{"home"}}, URIs: []*url.URL{adminURI("home")},
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}, pki.RoleAdmin, "old")
	ca, err := pki.LoadCA(f.path("admin-old.pem"), f.path("admin-old-key.pem"), nil)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := ca.NewIssuingCA("c1", time.Hour, time.Now()); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("NewIssuingCA by an old root = %v, want ErrRefused", err)
	}
	if _, err := ca.Issue(pki.Identity{Role: pki.RoleAgent, Name: "pve1"}, time.Hour, time.Now()); err != nil {
		t.Error(err)
	}
}
