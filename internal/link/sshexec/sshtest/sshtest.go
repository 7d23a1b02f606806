// Package sshtest provides a real in-process SSH server for tests. A Go function handles its
// commands, so each test supplies the output of its guest or host.
package sshtest

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
)

// Command is one command line that the server is asked to run.
type Command struct {
	Line           string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// Server is an SSH server. Its fields may be changed under Lock.
type Server struct {
	sync.Mutex
	// User is the only user who may log in. Empty allows any user.
	User string
	// Authorized lists the accepted public keys. Password is accepted too, unless it is empty.
	Authorized []ssh.PublicKey
	Password   string
	// Run handles a command and returns its exit code. If Run is nil, every command exits with 127.
	Run func(Command) int
	// Signal, if set, names the signal that kills every command.
	Signal string
	// Forward maps addresses that are dialled through the server to real ones.
	Forward map[string]string
	// Mute makes the server accept connections and never send anything.
	Mute bool
	// Hung makes the server stop answering on open connections, like a hung machine.
	Hung bool
	// Drops is how many further connections are closed at once, as sshd does after failed logins.
	Drops int
	// Logins records the user name of each login attempt.
	Logins []string

	keys     []ssh.Signer
	listener net.Listener
	open     map[net.Conn]struct{}
}

// Start starts a server on 127.0.0.1 that stops when the test ends. Without keys, it generates a
// host key.
func Start(t testing.TB, keys ...ssh.Signer) *Server {
	t.Helper()
	if len(keys) == 0 {
		keys = []ssh.Signer{NewKey(t)}
	}
	l, err := net.Listen("tcp", loopbacktest.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{keys: keys, listener: l, open: make(map[net.Conn]struct{})}
	go s.acceptConnections()
	t.Cleanup(s.Stop)
	return s
}

// NewKey makes an ed25519 key.
func NewKey(t testing.TB) ssh.Signer {
	t.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return Signer(t, private)
}

// NewRSAKey makes an RSA key.
func NewRSAKey(t testing.TB) ssh.Signer {
	t.Helper()
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	return Signer(t, private)
}

// Signer wraps a private key from package crypto as an ssh.Signer.
func Signer(t testing.TB, private any) ssh.Signer {
	t.Helper()
	s, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// AuthorizedKeyLine formats a key for authorized_keys.
func AuthorizedKeyLine(key ssh.PublicKey) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

// HostKey returns the server's first host key.
func (s *Server) HostKey() ssh.PublicKey { return s.keys[0].PublicKey() }

// Port returns the server's port on 127.0.0.1.
func (s *Server) Port() int { return s.listener.Addr().(*net.TCPAddr).Port }

// Address returns the server's address, 127.0.0.1:PORT.
func (s *Server) Address() string { return s.listener.Addr().String() }

// Stop closes the listener and all connections.
func (s *Server) Stop() {
	_ = s.listener.Close()
	s.CloseConnections()
}

// CloseConnections closes all open connections, like a network failure.
func (s *Server) CloseConnections() {
	s.Lock()
	defer s.Unlock()
	for c := range s.open {
		_ = c.Close()
	}
}

func (s *Server) acceptConnections() {
	for {
		c, err := s.listener.Accept()
		if err != nil {
			return
		}
		s.Lock()
		s.open[c] = struct{}{}
		mute := s.Mute
		s.Unlock()
		if !mute {
			go s.Serve(c)
		}
	}
}

var errUnauthorized = errors.New("not let in")

func (s *Server) config() *ssh.ServerConfig {
	s.Lock()
	defer s.Unlock()

	cfg := &ssh.ServerConfig{
		PublicKeyCallback: func(meta ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			s.Lock()
			defer s.Unlock()
			known := slices.ContainsFunc(s.Authorized, func(k ssh.PublicKey) bool { return AuthorizedKeyLine(k) == AuthorizedKeyLine(key) })
			otherUser := s.User != "" && meta.User() != s.User
			if !known || otherUser {
				return nil, errUnauthorized
			}
			return nil, nil
		},
		AuthLogCallback: func(meta ssh.ConnMetadata, _ string, _ error) {
			s.Lock()
			defer s.Unlock()
			s.Logins = append(s.Logins, meta.User())
		},
	}

	if password := s.Password; password != "" {
		cfg.PasswordCallback = func(_ ssh.ConnMetadata, given []byte) (*ssh.Permissions, error) {
			if string(given) == password {
				return nil, nil
			}
			return nil, errUnauthorized
		}
	}

	for _, k := range s.keys {
		cfg.AddHostKey(k)
	}
	return cfg
}

// Serve serves one connection until it closes, as if the listener had accepted it.
func (s *Server) Serve(c net.Conn) {
	if s.drops() {
		c.Close()
		return
	}
	defer func() { _ = c.Close() }()
	conn, chans, reqs, err := ssh.NewServerConn(c, s.config())
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()

	go func() {
		for r := range reqs {
			if !s.isHung() {
				_ = r.Reply(true, nil) // answer keepalives
			}
		}
	}()

	for ch := range chans {
		if s.isHung() {
			continue
		}
		switch ch.ChannelType() {
		case "session":
			go s.serveSession(ch)
		case "direct-tcpip":
			go s.forward(ch)
		default:
			_ = ch.Reject(ssh.UnknownChannelType, "")
		}
	}
}

func (s *Server) drops() bool {
	s.Lock()
	defer s.Unlock()
	if s.Drops == 0 {
		return false
	}
	s.Drops--
	return true
}

func (s *Server) isHung() bool {
	s.Lock()
	defer s.Unlock()
	return s.Hung
}

func (s *Server) serveSession(nc ssh.NewChannel) {
	ch, reqs, err := nc.Accept()
	if err != nil {
		return
	}
	defer func() { _ = ch.Close() }()

	for r := range reqs {
		if r.Type != "exec" || len(r.Payload) < 4 {
			_ = r.Reply(false, nil)
			continue
		}
		_ = r.Reply(true, nil)

		s.Lock()
		run := s.Run
		signal := s.Signal
		s.Unlock()
		if signal != "" {
			_, _ = ch.SendRequest("exit-signal", false, ssh.Marshal(exitSignal{Signal: signal}))
			return
		}

		code := 127
		if run != nil {
			code = run(Command{Line: string(r.Payload[4:]), Stdin: ch, Stdout: ch, Stderr: ch.Stderr()})
		}
		_, _ = ch.SendRequest("exit-status", false, binary.BigEndian.AppendUint32(nil, uint32(code)))
		return
	}
}

// exitSignal is the payload of an exit-signal request (RFC 4254, 6.10).
type exitSignal struct {
	Signal      string
	Core        bool
	Text, Speak string
}

func (s *Server) forward(nc ssh.NewChannel) {
	var to struct {
		Host  string
		Port  uint32
		From  string
		FPort uint32
	}
	if err := ssh.Unmarshal(nc.ExtraData(), &to); err != nil {
		_ = nc.Reject(ssh.ConnectionFailed, "")
		return
	}

	s.Lock()
	real, ok := s.Forward[to.Host]
	s.Unlock()
	if !ok {
		_ = nc.Reject(ssh.ConnectionFailed, "connection refused")
		return
	}

	out, err := net.Dial("tcp", real)
	if err != nil {
		_ = nc.Reject(ssh.ConnectionFailed, err.Error())
		return
	}
	defer func() { _ = out.Close() }()
	ch, reqs, err := nc.Accept()
	if err != nil {
		return
	}
	defer func() { _ = ch.Close() }()
	go ssh.DiscardRequests(reqs)

	over := make(chan struct{}, 2)
	go func() { _, _ = io.Copy(out, ch); over <- struct{}{} }()
	go func() { _, _ = io.Copy(ch, out); over <- struct{}{} }()
	<-over
}
