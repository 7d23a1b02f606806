package lab

import (
	"crypto/tls"
	"os"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/link/rpc"
)

func TestLabHasTwoLevelsOfCA(t *testing.T) {
	l := &Lab{Dir: t.TempDir(), Fleet: fleetName, Hosts: 1, Controllers: 2}
	for range 2 { // what is there stays
		if err := l.makeTrust(time.Now()); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		name  string
		certs int
	}{{"admin", 1}, {"pve1", 2}, {"controller-1", 2}, {"controller-2", 2}} {
		certFile, keyFile := l.certFiles(c.name)
		pair, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			t.Fatalf("load the certificate of %s: %v", c.name, err)
		}
		if len(pair.Certificate) != c.certs {
			t.Errorf("%s: %d certificates in its file, want %d", c.name, len(pair.Certificate), c.certs)
		}
		if _, err := rpc.LoadTLS(l.path("pki", "ca.pem"), certFile, keyFile); err != nil {
			t.Error(err)
		}
	}

	for _, name := range l.controllerNames() {
		_, key := l.issuingFiles(name)
		info, err := os.Stat(key)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != 0o600 {
			t.Errorf("mode of %s = %o, want 600", key, got)
		}
	}
}
