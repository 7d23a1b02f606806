package pveapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/internal/errdefs"
)

const connectTimeout = 10 * time.Second

var dialer = &net.Dialer{Timeout: connectTimeout}

const (
	showCertificate  = "on the host's console: pvenode cert info"
	renewCertificate = "to renew Proxmox's own certificate, on the host: pvecm updatecerts --force && systemctl restart pveproxy"
	startProxy       = "check the address and the firewall; on the host: systemctl restart pveproxy"
)

// Trust says how a certificate is recognised that no authority of this machine has signed.
type Trust struct {
	// PinFile holds the fingerprints of accepted certificates. It need not exist.
	PinFile string
	// Fingerprint accepts an unknown certificate. It never accepts a replaced one.
	Fingerprint Fingerprint
	// Confirm asks the user whether an unknown certificate is right. If it is nil, such a certificate is refused.
	Confirm func(ctx context.Context, question string) (bool, error)
}

// Server is an API whose certificate is trusted.
type Server struct {
	// IP is the address at which the server answered.
	IP      netip.Addr
	address Address
	config  *tls.Config
}

// Verify connects to an API, checks its certificate, and sends nothing else. It pins an unknown certificate that the
// user accepts. It returns a *BrokenError for a closed port, and for a certificate that is expired, replaced or for
// another name.
func Verify(ctx context.Context, at Address, trust Trust) (*Server, error) {
	s := &Server{address: at, config: &tls.Config{ServerName: at.Host, MinVersion: tls.VersionTLS12}}
	cert, signed, err := s.handshake(ctx)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		return nil, err
	case trust.Fingerprint != "" && trust.Fingerprint != fingerprintOf(cert):
		return nil, &BrokenError{
			fmt.Sprintf("the certificate of %s does not match --api-fingerprint", at),
			fmt.Sprintf("its fingerprint is %s\n  to verify it, %s", fingerprintOf(cert), showCertificate),
		}
	case signed:
		return s, nil
	}

	if err := checkValidity(cert, at, time.Now()); err != nil {
		return nil, err
	}
	if err := trust.acceptCertificate(ctx, at, fingerprintOf(cert)); err != nil {
		return nil, err
	}

	// With the certificate as the only root, each connection verifies it again, with its dates and names.
	s.config.RootCAs = x509.NewCertPool()
	s.config.RootCAs.AddCert(cert)
	return s, nil
}

// handshake returns the server's certificate. signed means that this machine's authorities accept it.
func (s *Server) handshake(ctx context.Context) (cert *x509.Certificate, signed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	raw, err := dialer.DialContext(ctx, "tcp", s.address.String())
	if err != nil {
		return nil, false, &BrokenError{fmt.Sprintf("the API at %s does not respond (%s)", s.address, causeOf(err)), startProxy}
	}
	defer raw.Close()
	if tcp, ok := raw.RemoteAddr().(*net.TCPAddr); ok {
		s.IP = tcp.AddrPort().Addr().Unmap()
	}

	conn := tls.Client(raw, s.config.Clone())
	var unverified *tls.CertificateVerificationError
	switch err := conn.HandshakeContext(ctx); {
	case err == nil:
		return conn.ConnectionState().PeerCertificates[0], true, nil
	case errors.As(err, &unverified) && len(unverified.UnverifiedCertificates) > 0:
		return unverified.UnverifiedCertificates[0], false, nil
	default:
		return nil, false, &BrokenError{fmt.Sprintf("the TLS handshake with %s failed (%s)", s.address, discover.Sanitize(causeOf(err))), renewCertificate}
	}
}

// checkValidity refuses a certificate that no pin can make valid.
func checkValidity(cert *x509.Certificate, at Address, now time.Time) error {
	its := "the certificate of " + at.String()
	switch {
	case now.After(cert.NotAfter):
		return &BrokenError{its + " expired on " + cert.NotAfter.Format(time.DateOnly), renewCertificate}
	case now.Before(cert.NotBefore):
		return &BrokenError{its + " is not valid before " + cert.NotBefore.Format(time.RFC3339), "check the clocks of this machine and of the host"}
	case cert.VerifyHostname(at.Host) != nil:
		names := slices.Clone(cert.DNSNames)
		for _, ip := range cert.IPAddresses {
			names = append(names, ip.String())
		}
		return &BrokenError{its + " is for another name", "use one of its names in the address: " + discover.Sanitize(strings.Join(names, ", ")) + "\n  or " + renewCertificate}
	}
	return nil
}

// acceptCertificate returns nil if the certificate is pinned, or if the user accepts it now.
func (t Trust) acceptCertificate(ctx context.Context, at Address, shown Fingerprint) error {
	pinned, line, err := readPin(t.PinFile, at)
	unknown := fmt.Sprintf("%s has an unknown certificate, with the SHA-256 fingerprint\n  %s", at, shown)
	switch {
	case err != nil:
		return err
	case pinned == shown:
		return nil
	case line > 0:
		return &BrokenError{
			fmt.Sprintf("the certificate of %s was replaced, or another machine has that address", at),
			fmt.Sprintf("the fingerprint is now %s\n  to verify it, %s\n  if the fingerprints match, delete line %d of %s", shown, showCertificate, line, t.PinFile),
		}
	case t.Fingerprint == shown:
	case t.Confirm == nil:
		return errdefs.Errorf(errdefs.ErrDenied, "%s\n  cannot prompt without a terminal\n  to verify the fingerprint, %s\n  to accept it: --api-fingerprint %s", unknown, showCertificate, shown)
	default:
		yes, err := t.Confirm(ctx, fmt.Sprintf("%s\nTo verify it, %s\nTrust this certificate?", unknown, showCertificate))
		if err != nil {
			return err
		}
		if !yes {
			return errdefs.Errorf(errdefs.ErrDenied, "you did not accept the certificate of %s; nothing was sent to it", at)
		}
	}

	if err := addPin(t.PinFile, at, shown); err != nil {
		return fmt.Errorf("remember the certificate of %s: %w", at, err)
	}
	return nil
}
