package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/remote"
)

// SSHFlags are the flags of commands that log in to hosts as root.
type SSHFlags struct{ HostKey, Identity, Config string }

// Add adds all flags, for a command that logs in to one host.
func (f *SSHFlags) Add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.HostKey, "host-key", "", "accept an unknown host key with this fingerprint (SHA256:...)")
	f.AddLogin(cmd)
}

// AddLogin adds the flags that apply to several hosts.
func (f *SSHFlags) AddLogin(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.Identity, "identity", "", "private key file for SSH (default the SSH agent's keys and those of ~/.ssh)")
	cmd.Flags().StringVar(&f.Config, "ssh-config", "", "SSH configuration file, or none (default ~/.ssh/config)")
	_ = cmd.MarkFlagFilename("identity")
	_ = cmd.MarkFlagFilename("ssh-config")
}

// SSHOptions returns the options for the flags. SSH may ask questions only on a terminal.
func (env *Env) SSHOptions(f SSHFlags) remote.Options {
	o := remote.Options{HostKey: f.HostKey, Identity: f.Identity, Config: f.Config}
	if !env.InIsTerm {
		return o
	}
	o.Confirm = func(ctx context.Context, question string) (bool, error) { return env.Confirm(ctx, question+" [y/N] ") }
	o.Secret = env.SecretPrompt()
	return o
}
