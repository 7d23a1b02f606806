package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"

	"google.golang.org/grpc/peer"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

type identityKey struct{}

// WithIdentity returns a context whose caller is id, for handlers that are called directly and for
// tests. It has no effect on outgoing calls.
func WithIdentity(ctx context.Context, id pki.Identity) context.Context {
	return context.WithValue(ctx, identityKey{}, id)
}

// PeerIdentity returns the identity of the caller, from the verified certificate. It returns
// ErrDenied when ctx does not belong to a call.
func PeerIdentity(ctx context.Context) (pki.Identity, error) {
	if id, ok := ctx.Value(identityKey{}).(pki.Identity); ok {
		return id, nil
	}

	p, ok := peer.FromContext(ctx)
	if !ok {
		return pki.Identity{}, errdefs.Errorf(errdefs.ErrDenied, "the caller is unknown: this is not a remote call")
	}
	if inside, ok := p.AuthInfo.(inProcessInfo); ok {
		return inside.id, nil
	}

	chain := verifiedChain(p.AuthInfo)
	if len(chain) == 0 {
		return pki.Identity{}, errdefs.Errorf(errdefs.ErrDenied, "the caller at %s presented no certificate of this fleet", p.Addr)
	}
	id, err := pki.IdentityOf(chain[0])
	if err != nil {
		return pki.Identity{}, errdefs.Errorf(errdefs.ErrDenied, "certificate of the caller at %s: %w", p.Addr, err)
	}
	return id, nil
}

// CertificateOf returns the verified certificate of a peer; nil when there is none.
func CertificateOf(p *peer.Peer) *x509.Certificate {
	if chain := verifiedChain(p.AuthInfo); len(chain) > 0 {
		return chain[0]
	}
	return nil
}

// PeerCertificates returns the certificates that a peer presented, leaf first.
func PeerCertificates(p *peer.Peer) []*x509.Certificate { return presentedCerts(p.AuthInfo) }

// FetchServerCertificates returns the certificates that the server at an address presents. They are not verified, and nothing is
// sent to the server.
func FetchServerCertificates(ctx context.Context, address string) ([]*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"}, InsecureSkipVerify: true}} // the caller verifies them
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.(*tls.Conn).ConnectionState().PeerCertificates, nil
}
