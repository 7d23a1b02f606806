package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// TestTheCommandReferenceIsCurrent: docs/reference/commands.md is written from the help of the commands.
func TestTheCommandReferenceIsCurrent(t *testing.T) {
	const file = "../docs/reference/commands.md"
	// The help names the default configuration, which is below the home folder.
	t.Setenv("HOME", "~")
	t.Setenv("XDG_CONFIG_HOME", "")
	root := wholeTree(t)
	help, _, _ := root.Find([]string{"help"})
	root.RemoveCommand(help)
	want := reference(root)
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

const dryRunText = "\nEvery command with `--yes` has `--dry-run`, which changes nothing, also beside `--yes`. It has the JSON and the exit codes of\n" +
	"[plan](#hlctl-plan), except that `images prune` exits with 0. The steps of later parts are under `next`. Those of `hosts remove`,\n" +
	"`k3s snapshot rm`, `recover` and `selftest` have only `id`, `action`, `host`, `reason` and `destroys`.\n"

// reference is the page of all commands.
func reference(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("# Commands\n\nThe flags, examples and exit codes of all commands. `hlctl help COMMAND` also explains what a command does, step by step.\nFor how to do something, see [the guide](../guide/README.md).\n\n")
	b.WriteString("| command | what it does | below it |\n|---|---|---|\n")
	for _, c := range root.Commands() {
		var subs []string
		for _, sub := range explained(c) {
			subs = append(subs, link(sub, sub.Name()))
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", link(c, c.Name()), c.Short, strings.Join(subs, ", "))
	}
	b.WriteString("\nCommands that show a list have the other name `ls`: `hlctl guests ls` is `hlctl guests`.\n\n")
	fmt.Fprintf(&b, "Every command has these flags:\n\n```\n%s```\n\n%s\n", root.PersistentFlags().FlagUsages(), lastParagraph(root.Long))

	b.WriteString("\n## Commands that ask first\n\nThis is true for each command that is marked *asks first*.")
	b.WriteString(operationExits)
	var o applyOptions
	common := &cobra.Command{}
	applyFlags(common, &o)
	fmt.Fprintf(&b, "\n\n```\n%s```\n", common.Flags().FlagUsages())
	b.WriteString(dryRunText)
	for _, c := range root.Commands() {
		explain(&b, c, "##", common.Flags())
	}
	return b.String()
}

func lastParagraph(text string) string { return text[strings.LastIndex(text, "\n\n")+2:] }

// explained are the commands below c that have a section of their own.
func explained(c *cobra.Command) (subs []*cobra.Command) {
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

// explain writes the section of one command, and of those below it. The flags of commands that ask
// first are explained once, at the top of the page.
func explain(b *strings.Builder, c *cobra.Command, heading string, common *pflag.FlagSet) {
	fmt.Fprintf(b, "\n%s %s\n\n", heading, c.CommandPath())
	if same, _, err := c.Root().Find([]string{c.Name()}); err == nil && same != c && same.Long == c.Long {
		fmt.Fprintf(b, "The same as %s.\n", link(same, same.CommandPath()))
		return
	}
	long, asks := strings.CutSuffix(c.Long, operationExits)
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" && !(asks && common.Lookup(f.Name) != nil) {
			flags.AddFlag(f)
		}
	})
	usage := strings.TrimSuffix(c.UseLine(), " [flags]")
	if c.Name() == "completion" {
		usage += " bash|zsh|fish|powershell"
	}
	if flags.HasFlags() {
		usage += "\n\n" + strings.TrimRight(flags.FlagUsagesWrapped(100), "\n")
	}
	fmt.Fprintf(b, "%s.\n\n```\n%s\n```\n", c.Short, usage)
	if c.Example != "" {
		fmt.Fprintf(b, "\n```sh\n%s\n```\n", unindent(c.Example))
	}
	if _, codes, ok := strings.Cut(long, "\nExit code"); ok {
		codes, _, _ = strings.Cut(codes, "\n\n")
		fmt.Fprintf(b, "\nExit code%s\n", codes)
	}
	if asks {
		b.WriteString("\nThis command [*asks first*](#commands-that-ask-first).\n")
	}
	for _, sub := range explained(c) {
		explain(b, sub, heading+"#", common)
	}
}

func unindent(text string) string {
	return strings.ReplaceAll(strings.TrimPrefix(text, "  "), "\n  ", "\n")
}
