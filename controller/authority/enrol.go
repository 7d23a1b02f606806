package authority

import (
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/controller/store"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pki"
	"github.com/homeiac/homelab/internal/rpc"
)

// renewalGrace is how long after its end a certificate can still be renewed.
const renewalGrace = 365 * 24 * time.Hour

// enrolAttempts bounds how often Enrol retries because other certificates were issued
// meanwhile.
const enrolAttempts = 32

// enrolService serves callers without a certificate, or with one that has expired.
type enrolService struct {
	trustv1.UnimplementedEnrolServiceServer
	*Authority
}

// listenEnrol opens the port of the enrolment service.
func (a *Authority) listenEnrol(ctx context.Context) (*rpc.Server, error) {
	limits := newLimiter(a.now)
	return rpc.ListenEnrol(ctx, rpc.EnrolConfig{
		Address: net.JoinHostPort(a.cfg.Advertise, strconv.Itoa(a.cfg.EnrolPort)), Credentials: a.creds, Log: a.log,
		Admit: func(source string) error {
			err := limits.admit(source)
			if err != nil {
				a.controller.Refused(Refusal{Source: source, Call: "any", Reason: "too many attempts"})
			}
			return err
		},
	}, func(r grpc.ServiceRegistrar) { trustv1.RegisterEnrolServiceServer(r, enrolService{Authority: a}) })
}

// errToken is the only answer to a bad token. Whether it never existed, was used or has
// expired is in the log alone.
func errToken() error {
	return errdefs.Errorf(errdefs.ErrDenied, "the token is not valid: it was used or revoked, or it has expired; to get a new one: hlctl token create HOST")
}

// Enrol issues a certificate for a token.
func (a enrolService) Enrol(ctx context.Context, req *trustv1.EnrolRequest) (*trustv1.EnrolResponse, error) {
	key, err := pki.CSRKey(req.GetCsr())
	if err != nil {
		a.controller.Refused(Refusal{Source: rpc.PeerIP(ctx), Call: "Enrol", Reason: "invalid certificate request"})
		return nil, err
	}
	token, why, err := a.useToken(ctx, req.GetSecret(), key)
	if err != nil {
		return nil, err
	}
	if why != "" {
		a.controller.Refused(Refusal{Source: rpc.PeerIP(ctx), Call: "Enrol", Who: token.Role + "@" + token.Name, Reason: why})
		return nil, errToken()
	}
	if token.Replace {
		if _, err := a.revokeAllBut(ctx, token.Role, token.Name, token.Serial); err != nil {
			return nil, err
		}
	}
	t, err := a.trust()
	if err != nil {
		return nil, err
	}
	a.controller.Enrolled(token.Role+"@"+token.Name, "enrol", fmt.Sprintf("certificate %s for token %s, from %s", token.Serial, token.ID, rpc.PeerIP(ctx)))
	return &trustv1.EnrolResponse{Certificate: token.Certificate, Trust: t, Addresses: token.Addresses, Seeds: a.seeds()}, nil
}

// useToken issues a certificate for the token with this secret and marks the token as used by
// the key. The same key gets the same certificate again. why says for the log why the token
// was refused.
func (a *Authority) useToken(ctx context.Context, secret []byte, key crypto.PublicKey) (t store.Token, why string, err error) {
	hash, by := pki.SecretHash(secret), keyHash(key)
	for range enrolAttempts {
		t, err = a.store.Tokens.Get(ctx, pki.TokenID(hash))
		if errors.Is(err, errdefs.ErrNotFound) || err == nil && t.Hash != hash {
			return store.Token{}, "unknown token", nil
		}
		if err != nil {
			return t, "", err
		}
		switch {
		case !a.now().Before(t.Expires):
			return t, "token " + t.ID + " has expired", nil
		case t.UsedBy == by: // again, perhaps because the answer was lost
			if err := a.syncTrust(ctx); err != nil {
				return t, "", err
			}
			if a.creds.Revocations().Has(t.Serial) {
				// With the answer goes the gossip's key, which was changed because of it.
				return t, "the certificate for token " + t.ID + " was revoked", nil
			}
			return t, "", nil
		case t.UsedBy != "":
			return t, "token " + t.ID + " was used by another key", nil
		}
		if !t.Replace {
			held, err := a.validOf(ctx, t.Role, t.Name)
			if err != nil {
				return t, "", err
			}
			if len(held) > 0 {
				return t, t.Role + "@" + t.Name + " already has a certificate, and token " + t.ID + " does not replace it", nil
			}
		}
		cert, given, err := a.sign(key, pki.Identity{Role: t.Role, Name: t.Name}, t.Addresses, "token "+t.ID)
		if err != nil {
			return t, "", err
		}
		t.UsedBy, t.At, t.Serial, t.Certificate = by, a.now().UTC(), given.Serial, cert
		if ok, err := a.store.Tokens.Use(ctx, t, given); ok || err != nil {
			return t, "", err
		}
	}
	return t, "", errdefs.Errorf(errdefs.ErrBusy, "the token is being used at this moment; try again")
}

func keyHash(key crypto.PublicKey) string {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return "" // of no kind that RequestKey lets pass
	}
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// sign issues a certificate. It returns the PEM and the record for the store.
func (a *Authority) sign(key crypto.PublicKey, id pki.Identity, addresses []string, how string) ([]byte, store.Certificate, error) {
	var ips []netip.Addr
	for _, address := range addresses {
		ip, err := netip.ParseAddr(address)
		if err != nil {
			return nil, store.Certificate{}, errdefs.Errorf(errdefs.ErrInvalid, "address %q: %w", address, err)
		}
		ips = append(ips, ip)
	}
	ca, roots := a.issuing.signing()
	cert, err := ca.Sign(key, id, ips, a.cfg.CertificateLife, a.now())
	if err != nil {
		return nil, store.Certificate{}, err
	}
	block, _ := pem.Decode(cert)
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, store.Certificate{}, fmt.Errorf("read what was signed: %w", err)
	}
	// Not of those that we trust: an agent that another controller told of a new root may
	// ask while we are about to trust it, and does not ask again.
	return cert, newIssued(pki.RootsOf(leaf, ca.Certificates(), roots), leaf, id, how), nil
}

// issuedRecord is the record of a certificate that came with its chain.
func (a *Authority) issuedRecord(shown []*x509.Certificate, id pki.Identity, how string) store.Certificate {
	return newIssued(a.creds.RootsOf(shown), shown[0], id, how)
}

// newIssued is the record of a certificate that chains to these roots, given by their hashes.
func newIssued(roots []string, cert *x509.Certificate, id pki.Identity, how string) store.Certificate {
	return store.Certificate{
		Roots:  roots,
		Serial: pki.Serial(cert), Name: id.Name, Role: id.Role, Issuer: cert.Issuer.CommonName,
		NotBefore: cert.NotBefore.UTC(), NotAfter: cert.NotAfter.UTC(), How: how,
	}
}

// Renew issues a new certificate for one that may have expired.
func (a enrolService) Renew(ctx context.Context, _ *trustv1.RenewRequest) (*trustv1.RenewResponse, error) {
	old, id, err := a.creds.VerifyCaller(ctx, renewalGrace)
	if err == nil && id.Role != pki.RoleAgent && id.Role != pki.RoleController {
		// What a person's stolen laptop holds must end some day.
		err = errdefs.Errorf(errdefs.ErrDenied, "%s is a personal certificate, which controllers do not renew; to renew it: hlctl trust renew", id)
	}
	if err != nil {
		r := Refusal{Source: rpc.PeerIP(ctx), Call: "Renew", Reason: err.Error()}
		if id.Name != "" {
			r.Who = id.String() // else what was shown is nobody's
		}
		a.controller.Refused(r)
		return nil, err
	}
	// Who comes may have been told of a new root by another controller, which is the very
	// reason.
	if err := a.syncTrust(ctx); err != nil {
		return nil, err
	}
	var addresses []string
	for _, ip := range old.IPAddresses {
		addresses = append(addresses, ip.String())
	}
	cert, given, err := a.sign(old.PublicKey, id, addresses, "renewal of "+pki.Serial(old))
	if err != nil {
		return nil, err
	}
	if err := a.store.Certificates.Put(ctx, given); err != nil {
		return nil, err
	}
	// Whoever revokes the old one finds the new one from here on; and if that was
	// done before, it is seen now.
	if err := a.syncTrust(ctx); err != nil {
		return nil, err
	}
	if _, _, err := a.creds.VerifyCaller(ctx, renewalGrace); err != nil {
		a.controller.Refused(Refusal{Source: rpc.PeerIP(ctx), Call: "Renew", Who: id.String(), Reason: err.Error()})
		return nil, err
	}
	t, err := a.trust()
	if err != nil {
		return nil, err
	}
	a.controller.Enrolled(id.String(), "renew", fmt.Sprintf("certificate %s replaces %s", given.Serial, pki.Serial(old)))
	return &trustv1.RenewResponse{Certificate: cert, Trust: t}, nil
}

// renewOwn renews this controller's own certificate.
func (a *Authority) renewOwn(ctx context.Context) error { return a.renewOwnBelow(ctx, nil) }

// renewOwnBelow renews this controller's own certificate and adopts a bundle of roots with
// it; nil keeps the present one.
func (a *Authority) renewOwnBelow(ctx context.Context, bundle []byte) error {
	if err := a.checkRemoved(ctx); err != nil {
		return err
	}
	leaf := a.creds.Leaf()
	var addresses []string
	for _, ip := range leaf.IPAddresses {
		addresses = append(addresses, ip.String())
	}
	cert, given, err := a.sign(a.creds.PublicKey(), a.creds.Identity(), addresses, "renewal of "+pki.Serial(leaf))
	if err != nil {
		return err
	}
	if err := a.store.Certificates.Put(ctx, given); err != nil {
		return err
	}
	_, err = a.creds.SetCertificateAndRoots(cert, bundle)
	return err
}

// useOwnIssuingCA renews this controller's certificate if another controller has signed it.
// That controller may be removed some day, and its issuing CA revoked.
func (a *Authority) useOwnIssuingCA(ctx context.Context) error {
	leaf, ca := a.creds.Leaf(), a.issuing.current()
	if ca == nil || leaf.CheckSignatureFrom(ca.Certificate()) == nil {
		return nil
	}
	roots, err := a.roots()
	if err != nil || slices.ContainsFunc(roots, func(r *x509.Certificate) bool { return leaf.CheckSignatureFrom(r) == nil }) {
		return err
	}
	return a.renewOwn(ctx)
}

// seeds are the gossip addresses for a new host: ours.
func (a *Authority) seeds() []string {
	return []string{net.JoinHostPort(a.cfg.Advertise, strconv.Itoa(a.cfg.GossipPort))}
}
