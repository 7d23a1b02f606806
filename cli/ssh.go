package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/internal/sys/sh"
)

func sshCommand(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ssh GUEST [ARG...]", Short: "Log in to a guest with your own SSH key", Args: cobra.MinimumNArgs(1),
		Long: `ssh runs your own ssh client with the guest's address, login user and host key, so there
is no host key prompt and no risk of reaching another machine. Everything after GUEST is
passed to ssh. Your key must be in sshKeys of the Spec. If there is a file
hlctl.ssh_config beside hlctl.yaml, ssh reads it instead of ~/.ssh/config.

hlctl exec needs no key, because it connects through the guest's host.`,
		Example: "  hlctl ssh k3s-1\n  hlctl ssh k3s-1 uptime\n  hlctl ssh k3s-1 -L 8080:localhost:80",
		RunE: func(cmd *cobra.Command, args []string) error {
			return runSSH(cmd.Context(), env, args[0], args[1:])
		},
	}
	cmd.Flags().SetInterspersed(false)
	return cmd
}

// sshFailed is the exit code of ssh for its own failures.
const sshFailed = 255

// runSSH runs this machine's ssh with the guest's address, user and host keys.
func runSSH(ctx context.Context, env *command.Env, guest string, args []string) error {
	g, err := findGuest(ctx, env, guest)
	if err != nil {
		return err
	}
	switch {
	case len(g.GetAddresses()) == 0:
		return fmt.Errorf("%s has no known address%s; see: hlctl guests show %s", guest, parenthesize(g.GetReason()), guest)
	case len(g.GetHostKeys()) == 0:
		return fmt.Errorf("the SSH host key of %s is unknown; without SSH: hlctl exec %s -- CMD", guest, guest)
	}

	known, err := os.CreateTemp("", "hlctl-known-hosts-*")
	if err != nil {
		return err
	}
	defer os.Remove(known.Name())
	for _, key := range g.GetHostKeys() {
		fmt.Fprintln(known, guest, key)
	}
	if err := known.Close(); err != nil {
		return err
	}

	argv := []string{"-o", "HostKeyAlias=" + guest, "-o", "UserKnownHostsFile=" + known.Name(), "-o", "StrictHostKeyChecking=yes"}
	fleet, err := env.LoadContext()
	if err != nil {
		return err
	}
	config := fleet.SiblingPath("hlctl.ssh_config")
	if _, err := os.Stat(config); err == nil {
		argv = append(argv, "-F", config)
	}
	if g.GetUser() != "" {
		argv = append(argv, "-l", g.GetUser())
	}
	argv = append(argv, g.GetAddresses()[0])

	cmd := exec.CommandContext(ctx, "ssh", append(argv, args...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = env.In, env.Out, env.ErrOut
	err = cmd.Run()

	var ended *exec.ExitError
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("ssh is not installed on this machine; without it: hlctl exec %s -- CMD", guest)
	case errors.As(err, &ended) && ended.Exited():
		if ended.ExitCode() == sshFailed {
			fmt.Fprintf(env.ErrOut, "If ssh did not find your key, name it: hlctl ssh %s -i KEYFILE\n"+
				"If the guest refused your key, add the public key to sshKeys in the Spec, then run: hlctl apply\n"+
				"Without a key: hlctl exec %[1]s -- CMD\n", guest)
		}
		return &exit.Error{Code: ended.ExitCode()}
	}
	return err
}

// terminalArgs returns the arguments with which ssh runs a command as root on a terminal.
func terminalArgs(argv []string) []string {
	words := []string{"sudo"}
	for _, arg := range argv {
		words = append(words, sh.Quote(arg))
	}
	return []string{"-t", "--", strings.Join(words, " ")}
}
