package authority

import (
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strconv"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/controller/store"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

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

// errToken is the only answer to a bad token. Only the log says whether the token never existed, was used or has
// expired.
func errToken() error {
	return errdefs.Errorf(errdefs.ErrDenied, "the token is not valid: it was used or revoked, or it has expired; %v",
		remediation.CreateToken.To("to create a new token", "HOST"))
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

	t, err := a.trustMessage()
	if err != nil {
		return nil, err
	}
	how := fmt.Sprintf("certificate %s for token %s, from %s", token.Serial, token.ID, rpc.PeerIP(ctx))
	a.controller.Enrolled(token.Role+"@"+token.Name, "enrol", how)
	return &trustv1.EnrolResponse{Certificate: token.Certificate, Trust: t, Addresses: token.Addresses, Seeds: a.gossipSeeds()}, nil
}

// useToken issues a certificate for the token with this secret, and marks the token as used by the key. The same
// key gets the same certificate again. If the token is refused, why holds the reason for the log.
func (a *Authority) useToken(ctx context.Context, secret []byte, key crypto.PublicKey) (t store.Token, why string, err error) {
	hash := pki.SecretHash(secret)
	by := keyHash(key)
	for range enrolAttempts {
		t, err = a.store.Tokens.Get(ctx, pki.TokenID(hash))
		wrongSecret := err == nil && t.Hash != hash
		if errors.Is(err, errdefs.ErrNotFound) || wrongSecret {
			return store.Token{}, "unknown token", nil
		}
		if err != nil {
			return t, "", err
		}

		switch {
		case !a.now().Before(t.Expires):
			return t, "token " + t.ID + " has expired", nil
		case t.UsedBy == by: // a retry, perhaps because the answer was lost
			if err := a.syncTrust(ctx); err != nil {
				return t, "", err
			}
			if a.creds.Revocations().Has(t.Serial) {
				// The answer would contain the gossip key, which was rotated because of this revocation.
				return t, "the certificate for token " + t.ID + " was revoked", nil
			}
			return t, "", nil
		case t.UsedBy != "":
			return t, "token " + t.ID + " was used by another key", nil
		}

		if !t.Replace {
			usable, err := a.usableCertificates(ctx, t.Role, t.Name)
			if err != nil {
				return t, "", err
			}
			if len(usable) > 0 {
				return t, t.Role + "@" + t.Name + " already has a certificate, and token " + t.ID + " does not replace it", nil
			}
		}

		cert, given, err := a.issueCertificate(key, pki.Identity{Role: t.Role, Name: t.Name}, t.Addresses, "token "+t.ID)
		if err != nil {
			return t, "", err
		}
		t.UsedBy = by
		t.At = a.now().UTC()
		t.Serial = given.Serial
		t.Certificate = cert
		if ok, err := a.store.Tokens.Use(ctx, t, given); ok || err != nil {
			return t, "", err
		}
	}
	return t, "", errdefs.Errorf(errdefs.ErrBusy, "the token is being used at this moment; try again")
}

func keyHash(key crypto.PublicKey) string {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return "" // CSRKey accepts only keys that can be marshalled
	}
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// gossipSeeds returns the gossip addresses for a new host, which is only this controller's.
func (a *Authority) gossipSeeds() []string {
	return []string{net.JoinHostPort(a.cfg.Advertise, strconv.Itoa(a.cfg.GossipPort))}
}
