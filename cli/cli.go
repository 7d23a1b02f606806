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
	"github.com/homeiac/homelab/internal/manual"
	"github.com/homeiac/homelab/internal/version"
)

// Main executes one command line of hlctl, and returns the exit code. When ctx ends (Ctrl-C), Main stops waiting,
// but the steps that a controller has started continue.
func Main(ctx context.Context, args []string, in, out, errw *os.File) int {
	env := command.New(terminal.OpenTerminal(in, out, errw))
	return env.Run(ctx, rootCommand(env), args)
}

func rootCommand(env *command.Env) *cobra.Command {
	root := &cobra.Command{
		Use: "hlctl", Version: version.String(),
		Short: "Create and repair a k3s cluster on Proxmox hosts, as one file describes it",
		Long: `hlctl creates the VMs that your Spec (homelab.yaml) describes on your Proxmox hosts, and
joins them to one k3s cluster. If nothing differs, it changes nothing.

Exit codes: 0 done or nothing to do, 1 failed, 2 (plan) there are steps, 3 partial:
something was skipped, refused or failed, and something else was done or is healthy.`,
		Example: `  hlctl validate -f homelab.yaml    check the file, without a controller
  hlctl plan -f homelab.yaml        show what would change, and why
  hlctl apply -f homelab.yaml       change it
  hlctl status                      show hosts and guests, problems first
  hlctl why k3s-2                   show what happened to this guest`,
	}
	env.Prepare(root)
	root.Flags().Bool("version", false, "show the version of hlctl") // no shorthand -v, which people take for --verbose
	hostsCommand := hosts.Command(env)
	hostsCommand.AddCommand(drainCommand(env), undrainCommand(env), rebootCommand(env))
	root.AddCommand(
		validateCommand(env), planCommand(env), applyCommand(env), updateCommand(env), destroyCommand(env), statusCommand(env), hostsCommand,
		guestsCommand(env), k3sCommand(env), runsCommand(env), execCommand(env), sshCommand(env), kubeconfigCommand(env), doctorCommand(env), selftestCommand(env), versionCommand(env),
		backupCommand(env), specCommand(env), whyCommand(env), orphansCommand(env), imagesCommand(env), importCommand(env), pauseCommand(env), resumeCommand(env), notify.Command(env), trust.AuditCommand(env),
		trust.Command(env), trust.TokenCommand(env), setup.Command(env), setup.SchemaCommand(env), recovery.Command(env), dashboard.Command(env, readForController),
	)
	for _, c := range root.Commands() {
		c.SuggestFor = otherNames[c.Name()]
	}
	for _, path := range lists {
		list, _, _ := root.Find(strings.Fields(path))
		list.AddCommand(alsoAsLs(list, path))
	}
	manual.Add(root, "1")
	return root
}

// lists are the commands that list something, and so get a subcommand ls.
var lists = []string{"hosts", "guests", "images", "runs", "orphans", "audit", "trust", "k3s members", "dashboard sessions"}

// otherNames are the words that users of other tools try, by the command to suggest.
var otherNames = map[string][]string{
	"apply":   {"up", "create", "deploy", "install", "run", "sync", "repair", "fix", "heal"},
	"destroy": {"down", "uninstall", "teardown"},
	"guests":  {"get", "vms", "vm", "list", "ls", "machines"},
	"k3s":     {"nodes", "cluster", "kubernetes", "etcd"},
	"status":  {"ps", "top", "show", "health", "info"},
	"ssh":     {"login", "shell", "console", "connect"},
	"why":     {"describe", "events", "history"},
	"update":  {"patch", "upgrade"},
	"plan":    {"diff", "preview", "dry-run"},
}

// alsoAsLs returns a subcommand ls that does the same as list.
func alsoAsLs(list *cobra.Command, path string) *cobra.Command {
	ls := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "The same as hlctl " + path, Args: list.Args, RunE: list.RunE,
		Long: "ls is another name for hlctl " + path + ".", Example: "  hlctl " + path + " ls",
	}
	ls.Flags().AddFlagSet(list.Flags())
	return ls
}
