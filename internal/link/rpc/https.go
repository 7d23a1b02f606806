package rpc

import (
	"crypto/tls"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

// HTTPSConfig returns a TLS configuration for an HTTPS server with our certificate. A client certificate
// is optional, but must be valid if presented; CallerOf returns its identity. Changed certificate
// files take effect without a restart.
func (c *Credentials) HTTPSConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		l := c.current()
		cfg := c.config(l)
		cfg.ClientAuth = tls.VerifyClientCertIfGiven
		cfg.ClientCAs = l.pool
		return cfg, nil
	}}
}

// CallerOf returns the identity of an HTTPS client. It returns ErrDenied if the client has no
// certificate of our fleet, or if the certificate expired or was revoked since the connection
// began.
func (c *Credentials) CallerOf(s *tls.ConnectionState) (pki.Identity, error) {
	if s == nil {
		return pki.Identity{}, errdefs.Errorf(errdefs.ErrDenied, "no certificate of this fleet was presented")
	}
	if err := c.checkPeer(*s, c.Identity().Fleet); err != nil {
		return pki.Identity{}, errdefs.Errorf(errdefs.ErrDenied, "%w", err)
	}
	leaf := s.VerifiedChains[0][0]
	id, err := pki.IdentityOf(leaf)
	if err == nil && c.Now().After(leaf.NotAfter) {
		err = errdefs.Errorf(errdefs.ErrDenied, "the certificate of %s has expired", id)
	}
	return id, err
}
