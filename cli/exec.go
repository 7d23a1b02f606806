package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/human"
)

// maxStdin bounds what exec -i sends, in bytes.
const maxStdin = 16 << 20

// execDoc is the result of a command in JSON.
type execDoc struct {
	Exit   int32  `json:"exit"`
	Stdout string `json:"stdout"`
	Stderr string `json:"stderr"`
}

func execCommand(env *command.Env) *cobra.Command {
	var stdin, tty, all bool
	cmd := &cobra.Command{
		Use: "exec GUEST|POOL|--all -- CMD [ARG...]", Short: "Run a command in one or more guests",
		Long: `exec runs a command in a guest as root: over SSH from the guest's host, or through the
QEMU guest agent if SSH does not respond. The arguments are passed exactly as you typed
them, without another shell. If a different machine responds at the guest's address,
nothing is run.

hlctl exits with the command's exit code, or with 255 if it could not run the command.
Flags of hlctl come before GUEST. Everything after GUEST belongs to the command.

With -o json or yaml, exec prints stdout, stderr and the exit code at the end.

With a pool or --all, the command runs in one guest at a time, without input. Each line
of output begins with the guest's name, and hlctl returns the highest exit code.`,
		Example: `  hlctl exec k3s-1 -- k3s kubectl get nodes
  hlctl exec k3s-1 -- sh -c 'df -h / | tail -1'
  hlctl exec -i k3s-1 -- sh -s < script.sh
  hlctl exec -t k3s-1 -- htop
  hlctl exec --all -- uptime`,
		Args: func(cmd *cobra.Command, args []string) error {
			if all {
				return checkExecAll(cmd, args, stdin || tty)
			}
			_, err := guestArgv(args)
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if all {
				return runInPool(cmd.Context(), env, "", args, errors.New("the Spec has no guests"))
			}

			argv, err := guestArgv(args)
			if err != nil {
				return err
			}
			if tty {
				return runSSH(cmd.Context(), env, args[0], terminalArgs(argv))
			}

			req := &controllerv1.ExecRequest{Guest: args[0], Argv: argv}
			if stdin {
				if req.Stdin, err = readStdin(cmd.Context(), env.Terminal); err != nil {
					return err
				}
			}

			err = runInGuest(cmd.Context(), env, req)
			if errors.Is(err, errdefs.ErrNotFound) && args[0] != "" {
				if stdin {
					return fmt.Errorf("%w\n  -i needs the name of one guest, and not of a pool", err)
				}
				return runInPool(cmd.Context(), env, args[0], argv, err)
			}
			return err
		},
	}

	// The arguments after GUEST belong to the command.
	cmd.Flags().SetInterspersed(false)
	cmd.Flags().BoolVar(&all, "all", false, "run the command in all guests of the Spec")
	cmd.Flags().BoolVarP(&stdin, "stdin", "i", false, "send standard input to the command")
	cmd.Flags().BoolVarP(&tty, "tty", "t", false, "give the command a terminal; uses your own SSH key, as hlctl ssh does")
	return cmd
}

// guestArgv returns the command from GUEST -- CMD [ARG...]. Only the first -- belongs to hlctl. Without it, CMD
// must not begin with a hyphen, because that is probably a misplaced flag of hlctl.
func guestArgv(args []string) ([]string, error) {
	switch {
	case len(args) == 0:
		return nil, errors.New("name a guest and a command: hlctl exec GUEST -- CMD")
	case len(args) > 1 && args[1] == "--":
		args = args[1:]
	case len(args) > 1 && strings.HasPrefix(args[1], "-"):
		return nil, fmt.Errorf("%s must come before the guest: hlctl exec %s %s -- CMD", args[1], args[1], args[0])
	}
	if len(args) < 2 {
		return nil, errors.New("name a command: hlctl exec GUEST -- CMD")
	}
	return args[1:], nil
}

func readStdin(ctx context.Context, term *terminal.Terminal) ([]byte, error) {
	data, err := terminal.RunInterruptibly(ctx, func() ([]byte, error) { return io.ReadAll(io.LimitReader(term.In, maxStdin+1)) })
	if err == nil && len(data) > maxStdin {
		err = fmt.Errorf("the input is larger than %s; copy it to a file in the guest instead", human.Size(maxStdin))
	}
	return data, err
}

func runInGuest(ctx context.Context, env *command.Env, req *controllerv1.ExecRequest) error {
	c, err := env.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	stdout, stderr := env.Out, env.ErrOut
	var kept [2]bytes.Buffer
	if env.Format != "table" {
		stdout, stderr = &kept[0], &kept[1]
	}
	code, err := streamExec(ctx, c, req, stdout, stderr)
	if err != nil {
		return err
	}
	return cmp.Or(env.Print(execDoc{code, kept[0].String(), kept[1].String()}, func() {}), exitWith(code))
}

func exitWith(code int32) error {
	if code == 0 {
		return nil
	}
	return &exit.Error{Code: int(code)}
}

// streamExec runs a command in a guest, copies its output, and returns its exit code.
func streamExec(ctx context.Context, c *client.Controller, req *controllerv1.ExecRequest, stdout, stderr io.Writer) (int32, error) {
	stream, err := c.Exec(ctx, req)
	for err == nil {
		var resp *controllerv1.ExecResponse
		resp, err = stream.Recv()
		switch part := resp.GetPart().(type) {
		case *controllerv1.ExecResponse_Stdout:
			_, err = stdout.Write(part.Stdout)
		case *controllerv1.ExecResponse_Stderr:
			_, err = stderr.Write(part.Stderr)
		case *controllerv1.ExecResponse_Exit:
			return part.Exit, nil
		}
	}

	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("no exit code was received, so the command may still be running; to check: hlctl exec %s -- ps -ef", req.GetGuest())
	}
	return exit.Exec, err
}
