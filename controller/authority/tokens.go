package authority

import (
	"cmp"
	"context"
	"crypto/x509"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pki"
	"github.com/homeiac/homelab/internal/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

const (
	// tokenLife is how long a token is good for unless it is said, longestToken what
	// may be said, and tokenKept how long it is shown after its end.
	tokenLife    = 15 * time.Minute
	longestToken = 7 * 24 * time.Hour
	tokenKept    = 24 * time.Hour
	// maxTokens bounds the tokens that there are at once.
	maxTokens = 1000
)

// CreateToken makes a token for one name.
func (a *Authority) CreateToken(ctx context.Context, req *controllerv1.CreateTokenRequest) (*controllerv1.CreateTokenResponse, error) {
	by, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	if a.issuing.current() == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this controller has no issuing CA, so no host can enrol with it")
	}
	id := pki.Identity{Fleet: a.fleet, Role: cmp.Or(req.GetRole(), pki.RoleAgent), Name: req.GetName()}
	if id.Role != pki.RoleAgent && id.Role != pki.RoleController {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "role %q: a token is for agent or controller; people get their certificates with: hlctl trust renew", id.Role)
	}
	if !spec.IsName(id.Name) {
		// Who enrolled with it could be in no Spec.
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%q is not a valid host name: use lower-case letters, digits and hyphens, 63 at most", id.Name)
	}
	if id.Role == pki.RoleController && !a.cfg.SharedStore {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "this controller has its own built-in etcd, which other controllers cannot use; several controllers need an external etcd (etcd.endpoints in the configuration of each)")
	}
	for _, address := range req.GetAddresses() {
		if ip, err := netip.ParseAddr(address); err != nil || ip.IsUnspecified() || ip.Zone() != "" {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "address %q is not the IP address of a host", address)
		}
	}
	if len(req.GetAddresses()) > 16 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%d addresses, 16 is the limit", len(req.GetAddresses()))
	}
	ttl := tokenLife
	if req.GetTtl() != nil {
		ttl = req.GetTtl().AsDuration()
	}
	if ttl <= 0 || ttl > longestToken {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "a token cannot be valid for %s: choose up to %[2]s (--ttl 1h)", ttl, longestToken)
	}
	if held, err := a.validOf(ctx, id.Role, id.Name); err != nil {
		return nil, err
	} else if len(held) > 0 && !req.GetReplace() {
		again := "hlctl token create " + id.Name + " --replace"
		if id.Role == pki.RoleController {
			again += " --role controller"
		}
		return nil, errdefs.Errorf(errdefs.ErrExists, "%s already has a certificate, until %s; to replace it: %s",
			id, held[0].NotAfter.Format(time.DateOnly), again)
	}
	return a.createToken(ctx, id, store.Token{
		Addresses: req.GetAddresses(), Replace: req.GetReplace(), By: by.String(), Created: a.now().UTC(), Expires: a.now().Add(ttl).UTC(),
	})
}

func (a *Authority) createToken(ctx context.Context, id pki.Identity, t store.Token) (*controllerv1.CreateTokenResponse, error) {
	tokens, err := a.tokens(ctx)
	if err != nil {
		return nil, err
	}
	if len(tokens) >= maxTokens {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "there are %d tokens, which is the limit; revoke some: hlctl token ls", len(tokens))
	}
	root, err := a.ownRoot()
	if err != nil {
		return nil, err
	}
	token, err := pki.NewToken(id, pki.RootHash(root))
	if err != nil {
		return nil, err
	}
	t.Hash = pki.SecretHash(token.Secret)
	t.ID, t.Name, t.Role = pki.TokenID(t.Hash), id.Name, id.Role
	if err := a.store.Tokens.Put(ctx, t); err != nil {
		return nil, err
	}
	return &controllerv1.CreateTokenResponse{Token: token.Text(), Status: tokenStatus(t), Enrol: a.enrolAddress}, nil
}

// ownRoot returns the latest root above our issuing CA. A new host looks for it in the
// handshake.
func (a *Authority) ownRoot() (*x509.Certificate, error) {
	bundle, err := a.creds.Roots()
	if err != nil {
		return nil, err
	}
	roots, err := pki.ParseRoots(bundle, a.fleet)
	if err != nil {
		return nil, err
	}
	// The latest: the others may be gone when the token is used.
	for _, root := range slices.Backward(roots) {
		if a.issuing.current().Certificate().CheckSignatureFrom(root) == nil {
			return root, nil
		}
	}
	return nil, errdefs.Errorf(errdefs.ErrInvalid, "no root in the bundle has signed this controller's issuing CA; correct issuingCA in its configuration")
}

// tokens returns the tokens, and deletes those that ended long ago.
func (a *Authority) tokens(ctx context.Context) ([]store.Token, error) {
	all, err := a.store.Tokens.All(ctx)
	if err != nil {
		return nil, err
	}
	var kept []store.Token
	for _, t := range all {
		if a.now().Sub(t.Expires) < tokenKept {
			kept = append(kept, t)
			continue
		}
		if err := a.store.Tokens.Forget(ctx, t.ID); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(kept, func(a, b store.Token) int { return b.Created.Compare(a.Created) })
	return kept, nil
}

func tokenStatus(t store.Token) *controllerv1.TokenStatus {
	s := &controllerv1.TokenStatus{
		Id: t.ID, Name: t.Name, Role: t.Role, Addresses: t.Addresses, By: t.By, Replace: t.Replace, Serial: t.Serial,
		Created: timestamppb.New(t.Created), Expires: timestamppb.New(t.Expires),
	}
	if !t.At.IsZero() {
		s.Used = timestamppb.New(t.At)
	}
	return s
}

// ListTokens returns the tokens.
func (a *Authority) ListTokens(ctx context.Context, _ *controllerv1.ListTokensRequest) (*controllerv1.ListTokensResponse, error) {
	tokens, err := a.tokens(ctx)
	if err != nil {
		return nil, err
	}
	resp := new(controllerv1.ListTokensResponse)
	for _, t := range tokens {
		resp.Tokens = append(resp.Tokens, tokenStatus(t))
	}
	return resp, nil
}

// RevokeToken deletes a token.
func (a *Authority) RevokeToken(ctx context.Context, req *controllerv1.RevokeTokenRequest) (*controllerv1.RevokeTokenResponse, error) {
	if _, err := a.store.Tokens.Get(ctx, req.GetId()); err != nil {
		return nil, err
	}
	return new(controllerv1.RevokeTokenResponse), a.store.Tokens.Forget(ctx, req.GetId())
}

// Trust returns all roots, issuing CAs and certificates.
func (a *Authority) Trust(ctx context.Context, _ *controllerv1.TrustRequest) (*controllerv1.TrustResponse, error) {
	if err := a.recordCertificates(ctx); err != nil {
		return nil, err
	}
	roots, err := a.roots()
	if err != nil {
		return nil, err
	}
	list := a.creds.Revocations()
	revoked := list.Serials()
	resp := &controllerv1.TrustResponse{Revocations: list.Number()}
	add := func(to *[]*controllerv1.CertificateStatus, s *controllerv1.CertificateStatus) {
		if at, ok := revoked[s.GetSerial()]; ok {
			s.Revoked = timestamppb.New(at)
		}
		*to = append(*to, s)
	}
	for _, root := range roots {
		add(&resp.Authorities, authorityStatus(root, "root"))
	}
	issuing, err := a.allIssuingCAs(ctx)
	if err != nil {
		return nil, err
	}
	for _, cert := range issuing {
		add(&resp.Authorities, authorityStatus(cert, "issuing"))
	}
	issued, err := a.issued(ctx)
	if err != nil {
		return nil, err
	}
	for _, i := range issued {
		add(&resp.Certificates, certificateStatus(i, roots))
	}
	return resp, nil
}

func certificateStatus(i store.Certificate, roots []*x509.Certificate) *controllerv1.CertificateStatus {
	s := &controllerv1.CertificateStatus{
		Serial: i.Serial, Name: i.Name, Role: i.Role, Issuer: i.Issuer, How: i.How,
		NotBefore: timestamppb.New(i.NotBefore), NotAfter: timestamppb.New(i.NotAfter),
	}
	for _, root := range roots {
		if slices.Contains(i.Roots, pki.RootHash(root)) {
			s.Roots = append(s.Roots, pki.RootHash(root))
		}
	}
	return s
}

func authorityStatus(ca *x509.Certificate, role string) *controllerv1.CertificateStatus {
	return &controllerv1.CertificateStatus{
		Serial: pki.Serial(ca), Name: ca.Subject.CommonName, Role: role, Issuer: ca.Issuer.CommonName, Sha256: pki.RootHash(ca),
		NotBefore: timestamppb.New(ca.NotBefore), NotAfter: timestamppb.New(ca.NotAfter),
	}
}

// recordCertificates records the certificates of the caller and of this controller, which the
// root may have issued.
func (a *Authority) recordCertificates(ctx context.Context) error {
	if err := a.store.Certificates.Put(ctx, a.issuedRecord(a.creds.PresentedChain(), a.creds.Identity(), "own")); err != nil {
		return err
	}
	p, ok := peer.FromContext(ctx)
	if !ok || rpc.CertificateOf(p) == nil {
		return nil // a call within the process
	}
	id, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return err
	}
	return a.store.Certificates.Put(ctx, a.issuedRecord(rpc.PresentedBy(p), id, "seen"))
}

// RecordCaller records the certificate of a caller, once and in the background.
func (a *Authority) RecordCaller(ctx context.Context) {
	p, ok := peer.FromContext(ctx)
	if !ok || rpc.CertificateOf(p) == nil {
		return
	}
	id, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return
	}
	seen := a.issuedRecord(rpc.PresentedBy(p), id, "seen")
	key := seen.Serial + " " + strings.Join(seen.Roots, " ")
	a.mu.Lock()
	known := a.callers[key]
	a.callers[key] = true
	a.mu.Unlock()
	if known {
		return
	}
	a.controller.Go(func(life context.Context) {
		if err := a.store.Certificates.Put(life, seen); err != nil {
			a.log.Debug("caller not stored", "error", err)
			a.mu.Lock()
			delete(a.callers, key)
			a.mu.Unlock()
		}
	})
}

// issued returns the recorded certificates by role and name, the latest first. It deletes
// those that nobody can use or renew any more.
func (a *Authority) issued(ctx context.Context) ([]store.Certificate, error) {
	all, err := a.store.Certificates.All(ctx)
	if err != nil {
		return nil, err
	}
	var kept []store.Certificate
	for _, i := range all {
		if a.now().Sub(i.NotAfter) <= renewalGrace {
			kept = append(kept, i)
			continue
		}
		if err := a.store.Certificates.Forget(ctx, i.Serial); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(kept, func(a, b store.Certificate) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name), b.NotBefore.Compare(a.NotBefore), cmp.Compare(a.Serial, b.Serial))
	})
	return kept, nil
}

// notRevoked returns the recorded certificates that are not revoked.
func (a *Authority) notRevoked(ctx context.Context) ([]store.Certificate, error) {
	all, err := a.issued(ctx)
	if err != nil {
		return nil, err
	}
	list := a.creds.Revocations()
	return slices.DeleteFunc(all, func(i store.Certificate) bool { return list.Has(i.Serial) }), nil
}

// validOf returns the certificates with which a name can still get in. An expired one is
// among them, since it can be renewed.
func (a *Authority) validOf(ctx context.Context, role, name string) ([]store.Certificate, error) {
	all, err := a.notRevoked(ctx)
	return slices.DeleteFunc(all, func(i store.Certificate) bool { return i.Role != role || i.Name != name }), err
}
