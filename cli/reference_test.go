package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/internal/text/flaghelp"
)

// docs/reference/commands.md is generated from the help of the commands.
func TestCommandReferenceIsCurrent(t *testing.T) {
	const file = "../docs/reference/commands.md"
	// The help names the default configuration, which is below the home folder.
	t.Setenv("HOME", "~")
	t.Setenv("XDG_CONFIG_HOME", "")
	want := commandReference(wholeTree(t))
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

const (
	referenceIntroduction = "# Commands\n\n" +
		"`hlctl help COMMAND` explains a command, with its flags, examples and exit codes. That help is part of this manual.\n" +
		"Commands that show a list have the other name `ls`: `hlctl guests ls` is `hlctl guests`.\n"
	exitCodesText = "`status` and the lists exit with 0 whatever state they show, " +
		"but `k3s status` and `k3s members` exit with 3 if the API does not respond.\n" +
		"`doctor` exits with 3 for a warning or worse. `exec` returns the exit code of its command, or 255 for its own failure.\n"
	askingText = "A command that has `--yes` shows its plan, and asks unless you give that flag. Destroying data also needs `--destroy NAME`.\n\n" +
		"`--dry-run` changes nothing, also beside `--yes`. It has the JSON and the exit codes of\n" +
		"`plan`, except that `images prune` exits with 0. The steps of later phases are under `next`. Those of `hosts remove`,\n" +
		"`k3s snapshot rm`, `recover` and `selftest` have only `id`, `action`, `host`, `reason` and `destroys`.\n"
)

// commandReference returns the reference page: what all commands share, and a line for each.
func commandReference(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString(referenceIntroduction)
	fmt.Fprintf(&b, "\n## Common flags\n\n```\n%s```\n", flaghelp.Usages(root.PersistentFlags(), 0))
	fmt.Fprintf(&b, "\n## Exit codes\n\n%s\n\n%s", strings.TrimPrefix(lastParagraph(root.Long), "Exit codes: "), exitCodesText)
	fmt.Fprintf(&b, "\n## Confirmation and dry run\n\n%s\n## All commands\n\n", askingText)
	for _, c := range documentedCommands(root) {
		fmt.Fprintf(&b, "- `%s`: %s.\n", c.CommandPath(), c.Short)
	}
	return b.String()
}

func lastParagraph(text string) string { return text[strings.LastIndex(text, "\n\n")+2:] }

// documentedCommands returns all commands below c that have a line of their own.
func documentedCommands(c *cobra.Command) (all []*cobra.Command) {
	if c.Name() == "completion" {
		return nil // one for each shell, which its help names
	}
	for _, sub := range c.Commands() {
		isAlias := sub.Name() == "ls" && sub.Long == "ls is another name for "+c.CommandPath()+"."
		if !isAlias && sub.Name() != "help" {
			all = append(append(all, sub), documentedCommands(sub)...)
		}
	}
	return all
}
