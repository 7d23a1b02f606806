package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/ratelog"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Credentials holds a process's certificate, key and trusted roots. It reads them from files, and
// reloads them when a file changes. It is safe for concurrent use.
type Credentials struct {
	// RenewCommand is the command that error messages suggest for getting a new certificate. If it
	// is empty, they suggest a command that prints the certificate.
	RenewCommand string
	// Log receives warnings about refused callers, and about changed files that are unusable (the
	// old content stays in use). It defaults to slog.Default().
	Log *slog.Logger
	// Now is the clock for certificate checks. LoadTLS sets it to time.Now.
	Now func() time.Time

	ca, cert, key string

	refused    ratelog.Limiter
	revocation revocation

	mu            sync.Mutex
	seen          [3]fileStamp
	loaded        *loadedFiles
	intermediates []*x509.Certificate // see SetIntermediates
}

// loadedFiles is a snapshot of the CA, certificate and key files.
type loadedFiles struct {
	pool  *x509.CertPool
	roots [][]byte // the pool's certificates, DER
	pair  tls.Certificate
	id    pki.Identity
}

// fileStamp changes whenever the file is written or replaced.
type fileStamp struct {
	size    int64
	changed time.Time
}

// LoadTLS reads three PEM files: the fleet's roots (several during a rotation), this process's
// certificate, and its key. If a file is unusable, it returns ErrInvalid with the file's name. It
// accepts an expired certificate, which can be replaced while the process runs.
func LoadTLS(ca, cert, key string) (*Credentials, error) {
	c := &Credentials{ca: ca, cert: cert, key: key, Now: time.Now}
	marks, err := c.fileStamps()
	if err != nil {
		return nil, err
	}
	l, err := c.readFiles()
	if err != nil {
		return nil, err
	}
	c.seen = marks
	c.loaded = l
	return c, nil
}

// Identity returns the identity in our certificate.
func (c *Credentials) Identity() pki.Identity { return c.current().id }

// Certificate returns our certificate and key, for a server whose clients are outside the fleet.
func (c *Credentials) Certificate() *tls.Certificate {
	pair := c.current().pair
	return &pair
}

// NotAfter returns when our certificate expires.
func (c *Credentials) NotAfter() time.Time { return c.current().pair.Leaf.NotAfter }

func (c *Credentials) logger() *slog.Logger {
	if c.Log != nil {
		return c.Log
	}
	return slog.Default()
}

func (c *Credentials) fileStamps() (m [3]fileStamp, err error) {
	for i, name := range []string{c.ca, c.cert, c.key} {
		st, err := os.Stat(name)
		if err != nil {
			return m, errdefs.Errorf(errdefs.ErrInvalid, "credentials: %w", err)
		}
		m[i] = fileStamp{size: st.Size(), changed: st.ModTime()}
	}
	return m, nil
}

func (c *Credentials) readFiles() (*loadedFiles, error) {
	caPEM, err := textfile.ReadRaw(c.ca)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "credentials: %w", err)
	}

	pool := x509.NewCertPool()
	var roots [][]byte
	for rest := caPEM; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			break
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			pool.AddCert(cert)
			roots = append(roots, cert.Raw)
		}
	}
	if len(roots) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "credentials: %s contains no CA certificate", c.ca)
	}

	pair, err := pki.LoadKeyPair(c.cert, c.key)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "credentials: %s with %s: %w", c.cert, c.key, err)
	}
	id, err := pki.IdentityOf(pair.Leaf)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "credentials: %s is not the certificate of a fleet: %w", c.cert, err)
	}
	return &loadedFiles{pool: pool, roots: roots, pair: pair, id: id}, nil
}

// current returns the files' content, and reloads them if they changed. If they are unusable, for
// example half written, it returns the last good content.
func (c *Credentials) current() *loadedFiles {
	c.mu.Lock()
	defer c.mu.Unlock()
	marks, err := c.fileStamps()
	if err == nil && marks == c.seen {
		return c.loaded
	}

	var l *loadedFiles
	if err == nil {
		l, err = c.readFiles()
	}
	if err != nil {
		c.logger().Warn("changed credentials not used", "error", err)
		return c.loaded
	}

	c.seen = marks
	c.loaded = l
	return l
}

// renewHint returns the advice that ends an error about our own certificate.
func (c *Credentials) renewHint() string {
	if c.RenewCommand != "" {
		return "to get a new certificate: " + c.RenewCommand
	}
	return "replace the certificate; to inspect it: openssl x509 -noout -text -in " + c.cert
}

func (c *Credentials) config(l *loadedFiles) *tls.Config {
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{l.pair},
		Time:         c.Now,
	}
}

// serverConfig requires a valid client certificate: from our CA, of our fleet, not expired, not
// revoked. Authorize then checks what the caller can do.
func (c *Credentials) serverConfig() *tls.Config {
	l := c.current()
	cfg := c.config(l)
	cfg.ClientAuth = tls.RequireAndVerifyClientCert
	cfg.ClientCAs = l.pool
	cfg.VerifyConnection = func(s tls.ConnectionState) error { return c.checkPeer(s, l.id.Fleet) }
	return cfg
}

// clientConfig verifies the role of the server instead of its host name, and then its fleet and
// name.
func (c *Credentials) clientConfig(l *loadedFiles, role, name string) *tls.Config {
	cfg := c.config(l)
	cfg.RootCAs = l.pool
	cfg.ServerName = pki.ServerName(role)
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if err := c.checkPeer(s, l.id.Fleet); err != nil {
			return err
		}
		id, err := pki.IdentityOf(s.PeerCertificates[0])
		if err != nil {
			return err
		}
		if id.Role != role || (name != "" && id.Name != name) {
			return &wrongPeerError{id: id}
		}
		return nil
	}
	return cfg
}

// checkPeer verifies everything about a peer except its role and name.
func (c *Credentials) checkPeer(s tls.ConnectionState, fleet string) error {
	if len(s.VerifiedChains) == 0 {
		return errors.New("no certificate of this fleet was presented")
	}
	if err := pki.CheckChain(s.VerifiedChains[0], fleet); err != nil {
		return err
	}
	return c.checkRevoked(s.VerifiedChains[0])
}

type wrongPeerError struct{ id pki.Identity }

func (e *wrongPeerError) Error() string { return "the peer is " + e.id.String() }

// otherRootError marks the error of a handshake in which one side did not know the other's root.
type otherRootError struct{ error }

func (e otherRootError) Unwrap() error { return e.error }

// refusedCertificateError means that our own certificate is not accepted: it was revoked, or is not valid now.
type refusedCertificateError struct{ error }

func (e refusedCertificateError) Unwrap() error { return e.error }

// IsCertificateRefused reports whether a call failed because of the caller's certificate, and not the peer's.
func IsCertificateRefused(err error) bool { return errors.As(err, new(refusedCertificateError)) }

// IsOtherRoot reports whether a call failed because the two sides do not trust the same root.
func IsOtherRoot(err error) bool { return errors.As(err, new(otherRootError)) }

// expiredPeerError marks the error of a handshake in which the peer showed an expired certificate.
type expiredPeerError struct {
	error
	at time.Time
}

func (e expiredPeerError) Unwrap() error { return e.error }

// PeerExpiredAt returns when the peer's certificate expired, if a call failed for that reason. Otherwise it returns zero.
func PeerExpiredAt(err error) time.Time {
	var expired expiredPeerError
	if !errors.As(err, &expired) {
		return time.Time{}
	}
	return expired.at
}

// serverCreds are the server's gRPC transport credentials. They build a TLS configuration for each
// connection, so that changed files take effect without a restart.
type serverCreds struct {
	credentials.TransportCredentials
	c *Credentials
}

func newServerCreds(c *Credentials) credentials.TransportCredentials {
	return &serverCreds{TransportCredentials: credentials.NewTLS(c.serverConfig()), c: c}
}

func (s *serverCreds) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := credentials.NewTLS(s.c.serverConfig()).ServerHandshake(raw)
	if err == nil {
		var tracked net.Conn
		if tracked, err = s.c.trackConn(conn, raw, info, nil); err != nil {
			_ = conn.Close()
		}
		conn = tracked
	}
	if err != nil {
		s.c.logRefused(hostOf(raw.RemoteAddr()), err)
	}
	return conn, info, err
}

// tlsWords is how many leading words of a crypto/tls error identify its cause.
const tlsWords = 5

// logRefused logs a refused connection, with rate limiting.
func (c *Credentials) logRefused(from string, err error) {
	reason := err.Error()
	var (
		op        *net.OpError
		invalid   x509.CertificateInvalidError
		authority x509.UnknownAuthorityError
	)

	// Count refusals of the same kind as one event. The key therefore omits the caller's port, the
	// time, and the contents of a foreign certificate.
	sort := reason
	switch {
	case errors.As(err, &op):
		reason = op.Op + ": " + op.Err.Error()
		sort = reason
	case errors.As(err, &invalid):
		sort = fmt.Sprintf("invalid %d", invalid.Reason)
	case errors.As(err, &authority):
		sort = "unknown authority"
	case strings.HasPrefix(reason, "tls: "):
		// Later words can contain the caller's data: "oversized record received with length 20000".
		if words := strings.Fields(reason); len(words) > tlsWords {
			sort = strings.Join(words[:tlsWords], " ")
		}
	}

	c.refused.Report(from+" "+sort,
		func(n int) { c.logger().Warn("caller refused", "address", from, "error", reason, "count", n) },
		func(n int) { c.logger().Warn("callers refused", "count", n) })
}

// verifiedChain returns the peer's verified certificate chain, or nil if it has none.
func verifiedChain(info credentials.AuthInfo) []*x509.Certificate {
	tlsInfo, ok := info.(credentials.TLSInfo)
	// Do not use PeerCertificates here: those are unverified.
	if !ok || len(tlsInfo.State.VerifiedChains) == 0 {
		return nil
	}
	return tlsInfo.State.VerifiedChains[0]
}

// presentedCerts returns the certificates that the other side presented.
func presentedCerts(info credentials.AuthInfo) []*x509.Certificate {
	if tlsInfo, ok := info.(credentials.TLSInfo); ok {
		return tlsInfo.State.PeerCertificates
	}
	return nil
}

func (s *serverCreds) Clone() credentials.TransportCredentials { return newServerCreds(s.c) }

// clientCreds are the gRPC transport credentials for one Dial. gRPC replaces a handshake error with
// its own text and the code Unavailable, so lastError keeps the original error for the failing
// call.
type clientCreds struct {
	credentials.TransportCredentials
	c          *Credentials
	role, name string
	lastError  *lastError
}

func newClientCreds(c *Credentials, role, name string, t *lastError) credentials.TransportCredentials {
	base := credentials.NewTLS(c.clientConfig(c.current(), role, name))
	return &clientCreds{TransportCredentials: base, c: c, role: role, name: name, lastError: t}
}

func (s *clientCreds) Clone() credentials.TransportCredentials {
	return newClientCreds(s.c, s.role, s.name, s.lastError)
}

// alertUnknownCA is unknown_ca of RFC 8446.
const alertUnknownCA tls.AlertError = 48

func (s *clientCreds) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	l := s.c.current()
	at := raw.RemoteAddr().String()
	if err := s.c.checkOwnCertificate(l); err != nil {
		err = refusedCertificateError{err}
		s.lastError.set(err)
		return nil, nil, err
	}

	conn, info, err := credentials.NewTLS(s.c.clientConfig(l, s.role, s.name)).ClientHandshake(ctx, authority, raw)
	if err != nil {
		if fault := s.explainPeerError(at, err); fault != nil {
			s.lastError.set(fault)
			return nil, nil, fault
		}
		return nil, nil, err
	}

	first, err := readFirstBytes(ctx, conn)
	var op *net.OpError
	switch {
	case errors.As(err, &op) && op.Op == "remote error":
		_ = conn.Close()
		err = errdefs.Errorf(errdefs.ErrDenied, "%s at %s refuses the certificate %s (%s): %w; %s",
			s.role, at, s.c.cert, l.id, op.Err, s.c.renewHint())
		err = refusedCertificateError{err}
		if op.Err.Error() == alertUnknownCA.Error() { // crypto/tls does not export the type of a received alert
			err = otherRootError{err}
		}
		s.lastError.set(err)
		return nil, nil, err
	case err != nil:
		_ = conn.Close()
		s.lastError.set(nil)
		return nil, nil, err
	}

	s.lastError.set(nil)
	tracked, err := s.c.trackConn(conn, raw, info, func(why error) { s.lastError.set(s.explainPeerError(at, why)) })
	if err != nil {
		_ = conn.Close()
		fault := s.explainPeerError(at, err)
		s.lastError.set(fault)
		return nil, nil, fault
	}
	return &replayConn{Conn: tracked, first: first}, info, nil
}

// checkOwnCertificate returns an error if our certificate is expired or not yet valid. The peer
// would refuse it anyway, but with a less helpful error.
func (c *Credentials) checkOwnCertificate(l *loadedFiles) error {
	leaf := l.pair.Leaf
	now := c.Now()
	switch {
	case now.After(leaf.NotAfter):
		return errdefs.Errorf(errdefs.ErrDenied, "the certificate %s of %s expired on %s; %s",
			c.cert, l.id, leaf.NotAfter.UTC().Format("2006-01-02 15:04 MST"), c.renewHint())
	case now.Before(leaf.NotBefore):
		return errdefs.Errorf(errdefs.ErrDenied, "the certificate %s of %s is not valid before %s; check this machine's clock: date -u",
			c.cert, l.id, leaf.NotBefore.UTC().Format("2006-01-02 15:04 MST"))
	}
	return nil
}

// explainPeerError explains a failed handshake. It returns ErrDenied if the peer's certificate
// caused the failure, and nil if the network did.
func (s *clientCreds) explainPeerError(at string, err error) error {
	var (
		authority x509.UnknownAuthorityError
		invalid   x509.CertificateInvalidError
		host      x509.HostnameError
		wrong     *wrongPeerError
		revoked   *pki.RevokedError
	)
	want := s.role
	if s.name != "" {
		want += "@" + s.name
	}
	inspectHint := "to inspect the certificate: openssl s_client -connect " + at + " -showcerts"

	switch {
	case errors.As(err, &authority):
		replaced := ""
		if s.c.RenewCommand != "" {
			replaced = "\n  if the root was replaced, you need a new certificate: " + s.c.RenewCommand
		}
		return otherRootError{errdefs.Errorf(errdefs.ErrDenied, "%s has a certificate that the CA in %s did not issue; compare with: openssl x509 -noout -subject -fingerprint -in %s%s",
			at, s.c.ca, s.c.ca, replaced)}
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		denied := errdefs.Errorf(errdefs.ErrDenied, "%s has a certificate that is not valid now (%s to %s); renew the certificate of %s, or correct the clock; %s",
			at, invalid.Cert.NotBefore.UTC().Format(time.RFC3339), invalid.Cert.NotAfter.UTC().Format(time.RFC3339), want, inspectHint)
		if !invalid.Cert.IsCA && s.c.Now().After(invalid.Cert.NotAfter) {
			return expiredPeerError{denied, invalid.Cert.NotAfter}
		}
		return denied
	case errors.As(err, &revoked) && revoked.Replaced:
		return errdefs.Errorf(errdefs.ErrDenied, "%s is not trusted: %w; on its host: systemctl disable --now hl-controller", at, revoked)
	case errors.As(err, &revoked):
		return errdefs.Errorf(errdefs.ErrDenied, "%s is not trusted: %w; %v",
			at, revoked, remediation.CreateToken.To("to issue a new certificate", revoked.ID.Name, "--replace"))
	case errors.As(err, &wrong):
		return errdefs.Errorf(errdefs.ErrDenied, "%s should be %s but is %s: another machine has its address; %s", at, want, wrong.id, inspectHint)
	case errors.As(err, &host):
		who := "something else"
		if id, err := pki.IdentityOf(host.Certificate); err == nil {
			who = id.String()
		}
		return errdefs.Errorf(errdefs.ErrDenied, "%s should be %s but is %s: another machine has its address; %s", at, want, who, inspectHint)
	}

	if verify, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return errdefs.Errorf(errdefs.ErrDenied, "%s should be %s, but its certificate is not accepted: %w; %s", at, want, verify.Err, inspectHint)
	}
	return nil
}

// readFirstBytes reads the server's first bytes, to learn whether it accepted our certificate. A TLS
// 1.3 server refuses a client certificate only after the client's handshake has succeeded, with an
// alert in the first read. gRPC writes before it reads, so it would often report a broken pipe
// instead. The read returns quickly, because a gRPC server sends its settings without being asked.
func readFirstBytes(ctx context.Context, conn net.Conn) ([]byte, error) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	b := make([]byte, 512)
	n, err := conn.Read(b)
	if !stop() && err == nil {
		err = ctx.Err() // ctx ended, so the read deadline is set or about to be
	}
	if err != nil {
		return nil, fmt.Errorf("wait for the first answer: %w", err)
	}
	return b[:n], nil
}

// replayConn is a connection whose first bytes were already read.
type replayConn struct {
	net.Conn
	first []byte
}

func (c *replayConn) Read(b []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

// lastError holds the latest handshake error of one Dial. A successful handshake clears it.
type lastError struct {
	mu  sync.Mutex
	err error
}

func (t *lastError) set(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.err = err
}

func (t *lastError) get() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}
