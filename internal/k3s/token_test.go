package k3s

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"math/big"
	"testing"
	"time"
)

// newAuthority creates a CA that parent signs, or a root CA if parent is nil.
func newAuthority(t *testing.T, name string, parent *x509.Certificate, parentKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageCertSign,
	}
	if parent == nil {
		parent = c
		parentKey = key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), parentKey)
	if err != nil {
		t.Fatal(err)
	}
	if c, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return c, key
}

func TestCAFileHashFollowsK3sRule(t *testing.T) {
	root, rootKey := newAuthority(t, "root", nil, nil)
	middle, middleKey := newAuthority(t, "intermediate", root, rootKey)
	server, _ := newAuthority(t, "k3s-server-ca", middle, middleKey)
	other, _ := newAuthority(t, "other", nil, nil)

	file := func(certs ...*x509.Certificate) []byte {
		var out []byte
		for _, c := range certs {
			out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
		}
		return out
	}
	sum := func(b []byte) string {
		s := sha256.Sum256(b)
		return hex.EncodeToString(s[:])
	}

	for name, c := range map[string]struct {
		file []byte
		want string
	}{
		"one certificate: the file":          {file(root), sum(file(root))},
		"a chain: its root":                  {file(server, middle, root), sum(root.Raw)},
		"in any order":                       {file(server, other, root, middle), sum(root.Raw)},
		"without the root of the first one":  {file(server, other), sum(file(server, other))},
		"nothing that can be read: the file": {[]byte("x"), sum([]byte("x"))},
	} {
		if got := CAHash(c.file); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
