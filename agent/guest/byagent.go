package guest

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// agentTimeout is the timeout of a guest agent command whose context has no deadline.
const agentTimeout = time.Minute

// maxAgentInput is the maximum input through the guest agent, in bytes. It is the limit of qm guest
// exec --pass-stdin.
const maxAgentInput = 1 << 20

// ExecBlocked is the message for a guest agent that answers but refuses to run commands, which is
// the default on RHEL and its derivatives.
const ExecBlocked = "the QEMU guest agent cannot run commands (guest-exec is blocked); allow guest-exec and guest-exec-status " +
	"in /etc/sysconfig/qemu-ga in the guest, then run there: systemctl restart qemu-guest-agent"

// execBlockedPattern matches that refusal from old and new guest agents.
var execBlockedPattern = regexp.MustCompile(`ommand guest-exec(-status)? has (been disabled|not been found)`)

// runByAgent runs argv through the guest agent. The guest agent limits the output, so use it only
// for scripts that print little.
func (s *Shell) runByAgent(ctx context.Context, argv []string, stdin io.Reader) (Result, error) {
	var input []byte
	if stdin != nil {
		var err error
		if input, err = io.ReadAll(io.LimitReader(stdin, maxAgentInput+1)); err != nil {
			return Result{}, err
		}
		if len(input) > maxAgentInput {
			return Result{}, errdefs.Errorf(errdefs.ErrUnsupported, "more than %d bytes cannot be sent through the guest agent; SSH is needed: %w", maxAgentInput, s.sshErr)
		}
	}

	timeout := agentTimeout
	if end, ok := ctx.Deadline(); ok {
		timeout = time.Until(end)
	}
	res, err := s.agent.Exec(ctx, &driverv1.ExecRequest{Identity: s.id, Unmarked: s.id.GetMark() == "", Argv: argv, Stdin: input, Deadline: durationpb.New(timeout)})
	if err != nil {
		if execBlockedPattern.MatchString(err.Error()) {
			return Result{}, errdefs.Errorf(errdefs.ErrUnsupported, "%s", ExecBlocked)
		}
		if errors.Is(err, errdefs.ErrUnavailable) {
			return Result{}, errdefs.Unknownf("%w", err)
		}
		return Result{}, err
	}
	if res.GetTruncated() {
		return Result{}, errdefs.Errorf(errdefs.ErrUnsupported, "the output is longer than the guest agent allows")
	}
	return Result{Stdout: res.GetStdout(), Stderr: res.GetStderr(), Exit: int(res.GetExit())}, nil
}

// agentChunk is how many bytes of a file are fetched through the guest agent per call. It is well
// below the guest agent's limit, even after base64 adds a third.
const agentChunk = 512 << 10

// Timeouts of a command through the guest agent.
const (
	// longCommandTimeout applies if the context has no deadline.
	longCommandTimeout = time.Hour
	// cleanupTimeout is the timeout for removing the output files in the guest.
	cleanupTimeout = 15 * time.Second
)

// commandByAgent runs argv with its output redirected to root-only files in the guest, and then
// fetches those files in chunks. The guest agent truncates long output, and by then the command has
// taken effect and cannot be repeated.
func (s *Shell) commandByAgent(ctx context.Context, argv []string, stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	res, err := s.runByAgent(ctx, []string{"/bin/sh", "-c", "umask 077 && mktemp -d /run/hl.XXXXXXXX"}, nil)
	if err != nil {
		return 0, err
	}
	dir := strings.TrimSpace(string(res.Stdout))
	if err := res.Check("make a folder for the output"); err != nil {
		return 0, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}
	if !strings.HasPrefix(dir, "/run/hl.") || strings.ContainsAny(dir, " \n") {
		return 0, errdefs.Errorf(errdefs.ErrUnavailable, "the guest did not create a folder for the output: %s", firstLine(res.Stdout))
	}
	defer func() {
		// Clean up even if the caller has canceled, because the output may be secret.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_, _ = s.runByAgent(ctx, []string{"/bin/rm", "-rf", dir}, nil)
	}()

	long := ctx
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		long, cancel = context.WithTimeout(ctx, longCommandTimeout)
		defer cancel()
	}
	// $0 is the folder, so that argv stays as it is.
	wrapped := append([]string{"/bin/sh", "-c", `exec "$@" >"$0/out" 2>"$0/err"`, dir}, argv...)
	if res, err = s.runByAgent(long, wrapped, stdin); err != nil {
		return 0, err
	}

	exit := res.Exit
	if err := s.fetchFile(ctx, dir+"/out", stdout); err != nil {
		return 0, err
	}
	// This is the shell's own output, such as "command not found".
	_, _ = stderr.Write(res.Stderr)
	return exit, s.fetchFile(ctx, dir+"/err", stderr)
}

// fetchFile copies a file out of the guest.
func (s *Shell) fetchFile(ctx context.Context, file string, to io.Writer) error {
	for offset := 0; ; {
		script := fmt.Sprintf("tail -c +%d %s | head -c %d | base64", offset+1, sh.Quote(file), agentChunk)
		res, err := s.runByAgent(ctx, []string{"/bin/sh", "-c", script}, nil)
		if err != nil {
			return err
		}
		if err := res.Check("fetch the output"); err != nil {
			return errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
		}

		encoded := bytes.Join(bytes.Fields(res.Stdout), nil)
		piece, err := base64.StdEncoding.DecodeString(string(encoded))
		if err != nil {
			return errdefs.Errorf(errdefs.ErrUnavailable, "fetch the output: %w", err)
		}
		if _, err := to.Write(piece); err != nil {
			return err
		}
		if len(piece) < agentChunk {
			return nil
		}
		offset += len(piece)
	}
}
