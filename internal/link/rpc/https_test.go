package rpc_test

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/link/pki"
)

func TestCallerOfHTTPSRequest(t *testing.T) {
	f := newFleet(t, "home")
	server := f.creds(pki.RoleAgent, "pve1")
	f.issue(pki.RoleViewer, "prometheus", time.Now())
	leaf, _ := readPair(t, f.path("viewer-prometheus.pem"), f.path("viewer-prometheus-key.pem"))
	state := &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{leaf}}}
	id, err := server.CallerOf(state)
	if err != nil {
		t.Fatalf("CallerOf: %v", err)
	}
	if got, want := id.String(), "viewer@prometheus"; got != want {
		t.Errorf("caller = %q, want %q", got, want)
	}

	_, err = server.CallerOf(nil)
	wantDenied(t, err, "no certificate")
	_, err = server.CallerOf(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}})
	wantDenied(t, err, "no certificate")

	// A connection can last longer than the certificate that began it.
	server.Now = func() time.Time { return leaf.NotAfter.Add(time.Second) }
	_, err = server.CallerOf(state)
	wantDenied(t, err, "viewer@prometheus has expired")
}
