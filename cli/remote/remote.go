// Package remote provides a root shell on a host over SSH, for the commands that install. It verifies the host
// before it sends anything, runs programs, and uploads files. Its callers decide what is run.
package remote

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec"
	"github.com/homeiac/homelab/internal/sys/sh"
)

const (
	// runTimeout bounds a program whose context has no deadline.
	runTimeout = 5 * time.Minute
	// tailLines and tailLineBytes bound the output that an error quotes.
	tailLines     = 3
	tailLineBytes = 400
)

// Target is a host as the user names it: USER@HOST[:PORT]. HOST may be an alias of the SSH configuration.
type Target struct {
	User    string // if empty: from the SSH configuration, else root
	Address string // name or IP address, without port
	Port    int    // if 0: from the SSH configuration, else 22
}

// ParseTarget reads USER@HOST, USER@HOST:PORT, USER@[IPV6]:PORT, with or without USER@.
func ParseTarget(text string) (Target, error) {
	bad := func() (Target, error) {
		return Target{}, errdefs.Errorf(errdefs.ErrInvalid, "%q is not root@HOST or root@HOST:PORT (root@192.0.2.11)", text)
	}

	var t Target
	rest := text
	if user, address, ok := strings.CutLast(text, "@"); ok {
		t.User = user
		rest = address
		if t.User == "" {
			return bad()
		}
	}

	if inner, ok := strings.CutPrefix(rest, "["); ok && strings.HasSuffix(inner, "]") {
		rest = strings.TrimSuffix(inner, "]")
	}
	t.Address = rest
	if _, err := netip.ParseAddr(rest); err != nil && strings.ContainsRune(rest, ':') {
		host, port, err := net.SplitHostPort(rest)
		if err != nil {
			return bad()
		}
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil || n == 0 {
			return bad()
		}
		t.Address = host
		t.Port = int(n)
	}

	// A text that begins with a hyphen is a misplaced option.
	if t.Address == "" || strings.HasPrefix(text, "-") || strings.ContainsFunc(text, isInvalidInName) {
		return bad()
	}
	return t, nil
}

// isInvalidInName reports whether a rune cannot occur in the name of a user or host.
func isInvalidInName(r rune) bool {
	return r <= ' ' || r == 0x7f || strings.ContainsRune(`/\'"$;|&<>`+"`", r)
}

// Host is a root shell on a host whose key was verified. It is safe for concurrent use.
type Host struct {
	client *ssh.Client
	name   string // as it was dialled
}

// Name returns the name or IP address that was dialled.
func (h *Host) Name() string { return h.name }

// IP returns the host's address. Through a proxy, it is known only if the user named the host by its address.
func (h *Host) IP() netip.Addr {
	if tcp, ok := h.client.RemoteAddr().(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap()
	}
	ip, _ := netip.ParseAddr(h.name)
	return ip
}

// Close closes the connection and all its sessions.
func (h *Host) Close() error { return h.client.Close() }

// ExitError is a program that exited with a code other than 0.
type ExitError struct {
	// Program is the program's name and its first argument.
	Program string
	Code    int
	// Stderr is the program's standard error, or its standard output if that is empty.
	Stderr string
}

func (e *ExitError) Error() string {
	text := fmt.Sprintf("%s: exit %d", e.Program, e.Code)
	if last := joinLastLines(e.Stderr); last != "" {
		text += ": " + last
	}
	return text
}

// joinLastLines joins the last non-empty lines into one. It replaces unprintable characters, so that a host cannot control
// the user's terminal.
func joinLastLines(text string) string {
	var lines []string
	for l := range strings.Lines(text) {
		l = strings.TrimSpace(l)
		if l != "" {
			lines = append(lines, strings.Map(printableRune, l[:min(len(l), tailLineBytes)]))
		}
	}
	return strings.Join(lines[max(0, len(lines)-tailLines):], " | ")
}

func printableRune(r rune) rune {
	if unicode.IsPrint(r) && r != utf8.RuneError {
		return r
	}
	return '?'
}

// errorTexts follow the names of the program and the host in an error.
var errorTexts = sshexec.ErrorTexts{
	StartTimeout: "the command did not start in time", StartFailed: "ssh",
	Timeout: "the command timed out", Disconnected: "the connection was lost before the command finished",
}

// Run runs a program as root, and returns at most 4 MiB of its output. The arguments arrive unchanged. An exit code
// other than 0 is an *ExitError. Any other error is ErrUnavailable, and means that the program's result is unknown.
// Every user of the host can read the arguments, so a secret must go through stdin.
func (h *Host) Run(ctx context.Context, stdin io.Reader, argv ...string) ([]byte, error) {
	if len(argv) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "no program")
	}
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, runTimeout)
		defer cancel()
	}

	var out, errs sshexec.Output
	code, err := sshexec.Run(ctx, h.client, sshexec.Command{Line: sh.Line(argv), Stdin: stdin, Stdout: &out, Stderr: &errs}, errorTexts)
	program := strings.Join(argv[:min(2, len(argv))], " ")
	switch {
	case err != nil:
		return out.Bytes(), fmt.Errorf("%s on %s: %w", program, h.name, err)
	case code != 0:
		text := string(errs.Bytes())
		if strings.TrimSpace(text) == "" {
			text = string(out.Bytes())
		}
		return out.Bytes(), &ExitError{Program: program, Code: code, Stderr: text}
	}
	return out.Bytes(), nil
}

// Open streams the content of a file. The transfer ends with ctx, or when the reader is closed.
func (h *Host) Open(ctx context.Context, path string) io.ReadCloser {
	content, sink := io.Pipe()
	go func() {
		var errs sshexec.Output
		line := sh.Line([]string{"env", "LC_ALL=C", "cat", "--", path})
		code, err := sshexec.Run(ctx, h.client, sshexec.Command{Line: line, Stdout: sink, Stderr: &errs}, errorTexts)
		if err == nil && code != 0 {
			err = &ExitError{Program: "cat", Code: code, Stderr: string(errs.Bytes())}
		}
		sink.CloseWithError(err)
	}()
	return content
}

// putScript writes its input to a temporary file beside the target, and renames the file once it is complete. $1 is
// the path, $2 the mode, $3 the size.
//
//go:embed put.sh
var putScript string

// Put writes a file of size bytes atomically, owned by root. If it is interrupted, the old file stays. The folder
// must exist.
func (h *Host) Put(ctx context.Context, path string, mode fs.FileMode, r io.Reader, size int64) error {
	if !strings.HasPrefix(path, "/") {
		return errdefs.Errorf(errdefs.ErrInvalid, "put %q: it is not an absolute path", path)
	}
	_, err := h.Run(ctx, r, "sh", "-c", putScript, "sh", path, fmt.Sprintf("%04o", mode.Perm()), strconv.FormatInt(size, 10))
	if err != nil {
		return fmt.Errorf("put %s: %w", path, err)
	}
	return nil
}
