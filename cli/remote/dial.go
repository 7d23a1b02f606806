package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/errdefs"
)

const (
	connectTimeout = 10 * time.Second
	// handshakeTimeout is suspended while the user is asked a question.
	handshakeTimeout = 30 * time.Second
	// proxyTimeout also covers the proxy's own connection, for which it may ask the user to log in.
	proxyTimeout = 2 * time.Minute
)

// Options say how a host is reached and recognised.
type Options struct {
	// KnownHosts are the files of known host keys, and new keys go into the first. The default comes from the SSH
	// configuration, else it is ~/.ssh/known_hosts and the system's file.
	KnownHosts []string
	// HostKey is a fingerprint (SHA256:...) that accepts an unknown key. It never accepts a changed key.
	HostKey string
	// Confirm asks the user whether an unknown key is right. If it is nil, unknown keys are refused.
	Confirm func(ctx context.Context, question string) (bool, error)
	// Secret asks the user for a passphrase or password, without echo. It is nil without a terminal.
	Secret func(ctx context.Context, question string) (string, error)
	// Identity is a key file. The default is the keys of the SSH agent and of the SSH configuration, else
	// ~/.ssh/id_*.
	Identity string
	// Config is the SSH configuration file, or NoConfig. The default is ~/.ssh/config and the system's file.
	Config string
}

// Dial opens a root shell on a host. It verifies the host key before it sends anything, and returns ErrDenied for a
// changed key, whatever the options say. It adds an unknown key that is accepted to the file of known hosts. It
// also returns ErrDenied if the user is not root on the host.
func Dial(ctx context.Context, t Target, o Options) (*Host, error) {
	p, err := resolveEndpoint(ctx, t, o)
	if err != nil {
		return nil, err
	}
	if o.HostKey != "" && !strings.HasPrefix(o.HostKey, "SHA256:") {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "--host-key %q is not a fingerprint as ssh-keygen -lf prints it (SHA256:...)", o.HostKey)
	}
	known, err := readKeyring(p)
	if err != nil {
		return nil, err
	}

	h, err := p.dial(ctx, o, known, known.preferredAlgorithms())
	if unknown, ok := errors.AsType[*unknownKeyError](err); ok {
		// Keep the key in memory too, because the file of known hosts may be /dev/null.
		if known.accepted, err = p.acceptKey(ctx, o, known, unknown.key); err != nil {
			return nil, err
		}
		h, err = p.dial(ctx, o, known, known.preferredAlgorithms())
	}
	if err != nil {
		return nil, err
	}

	if err := h.checkRoot(ctx, p.user); err != nil {
		_ = h.Close()
		return nil, err
	}
	return h, nil
}

// acceptKey accepts and stores an unknown host key, or refuses it. With --host-key, it may return another key of
// the same host.
func (p endpoint) acceptKey(ctx context.Context, o Options, known *keyring, key ssh.PublicKey) (ssh.PublicKey, error) {
	print := ssh.FingerprintSHA256(key)
	who := fmt.Sprintf("%s has the unknown host key %s (%s)", known.at, print, key.Type())
	compare := "to verify the key, on the host's console: ssh-keygen -lf " + keyFileOn(key.Type())

	switch {
	case o.HostKey != "":
		// The fingerprint may belong to another of the host's keys.
		found, err := p.findKey(ctx, known, key, o.HostKey)
		if err != nil {
			return nil, err
		}
		if found == nil {
			return nil, errdefs.Errorf(errdefs.ErrDenied, "%s, which does not match --host-key %s\n  %s", who, o.HostKey, compare)
		}
		key = found
	case o.Confirm == nil:
		return nil, errdefs.Errorf(errdefs.ErrDenied, "%s, and hlctl cannot prompt without a terminal\n  %s\n  to accept it: --host-key %s", who, compare, print)
	default:
		yes, err := o.Confirm(ctx, fmt.Sprintf("%s.\n%s\nTrust this host key?", who, strings.ToUpper(compare[:1])+compare[1:]))
		if err != nil {
			return nil, err
		}
		if !yes {
			return nil, errdefs.Errorf(errdefs.ErrDenied, "you did not accept the host key of %s; nothing was sent to it", known.at)
		}
	}

	if err := p.addKnownHost(known.at, key); err != nil {
		return nil, fmt.Errorf("remember the host key of %s: %w", known.at, err)
	}
	return key, nil
}

// findKey returns the host's key with that fingerprint, or nil. If shown does not match, it asks the host for its
// keys of other types.
func (p endpoint) findKey(ctx context.Context, known *keyring, shown ssh.PublicKey, print string) (ssh.PublicKey, error) {
	if ssh.FingerprintSHA256(shown) == print {
		return shown, nil
	}

	for _, algorithm := range algorithms {
		if algorithm == shown.Type() {
			continue
		}
		_, err := p.dial(ctx, Options{}, known, []string{algorithm})
		var unknown *unknownKeyError
		if errors.As(err, &unknown) && ssh.FingerprintSHA256(unknown.key) == print {
			return unknown.key, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	return nil, nil
}

// dial makes one connection.
func (p endpoint) dial(ctx context.Context, o Options, known *keyring, algorithms []string) (*Host, error) {
	at := net.JoinHostPort(p.name, strconv.Itoa(p.port))
	raw, patience, err := p.connect(ctx, at)
	if err != nil {
		return nil, connectionError(ctx, at, err)
	}
	timeout := time.AfterFunc(patience, func() { _ = raw.Close() })
	defer timeout.Stop()
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()

	var ask func(string) (string, error)
	if o.Secret != nil {
		ask = func(question string) (string, error) {
			timeout.Stop()
			defer timeout.Reset(patience)
			return o.Secret(ctx, question)
		}
	}
	keys, err := gatherKeys(ctx, p, ask)
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	defer keys.close()

	whom := p.user + "@" + p.name
	var fault error // the library would pass on only the error's text
	conn, chans, reqs, err := ssh.NewClientConn(raw, at, &ssh.ClientConfig{
		User: p.user, HostKeyAlgorithms: algorithms, Auth: keys.authMethods(whom, ask),
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			fault = known.verify(key, o.HostKey)
			return fault
		},
	})
	if err == nil && !stop() {
		_ = conn.Close()
		err = ctx.Err()
	}

	switch {
	case err == nil:
		return &Host{client: ssh.NewClient(conn, chans, reqs), name: p.name}, nil
	case ctx.Err() != nil:
		err = fmt.Errorf("ssh to %s: %w", whom, ctx.Err())
	case fault != nil:
		err = fault
	default:
		err = p.handshakeError(at, whom, known, keys, err)
	}
	_ = raw.Close()
	return nil, err
}

// connect opens the connection, and returns the timeout for its handshake.
func (p endpoint) connect(ctx context.Context, at string) (net.Conn, time.Duration, error) {
	if p.proxy != nil {
		conn, err := connectThrough(ctx, p.proxy)
		return conn, proxyTimeout, err
	}
	conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, "tcp", at)
	return conn, handshakeTimeout, err
}

func connectionError(ctx context.Context, at string, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("ssh to %s: %w", at, ctx.Err())
	}

	next := "check that the host is reachable and that sshd is running"
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns):
		return errdefs.Errorf(errdefs.ErrNotFound, "ssh to %s: cannot resolve the name; use the host's IP address", at)
	case errors.Is(err, syscall.ECONNREFUSED):
		err = errors.New("connection refused")
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		err = errors.New("no route to host")
		next = "check that the host is powered on and connected to this network"
	case isTimeout(err):
		err = fmt.Errorf("timed out after %.0f s", connectTimeout.Seconds())
		next = "check that the host is powered on and that no firewall blocks the port"
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "ssh to %s: %w\n  %s", at, err, next)
}

func isTimeout(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) && ne.Timeout()
}

// keysInPVE explains why a Proxmox host may refuse all keys: root's authorized_keys is a link into /etc/pve.
const keysInPVE = "Proxmox stores root's keys in /etc/pve, which is empty while pve-cluster is down"

func (p endpoint) handshakeError(at, whom string, known *keyring, keys *loginKeys, err error) error {
	switch text := err.Error(); {
	case strings.Contains(text, "no common algorithm for host key"):
		if len(known.known) > 0 {
			return known.changedKeyError(nil)
		}
		return errdefs.Errorf(errdefs.ErrUnsupported, "ssh to %s: the host has no ed25519, ecdsa or rsa host key", at)
	case strings.Contains(text, "unable to authenticate"), strings.Contains(text, "too many authentication failures"):
		tried := "there was no key to try"
		if len(keys.tried) > 0 {
			tried = "tried: " + strings.Join(keys.tried, ", ")
		}
		return errdefs.Errorf(errdefs.ErrDenied, "%s cannot log in; %s\n  add your key with ssh-copy-id %s, or use another key with --identity FILE\n  %s\n  if your key worked before, log in with the password and run: systemctl restart pve-cluster",
			whom, tried, whom, keysInPVE)
	case p.proxy != nil && !strings.Contains(text, "disconnect"):
		return errdefs.Errorf(errdefs.ErrUnavailable, "ssh to %s: the proxy in your SSH configuration (%s) did not connect\n  to test the connection: ssh %s@%s", at, strings.Join(p.proxy, " "), p.user, p.alias)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return errdefs.Errorf(errdefs.ErrUnavailable, "ssh to %s: the host closed the connection immediately\n  check the SSH port; if it is correct, run on the host: journalctl -u ssh", at)
	case errors.Is(err, net.ErrClosed), strings.Contains(text, "use of closed network connection"):
		return errdefs.Errorf(errdefs.ErrUnavailable, "ssh to %s: the host accepted the connection, but the handshake timed out", at)
	default:
		return errdefs.Errorf(errdefs.ErrUnavailable, "ssh to %s: %s", at, strings.TrimPrefix(strings.TrimPrefix(text, "ssh: "), "handshake failed: "))
	}
}

// checkRoot returns an error unless the shell runs as root.
func (h *Host) checkRoot(ctx context.Context, user string) error {
	bounded, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	out, err := h.Run(bounded, nil, "id", "-u")
	if err != nil {
		return err
	}
	switch id := strings.TrimSpace(string(out)); {
	case id == "0":
		return nil
	case strings.ContainsFunc(id, func(r rune) bool { return r < '0' || r > '9' }) || id == "":
		return errdefs.Errorf(errdefs.ErrRefused, "the shell of %s on %s prints extra text (%s); its profile must print nothing without a terminal", user, h.name, joinLastLines(id))
	default:
		return errdefs.Errorf(errdefs.ErrDenied, "%s on %s is not root (uid %s), and only root can install there: root@%s", user, h.name, id, h.name)
	}
}
