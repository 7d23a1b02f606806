package clitest

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

// Registry is the part of a fake controller that issues certificates. Like the real controller, it accepts each token once, and
// allows one user for each name.
type Registry struct {
	mu            sync.Mutex
	ca            *pki.CA
	root          string // the hash of the root certificate
	CreatedTokens []*issuedToken
	Issued        []*controllerv1.CertificateStatus
	// HasOwnStore means that the controller does not share its store with other controllers.
	HasOwnStore bool
}

// issuedToken is an enrolment token with its status.
type issuedToken struct {
	status *controllerv1.TokenStatus
	token  pki.Token
}

// NewRegistry returns a registry whose certificates are signed by ca.
func NewRegistry(t *testing.T, ca *pki.CA) *Registry {
	t.Helper()
	roots, err := pki.ParseRoots(ca.Cert(), ca.Fleet())
	if err != nil {
		t.Fatal(err)
	}
	return &Registry{ca: ca, root: pki.RootHash(roots[0])}
}

// ValidCertificates returns the valid certificates of a name.
func (r *Registry) ValidCertificates(role, name string) (list []*controllerv1.CertificateStatus) {
	for _, c := range r.Issued {
		if c.GetRole() == role && c.GetName() == name && c.GetRevoked() == nil {
			list = append(list, c)
		}
	}
	return list
}

func (r *Registry) createToken(req *controllerv1.CreateTokenRequest) (*controllerv1.CreateTokenResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	role := req.GetRole()
	if role == "" {
		role = pki.RoleAgent
	}
	if role == pki.RoleController && r.HasOwnStore {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "this controller keeps what it knows in an etcd of its own")
	}
	if len(r.ValidCertificates(role, req.GetName())) > 0 && !req.GetReplace() {
		return nil, errdefs.Errorf(errdefs.ErrExists, "%s@%s has a certificate", role, req.GetName())
	}

	token, err := pki.NewToken(pki.Identity{Fleet: r.ca.Fleet(), Role: role, Name: req.GetName()}, r.root)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	s := &controllerv1.TokenStatus{
		Id: pki.TokenID(pki.SecretHash(token.Secret)), Name: req.GetName(), Role: role, Addresses: req.GetAddresses(), Replace: req.GetReplace(),
		Created: timestamppb.New(now), Expires: timestamppb.New(now.Add(req.GetTtl().AsDuration())),
	}
	r.CreatedTokens = append(r.CreatedTokens, &issuedToken{s, token})
	return &controllerv1.CreateTokenResponse{Token: token.Text(), Status: s, Enrol: "192.0.2.10:8402"}, nil
}

// enrol issues a certificate for a token's text and a key.
func (r *Registry) enrol(text string, key crypto.PublicKey) ([]byte, pki.Token, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	asked, err := pki.ParseToken(text)
	if err != nil {
		return nil, asked, err
	}
	i := slices.IndexFunc(r.CreatedTokens, func(g *issuedToken) bool { return g.token.Text() == asked.Text() })
	if i < 0 || r.CreatedTokens[i].status.GetUsed() != nil {
		return nil, asked, errdefs.Errorf(errdefs.ErrDenied, "the token is not good here")
	}

	s := r.CreatedTokens[i].status
	var ips []netip.Addr
	for _, a := range s.GetAddresses() {
		ips = append(ips, netip.MustParseAddr(a))
	}
	now := time.Now()
	cert, err := r.ca.Sign(key, asked.Identity, ips, time.Hour, now)
	if err != nil {
		return nil, asked, err
	}

	if s.GetReplace() {
		for _, old := range r.ValidCertificates(asked.Role, asked.Name) {
			old.Revoked = timestamppb.New(now)
		}
	}
	block, _ := pem.Decode(cert)
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, asked, err
	}

	s.Used = timestamppb.New(now)
	s.Serial = pki.Serial(leaf)
	r.Issued = append(r.Issued, &controllerv1.CertificateStatus{
		Serial: s.GetSerial(), Name: asked.Name, Role: asked.Role, NotBefore: timestamppb.New(leaf.NotBefore), NotAfter: timestamppb.New(leaf.NotAfter),
	})
	return cert, asked, nil
}

func (r *Registry) trustResponse() *controllerv1.TrustResponse {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &controllerv1.TrustResponse{Certificates: slices.Clone(r.Issued)}
}

func (r *Registry) listTokens() *controllerv1.ListTokensResponse {
	r.mu.Lock()
	defer r.mu.Unlock()
	resp := new(controllerv1.ListTokensResponse)
	for _, g := range r.CreatedTokens {
		resp.Tokens = append(resp.Tokens, g.status)
	}
	return resp
}

// TokenTexts returns all tokens that were ever created.
func (r *Registry) TokenTexts() (list []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.CreatedTokens {
		list = append(list, g.token.Text())
	}
	return list
}

// hasAgentCertificate reports whether an agent has the certificate of its name.
func (r *Registry) hasAgentCertificate(agent onhosttest.Daemon) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.ValidCertificates(pki.RoleAgent, agent.Name), func(c *controllerv1.CertificateStatus) bool { return c.GetSerial() == agent.Serial })
}
