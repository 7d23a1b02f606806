package discover

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"
)

// Answer is an address that accepts connections on the port of the Kubernetes API.
type Answer struct {
	Address netip.Addr
	// K3s means that the address presents a certificate like those of k3s.
	K3s bool
}

const (
	apiPort = 6443
	// The hosts may report many addresses of guests, and wrong ones.
	maxAddresses  = 512
	parallelDials = 32
	answerTimeout = time.Second
)

// dialer is the type of net.Dialer.DialContext.
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

// ProbeAPIPort returns the addresses that answer on port 6443, in their order. It only connects and starts a TLS
// handshake, and does not trust the certificate that it gets.
func ProbeAPIPort(ctx context.Context, addresses []netip.Addr) []Answer {
	return probeAddresses(ctx, (&net.Dialer{}).DialContext, addresses)
}

func probeAddresses(ctx context.Context, dial dialer, addresses []netip.Addr) []Answer {
	var distinct []netip.Addr
	for _, a := range addresses {
		if len(distinct) < maxAddresses && !slices.Contains(distinct, a) {
			distinct = append(distinct, a)
		}
	}

	found := make([]*Answer, len(distinct))
	slots := make(chan struct{}, parallelDials)
	var all sync.WaitGroup
	for i, a := range distinct {
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			found[i] = probeAddress(ctx, dial, a)
		})
	}
	all.Wait()

	var answers []Answer
	for _, f := range found {
		if f != nil {
			answers = append(answers, *f)
		}
	}
	return answers
}

// errSeen aborts the handshake once the certificate has arrived.
var errSeen = errors.New("seen")

func probeAddress(ctx context.Context, dial dialer, a netip.Addr) *Answer {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	conn, err := dial(ctx, "tcp", net.JoinHostPort(a.String(), strconv.Itoa(apiPort)))
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close() }()

	got := &Answer{Address: a}
	hello := tls.Client(conn, &tls.Config{
		InsecureSkipVerify: true, // the certificate is only inspected, never trusted
		VerifyPeerCertificate: func(raw [][]byte, _ [][]*x509.Certificate) error {
			if len(raw) > 0 {
				if cert, err := x509.ParseCertificate(raw[0]); err == nil {
					got.K3s = slices.Contains(cert.Subject.Organization, "k3s")
				}
			}
			return errSeen
		},
	})
	_ = hello.HandshakeContext(ctx) // the address answers, whatever the result is
	return got
}
