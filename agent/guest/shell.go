package guest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/homeiac/homelab/agent/step"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/text/redact"
)

// Execer runs a command in a guest through its guest agent. Drivers implement it.
type Execer interface {
	Exec(ctx context.Context, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error)
}

// Result is the output and exit code of a command in a guest.
type Result struct {
	Stdout, Stderr []byte // at most 4 MiB each, except from RunLong
	Exit           int
}

// Shell runs scripts as root in one guest, over SSH or through the guest agent. It is safe for
// concurrent use, and must be closed.
type Shell struct {
	conn   *Conn         // nil if the guest agent is used
	sshErr error         // why SSH is not used
	cached *cachedShells // nil without EnableReuse
	agent  Execer
	id     *homelabv1.Identity
}

// Identity is the identity that a guest must report. Empty fields are not compared.
type Identity struct {
	Hostname  string
	MachineID string
}

// Open connects to a guest over SSH, and falls back to the guest agent unless agent is nil. It runs
// nothing on the wrong machine. If SSH presents an unexpected host key, Open uses the guest agent,
// whose channel always leads to the right VM; SSHError then reports the problem. Either way, Open
// returns ErrDenied if the hostname or machine-id differs from who. If both ways fail, the error
// includes both causes.
func Open(ctx context.Context, t Target, agent Execer, id *homelabv1.Identity, who Identity) (*Shell, error) {
	s := &Shell{agent: agent, id: id}
	conn, err := Dial(ctx, t)
	if err == nil {
		s.conn = conn
	} else {
		s.sshErr = err
		if agent == nil || errors.Is(err, errdefs.ErrInvalid) {
			return nil, err
		}
		if _, aerr := s.Run(ctx, ":", nil); aerr != nil {
			kind := errdefs.ErrUnavailable
			if errors.Is(err, errdefs.ErrDenied) {
				kind = errdefs.ErrDenied
			}
			return nil, errdefs.Errorf(kind, "%w; guest agent: %w", err, aerr)
		}
	}

	if err := s.checkIdentity(ctx, who); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

// OpenAgent returns a shell that uses only the guest agent, for a guest that cannot yet be authenticated over SSH.
func OpenAgent(agent Execer, id *homelabv1.Identity) *Shell {
	return &Shell{agent: agent, id: id, sshErr: errdefs.Errorf(errdefs.ErrUnavailable, "ssh: not tried")}
}

// checkIdentity compares the guest's hostname and machine-id with who.
func (s *Shell) checkIdentity(ctx context.Context, who Identity) error {
	if who == (Identity{}) {
		return nil
	}
	res, err := s.Run(ctx, "cat /proc/sys/kernel/hostname /etc/machine-id", nil)
	if err != nil {
		return err
	}
	words := strings.Fields(string(res.Stdout))
	if res.Exit != 0 || len(words) != 2 {
		return errdefs.Errorf(errdefs.ErrDenied, "the guest's hostname and machine-id are unknown (exit %d: %s)", res.Exit, firstLine(res.Stderr))
	}
	return who.check(words[0], words[1])
}

func (w Identity) check(hostname, machineID string) error {
	switch {
	case w.Hostname != "" && hostname != w.Hostname:
		return errdefs.Errorf(errdefs.ErrDenied, "another machine answers: its hostname is %s and should be %s", hostname, w.Hostname)
	case w.MachineID != "" && machineID != w.MachineID:
		return errdefs.Errorf(errdefs.ErrDenied, "another machine answers: its machine-id is %s and should be %s", machineID, w.MachineID)
	}
	return nil
}

// Conn returns the SSH connection, or nil if the shell uses the guest agent.
func (s *Shell) Conn() *Conn { return s.conn }

// SSHError returns why SSH is not used, or nil if it is.
func (s *Shell) SSHError() error { return s.sshErr }

// Close closes the SSH connection, if there is one.
func (s *Shell) Close() error {
	if s.conn == nil {
		return nil
	}
	if s.cached != nil {
		s.cached.close()
	}
	return s.conn.Close()
}

// Run runs a POSIX sh script as root. A failing script yields an exit code, not an error. On error,
// the result holds the output so far. Pass secrets through stdin, never in the script, which is
// visible in the guest's process list.
func (s *Shell) Run(ctx context.Context, script string, stdin io.Reader) (Result, error) {
	if s.conn == nil {
		return s.runByAgent(ctx, []string{"/bin/sh", "-c", script}, stdin)
	}
	if s.cached != nil && stdin == nil {
		return s.cached.run(ctx, script)
	}
	return s.runBySSH(ctx, script, stdin, &sshexec.Output{})
}

// RunLong is Run for a script with a long output. It returns ErrRefused for an output of limit bytes or
// more, so that a truncated output is not mistaken for a complete one.
func (s *Shell) RunLong(ctx context.Context, script string, limit int) (res Result, err error) {
	out := &sshexec.Output{Limit: limit}
	if s.conn != nil {
		res, err = s.runBySSH(ctx, script, nil, out)
	} else {
		var errs sshexec.Output
		res.Exit, err = s.commandByAgent(ctx, []string{"/bin/sh", "-c", script}, nil, out, &errs)
		res.Stdout, res.Stderr = out.Bytes(), errs.Bytes()
	}
	if err == nil && len(res.Stdout) == limit {
		err = errdefs.Errorf(errdefs.ErrRefused, "the output is longer than %d bytes", limit)
	}
	return res, err
}

func (s *Shell) runBySSH(ctx context.Context, script string, stdin io.Reader, out *sshexec.Output) (Result, error) {
	line := s.conn.sudoPrefix() + "sh -c " + sh.Quote(script)
	if sudo := s.conn.sudoPrefix(); sudo != "" && stdin == nil {
		// Pipe the script in, because sudo logs its arguments to the guest's journal. The braces
		// make sh read the whole script first, so that no command can consume the rest as input.
		line = "printf '{\\n%s\\n}\\n' " + sh.Quote(script) + " | " + sudo + "sh"
	}
	var errs sshexec.Output
	exit, err := s.conn.Exec(ctx, line, stdin, out, &errs)
	return Result{Stdout: out.Bytes(), Stderr: errs.Bytes(), Exit: exit}, err
}

// LocalPath is a command that completes the PATH. That of sudo on Rocky and AlmaLinux 9 lacks the folder of k3s.
const LocalPath = "PATH=$PATH:/usr/local/sbin:/usr/local/bin; "

// withoutSudo drops a leading sudo that has no options. The command runs as root anyway, and sudo would undo LocalPath.
func withoutSudo(argv []string) []string {
	if len(argv) < 2 || argv[0] != "sudo" {
		return argv
	}
	if isForSudo := strings.HasPrefix(argv[1], "-") || strings.Contains(argv[1], "="); isForSudo {
		return argv
	}
	return argv[1:]
}

// RunCommand runs argv as root, and streams its output. Through the guest agent, the output
// arrives in full after the command has exited.
func (s *Shell) RunCommand(ctx context.Context, argv []string, stdin io.Reader, stdout, stderr io.Writer) (exit int, err error) {
	if len(argv) == 0 || argv[0] == "" {
		return 0, errdefs.Errorf(errdefs.ErrInvalid, "no command")
	}
	argv = withoutSudo(argv)
	if s.conn == nil { // the guest agent has systemd's PATH, which is complete
		return s.commandByAgent(ctx, argv, stdin, stdout, stderr)
	}
	// Run through sh, because sudo would take a leading A=b or -x as its own argument.
	line := s.conn.sudoPrefix() + `sh -c '` + LocalPath + `exec "$@"' sh ` + sh.Line(argv)
	return s.conn.Exec(ctx, line, stdin, stdout, stderr)
}

// Check returns an error if the script failed. It quotes the line that ended the program, or else the last lines.
func (r Result) Check(what string) error {
	if r.Exit == 0 {
		return nil
	}
	output := &homelabv1.Evidence{Title: "output of " + what, Text: redact.Tail(string(r.Stderr))}
	if strings.TrimSpace(output.GetText()) == "" {
		output.Text = redact.Tail(string(r.Stdout))
		output.Private = true // the script may have printed a file
	}

	quote := cmp.Or(k3s.EndingLine(output.GetText()), Tail([]byte(output.GetText()), 3))
	err := step.WithOutput(fmt.Errorf("%s: exit %d: %s", what, r.Exit, quote), output)
	if r.Exit == timeoutExit {
		return errdefs.Unknownf("%w", err)
	}
	return err
}

// timeoutExit is the exit code of the program timeout.
const timeoutExit = 124

// maxErrorLineBytes is the maximum length of one line in an error, in bytes.
const maxErrorLineBytes = 1000

// Tail returns the last n non-empty lines of text, joined into one line.
func Tail(text []byte, n int) string {
	var lines []string
	for l := range strings.Lines(string(text)) {
		l = strings.TrimSpace(l)
		if l != "" {
			lines = append(lines, l[:min(len(l), maxErrorLineBytes)])
		}
	}
	return strings.Join(lines[max(0, len(lines)-n):], " | ")
}

func firstLine(b []byte) string {
	return human.FirstLine(strings.TrimSpace(string(b)))
}
