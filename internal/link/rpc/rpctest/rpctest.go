// Package rpctest checks that a fleet server rejects unauthorized callers and malformed messages.
// It does not test what the methods do.
package rpctest

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/version"
)

// callTimeout bounds one call: a server that does not answer must not hold up the tests.
const callTimeout = 10 * time.Second

// Server describes the server under test.
type Server struct {
	Address string
	Role    string // the role in the server's certificate
	// CA is the fleet's CA certificate and key, used to sign the test certificates.
	CA       tls.Certificate
	Fleet    string
	Services []string // full names
	// Revoke makes the server apply a revocation list that contains serial.
	Revoke func(serial string)
}

// methods returns the full names of the server's methods.
func (s Server) methods(t *testing.T) []string {
	t.Helper()
	var names []string
	for _, service := range s.Services {
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
		if err != nil {
			t.Fatal(err)
		}
		methods := d.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			names = append(names, "/"+service+"/"+string(methods.Get(i).Name()))
		}
	}

	if len(names) == 0 {
		t.Fatal("the server has no methods")
	}
	return names
}

// rawCodec is a codec that passes bytes through unchanged.
type rawCodec struct{}

func (rawCodec) Name() string                       { return "proto" }
func (rawCodec) Marshal(v any) ([]byte, error)      { return *v.(*[]byte), nil }
func (rawCodec) Unmarshal(data []byte, v any) error { *v.(*[]byte) = data; return nil }

func (s Server) dial(t *testing.T, creds credentials.TransportCredentials) *grpc.ClientConn {
	t.Helper()
	return s.dialAs(t, creds, "homelab/"+version.String())
}

func (s Server) dialAs(t *testing.T, creds credentials.TransportCredentials, userAgent string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+s.Address,
		grpc.WithTransportCredentials(creds), grpc.WithNoProxy(), grpc.WithDisableRetry(), grpc.WithUserAgent(userAgent))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// call is like send, but uses a new connection.
func (s Server) call(t *testing.T, creds credentials.TransportCredentials, method string, message []byte) *status.Status {
	t.Helper()
	conn := s.dial(t, creds)
	defer func() { _ = conn.Close() }()
	return send(t, conn, method, message)
}

// send sends one message to a unary or streaming method, and returns the final status.
func send(t *testing.T, conn *grpc.ClientConn, method string, message []byte) *status.Status {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method,
		grpc.ForceCodec(rawCodec{}), grpc.MaxCallSendMsgSize(1<<30))
	if err != nil {
		return status.Convert(err)
	}

	if err := stream.SendMsg(&message); err == nil {
		_ = stream.CloseSend()
	}
	for {
		var answer []byte
		if err := stream.RecvMsg(&answer); err != nil {
			return status.Convert(err)
		}
		if len(answer) > 0 {
			return status.New(codes.OK, "it was answered")
		}
	}
}

// CheckRejectsUnauthorized calls every method as each kind of unauthorized caller: without a certificate; with an
// expired, revoked or forged certificate; with one from another CA or fleet; and with every role
// that is not allowed. The server must reject each call before it reads a message.
func (s Server) CheckRejectsUnauthorized(t *testing.T) {
	t.Helper()
	ours := x509.NewCertPool()
	ours.AddCert(s.CA.Leaf)
	config := func(certs ...tls.Certificate) credentials.TransportCredentials {
		return credentials.NewTLS(&tls.Config{
			MinVersion: tls.VersionTLS12, RootCAs: ours, Certificates: certs, ServerName: s.Role + ".homelab.internal",
		})
	}

	other := newAuthority(t, "another CA")
	admin := s.userIdentity(pki.RoleAdmin)
	agent := s.issueCertificate(t, s.CA, s.userIdentity(pki.RoleAgent))
	strangers := map[string]credentials.TransportCredentials{
		"without TLS":           insecure.NewCredentials(),
		"without a certificate": config(),
		"of another CA":         config(s.issueCertificate(t, other, admin)),
		"signed by an agent":    config(s.issueCertificate(t, agent, admin)),
		"expired":               config(s.issueCertificate(t, s.CA, admin, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Second) })),
		"not valid yet":         config(s.issueCertificate(t, s.CA, admin, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) })),
		"of another fleet":      config(s.issueCertificate(t, s.CA, pki.Identity{Fleet: "elsewhere", Role: pki.RoleAdmin, Name: "x"})),
		"of an unknown role":    config(s.issueCertificate(t, s.CA, pki.Identity{Fleet: s.Fleet, Role: "root", Name: "x"})),
		"of two people": config(s.issueCertificate(t, s.CA, admin, func(c *x509.Certificate) {
			c.URIs = append(c.URIs, s.userIdentity(pki.RoleController).URI())
		})),
		"of nobody":    config(s.issueCertificate(t, s.CA, admin, func(c *x509.Certificate) { c.URIs = nil })),
		"for a server": config(s.issueCertificate(t, s.CA, admin, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })),
		"with the older TLS": credentials.NewTLS(&tls.Config{
			MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS12, RootCAs: ours,
			Certificates: []tls.Certificate{s.issueCertificate(t, s.CA, admin)}, ServerName: s.Role + ".homelab.internal",
		}),
	}

	back := s.issueCertificate(t, s.CA, admin)
	s.Revoke(pki.Serial(back.Leaf))
	strangers["taken back"] = config(back)
	below := sign(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: "an issuing CA", Organization: []string{s.Fleet}}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}, &s.CA)
	s.Revoke(pki.Serial(below.Leaf))
	strangers["of a CA that was taken back"] = config(s.issueCertificate(t, below, admin))

	methods := s.methods(t)
	for who, creds := range strangers {
		conn := s.dial(t, creds)
		for _, method := range methods {
			if end := send(t, conn, method, nil); end.Code() != codes.Unavailable {
				t.Errorf("%s: %s ended with %s: %s", who, method, end.Code(), end.Message())
			}
		}
		_ = conn.Close()
	}

	// A garbage message must get PermissionDenied too, which shows that the server did not parse
	// it.
	garbage := []byte{0xff, 0xff, 0xff}
	for _, role := range []string{pki.RoleAdmin, pki.RoleViewer, pki.RoleAgent, pki.RoleController} {
		conn := s.dial(t, config(s.issueCertificate(t, s.CA, s.userIdentity(role))))
		for _, method := range append([]string{"/" + s.Services[0] + "/NoSuchMethod", "/no.such.Service/Run"}, methods...) {
			if slices.Contains(rpc.Rules[method].Roles, role) {
				continue
			}
			for _, message := range [][]byte{nil, garbage} {
				if end := send(t, conn, method, message); end.Code() != codes.PermissionDenied {
					t.Errorf("%s: %s ended with %s: %s", role, method, end.Code(), end.Message())
				}
			}
		}
		_ = conn.Close()
	}
}

// CheckRejectsOtherVersions calls every method with its role, as a program of another version and as one that announces none.
// Only a frozen method may get as far as reading the message, which is garbage.
func (s Server) CheckRejectsOtherVersions(t *testing.T) {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AddCert(s.CA.Leaf)

	for _, method := range s.methods(t) {
		rule := rpc.Rules[method]
		cert := s.issueCertificate(t, s.CA, s.userIdentity(rule.Roles[0]))
		creds := credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{cert},
			ServerName: s.Role + ".homelab.internal"})
		for _, userAgent := range []string{"homelab/abc1234", ""} {
			conn := s.dialAs(t, creds, userAgent)
			end := send(t, conn, method, []byte{0xff, 0xff, 0xff})
			_ = conn.Close()
			if refused := strings.Contains(end.Message(), " has version "); refused == rule.AnyVersion {
				t.Errorf("%s, frozen: %t, called by %q, ended with %s: %s", method, rule.AnyVersion, userAgent, end.Code(), end.Message())
			}
		}
	}
}

// CheckServesNoOtherMethods calls every method in rpc.Rules at this address, with each role that may call it. The
// server must implement none of them.
func (s Server) CheckServesNoOtherMethods(t *testing.T) {
	t.Helper()
	ours := x509.NewCertPool()
	ours.AddCert(s.CA.Leaf)
	for method, rule := range rpc.Rules {
		for _, role := range rule.Roles {
			creds := credentials.NewTLS(&tls.Config{
				MinVersion: tls.VersionTLS13, RootCAs: ours, ServerName: s.Role + ".homelab.internal",
				Certificates: []tls.Certificate{s.issueCertificate(t, s.CA, s.userIdentity(role))},
			})
			if end := s.call(t, creds, method, nil); end.Code() != codes.Unimplemented {
				t.Errorf("%s: %s ended with %s: %s", role, method, end.Code(), end.Message())
			}
		}
	}
}

// CheckRefusesRenewal calls a method that accepts expired certificates, as callers that must still not get a
// new certificate. The server must deny each call.
func (s Server) CheckRefusesRenewal(t *testing.T, method string) {
	t.Helper()
	agent := s.userIdentity(pki.RoleAgent)
	now := time.Now()
	ended := func(at time.Time) func(*x509.Certificate) {
		return func(c *x509.Certificate) {
			c.NotBefore = at.Add(-time.Hour)
			c.NotAfter = at
		}
	}

	back := s.issueCertificate(t, s.CA, agent)
	ended1 := s.issueCertificate(t, s.CA, agent, ended(now.Add(-time.Hour)))
	for _, c := range []tls.Certificate{back, ended1} {
		s.Revoke(pki.Serial(c.Leaf))
	}

	strangers := map[string][]tls.Certificate{
		"without a certificate":      nil,
		"of another CA":              {s.issueCertificate(t, newAuthority(t, "another CA"), agent)},
		"signed by an agent":         {s.issueCertificate(t, s.issueCertificate(t, s.CA, agent), agent)},
		"ended more than a year ago": {s.issueCertificate(t, s.CA, agent, ended(now.Add(-366*24*time.Hour)))},
		"not valid yet":              {s.issueCertificate(t, s.CA, agent, func(c *x509.Certificate) { c.NotBefore = now.Add(time.Minute) })},
		"taken back":                 {back},
		"ended and taken back":       {ended1},
		"of another fleet":           {s.issueCertificate(t, s.CA, pki.Identity{Fleet: "elsewhere", Role: pki.RoleAgent, Name: "x"})},
		"of an unknown role":         {s.issueCertificate(t, s.CA, pki.Identity{Fleet: s.Fleet, Role: "root", Name: "x"})},
		"of two":                     {s.issueCertificate(t, s.CA, agent, func(c *x509.Certificate) { c.URIs = append(c.URIs, s.userIdentity(pki.RoleController).URI()) })},
		"of nobody":                  {s.issueCertificate(t, s.CA, agent, func(c *x509.Certificate) { c.URIs = nil })},
		"for a server":               {s.issueCertificate(t, s.CA, agent, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })},
		"of a CA that poses as a host": {s.issueCertificate(t, s.CA, agent, func(c *x509.Certificate) {
			c.IsCA = true
			c.BasicConstraintsValid = true
		})},
		"an admin": {s.issueCertificate(t, s.CA, s.userIdentity(pki.RoleAdmin))},
		"a viewer": {s.issueCertificate(t, s.CA, s.userIdentity(pki.RoleViewer))},
	}

	for who, certs := range strangers {
		creds := credentials.NewTLS(&tls.Config{
			MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, Certificates: certs,
		})
		if end := s.call(t, creds, method, nil); end.Code() != codes.PermissionDenied {
			t.Errorf("%s: %s ended with %s: %s", who, method, end.Code(), end.Message())
		}
	}
}

// CheckRejectsMalformed sends malformed and oversized messages to every method, as an authorized caller. The
// server must refuse each message and keep running.
func (s Server) CheckRejectsMalformed(t *testing.T) {
	t.Helper()
	ours := x509.NewCertPool()
	ours.AddCert(s.CA.Leaf)
	huge := make([]byte, 64<<20+1)
	var noise [4096]byte
	_, _ = rand.Read(noise[:])
	noise[0] = 0xff // not a valid field tag

	for _, method := range s.methods(t) {
		roles := rpc.Rules[method].Roles
		if len(roles) == 0 {
			continue
		}
		conn := s.dial(t, credentials.NewTLS(&tls.Config{
			MinVersion: tls.VersionTLS13, RootCAs: ours, ServerName: s.Role + ".homelab.internal",
			Certificates: []tls.Certificate{s.issueCertificate(t, s.CA, s.userIdentity(roles[0]))},
		}))

		for what, message := range map[string][]byte{
			"noise": noise[:], "a length without an end": {0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f}, "a group without an end": {0x0b},
		} {
			switch end := send(t, conn, method, message); end.Code() {
			case codes.OK, codes.Unavailable, codes.DeadlineExceeded:
				t.Errorf("%s: %s ended with %s, want a refusal: %s", what, method, end.Code(), end.Message())
			default:
			}
		}
		if end := send(t, conn, method, huge); end.Code() != codes.ResourceExhausted {
			t.Errorf("a huge message: %s ended with %s: %s", method, end.Code(), end.Message())
		}
		_ = conn.Close()
	}
}

func (s Server) userIdentity(role string) pki.Identity {
	return pki.Identity{Fleet: s.Fleet, Role: role, Name: "stranger"}
}

// issueCertificate returns a certificate for id that issuer signs. It is valid unless a change function
// breaks it.
func (s Server) issueCertificate(t *testing.T, issuer tls.Certificate, id pki.Identity, change ...func(*x509.Certificate)) tls.Certificate {
	t.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: id.Name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		URIs: []*url.URL{id.URI()}, DNSNames: []string{id.Role + ".homelab.internal"},
	}
	for _, c := range change {
		c(template)
	}
	return sign(t, template, &issuer)
}

func newAuthority(t *testing.T, name string) tls.Certificate {
	t.Helper()
	return sign(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true,
	}, nil)
}

func sign(t *testing.T, template *x509.Certificate, issuer *tls.Certificate) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)) // 127 bits, as in package pki
	if err != nil {
		t.Fatal(err)
	}
	template.SerialNumber = serial

	parent := template
	signer := any(key)
	chain := [][]byte{}
	if issuer != nil {
		parent = issuer.Leaf
		signer = issuer.PrivateKey
		chain = issuer.Certificate
	}

	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: append([][]byte{der}, chain...), PrivateKey: key, Leaf: leaf}
}

// LoadCA reads a CA's certificate and key for Server.
func LoadCA(t *testing.T, certFile, keyFile string) tls.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}
