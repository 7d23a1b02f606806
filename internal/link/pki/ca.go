// Package pki creates and verifies the certificates of a fleet. It opens no connections; package
// rpc does.
//
// A fleet has one root CA. The root signs an issuing CA for each controller, and the users'
// certificates. An issuing CA signs the certificates of agents and controllers. A certificate's
// identity is the URI homelab://FLEET/ROLE/NAME, and every CA in its chain must belong to the same
// fleet. No daemon has the root's key.
//
// One CRL lists all revoked certificates, and its number only increases. Any issuing CA may sign
// it. Revoking a CA revokes every certificate that it signed.
//
// The root is rotated in three steps, so that a host that was off meanwhile can still catch up
// (rotate.go):
//
//  1. The new root cross-signs each issuing CA, with the same key, name and serial number. The
//     CA's existing certificates are then valid under both roots.
//  2. Both roots are trusted. Every process renews its certificate and presents both chains.
//  3. The old root is dropped.
//
// Both sides prove that they know the fleet key, so a stolen root key cannot start a rotation at a controller.
//
// A token lets one process enrol, once. It contains the root's hash, and the controller must
// present that root before the token's secret is sent.
package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// backdate is how far NotBefore is set into the past, so that machines with slightly slow clocks
// accept a new certificate.
const backdate = time.Hour

// CA is a certificate authority of a fleet. It is either the root, whose key only the admin has, or
// a controller's issuing CA, which the root signed. There is no third level. Only Write and
// WriteEncrypted export the private key.
type CA struct {
	cert *x509.Certificate
	key  crypto.Signer
	// otherCerts are cross-signed certificates: same key and name, but from other roots. During a
	// root rotation, an issuing CA has a certificate from each root.
	otherCerts []*x509.Certificate
}

// Pair is a certificate and its private key, both PEM. If an issuing CA signed the certificate,
// Cert also contains that CA's certificate.
type Pair struct {
	Cert []byte
	Key  []byte
}

// NewCA creates the root of a fleet, valid for lifetime from now.
func NewCA(fleet string, lifetime time.Duration, now time.Time) (*CA, error) {
	key, err := newKey("the CA")
	if err != nil {
		return nil, err
	}
	return RootKey{key}.NewRoot(fleet, lifetime, now)
}

// IssuingName returns the name in the certificate of a controller's issuing CA.
func IssuingName(controller, fleet string) string {
	return "homelab issuing CA of " + controller + " of fleet " + fleet
}

// NewIssuingCA creates an issuing CA for the named controller, signed by this root. It expires no
// later than the root. NewIssuingCA returns ErrRefused if ca is not a root, or is an old root that
// may not sign CAs.
func (ca *CA) NewIssuingCA(name string, lifetime time.Duration, now time.Time) (*CA, error) {
	if err := (Identity{Fleet: ca.Fleet(), Role: RoleController, Name: name}).Check(); err != nil {
		return nil, err
	}
	if !ca.IsRoot() || ca.cert.MaxPathLen == 0 {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%q is not a root that is allowed to sign other CAs", ca.cert.Subject.CommonName)
	}

	key, err := newKey("the issuing CA of " + name)
	if err != nil {
		return nil, err
	}

	template := caTemplate(IssuingName(name, ca.Fleet()), ca.Fleet(), lifetime, now)
	template.MaxPathLenZero = true
	if template.NotAfter.After(ca.cert.NotAfter) {
		template.NotAfter = ca.cert.NotAfter
	}
	return newCA(template, ca.cert, key, ca.key)
}

func caTemplate(name, fleet string, lifetime time.Duration, now time.Time) *x509.Certificate {
	return &x509.Certificate{
		SerialNumber:          randomSerial(),
		Subject:               pkix.Name{CommonName: name, Organization: []string{fleet}},
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.Add(lifetime),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
	}
}

func newCA(template, parent *x509.Certificate, key, signer crypto.Signer) (*CA, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return nil, fmt.Errorf("make the certificate of %q: %w", template.Subject.CommonName, err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("read the certificate of %q: %w", template.Subject.CommonName, err)
	}
	return &CA{cert: cert, key: key}, nil
}

// LoadCA reads a CA that Write or WriteEncrypted stored. passphrase is nil for an unencrypted key.
// LoadCA returns ErrDenied if the passphrase is missing or wrong.
func LoadCA(certFile, keyFile string, passphrase []byte) (*CA, error) {
	certPEM, err := textfile.ReadRaw(certFile)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "load the CA: %w", err)
	}
	keyPEM, err := textfile.ReadRaw(keyFile)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "load the CA: %w", err)
	}
	if keyPEM, err = decryptKey(keyPEM, passphrase); err != nil {
		return nil, fmt.Errorf("load the CA: %s: %w", keyFile, err)
	}

	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "load the CA: %s with %s: %w", certFile, keyFile, err)
	}
	key, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA || len(pair.Leaf.Subject.Organization) != 1 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s is not a homelab CA", certFile)
	}

	ca := &CA{cert: pair.Leaf, key: key}
	for _, der := range pair.Certificate[1:] {
		cert, err := x509.ParseCertificate(der)
		if err == nil {
			ca, err = ca.WithCertificate(cert)
		}
		if err != nil {
			return nil, fmt.Errorf("load the CA: %s: %w", certFile, err)
		}
	}
	return ca, nil
}

// Fleet returns the fleet of the CA.
func (ca *CA) Fleet() string { return ca.cert.Subject.Organization[0] }

// IsRoot reports whether ca is a root rather than an issuing CA.
func (ca *CA) IsRoot() bool { return IsRoot(ca.cert) }

// IsRoot reports whether cert is a root certificate.
func IsRoot(cert *x509.Certificate) bool { return bytes.Equal(cert.RawIssuer, cert.RawSubject) }

// Cert returns the CA's certificate in PEM. It is public.
func (ca *CA) Cert() []byte { return encodePEM("CERTIFICATE", ca.cert.Raw) }

// chain returns the intermediate certificates to append to a certificate from this CA, because
// peers have only the roots. It includes one per root: during a rotation, some peers trust the old
// root and some the new.
func (ca *CA) chain() []byte {
	if ca.IsRoot() {
		return nil
	}
	return EncodeCertificates(ca.Certificates())
}

// Write stores certificate and private key, both with mode 0600.
func (ca *CA) Write(certFile, keyFile string) error {
	key, err := encodeKey(ca.key)
	if err != nil {
		return err
	}
	return ca.writeFiles(certFile, keyFile, key)
}

// WriteEncrypted is like Write, but encrypts the key with a passphrase.
func (ca *CA) WriteEncrypted(certFile, keyFile string, passphrase []byte) error {
	key, err := encryptKey(ca.key, passphrase)
	if err != nil {
		return err
	}
	return ca.writeFiles(certFile, keyFile, key)
}

// writeFiles stores the certificate and an encoded key. A root's key file also contains the certificate, which has the fleet's
// name, because people save only that file.
func (ca *CA) writeFiles(certFile, keyFile string, key []byte) error {
	if ca.IsRoot() {
		key = append(key, ca.Cert()...)
	}
	return (&Pair{Cert: ca.Cert(), Key: key}).Write(certFile, keyFile)
}

// Issue creates a key and a certificate for id. The certificate is valid for lifetime from now, and
// is backdated by an hour for slow clocks. An empty id.Fleet defaults to the CA's fleet. Any other
// fleet is ErrInvalid.
func (ca *CA) Issue(id Identity, lifetime time.Duration, now time.Time) (*Pair, error) {
	key, err := newKey(id.String())
	if err != nil {
		return nil, err
	}
	cert, err := ca.Sign(key.Public(), id, nil, lifetime, now)
	if err != nil {
		return nil, err
	}
	keyPEM, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	return &Pair{Cert: cert, Key: keyPEM}, nil
}

// Sign is like Issue, but certifies an existing public key, so the private key stays with its
// owner. It returns PEM, including the issuing CA's certificates. The addresses are only for users
// and other programs; the fleet checks just the identity. The certificate expires no later than the
// CA.
func (ca *CA) Sign(public crypto.PublicKey, id Identity, addresses []netip.Addr, lifetime time.Duration, now time.Time) ([]byte, error) {
	if id.Fleet == "" {
		id.Fleet = ca.Fleet()
	}
	if err := id.Check(); err != nil {
		return nil, err
	}
	if id.Fleet != ca.Fleet() {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the CA of fleet %s cannot issue for fleet %s", ca.Fleet(), id.Fleet)
	}

	// A user's certificate must not be usable as a server certificate.
	usage := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if id.Role == RoleAgent || id.Role == RoleController {
		usage = append(usage, x509.ExtKeyUsageServerAuth)
	}
	template := &x509.Certificate{
		SerialNumber: randomSerial(),
		Subject: pkix.Name{
			CommonName: id.Name, OrganizationalUnit: []string{id.Role}, Organization: []string{id.Fleet},
		},
		NotBefore:   now.Add(-backdate),
		NotAfter:    now.Add(lifetime),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: usage,
		URIs:        []*url.URL{id.URI()},
		// Clients verify this name instead of a host name; see ServerName.
		DNSNames: []string{ServerName(id.Role)},
	}
	for _, a := range addresses {
		template.IPAddresses = append(template.IPAddresses, a.AsSlice())
	}
	if template.NotAfter.After(ca.cert.NotAfter) {
		template.NotAfter = ca.cert.NotAfter
	}

	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, public, ca.key)
	if err != nil {
		return nil, fmt.Errorf("sign for %s: %w", id, err)
	}
	return append(encodePEM("CERTIFICATE", der), ca.chain()...), nil
}

// Write stores the certificate and the private key, both with mode 0600, and creates their folders
// (0700). It replaces each file atomically, and writes the key first.
func (p *Pair) Write(certFile, keyFile string) error {
	if err := writeFile(keyFile, p.Key); err != nil {
		return err
	}
	return writeFile(certFile, p.Cert)
}

// NewSerial returns a serial number that no certificate has, in the form of Serial.
func NewSerial() string { return Serial(&x509.Certificate{SerialNumber: randomSerial()}) }

func randomSerial() *big.Int {
	// 127 random bits, never zero: RFC 5280 allows 20 octets, positive.
	limit := new(big.Int).Lsh(big.NewInt(1), 127)
	n, err := rand.Int(rand.Reader, limit)
	if err != nil {
		panic(err) // crypto/rand does not fail since Go 1.24
	}
	return n.Add(n, big.NewInt(1))
}

func newKey(of string) (crypto.Signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make a key for %s: %w", of, err)
	}
	return key, nil
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a private key: %w", err)
	}
	return encodePEM("PRIVATE KEY", der), nil
}

// parseKey parses a private key that encodeKey wrote.
func parseKey(data []byte) (crypto.Signer, error) {
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the file contains no key")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the key cannot sign")
	}
	return signer, nil
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func writeFile(name string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	if err := durable.Write(name, data); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
