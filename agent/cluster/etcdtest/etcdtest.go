// Package etcdtest starts real etcd members for tests, configured like those of k3s servers.
package etcdtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/homeiac/homelab/agent/guest/guesttest"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
)

// CA maps file names to the PEM certificates and keys of an etcd cluster.
type CA map[string][]byte

// NewCA creates a CA with a server and a client certificate.
func NewCA(t *testing.T) CA {
	t.Helper()
	p := CA{}
	key := func() *ecdsa.PrivateKey {
		k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	put := func(name string, der []byte, k *ecdsa.PrivateKey) {
		raw, err := x509.MarshalECPrivateKey(k)
		if err != nil {
			t.Fatal(err)
		}
		p[name+".crt"] = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
		p[name+".key"] = pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: raw})
	}

	caKey := key()
	ca := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "etcd-server-ca"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	if err != nil {
		t.Fatal(err)
	}
	put("ca", der, caKey)

	for i, name := range []string{"server", "client"} {
		k := key()
		leaf := &x509.Certificate{
			SerialNumber: big.NewInt(int64(i) + 2), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour),
			DNSNames: []string{name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv4(127, 79, 0, 1), net.IPv4(127, 79, 0, 2), net.IPv4(127, 79, 0, 3)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}
		if der, err = x509.CreateCertificate(rand.Reader, leaf, ca, k.Public(), caKey); err != nil {
			t.Fatal(err)
		}
		put(name, der, k)
	}
	return p
}

// writeFiles writes the certificates and keys to a temporary folder.
func (p CA) writeFiles(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, data := range p {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// StartServer starts a single etcd member with TLS, and returns its client address.
func StartServer(t *testing.T, p CA) string {
	t.Helper()
	return StartCluster(t, p, "127.0.0.1")[0].Client
}

// Node is one running etcd member.
type Node struct {
	*embed.Etcd
	Name   string
	Client string // host:port
	Stop   func() // safe to call more than once
}

// StartCluster starts an etcd cluster with members k3s-1, k3s-2, ... at the given addresses.
func StartCluster(t *testing.T, p CA, hosts ...string) []*Node {
	t.Helper()
	dir := p.writeFiles(t)
	free := func(scheme, host string) url.URL {
		return url.URL{Scheme: scheme, Host: loopbacktest.AddressOn(t, host)}
	}

	var nodes []*Node
	var configs []*embed.Config
	var initial []string
	for i, host := range hosts {
		cfg := embed.NewConfig()
		cfg.Name = fmt.Sprintf("k3s-%d-%da1b2c3d", i+1, i)
		cfg.Dir = filepath.Join(dir, cfg.Name)
		cfg.LogLevel = "fatal"
		cfg.UnsafeNoFsync = true

		client := free("https", host)
		peer := free("http", host)
		cfg.ListenClientUrls = []url.URL{client}
		cfg.AdvertiseClientUrls = []url.URL{client}
		cfg.ListenPeerUrls = []url.URL{peer}
		cfg.AdvertisePeerUrls = []url.URL{peer}
		cfg.ClientTLSInfo.CertFile = filepath.Join(dir, "server.crt")
		cfg.ClientTLSInfo.KeyFile = filepath.Join(dir, "server.key")
		cfg.ClientTLSInfo.TrustedCAFile = filepath.Join(dir, "ca.crt")
		cfg.ClientTLSInfo.ClientCertAuth = true

		initial = append(initial, cfg.Name+"="+peer.String())
		configs = append(configs, cfg)
		nodes = append(nodes, &Node{Name: cfg.Name, Client: client.Host})
	}

	for i, cfg := range configs {
		cfg.InitialCluster = strings.Join(initial, ",")
		e, err := embed.StartEtcd(cfg)
		if err != nil {
			t.Fatal(err)
		}
		nodes[i].Etcd = e
		nodes[i].Stop = sync.OnceFunc(e.Close)
		t.Cleanup(nodes[i].Stop)
	}

	for _, n := range nodes {
		select {
		case <-n.Server.ReadyNotify():
		case <-time.After(20 * time.Second):
			t.Fatal("etcd is not ready")
		}
	}
	return nodes
}

// PrintFiles writes to w the output that k3s.EtcdFilesScript would print.
func (p CA) PrintFiles(w io.Writer) {
	var s guesttest.Sections
	s.Add("name", "k3s-1-0a1b2c3d", "0")
	s.Add("ca", string(p["ca.crt"]), "0")
	s.Add("cert", string(p["client.crt"]), "0")
	s.Add("key", string(p["client.key"]), "0")
	_, _ = w.Write(s.Bytes())
}
