// Package cli implements hlctl. It reads the Spec and the command line, calls a controller, and shows the answer.
// The controller makes all decisions about guests.
package cli

import (
	"context"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/dashboard"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/notify"
	"github.com/homeiac/homelab/cli/recovery"
	"github.com/homeiac/homelab/cli/setup"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/cli/trust"
	"github.com/homeiac/homelab/internal/daemon/manual"
	"github.com/homeiac/homelab/internal/sys/version"
)

// Main executes one command line of hlctl, and returns the exit code. When ctx ends (Ctrl-C), Main stops its run.
// The steps that a controller has started continue.
func Main(ctx context.Context, args []string, in, out, errw *os.File) int {
	env := command.New(terminal.OpenTerminal(in, out, errw))
	return env.Run(ctx, rootCommand(env), args)
}

func rootCommand(env *command.Env) *cobra.Command {
	root := &cobra.Command{
		Use: "hlctl", Version: version.String(),
		Short: "Create and repair a k3s cluster on Proxmox hosts from one YAML file",
		Long: `hlctl creates the VMs that your Spec (homelab.yaml) describes on your Proxmox hosts, and
joins them to one k3s cluster. If nothing differs, it changes nothing.

Exit codes: 0 done or nothing to do, 1 failed, 2 (plan) there are steps, 3 partial:
something was skipped, refused or failed, and something else was done or is healthy.`,
		Example: `  hlctl init root@192.0.2.11   # install homelab, and write a Spec
  hlctl plan                   # show what would change, and why
  hlctl apply                  # make the changes
  hlctl status                 # show hosts and guests, problems first`,
	}

	env.Groups = groups
	env.Suggestions = commandSuggestions
	env.Prepare(root)
	root.Flags().Bool("version", false, "show the version of hlctl") // no shorthand -v, which people take for --verbose

	hostsCommand := hosts.Command(env)
	hostsCommand.AddCommand(drainCommand(env), undrainCommand(env), rebootCommand(env))
	root.AddCommand(
		validateCommand(env), planCommand(env), applyCommand(env), updateCommand(env), destroyCommand(env), statusCommand(env), hostsCommand,
		guestsCommand(env), k3sCommand(env), runsCommand(env), execCommand(env), sshCommand(env), kubeconfigCommand(env), doctorCommand(env), selftestCommand(env), versionCommand(env),
		backupCommand(env), specCommand(env), whyCommand(env), volumesCommand(env), orphansCommand(env), imagesCommand(env), importCommand(env), pauseCommand(env), resumeCommand(env), notify.Command(env), trust.AuditCommand(env),
		trust.Command(env), trust.TokenCommand(env), setup.Command(env, hosts.Install), setup.SchemaCommand(env),
		recovery.Command(env), dashboard.Command(env, readForController),
	)
	for _, path := range listCommands {
		list, _, _ := root.Find(strings.Fields(path))
		list.AddCommand(lsSubcommand(list, path))
	}

	addCompletion(env, root)
	manual.Add(root, "1")
	return root
}

// listCommands are the commands that list something, and so get a subcommand ls.
var listCommands = []string{"hosts", "guests", "images", "runs", "orphans", "audit", "trust", "k3s members", "dashboard sessions"}

// groups are the commands by purpose. Each command directly below hlctl is in one of them.
var groups = []command.Group{
	{Title: "start", Paths: []string{"init", "hosts add", "validate", "import", "selftest", "schema", "completion"}},
	{Title: "change", Paths: []string{"plan", "apply", "update", "hosts", "guests", "k3s", "images", "pause", "resume", "destroy"}},
	{Title: "look", Paths: []string{"status", "doctor", "volumes", "volumes test", "why", "runs", "dashboard", "spec", "notify", "version", "help"}},
	{Title: "recover", Paths: []string{"volumes restore", "backup", "recover", "guests undo", "k3s restore", "orphans"}},
	{Title: "access", Paths: []string{"kubeconfig", "ssh", "exec", "trust", "token", "audit"}},
}

// lsSubcommand returns a subcommand ls that does the same as list.
func lsSubcommand(list *cobra.Command, path string) *cobra.Command {
	ls := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "The same as hlctl " + path, Args: list.Args, RunE: list.RunE,
		Long: "ls is another name for hlctl " + path + ".", Example: "  hlctl " + path + " ls",
	}
	ls.Flags().AddFlagSet(list.Flags())
	return ls
}
