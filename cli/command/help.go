package command

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/homeiac/homelab/internal/xslices"
)

// Group is a line in the help of hlctl itself: a purpose, and its commands in the order of their use.
type Group struct {
	Title string
	// Paths are commands without the program's name, such as "hosts add".
	Paths []string
}

// useOwnHelp makes all commands print their help in one layout, also those that cobra adds.
func (env *Env) useOwnHelp(root *cobra.Command) {
	var all bool
	page := func(cmd *cobra.Command) string { return helpPage(cmd, env.Groups, layoutFor(env.helpWidth()), all) }
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { fmt.Fprint(cmd.OutOrStdout(), page(cmd)) })
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		_, err := fmt.Fprint(cmd.OutOrStderr(), page(cmd))
		return err
	})

	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "help":
			cmd.Use = "help [COMMAND]"
			cmd.Short = "Explain a command"
			cmd.Long = ""
			cmd.Example = "  hlctl help hosts add\n  hlctl help --all"
			cmd.Flags().BoolVar(&all, "all", false, "also explain each command of a group, and the flags of all commands")
		case "completion":
			improveCompletionHelp(cmd)
		}
	}
}

// improveCompletionHelp gives cobra's completion commands examples, and removes the sentence that they say twice.
func improveCompletionHelp(cmd *cobra.Command) {
	examples := map[string]string{
		"bash": "  source <(hlctl completion bash)", "zsh": "  source <(hlctl completion zsh)",
		"fish": "  hlctl completion fish | source", "powershell": "  hlctl completion powershell | Out-String | Invoke-Expression",
	}
	cmd.Short = "Print the script that completes commands in your shell"
	cmd.Example = examples["bash"]
	cmd.Long = "To load it in each new shell, see for example: hlctl help completion bash"
	for _, shell := range cmd.Commands() {
		_, details, _ := strings.Cut(shell.Long, "\n\n")
		shell.Long = strings.NewReplacer("\t", "  ", "#### ", "").Replace(details)
		shell.Example = examples[shell.Name()]
	}
}

// helpWidth returns COLUMNS, or else the terminal's width.
func (env *Env) helpWidth() int {
	if n, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && n > 0 {
		return n
	}
	return env.Columns
}

// helpPage returns the help of a command. Without all, the root help fits one screen, and the global flags are only named.
func helpPage(cmd *cobra.Command, groups []Group, l layout, all bool) string {
	parts := []string{l.wrapProse(cmd.Short + "."), "Usage: " + usageOf(cmd)}
	add := func(heading, text string) {
		if text != "" {
			parts = append(parts, heading+":\n"+text)
		}
	}

	add("Examples", l.formatExamples(cmd.Example))
	switch {
	case cmd.HasParent() || len(groups) == 0:
		add("Commands", commandList(cmd, cmd.Commands(), l))
	case all:
		for _, g := range groups {
			add("Commands to "+g.Title, commandList(cmd, g.commands(cmd), l))
		}
	default:
		add("Commands", groupOverview(groups, l))
		more := l.wrapProse("Help for one command: hlctl help COMMAND") + "\n" + l.wrapProse("All commands, flags and exit codes: hlctl help --all")
		return strings.Join(append(parts, more), "\n\n") + "\n"
	}

	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	global := cmd.Root().PersistentFlags()
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if all || f.Name != "help" {
			own.AddFlag(f)
		}
	})
	add("Flags", l.formatFlags(own))
	if all {
		add("Flags of all commands", l.formatFlags(global))
	} else {
		var names []string
		global.VisitAll(func(f *pflag.Flag) { names = append(names, "--"+f.Name) })
		parts = append(parts, l.wrapProse("Flags of all commands: "+strings.Join(names, ", ")))
	}

	if details := l.wrapProse(cmd.Long); details != "" {
		parts = append(parts, details)
	}
	return strings.Join(parts, "\n\n") + "\n"
}

// usageOf returns how a command is typed.
func usageOf(cmd *cobra.Command) string {
	usage := strings.TrimSuffix(cmd.UseLine(), " [flags]")
	if cmd.HasAvailableSubCommands() {
		usage += " [COMMAND]"
	}
	return usage
}

func (g Group) commands(root *cobra.Command) (cmds []*cobra.Command) {
	for _, path := range g.Paths {
		if cmd, _, err := root.Find(strings.Fields(path)); err == nil {
			cmds = append(cmds, cmd)
		}
	}
	return cmds
}

// commandList returns a row for each of some commands below parent.
func commandList(parent *cobra.Command, cmds []*cobra.Command, l layout) string {
	var rows []row
	for _, cmd := range xslices.Without(cmds, func(c *cobra.Command) bool { return c.Hidden }) {
		rows = append(rows, row{strings.TrimPrefix(cmd.CommandPath(), parent.CommandPath()+" "), cmd.Short})
	}
	return l.formatTable(rows)
}

// groupOverview returns a row for each group, with only the names of its commands.
func groupOverview(groups []Group, l layout) string {
	const keepTogether = "\x00" // for the space in "hosts add"
	var rows []row
	for _, g := range groups {
		var names []string
		for _, path := range g.Paths {
			names = append(names, strings.ReplaceAll(path, " ", keepTogether))
		}
		rows = append(rows, row{"to " + g.Title + ":", strings.Join(names, ", ")})
	}
	return strings.ReplaceAll(l.formatTable(rows), keepTogether, " ")
}
