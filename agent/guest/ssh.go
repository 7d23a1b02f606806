// Package guest gives access to guests. It provides a shell over SSH, with the guest agent as a
// fallback; the cloud-init user-data for new guests; the SSH keys of both sides; and the check
// whether a guest has booted. Other packages decide what runs inside a guest, and when.
package guest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec"
)

// FailureKind classifies a failed SSH connection to a guest.
type FailureKind string

// The kinds of SSH failure.
const (
	// Refused means that the machine answers, but nothing listens on the port.
	Refused FailureKind = "refused"
	// Filtered means that the connection attempt got no answer at all.
	Filtered FailureKind = "filtered"
	// Unreachable means that there is no route to the address.
	Unreachable FailureKind = "unreachable"
	// Timeout means that the connection was accepted, but the handshake timed out.
	Timeout FailureKind = "timeout"
	// Auth means that the guest rejects this agent's key.
	Auth FailureKind = "auth"
	// WrongHostKey means that another machine answers at the guest's address.
	WrongHostKey FailureKind = "host key"
	// NoAddress means that no address of the guest is known.
	NoAddress FailureKind = "no address"
	// NoHostKey means that no host key is known, so the guest cannot be authenticated.
	NoHostKey FailureKind = "no host key known"
	// Broken means that the peer does not speak SSH, or closed the connection.
	Broken FailureKind = "broken"
)

// SSHError is a failed attempt to reach a guest over SSH.
type SSHError struct {
	Why     FailureKind
	Address string // host:port, empty when none was tried
	Err     error
}

func (e *SSHError) Error() string {
	at := ""
	if e.Address != "" {
		at = " at " + e.Address
	}
	if e.Err == nil {
		return fmt.Sprintf("ssh%s: %s", at, e.Why)
	}
	return fmt.Sprintf("ssh%s: %s: %v", at, e.Why, e.Err)
}

// Unwrap returns the error kind and the cause. The kind is ErrDenied for a wrong host key, and
// ErrUnavailable for all other failures, which may be temporary. Without an answer, the result is unknown.
func (e *SSHError) Unwrap() []error {
	var kind error
	switch e.Why {
	case WrongHostKey:
		kind = errdefs.ErrDenied
	case Filtered, Unreachable, Timeout, Broken:
		kind = errdefs.Unknownf("%s", e.Why)
	default:
		kind = errdefs.ErrUnavailable
	}

	if e.Err == nil {
		return []error{kind}
	}
	return []error{kind, e.Err}
}

// Target describes how to reach and authenticate a guest over SSH.
type Target struct {
	User string
	// Addresses are tried in order. They have no port or prefix length.
	Addresses []string
	Port      int
	// HostKeys are the accepted host keys, in authorized_keys format. If it is empty, Dial fails.
	HostKeys []string
	// Key is this agent's login key.
	Key ssh.Signer
	// HandshakeTimeout is the handshake timeout. The default is 5 s, which a loaded guest may exceed.
	HandshakeTimeout time.Duration
	// OnUnreachable is passed to sshexec.Command for each command on the connection. It is called while the guest does not answer.
	OnUnreachable func(time.Duration) error
	// Dial opens the TCP connection. If it is nil, a net.Dialer is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	interceptor Interceptor
}

// Timeouts of one connection attempt.
const (
	connectTimeout   = 3 * time.Second
	handshakeTimeout = 5 * time.Second
	// SlowHandshakeTimeout is for steps, which wait for a slow guest anyway.
	SlowHandshakeTimeout = 20 * time.Second
)

// Conn is an SSH connection to a guest whose host key was verified. It is safe for concurrent use.
type Conn struct {
	interceptor   Interceptor
	client        *ssh.Client
	address       string
	user          string
	onUnreachable func(time.Duration) error
}

// Dial tries the addresses in order, and returns the first successful login. If all fail, it
// returns the *SSHError of the attempt that got furthest.
func Dial(ctx context.Context, t Target) (*Conn, error) {
	if len(t.HostKeys) == 0 {
		return nil, &SSHError{Why: NoHostKey}
	}
	keys, err := parseKeys(t.HostKeys)
	if err != nil {
		return nil, err
	}
	if len(t.Addresses) == 0 {
		return nil, &SSHError{Why: NoAddress}
	}

	var worst *SSHError
	for _, a := range t.Addresses {
		c, serr := dialOne(ctx, t, keys, net.JoinHostPort(a, strconv.Itoa(t.Port)))
		if serr == nil {
			return c, nil
		}
		if worst == nil || failureRank[serr.Why] > failureRank[worst.Why] {
			worst = serr
		}
	}
	return nil, worst
}

// failureRank orders failures by how informative they are.
var failureRank = map[FailureKind]int{Unreachable: 0, Filtered: 1, Refused: 2, Broken: 3, Timeout: 4, WrongHostKey: 5, Auth: 6}

func parseKeys(lines []string) ([]ssh.PublicKey, error) {
	keys := make([]ssh.PublicKey, 0, len(lines))
	for _, l := range lines {
		k, _, _, _, err := ssh.ParseAuthorizedKey([]byte(l))
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "host key %q: %w", l, err)
		}
		keys = append(keys, k)
	}
	return keys, nil
}

// errWrongKey is returned by the host key callback for an unknown key.
var errWrongKey = errors.New("another machine answers there")

func dialOne(ctx context.Context, t Target, keys []ssh.PublicKey, address string) (*Conn, *SSHError) {
	dial := t.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	tcp, cancel := context.WithTimeout(ctx, connectTimeout)
	raw, err := dial(tcp, "tcp", address)
	cancel()
	if err != nil {
		return nil, &SSHError{Why: dialFailureKind(err), Address: address, Err: trimDialError(err)}
	}

	algorithms := make([]string, 0, len(keys))
	for _, k := range keys {
		algorithms = append(algorithms, keyAlgorithms(k.Type())...)
	}
	cfg := &ssh.ClientConfig{
		User: t.User,
		Auth: []ssh.AuthMethod{ssh.PublicKeys(t.Key)},
		// Offer only the algorithms of the pinned keys. Otherwise a guest with several host keys
		// might present one that is not pinned.
		HostKeyAlgorithms: algorithms,
		HostKeyCallback: func(_ string, _ net.Addr, got ssh.PublicKey) error {
			known := slices.ContainsFunc(keys, func(k ssh.PublicKey) bool { return bytes.Equal(k.Marshal(), got.Marshal()) })
			if !known {
				return fmt.Errorf("%w: its host key is %s", errWrongKey, ssh.FingerprintSHA256(got))
			}
			return nil
		},
	}

	timeout := cmp.Or(t.HandshakeTimeout, handshakeTimeout)
	shake, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stop := context.AfterFunc(shake, func() { _ = raw.Close() })
	conn, chans, reqs, err := ssh.NewClientConn(raw, address, cfg)
	if !stop() && err == nil {
		err = shake.Err() // the timeout closed the connection just as the handshake ended
		_ = conn.Close()
	}
	if err != nil {
		_ = raw.Close()
		return nil, &SSHError{Why: handshakeFailureKind(shake, err), Address: address, Err: trimHandshakeError(err, timeout)}
	}
	return &Conn{client: ssh.NewClient(conn, chans, reqs), address: address, user: t.User, interceptor: t.interceptor, onUnreachable: t.OnUnreachable}, nil
}

// keyAlgorithms returns the signature algorithms for a key type.
func keyAlgorithms(kind string) []string {
	if kind == ssh.KeyAlgoRSA {
		return []string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
	}
	return []string{kind}
}

func dialFailureKind(err error) FailureKind {
	var ne net.Error
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return Refused
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return Unreachable
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &ne) && ne.Timeout():
		return Filtered
	}
	return Broken
}

func handshakeFailureKind(ctx context.Context, err error) FailureKind {
	switch {
	case errors.Is(err, errWrongKey), strings.Contains(err.Error(), "no common algorithm for host key"):
		return WrongHostKey
	case ctx.Err() != nil:
		return Timeout
	case strings.Contains(err.Error(), "unable to authenticate"):
		return Auth
	}
	return Broken
}

// trimDialError strips the operation and address from a dial error, because SSHError already has them.
func trimDialError(err error) error {
	if oe, ok := errors.AsType[*net.OpError](err); ok {
		err = oe.Err
	}
	var se syscall.Errno
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no response within %s", connectTimeout)
	case errors.As(err, &se):
		return se
	}
	return err
}

// trimHandshakeError strips the prefixes that x/crypto/ssh adds to a handshake error.
func trimHandshakeError(err error, timeout time.Duration) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("no response within %s", timeout)
	}
	text := strings.TrimPrefix(err.Error(), "ssh: ")
	return errors.New(strings.TrimPrefix(text, "handshake failed: "))
}

// sudoPrefix returns the prefix for running a command as root. It is empty for a root login, because such
// a machine may have no sudo.
func (c *Conn) sudoPrefix() string {
	if c.user == "root" {
		return ""
	}
	return "sudo -n "
}

// Close ends the connection and whatever runs over it.
func (c *Conn) Close() error { return c.client.Close() }

// aliveTimeout is the timeout of IsAlive. A slower guest gets a new connection.
const aliveTimeout = 500 * time.Millisecond

// IsAlive reports whether sshd still answers on this connection.
func (c *Conn) IsAlive() bool {
	answered := make(chan error, 1)
	go func() {
		_, _, err := c.client.SendRequest("keepalive@openssh.com", true, nil)
		answered <- err
	}()
	select {
	case err := <-answered:
		return err == nil
	case <-time.After(aliveTimeout):
		return false
	}
}

// DialContext opens a connection from inside the guest (direct-tcpip), if its sshd allows that. It
// can serve as the dialer of a gRPC or HTTP client.
func (c *Conn) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return c.client.DialContext(ctx, network, address)
}

// Exec runs one command line in the login shell of the guest's user. The streams may be nil. A
// command killed by a signal has an exit code of 128 or more, as in a shell. If the command's
// result is unknown, Exec returns ErrUnavailable. When ctx ends, Exec abandons the command, and
// closes the connection unless the guest responds at once. The command may keep running in the
// guest.
func (c *Conn) Exec(ctx context.Context, command string, stdin io.Reader, stdout, stderr io.Writer) (exit int, err error) {
	run := sshexec.Run
	if c.interceptor != nil {
		run = c.interceptor.Run
	}

	at := "ssh at " + c.address
	return run(ctx, c.client, sshexec.Command{Line: command, Stdin: stdin, Stdout: stdout, Stderr: stderr, OnUnreachable: c.onUnreachable}, sshexec.ErrorTexts{
		StartTimeout: at + ": timed out starting the command", StartFailed: at,
		Timeout: at + ": the command timed out", Disconnected: at + ": the connection was lost before the command ended",
	})
}
