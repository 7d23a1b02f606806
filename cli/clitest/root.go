package clitest

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"os"
	"time"

	"github.com/homeiac/homelab/cli/onhost"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc/rpctest"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// RootChange is the state of a root rotation in the fake controller.
type RootChange struct {
	r            *Rig
	Key          []byte // for the proofs
	Issuing      *pki.CA
	Offered      *x509.Certificate // the root that was offered
	Vouched      bool
	Fail         error // the error that the next AddRoot returns
	PendingUsers []*controllerv1.TrustHolder
	Forced       bool
}

// SetUpRotation writes a root and a fleet key beside hlctl's configuration, so that a test can rotate the root.
func (r *Rig) SetUpRotation(passphrase string) *RootChange {
	r.T.Helper()
	fleet := NewFleetKey()
	r.Write("fleet.key", fleet)
	key, err := mark.ParseKey([]byte(fleet))
	if err != nil {
		r.T.Fatal(err)
	}

	c := &RootChange{r: r, Key: key.Derive("introduction of a root")}
	if c.Issuing, err = r.CA.NewIssuingCA("controller-1", time.Hour, time.Now()); err != nil {
		r.T.Fatal(err)
	}
	if err := r.CA.Write(r.Path("root-ca.pem"), r.Path("root-ca.key")); err != nil {
		r.T.Fatal(err)
	}
	if passphrase != "" {
		rpctest.EncryptKeyFile(r.T, r.Path("root-ca.key"), []byte(passphrase))
	}

	r.change = c
	c.ReportRoots(r.CA.Certificate())
	return c
}

// ReportRoots makes hlctl trust show these roots.
func (c *RootChange) ReportRoots(roots ...*x509.Certificate) {
	c.r.Trusted = new(controllerv1.TrustResponse)
	for _, root := range roots {
		c.r.Trusted.Authorities = append(c.r.Trusted.Authorities, &controllerv1.CertificateStatus{Role: "root", Name: root.Subject.CommonName, Sha256: pki.RootHash(root)})
	}
}

// installRoots gives the controller a certificate under the roots, and makes it trust them.
func (c *RootChange) installRoots(number int64, roots ...*x509.Certificate) []byte {
	pair, err := c.Issuing.ChainingTo(roots).Issue(pki.Identity{Role: pki.RoleController, Name: "controller-1"}, time.Hour, time.Now())
	if err == nil {
		err = pair.Write(c.r.Path("controller.pem"), c.r.Path("controller.key"))
	}
	bundle := pki.EncodeBundle(number, roots)
	if err == nil {
		err = os.WriteFile(c.r.Path("server.pem"), bundle, 0o600)
	}
	if err != nil {
		c.r.T.Error(err)
	}
	c.ReportRoots(roots...)
	return bundle
}

// OfferRoot checks the proof, and signs nothing yet.
func (f *Fake) OfferRoot(_ context.Context, req *controllerv1.OfferRootRequest) (*controllerv1.OfferRootResponse, error) {
	c := f.change
	roots, err := pki.ParseRoots(req.GetRoot(), "homelab")
	if err != nil {
		return nil, err
	}
	c.Offered = roots[0]
	if !hmac.Equal(req.GetProof(), pki.OfferProof(c.Key, c.Offered)) {
		return nil, errdefs.Errorf(errdefs.ErrDenied, "not with the fleet key")
	}

	c.Vouched = pki.IsEndorsed(c.r.CA.Certificate(), c.Offered, req.GetVoucher())
	cert := pki.EncodeCertificates(c.Issuing.Certificates()[:1])
	return &controllerv1.OfferRootResponse{
		Issuing: []*controllerv1.IssuingCertificate{{Controller: "controller-1", Certificate: cert}},
		Proof:   pki.IssuingProof(c.Key, c.Offered, map[string][]byte{"controller-1": cert}),
	}, nil
}

// AddRoot trusts the offered root too.
func (f *Fake) AddRoot(_ context.Context, req *controllerv1.AddRootRequest) (*controllerv1.AddRootResponse, error) {
	c := f.change
	if err := c.Fail; err != nil {
		c.Fail = nil
		return nil, err
	}

	block, _ := pem.Decode(req.GetIssuing()[0].GetCertificate())
	cert, err := x509.ParseCertificate(block.Bytes)
	if err == nil && len(c.Issuing.Certificates()) == 1 {
		c.Issuing, err = c.Issuing.WithCertificate(cert)
	}
	if err != nil {
		return nil, err
	}

	return &controllerv1.AddRootResponse{Roots: c.installRoots(1, c.r.CA.Certificate(), c.Offered), Holders: []*controllerv1.TrustHolder{
		{Holder: "admin@laptop", State: controllerv1.TrustState_TRUST_STATE_PERSON},
		{Holder: "agent@pve1", State: controllerv1.TrustState_TRUST_STATE_RENEWED},
		{Holder: "agent@pve2", State: controllerv1.TrustState_TRUST_STATE_OFF},
	}}, nil
}

// DropRoots trusts only the offered root, unless a user still needs the old root.
func (f *Fake) DropRoots(_ context.Context, req *controllerv1.DropRootsRequest) (*controllerv1.DropRootsResponse, error) {
	c := f.change
	if req.GetSha256() != pki.RootHash(c.Offered) {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "the root that is to stay is not trusted")
	}
	c.Forced = req.GetForce()
	if len(c.PendingUsers) > 0 && !c.Forced {
		return &controllerv1.DropRootsResponse{Holders: c.PendingUsers}, nil
	}
	return &controllerv1.DropRootsResponse{Dropped: true, Roots: c.installRoots(2, c.Offered), Holders: c.PendingUsers}, nil
}

// NewFleetKey generates a fleet key, and returns its text.
func NewFleetKey() string {
	key := make([]byte, mark.KeySize)
	_, _ = rand.Read(key)
	return base64.StdEncoding.EncodeToString(key)
}

// Certificate reads the certificate in a file.
func (r *Rig) Certificate(name string) *x509.Certificate {
	r.T.Helper()
	text, err := os.ReadFile(r.Path(name))
	if err != nil {
		r.T.Fatal(err)
	}
	cert, _ := onhost.ParseCertificate(string(text))
	if cert == nil {
		r.T.Fatalf("%s has no certificate", name)
	}
	return cert
}

// Roots reads the root certificates in a file.
func (r *Rig) Roots(name string) []*x509.Certificate {
	r.T.Helper()
	data, err := os.ReadFile(r.Path(name))
	if err != nil {
		r.T.Fatal(err)
	}
	roots, err := pki.ParseRoots(data, "homelab")
	if err != nil {
		r.T.Fatal(err)
	}
	return roots
}
