// Package fleettest fakes a fleet for the tests of a controller: a root CA with certificate files, agents that serve
// gRPC with mutual TLS, and gossip. The agents only accept updates of trust. Each test adds the other calls.
package fleettest

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// Name is the name of the fleet.
const Name = "lab"

// Fleet has its files in Dir: for each name a certificate, a key and perhaps a bundle of roots.
type Fleet struct {
	T   *testing.T
	Dir string
	CA  *pki.CA
	// Sent receives the name of each agent that has received the current trust.
	Sent chan string

	mu      sync.Mutex
	peers   map[string]gossip.Peer
	watches []chan struct{}
}

// New makes a fleet with certificates for controller-1, admin-1 and viewer-1.
func New(t *testing.T) *Fleet {
	t.Helper()
	// Old enough for certificates that have expired.
	const year = 365 * 24 * time.Hour
	ca, err := pki.NewCA(Name, 3*year, time.Now().Add(-2*year))
	if err != nil {
		t.Fatal(err)
	}
	f := &Fleet{T: t, Dir: t.TempDir(), CA: ca, Sent: make(chan string, 1000), peers: make(map[string]gossip.Peer)}
	f.Write("ca.pem", ca.Cert())
	f.Write("fleet.key", []byte(base64.StdEncoding.EncodeToString([]byte("0123456789abcdef0123456789abcdef"))))
	for _, role := range []string{pki.RoleController, pki.RoleAdmin, pki.RoleViewer} {
		f.Issue(ca, role, role+"-1", time.Now(), time.Hour)
	}
	return f
}

// Path returns the path of a file of the fleet.
func (f *Fleet) Path(name string) string { return filepath.Join(f.Dir, name) }

// Write writes a file of the fleet.
func (f *Fleet) Write(name string, data []byte) {
	f.T.Helper()
	if err := os.WriteFile(f.Path(name), data, 0o600); err != nil {
		f.T.Fatal(err)
	}
}

// Read reads a file of the fleet.
func (f *Fleet) Read(name string) []byte {
	f.T.Helper()
	data, err := os.ReadFile(f.Path(name))
	if err != nil {
		f.T.Fatal(err)
	}
	return data
}

// Issue gives a name another certificate and key.
func (f *Fleet) Issue(ca *pki.CA, role, name string, now time.Time, life time.Duration) {
	f.T.Helper()
	pair, err := ca.Issue(pki.Identity{Fleet: Name, Role: role, Name: name}, life, now)
	if err == nil {
		err = pair.Write(f.Path(name+".pem"), f.Path(name+".key"))
	}
	if err != nil {
		f.T.Fatal(err)
	}
}

// Serial returns the serial number of a name's certificate.
func (f *Fleet) Serial(name string) string {
	f.T.Helper()
	block, _ := pem.Decode(f.Read(name + ".pem"))
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		f.T.Fatal(err)
	}
	return pki.Serial(cert)
}

// Creds returns the credentials of a name, with its own bundle of roots (NAME.roots) if it has one.
func (f *Fleet) Creds(name string) *rpc.Credentials {
	f.T.Helper()
	ca := f.Path(name + ".roots")
	if _, err := os.Stat(ca); err != nil {
		ca = f.Path("ca.pem")
	}
	creds, err := rpc.LoadTLS(ca, f.Path(name+".pem"), f.Path(name+".key"))
	if err != nil {
		f.T.Fatal(err)
	}
	creds.Log = slog.New(slog.DiscardHandler)
	return creds
}

// Key returns the fleet's key.
func (f *Fleet) Key() mark.Key {
	f.T.Helper()
	key, err := mark.ParseKey(f.Read("fleet.key"))
	if err != nil {
		f.T.Fatal(err)
	}
	return key
}

// Peers returns the peers in the gossip.
func (f *Fleet) Peers() []gossip.Peer {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.peers))
}

// Peer returns the peer that SetPeer has set for a key. The key of an agent is its name.
func (f *Fleet) Peer(key string) gossip.Peer {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.peers[key]
}

// SetPeer changes what the gossip knows.
func (f *Fleet) SetPeer(key string, p gossip.Peer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.peers[key] = p
	for _, w := range f.watches {
		select {
		case w <- struct{}{}:
		default:
		}
	}
}

// Watch reports changes of the gossip, until ctx ends.
func (f *Fleet) Watch(ctx context.Context) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := make(chan struct{}, 1)
	f.watches = append(f.watches, w)

	context.AfterFunc(ctx, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.watches = slices.DeleteFunc(f.watches, func(other chan struct{}) bool { return other == w })
		close(w)
	})
	return w
}

// SetKeys does nothing: this gossip encrypts nothing.
func (f *Fleet) SetKeys([][]byte) error { return nil }

// Run returns when ctx ends.
func (f *Fleet) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}
