package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/homeiac/homelab/internal/text/flaghelp"
)

// docs/reference/commands.md is generated from the help of the commands.
func TestCommandReferenceIsCurrent(t *testing.T) {
	const file = "../docs/reference/commands.md"
	// The help names the default configuration, which is below the home folder.
	t.Setenv("HOME", "~")
	t.Setenv("XDG_CONFIG_HOME", "")
	root := wholeTree(t)
	help, _, _ := root.Find([]string{"help"})
	root.RemoveCommand(help)
	want := commandReference(root)
	if *update {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, string(have)); diff != "" {
		t.Errorf("docs/reference/commands.md is not current; write it with: go test ./cli -run CommandReference -update\n%s", diff)
	}
}

const askingText = "\n## Confirmation and dry run\n\n" +
	"A command that has `--yes` shows its plan, and asks unless you give that flag.\n" +
	"Those marked *asks first* use the Spec that was applied last, and take\n" +
	"`--destroy`, `--dry-run`, `--verbose` and `--yes`. They also exit with 1 if nothing could be done.\n\n" +
	"`--dry-run` changes nothing, also beside `--yes`. It has the JSON and the exit codes of\n" +
	"[plan](#hlctl-plan), except that `images prune` exits with 0. The steps of later parts are under `next`. Those of `hosts remove`,\n" +
	"`k3s snapshot rm`, `recover` and `selftest` have only `id`, `action`, `host`, `reason` and `destroys`.\n"

// sharedNames are the flags that the page explains once. A command in which one means something else explains it again.
var sharedNames = []string{
	"api-fingerprint", "checksum", "credentials", "despite", "destroy", "dry-run", "file", "fleet-key", "from-api", "host-key", "identity",
	"ignore-budgets", "new-spec", "no-restart", "passphrase-file", "prune", "root-cert", "root-key", "ssh-config", "token-file", "verbose", "yes",
}

// commandReference returns the reference page of all commands.
func commandReference(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("# Commands\n\n`hlctl help COMMAND` also explains what a command does, step by step.\n\n")
	var links []string
	for _, c := range root.Commands() {
		links = append(links, link(c, c.Name()))
	}
	b.WriteString(strings.Join(links, ",\n"))
	b.WriteString("\n\nCommands that show a list have the other name `ls`: `hlctl guests ls` is `hlctl guests`.\n\n")
	b.WriteString(lastParagraph(root.Long))
	fmt.Fprintf(&b, "\n\n## Common flags\n\nEvery command has these flags:\n\n```\n%s```\n", flaghelp.Usages(root.PersistentFlags(), 0))
	shared := sharedFlags(root)
	fmt.Fprintf(&b, "\nSeveral commands have these, and name them below:\n\n```\n%s```\n", flaghelp.Usages(shared, 100))
	b.WriteString(askingText)

	var o applyOptions
	asking := &cobra.Command{}
	addApplyFlags(asking, &o)
	for _, c := range root.Commands() {
		writeCommandSection(&b, c, "##", asking.Flags(), shared)
	}
	return b.String()
}

// sharedFlags returns each flag of sharedNames with its most frequent help text.
func sharedFlags(root *cobra.Command) *pflag.FlagSet {
	shared := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, name := range sharedNames {
		flags := flagsNamed(root, name)
		uses := map[string]int{}
		for _, f := range flags {
			uses[f.Usage]++
		}
		shared.AddFlag(slices.MaxFunc(flags, func(a, b *pflag.Flag) int { return uses[a.Usage] - uses[b.Usage] }))
	}
	return shared
}

// flagsNamed returns the flags with that name of c and its subcommands.
func flagsNamed(c *cobra.Command, name string) (flags []*pflag.Flag) {
	if f := c.LocalNonPersistentFlags().Lookup(name); f != nil {
		flags = append(flags, f)
	}
	for _, sub := range c.Commands() {
		flags = append(flags, flagsNamed(sub, name)...)
	}
	return flags
}

func lastParagraph(text string) string { return text[strings.LastIndex(text, "\n\n")+2:] }

// documentedSubcommands returns the commands below c that have a section of their own.
func documentedSubcommands(c *cobra.Command) (subs []*cobra.Command) {
	for _, sub := range c.Commands() {
		if sub.Name() != "ls" || sub.Long != "ls is another name for "+c.CommandPath()+"." {
			subs = append(subs, sub)
		}
	}
	if c.Name() == "completion" {
		return nil // one for each shell, which its usage names
	}
	return subs
}

func link(c *cobra.Command, text string) string {
	return fmt.Sprintf("[%s](#%s)", text, strings.ReplaceAll(c.CommandPath(), " ", "-"))
}

// writeCommandSection writes the section of one command, and of those below it. The top of the page explains the
// shared flags, and those of commands that ask first.
func writeCommandSection(b *strings.Builder, c *cobra.Command, heading string, asking, shared *pflag.FlagSet) {
	fmt.Fprintf(b, "\n%s %s\n\n", heading, c.CommandPath())
	if same, _, err := c.Root().Find([]string{c.Name()}); err == nil && same != c && same.Long == c.Long {
		fmt.Fprintf(b, "The same as %s.\n", link(same, same.CommandPath()))
		return
	}

	long, asks := strings.CutSuffix(c.Long, operationExits)
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	var named []string
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		common := shared.Lookup(f.Name)
		switch {
		case f.Name == "help", asks && asking.Lookup(f.Name) != nil:
		case common != nil && common.Usage == f.Usage && common.DefValue == f.DefValue:
			named = append(named, "`--"+f.Name+"`")
		default:
			flags.AddFlag(f)
		}
	})

	usage := strings.TrimSuffix(c.UseLine(), " [flags]")
	if c.Name() == "completion" {
		usage += " bash|zsh|fish|powershell"
	}
	if usage == c.CommandPath() {
		usage = "" // the heading says it
	}
	usage = strings.Trim(usage+"\n\n"+flaghelp.Usages(flags, 100), "\n")

	fmt.Fprintf(b, "%s.\n", c.Short)
	if asks {
		b.WriteString("[*Asks first*](#confirmation-and-dry-run).\n")
	}
	if usage != "" {
		fmt.Fprintf(b, "\n```\n%s\n```\n", usage)
	}
	if len(named) > 0 {
		fmt.Fprintf(b, "\n[Common flags](#common-flags): %s.\n", strings.Join(named, ", "))
	}
	if c.Example != "" {
		fmt.Fprintf(b, "\n```sh\n%s\n```\n", unindent(c.Example))
	}
	if _, codes, ok := strings.Cut(long, "\nExit code"); ok {
		codes, _, _ = strings.Cut(codes, "\n\n")
		fmt.Fprintf(b, "\nExit code%s\n", codes)
	}

	for _, sub := range documentedSubcommands(c) {
		writeCommandSection(b, sub, heading+"#", asking, shared)
	}
}

func unindent(text string) string {
	return strings.ReplaceAll(strings.TrimPrefix(text, "  "), "\n  ", "\n")
}
