package rpc

import (
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// revocation holds the current revocation list and the open connections, so that a connection can
// be closed as soon as its certificate is revoked.
type revocation struct {
	mu   sync.Mutex
	file string
	list *pki.Revocations
	open map[*peerConn]struct{}
}

// peerConn is a connection whose peer has presented its certificate.
type peerConn struct {
	net.Conn
	raw       net.Conn // the connection below TLS; closing it does not block
	chain     []*x509.Certificate
	presented []*x509.Certificate // leaf first
	of        *revocation
	onClose   func(error) // receives the reason; may be nil
}

func (p *peerConn) Close() error {
	p.of.mu.Lock()
	delete(p.of.open, p)
	p.of.mu.Unlock()
	return p.Conn.Close()
}

// LoadRevocations reads the revocation list from a file, and sets that file as the place for later
// lists. It does not verify the list: that was done before it was written, and the signer's root
// may have been removed since.
func (c *Credentials) LoadRevocations(file string) error {
	c.revocation.mu.Lock()
	defer c.revocation.mu.Unlock()

	data, err := textfile.ReadRaw(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return errdefs.Errorf(errdefs.ErrInvalid, "list of revoked certificates: %w", err)
	default:
		list, err := pki.ParseRevocations(data)
		if err != nil {
			// Fail, because without the list we would accept revoked certificates.
			return errdefs.Errorf(errdefs.ErrInvalid, "%s: %w; delete the file, and a controller will send it again", file, err)
		}
		c.revocation.list = list
	}

	c.revocation.file = file
	return nil
}

// Revocations returns the current revocation list.
func (c *Credentials) Revocations() *pki.Revocations {
	c.revocation.mu.Lock()
	defer c.revocation.mu.Unlock()
	return c.revocation.list
}

// SetRevocations verifies a new list, stores it, and then applies it, to open connections too.
// changed reports whether the list was new. It returns ErrDenied if no CA of the fleet signed the
// list, and ErrRefused for an older list or a different list with the same number.
func (c *Credentials) SetRevocations(data []byte) (changed bool, err error) {
	list, err := pki.ParseRevocations(data)
	if err != nil {
		return false, err
	}

	l := c.current()
	r := &c.revocation
	r.mu.Lock()
	changed, err = list.Replaces(r.list)
	if !changed {
		r.mu.Unlock()
		return false, err
	}

	if err = list.Verify(l.pool, l.id.Fleet, r.list); err == nil && r.file != "" {
		err = durable.Write(r.file, list.PEM())
	}
	if err != nil {
		r.mu.Unlock()
		return false, err
	}

	r.list = list
	var cut []*peerConn
	for p := range r.open {
		if list.CheckNotRevoked(p.chain) != nil {
			cut = append(cut, p)
			delete(r.open, p)
		}
	}
	r.mu.Unlock()

	for _, p := range cut {
		why := list.CheckNotRevoked(p.chain)
		c.logger().Warn("connection cut", "address", p.raw.RemoteAddr().String(), "error", why)
		if p.onClose != nil {
			p.onClose(why)
		}
		_ = p.raw.Close()
	}
	return true, nil
}

// VerifyRevocations checks a list's signature without applying the list. It returns ErrDenied if no
// CA of the fleet signed it.
func (c *Credentials) VerifyRevocations(list *pki.Revocations) error {
	l := c.current()
	return list.Verify(l.pool, l.id.Fleet, c.Revocations())
}

// checkRevoked returns an error when a certificate in the chain is revoked.
func (c *Credentials) checkRevoked(chain []*x509.Certificate) error {
	return c.Revocations().CheckNotRevoked(chain)
}

// trackConn registers a connection, so that a later revocation can close it. It also checks the current
// list, which may have changed during the handshake.
func (c *Credentials) trackConn(conn, raw net.Conn, info credentials.AuthInfo, cut func(error)) (net.Conn, error) {
	r := &c.revocation
	chain := verifiedChain(info)
	p := &peerConn{Conn: conn, raw: raw, chain: chain, presented: presentedCerts(info), of: r, onClose: cut}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.list.CheckNotRevoked(chain); err != nil {
		return nil, err
	}
	if r.open == nil {
		r.open = make(map[*peerConn]struct{})
	}
	r.open[p] = struct{}{}
	return p, nil
}
