package authority

import (
	"cmp"
	"context"
	"crypto/x509"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

const (
	// defaultTokenLifetime and maxTokenLifetime say how long a token is valid. tokenRetention is how long an expired token
	// is still listed.
	defaultTokenLifetime = 15 * time.Minute
	maxTokenLifetime     = 7 * 24 * time.Hour
	tokenRetention       = 24 * time.Hour
	// maxTokens bounds the number of stored tokens.
	maxTokens = 1000
)

// CreateToken creates an enrolment token for one name.
func (a *Authority) CreateToken(ctx context.Context, req *controllerv1.CreateTokenRequest) (*controllerv1.CreateTokenResponse, error) {
	by, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	if a.issuing.currentCA() == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this controller has no issuing CA, so no host can enrol with it")
	}

	id := pki.Identity{Fleet: a.fleet, Role: cmp.Or(req.GetRole(), pki.RoleAgent), Name: req.GetName()}
	if id.Role != pki.RoleAgent && id.Role != pki.RoleController {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "role %q: a token is for agent or controller; %v",
			id.Role, remediation.AddUser.To("to give a person or CI access", "NAME"))
	}
	if !spec.IsName(id.Name) {
		// No Spec could name a host that enrolled under this name.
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
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "too many addresses (%d); the limit is 16", len(req.GetAddresses()))
	}

	ttl := defaultTokenLifetime
	if req.GetTtl() != nil {
		ttl = req.GetTtl().AsDuration()
	}
	if ttl <= 0 || ttl > maxTokenLifetime {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "a token cannot be valid for %s: choose up to %[2]s (--ttl 1h)", ttl, maxTokenLifetime)
	}

	existing, err := a.usableCertificates(ctx, id.Role, id.Name)
	if err != nil {
		return nil, err
	}
	if len(existing) > 0 && !req.GetReplace() {
		again := remediation.CreateToken.To("to replace it", id.Name, "--replace")
		if id.Role == pki.RoleController {
			again.Args = append(again.Args, "--role", "controller")
		}
		return nil, errdefs.Errorf(errdefs.ErrExists, "%s already has a certificate, valid until %s; %v",
			id, existing[0].NotAfter.Format(time.DateOnly), again)
	}

	return a.createToken(ctx, id, store.Token{
		Addresses: req.GetAddresses(), Replace: req.GetReplace(), By: by.String(), Created: a.now().UTC(), Expires: a.now().Add(ttl).UTC(),
	})
}

func (a *Authority) createToken(ctx context.Context, id pki.Identity, t store.Token) (*controllerv1.CreateTokenResponse, error) {
	tokens, err := a.listAndPruneTokens(ctx)
	if err != nil {
		return nil, err
	}
	if len(tokens) >= maxTokens {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "there are %d tokens, which is the limit; %v", len(tokens), remediation.Tokens.To("to find tokens to revoke"))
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
	t.ID = pki.TokenID(t.Hash)
	t.Name = id.Name
	t.Role = id.Role
	if err := a.store.Tokens.Put(ctx, t); err != nil {
		return nil, err
	}
	return &controllerv1.CreateTokenResponse{Token: token.Text(), Status: tokenStatus(t), Enrol: a.enrolAddress}, nil
}

// ownRoot returns the latest root that has signed our issuing CA. A new host looks for that root in the handshake.
func (a *Authority) ownRoot() (*x509.Certificate, error) {
	roots, err := a.trustedRoots()
	if err != nil {
		return nil, err
	}

	// Older roots may be dropped before the token is used.
	for _, root := range slices.Backward(roots) {
		if a.issuing.currentCA().Certificate().CheckSignatureFrom(root) == nil {
			return root, nil
		}
	}
	return nil, errdefs.Errorf(errdefs.ErrInvalid, "no root in the bundle has signed this controller's issuing CA; correct issuingCA in its configuration")
}

// listAndPruneTokens returns the tokens, newest first, and deletes those that expired more than tokenRetention ago.
func (a *Authority) listAndPruneTokens(ctx context.Context) ([]store.Token, error) {
	all, err := a.store.Tokens.All(ctx)
	if err != nil {
		return nil, err
	}

	var kept []store.Token
	for _, t := range all {
		if a.now().Sub(t.Expires) < tokenRetention {
			kept = append(kept, t)
			continue
		}
		if err := a.store.Tokens.Delete(ctx, t.ID); err != nil {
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
	tokens, err := a.listAndPruneTokens(ctx)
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
	return new(controllerv1.RevokeTokenResponse), a.store.Tokens.Delete(ctx, req.GetId())
}
