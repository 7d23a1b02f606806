package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/homeiac/homelab/cli/remote/remotetest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

// dialRig is a user's home folder and SSH options, and a host to dial.
type dialRig struct {
	*testing.T
	host    *remotetest.Server
	home    string
	options Options
	asked   []string
}

func newDialRig(t *testing.T, keys ...ssh.Signer) *dialRig {
	p := &dialRig{T: t, host: remotetest.Start(t, keys...), home: t.TempDir()}
	t.Setenv("HOME", p.home)
	t.Setenv("SSH_AUTH_SOCK", "")
	p.options = Options{Identity: p.host.NewIdentityFile(t, ""), KnownHosts: []string{filepath.Join(p.home, ".ssh", "known_hosts")}, Config: NoConfig}
	return p
}

func (p *dialRig) target() Target {
	return Target{User: "root", Address: "127.0.0.1", Port: p.host.Port()}
}

// answerKeyPrompt sets the user's answer to the question about an unknown host key.
func (p *dialRig) answerKeyPrompt(yes bool) {
	p.options.Confirm = func(_ context.Context, question string) (bool, error) {
		p.asked = append(p.asked, question)
		return yes, nil
	}
}

func (p *dialRig) dial() (*Host, error) {
	p.Helper()
	h, err := Dial(p.Context(), p.target(), p.options)
	if err == nil {
		p.Cleanup(func() { _ = h.Close() })
	}
	return h, err
}

func (p *dialRig) mustDial() *Host {
	p.Helper()
	h, err := p.dial()
	if err != nil {
		p.Fatal(err)
	}
	return h
}

// writeKnownHosts writes the host's keys into known_hosts.
func (p *dialRig) writeKnownHosts(keys ...ssh.PublicKey) {
	p.Helper()
	var text strings.Builder
	for _, k := range keys {
		text.WriteString(knownhosts.Line([]string{p.host.Address()}, k) + "\n")
	}
	p.write(p.options.KnownHosts[0], text.String())
}

func (p *dialRig) write(file, text string) {
	p.Helper()
	err := os.MkdirAll(filepath.Dir(file), 0o700)
	if err == nil {
		err = os.WriteFile(file, []byte(text), 0o600)
	}
	if err != nil {
		p.Fatal(err)
	}
}

func (p *dialRig) readKnownHosts() string {
	p.Helper()
	data, err := os.ReadFile(p.options.KnownHosts[0])
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		p.Fatal(err)
	}
	return string(data)
}

// wantRefused checks that an error is of a kind and contains these words, and that no login was attempted.
func (p *dialRig) wantRefused(err error, kind error, words ...string) {
	p.Helper()
	if !errors.Is(err, kind) {
		p.Errorf("%v, want %v", err, kind)
	}
	for _, w := range words {
		if err != nil && !strings.Contains(err.Error(), w) {
			p.Errorf("%q does not say %q", err, w)
		}
	}
	p.host.Lock()
	defer p.host.Unlock()
	if len(p.host.Logins) > 0 {
		p.Errorf("it was logged in as %v", p.host.Logins)
	}
}

func TestUnknownKeyIsAskedAboutOnceAndRemembered(t *testing.T) {
	p := newDialRig(t)
	p.answerKeyPrompt(true)
	print := ssh.FingerprintSHA256(p.host.HostKey())
	p.write(p.options.KnownHosts[0], "no line of a key\nother.example ssh-unheard-of AAAA") // invalid lines, and no final newline

	p.mustDial()
	if len(p.asked) != 1 {
		t.Fatalf("questions = %q, want one", p.asked)
	}
	for _, want := range []string{print, p.host.Address()} {
		if !strings.Contains(p.asked[0], want) {
			t.Errorf("question = %q, want %q in it", p.asked[0], want)
		}
	}
	if want := "\n" + knownhosts.Line([]string{p.host.Address()}, p.host.HostKey()) + "\n"; !strings.HasSuffix(p.readKnownHosts(), want) {
		t.Errorf("known_hosts = %q, want the suffix %q", p.readKnownHosts(), want)
	}

	p.options.Confirm = nil
	p.mustDial()
}

func TestUnknownKeyIsRefusedWithoutATerminalOrAYes(t *testing.T) {
	p := newDialRig(t)
	_, err := p.dial()
	p.wantRefused(err, errdefs.ErrDenied, "unknown host key", "without a terminal", "--host-key "+ssh.FingerprintSHA256(p.host.HostKey()), "ssh_host_ed25519_key.pub")

	p.answerKeyPrompt(false)
	_, err = p.dial()
	p.wantRefused(err, errdefs.ErrDenied, "did not accept")
	if p.readKnownHosts() != "" {
		t.Errorf("known_hosts = %q, want it empty", p.readKnownHosts())
	}
}

func TestGivenFingerprintAcceptsOnlyThatKey(t *testing.T) {
	ed := sshtest.NewKey(t)
	rsa := sshtest.NewRSAKey(t)
	other := ssh.FingerprintSHA256(sshtest.NewKey(t).PublicKey())
	p := newDialRig(t, ed, rsa)
	p.answerKeyPrompt(true) // --host-key overrides the answer

	p.options.HostKey = other
	_, err := p.dial()
	p.wantRefused(err, errdefs.ErrDenied, "does not match --host-key "+other)
	p.options.HostKey = "MD5:00"
	_, err = p.dial()
	p.wantRefused(err, errdefs.ErrInvalid)
	if len(p.asked) > 0 {
		t.Errorf("questions = %q, want none", p.asked)
	}
	if got := p.readKnownHosts(); got != "" {
		t.Errorf("known hosts = %q, want none", got)
	}

	// The fingerprint of any key of the host is accepted. ssh would show the other key first.
	p.options.HostKey = ssh.FingerprintSHA256(rsa.PublicKey())
	p.mustDial()
	if !strings.Contains(p.readKnownHosts(), "ssh-rsa") {
		t.Errorf("known_hosts = %q, want the RSA key", p.readKnownHosts())
	}

	// For a known host, the fingerprint must be that of the known key.
	p.host.Lock()
	p.host.Logins = nil
	p.host.Unlock()
	p.options.HostKey = other
	_, err = p.dial()
	p.wantRefused(err, errdefs.ErrDenied, "does not match --host-key")
}

func TestDialAlwaysRefusesAChangedHostKey(t *testing.T) {
	for _, was := range []ssh.PublicKey{sshtest.NewKey(t).PublicKey(), sshtest.NewRSAKey(t).PublicKey()} {
		t.Run(was.Type(), func(t *testing.T) {
			p := newDialRig(t)
			p.answerKeyPrompt(true)
			p.writeKnownHosts(was)
			p.options.HostKey = ssh.FingerprintSHA256(p.host.HostKey())
			before := p.readKnownHosts()

			_, err := p.dial()
			p.wantRefused(err, errdefs.ErrDenied, "CHANGED", "known_hosts:1", ssh.FingerprintSHA256(was), "ssh-keygen -lf /etc/ssh/ssh_host_",
				fmt.Sprintf("ssh-keygen -f %s -R '[127.0.0.1]:%d'", p.options.KnownHosts[0], p.host.Port()))
			if len(p.asked) > 0 {
				t.Errorf("questions = %q, want none", p.asked)
			}
			if got := p.readKnownHosts(); got != before {
				t.Errorf("known hosts = %v, want %v", got, before)
			}
		})
	}
}

func TestHostWithSeveralKeysIsKnownByAnyOfThem(t *testing.T) {
	ed := sshtest.NewKey(t)
	rsa := sshtest.NewRSAKey(t)
	p := newDialRig(t, ed, rsa)
	p.writeKnownHosts(rsa.PublicKey())
	p.mustDial()
	// A line with a hashed name, and a line that revokes the key.
	p.write(p.options.KnownHosts[0], knownhosts.HashHostname(knownhosts.Normalize(p.host.Address()))+" "+string(ssh.MarshalAuthorizedKey(ed.PublicKey())))
	p.mustDial()
	p.host.Lock()
	p.host.Logins = nil
	p.host.Unlock()
	p.write(p.options.KnownHosts[0], "@revoked * "+string(ssh.MarshalAuthorizedKey(ed.PublicKey())))
	_, err := p.dial()
	p.wantRefused(err, errdefs.ErrDenied, "revoked")
}

func TestDialRequiresRoot(t *testing.T) {
	p := newDialRig(t)
	p.writeKnownHosts(p.host.HostKey())
	p.host.UID = "1000"
	_, err := p.dial()
	expect.Error(t, err, errdefs.ErrDenied, "is not root (uid 1000)")

	p.host.Lock()
	p.host.UID = "Welcome to pve1!\n0"
	p.host.Unlock()
	_, err = p.dial()
	expect.Error(t, err, errdefs.ErrRefused, "Welcome to pve1!")
}

func TestDialAuthentication(t *testing.T) {
	p := newDialRig(t)
	p.writeKnownHosts(p.host.HostKey())
	good := p.options.Identity
	var secrets []string
	answer := func(texts ...string) {
		secrets = nil
		p.options.Secret = func(_ context.Context, question string) (string, error) {
			secrets = append(secrets, question)
			if len(secrets) > len(texts) {
				return "", errors.New("asked too often")
			}
			return texts[len(secrets)-1], nil
		}
	}

	t.Run("a key of the SSH agent", func(t *testing.T) {
		data, err := os.ReadFile(good)
		if err != nil {
			t.Fatal(err)
		}
		key, err := ssh.ParseRawPrivateKey(data)
		if err != nil {
			t.Fatal(err)
		}
		ring := agent.NewKeyring()
		if err := ring.Add(agent.AddedKey{PrivateKey: key}); err != nil {
			t.Fatal(err)
		}

		dir, err := os.MkdirTemp("", "hl") //nolint:usetesting // a socket's path must be short
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		l, err := net.Listen("unix", filepath.Join(dir, "a"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go func() { _ = agent.ServeAgent(ring, c) }()
			}
		}()

		t.Setenv("SSH_AUTH_SOCK", l.Addr().String())
		p.options.Identity = ""
		p.mustDial()
	})

	t.Run("a key with a passphrase", func(t *testing.T) {
		p.options.Identity = p.host.NewIdentityFile(t, "sesame")
		answer("wrong", "sesame")
		p.mustDial()
		if want := "Passphrase for " + p.options.Identity + ": "; !slices.Equal(secrets, []string{want, want}) {
			t.Errorf("questions = %q, want %q twice", secrets, want)
		}
		p.options.Secret = nil
		_, err := p.dial()
		expect.ErrorText(t, "the call", err, "ssh-add")
	})

	p.host.Lock()
	p.host.Authorized = nil
	p.host.Unlock()
	p.options.Identity = good
	t.Run("nobody, without a terminal", func(t *testing.T) {
		_, err := p.dial()
		expect.Error(t, err, errdefs.ErrDenied, good, "ssh-copy-id root@127.0.0.1", "systemctl restart pve-cluster")
	})

	t.Run("a password, when no key is good", func(t *testing.T) {
		p.host.Lock()
		p.host.Password = "s3cret"
		p.host.Unlock()
		answer("wrong", "s3cret")
		p.mustDial()
		why := "No key was accepted (Proxmox stores root's keys in /etc/pve, which is empty while pve-cluster is down).\n"
		if want := "Password for root@127.0.0.1: "; !slices.Equal(secrets, []string{why + want, want}) {
			t.Errorf("questions = %q, want %q and %q", secrets, why+want, want)
		}

		answer("1", "2", "3", "4", "5", "6")
		_, err := p.dial()
		expect.Error(t, err, errdefs.ErrDenied)
		if got := len(secrets); got != attempts {
			t.Errorf("questions = %v, want %v", got, attempts)
		}
		if strings.Contains(err.Error(), "s3cret") {
			t.Errorf("error = %v, want no password in it", err)
		}
	})
}

func TestSSHConfigurationSaysWhereAHostIs(t *testing.T) {
	p := newDialRig(t)
	known := filepath.Join(p.home, "known")
	p.options.KnownHosts = []string{known}
	p.writeKnownHosts(p.host.HostKey())
	config := fmt.Sprintf("Host pve1\n  HostName 127.0.0.1\n  Port %d\n  User toor\n  UserKnownHostsFile %s\n  IdentityFile %s\n", p.host.Port(), known, p.options.Identity)
	p.options = Options{}
	p.write(filepath.Join(p.home, ".ssh", "config"), config)

	h, err := Dial(t.Context(), Target{Address: "pve1"}, p.options)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = h.Close() }()

	if got, want := h.Name(), "127.0.0.1"; got != want {
		t.Errorf("Name = %q, want %q", got, want)
	}
	if got, want := h.IP().String(), "127.0.0.1"; got != want {
		t.Errorf("IP = %q, want %q", got, want)
	}
	if !slices.Contains(p.host.Logins, "toor") {
		t.Errorf("logins = %q, want toor among them", p.host.Logins)
	}
}

func TestParseTarget(t *testing.T) {
	for text, want := range map[string]Target{
		"root@192.168.4.11":      {"root", "192.168.4.11", 0},
		"root@192.168.4.11:2222": {"root", "192.168.4.11", 2222},
		"pve1":                   {"", "pve1", 0},
		"root@pve1.lan:22":       {"root", "pve1.lan", 22},
		"root@fd00::1":           {"root", "fd00::1", 0},
		"root@[fd00::1]":         {"root", "fd00::1", 0},
		"root@[fd00::1]:2222":    {"root", "fd00::1", 2222},
	} {
		got, err := ParseTarget(text)
		if err != nil {
			t.Fatalf("ParseTarget(%q): %v", text, err)
		}
		if got != want {
			t.Errorf("ParseTarget(%q) = %+v, want %+v", text, got, want)
		}
	}

	for _, text := range []string{"", "root@", "@pve1", "root@pve1:0", "root@pve1:x", "root@pve1:70000", "-oProxyCommand=x", "root@a b", "root@a;id", "root@$(id)", "root@pve1/x", "root@a\n"} {
		if got, err := ParseTarget(text); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("ParseTarget(%q) = %+v, %v, want ErrInvalid", text, got, err)
		}
	}
}

func TestProgramGetsItsArgumentsUnchanged(t *testing.T) {
	p := newDialRig(t)
	p.writeKnownHosts(p.host.HostKey())
	var got []string
	p.host.Run = func(c remotetest.Command) int {
		got = c.Argv
		in, _ := io.ReadAll(c.Stdin)
		_, _ = fmt.Fprintf(c.Stdout, "heard %s", in)
		_, _ = fmt.Fprint(c.Stderr, "one\ntwo\n\nit is broken\n")
		if c.Argv[0] == "false" {
			return 3
		}
		return 0
	}

	h := p.mustDial()
	argv := []string{"printf", "it's $(id) `id` \"x\"", "", "-n", "a\nb"}
	out, err := h.Run(t.Context(), strings.NewReader("secret"), argv...)
	if err != nil {
		t.Fatalf("Run: %v", err)
	}
	if got, want := string(out), "heard secret"; got != want {
		t.Errorf("output = %q, want %q", got, want)
	}
	if diff := cmp.Diff(argv, got); diff != "" {
		t.Errorf("arguments (-want +got):\n%s", diff)
	}

	_, err = h.Run(t.Context(), strings.NewReader("secret"), "false", "a", "b")
	var exit *ExitError
	if !errors.As(err, &exit) || exit.Code != 3 {
		t.Fatalf("Run = %v, want an ExitError with code 3", err)
	}
	expect.ErrorText(t, "the call", err, "false a: exit 3: ")
	if !strings.HasSuffix(err.Error(), "it is broken") {
		t.Errorf("error = %v, want it to end with the last line of stderr", err)
	}
	if strings.Contains(err.Error(), "secret") {
		t.Errorf("error = %v, want nothing of stdin in it", err)
	}
}

func TestRunEndsWithItsContext(t *testing.T) {
	p := newDialRig(t)
	p.writeKnownHosts(p.host.HostKey())
	begun := make(chan struct{})
	over := make(chan struct{})
	t.Cleanup(func() { close(over) })
	p.host.Run = func(remotetest.Command) int { close(begun); <-over; return 0 }

	h := p.mustDial()
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-begun; cancel() }()
	_, err := h.Run(ctx, nil, "sleep", "1000")
	expect.Error(t, err, errdefs.ErrUnavailable)
	expect.Error(t, err, context.Canceled)
}

// runLocally runs a command of the fake host on this machine.
func runLocally(c remotetest.Command) int {
	cmd := exec.Command(c.Argv[0], c.Argv[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.Stdin, c.Stdout, c.Stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return 0
}

func TestFileUploadIsAtomic(t *testing.T) {
	p := newDialRig(t)
	p.writeKnownHosts(p.host.HostKey())
	p.host.Run = runLocally
	dir := t.TempDir()
	file := filepath.Join(dir, "it's a file")
	put := func(text string, size int64) error {
		return p.mustDial().Put(t.Context(), file, 0o640, strings.NewReader(text), size)
	}
	whole := func(want string) {
		t.Helper()
		data, err := os.ReadFile(file)
		st, serr := os.Stat(file)
		left, gerr := filepath.Glob(filepath.Join(dir, ".hlctl*"))
		if err := errors.Join(err, serr, gerr); err != nil {
			t.Fatalf("read the file: %v", err)
		}

		if string(data) != want {
			t.Errorf("content = %.40q (%d bytes), want %q", data, len(data), want)
		}
		if st.Mode().Perm() != 0o640 {
			t.Errorf("mode = %v, want 0640", st.Mode())
		}
		if len(left) > 0 {
			t.Errorf("temporary files = %q, want none", left)
		}
	}

	if err := put("first", 5); err != nil {
		t.Fatal(err)
	}
	whole("first")

	expect.ErrorText(t, "the call", put("shorter than it was", 100), "only 19 of 100 bytes")
	whole("first")

	// The network breaks in the middle.
	h := p.mustDial()
	half := bytes.Repeat([]byte("x"), 1<<20)
	ended := make(chan struct{})
	p.host.Lock()
	p.host.Run = func(c remotetest.Command) int { defer close(ended); return runLocally(c) }
	p.host.Unlock()
	broken := io.MultiReader(bytes.NewReader(half), readFunc(func([]byte) (int, error) { p.host.CloseConnections(); return 0, io.ErrUnexpectedEOF }))
	if err := h.Put(t.Context(), file, 0o640, broken, 2<<20); err == nil {
		t.Error("it was put")
	}
	<-ended
	whole("first")

	p.host.Lock()
	p.host.Run = runLocally
	p.host.Unlock()
	if err := put("second", 6); err != nil {
		t.Fatal(err)
	}
	whole("second")
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(b []byte) (int, error) { return f(b) }

func TestDialDoesNotHangOnAnUnresponsiveHost(t *testing.T) {
	p := newDialRig(t)
	p.host.Lock()
	p.host.Mute = true
	p.host.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	go cancel()
	_, err := Dial(ctx, p.target(), p.options)
	expect.Error(t, err, context.Canceled)

	p.host.Stop()
	_, err = p.dial()
	expect.Error(t, err, errdefs.ErrUnavailable, "connection refused")
}

func TestErrorsContainNoControlCharacters(t *testing.T) {
	err := &ExitError{Program: "dpkg -i", Code: 1, Stderr: "gone\n\nfirst\nzweitens: für\x1b]0;x\a\n\xff\u202e\tlast\n"}
	if got, want := err.Error(), "dpkg -i: exit 1: first | zweitens: für?]0;x? | ???last"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
