package cli

import (
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
)

// wholeTree returns hlctl with the commands that it adds when it runs.
func wholeTree(t *testing.T) *cobra.Command {
	env := command.New(&terminal.Terminal{Out: io.Discard, ErrOut: io.Discard})
	root := rootCommand(env)
	env.Run(t.Context(), root, []string{"--version"})
	return root
}

// allCommands returns a command and all below it.
func allCommands(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		all = append(all, allCommands(sub)...)
	}
	return all
}

func wordsOf(c *cobra.Command) []string { return strings.Fields(c.CommandPath())[1:] }

// printedOutput returns all that a command line prints, on a terminal of 80 columns.
func printedOutput(t *testing.T, args ...string) string {
	var out strings.Builder
	env := command.New(&terminal.Terminal{Out: &out, ErrOut: &out, Columns: 80})
	env.Run(t.Context(), rootCommand(env), args)
	return out.String()
}

func TestRootHelpFitsOneScreen(t *testing.T) {
	t.Setenv("COLUMNS", "")
	help := printedOutput(t, "--help")
	if lines := strings.Count(help, "\n"); lines > 23 {
		t.Errorf("got %d lines, want at most 23:\n%s", lines, help)
	}
	clitest.Contains(t, help, "Examples:\n  hlctl init ")
}

func TestEachCommandIsInOneGroup(t *testing.T) {
	root := wholeTree(t)
	all := printedOutput(t, "help", "--all")
	count := map[string]int{}
	for _, g := range groups {
		for _, path := range g.Paths {
			count[path]++
			c, rest, err := root.Find(strings.Fields(path))
			if err != nil {
				t.Fatalf("Find(%q): %v", path, err)
			}
			if len(rest) > 0 {
				t.Errorf("%s is no command", path)
			}
			clitest.Contains(t, all, c.Short[:15])
		}
	}

	for _, c := range root.Commands() {
		if count[c.Name()] != 1 {
			t.Errorf("%s is in %d groups", c.Name(), count[c.Name()])
		}
	}
}

func TestEachHelpHasItsPartsInOrder(t *testing.T) {
	t.Setenv("COLUMNS", "")
	const rows = `(  .*\n)+\n`
	for _, c := range allCommands(wholeTree(t))[1:] {
		order := `^` + regexp.QuoteMeta(c.Short) + `\.\n\nUsage: ` + c.CommandPath() + `.*\n\nExamples:\n` + rows +
			`(Commands:\n` + rows + `)?(Flags:\n` + rows + `)?Flags of all commands: .*\n`
		help := printedOutput(t, append([]string{"help"}, wordsOf(c)...)...)
		top := regexp.MustCompile(order).FindString(help)
		if top == "" {
			t.Errorf("want a summary, usage, examples, commands and flags, got:\n%s", help)
		}
		if strings.Contains(c.Short, ". ") {
			t.Errorf("summary = %q, want one sentence", c.Short)
		}
		if details := help[len(top):]; !slices.Equal(strings.Fields(details), strings.Fields(c.Long)) {
			t.Errorf("%s: the details have other words than its text:\n%s", c.CommandPath(), details)
		}
	}
}

func TestEachHelpFitsTheTerminalAndBreaksNoCommand(t *testing.T) {
	t.Setenv("HOME", "/home/kim")
	t.Setenv("XDG_CONFIG_HOME", "")
	// A line that people copy may be wider than a narrow terminal.
	copied := regexp.MustCompile(`^ *(Usage: )?(hlctl |echo |# yaml)`)
	announced := regexp.MustCompile(`: (hlctl [^.,;)]*)`)
	for _, width := range []int{60, 80} {
		t.Setenv("COLUMNS", strconv.Itoa(width))
		for _, c := range allCommands(wholeTree(t)) {
			help := printedOutput(t, append([]string{"help", "--all"}, wordsOf(c)...)...)
			for line := range strings.SplitSeq(help+printedOutput(t, append([]string{"help"}, wordsOf(c)...)...), "\n") {
				excused := width < 80 && copied.MatchString(line)
				if len([]rune(line)) > width && !excused && !strings.HasPrefix(line, "  echo ") {
					t.Errorf("%s, %d columns: %s", c.CommandPath(), width, line)
				}
			}

			var commands []string
			for line := range strings.SplitSeq(c.Example, "\n") {
				typed, _, _ := strings.Cut(line, "  # ")
				commands = append(commands, strings.TrimSpace(typed))
			}
			for paragraph := range strings.SplitSeq(c.Long, "\n\n") {
				for _, m := range announced.FindAllStringSubmatch(strings.Join(strings.Fields(paragraph), " "), -1) {
					commands = append(commands, strings.TrimSpace(m[1]))
				}
			}

			for _, typed := range commands {
				if !strings.Contains(help, typed) {
					t.Errorf("%s, %d columns: %q is broken", c.CommandPath(), width, typed)
				}
			}
		}
	}
}

// destructiveCommands are the commands that delete, replace or revoke something.
var destructiveCommands = []string{
	"destroy", "recover", "guests delete", "guests recreate", "guests undo", "hosts remove", "images prune",
	"k3s remove", "k3s rejoin", "k3s restore", "k3s snapshot rm", "notify remove",
	"dashboard revoke", "token revoke", "trust revoke", "trust rotate-ca", "trust rotate-gossip",
}

func TestEachCommandHasOneRisk(t *testing.T) {
	root := wholeTree(t)
	count := map[string]int{}
	for _, path := range slices.Concat(commandSuggestions.Reading, commandSuggestions.Changing, destructiveCommands) {
		count[path]++
	}

	for _, c := range allCommands(root)[1:] {
		path := strings.Join(wordsOf(c), " ")
		if otherName := strings.HasPrefix(c.Long, "ls is another name"); count[path] != 1 && !otherName {
			t.Errorf("%s is in %d of the lists of reading, changing and deleting commands", path, count[path])
		}
		delete(count, path)
	}
	if len(count) > 0 {
		t.Errorf("these are no commands: %v", count)
	}

	for line := range commandSuggestions.Synonyms {
		c, _, err := root.Find(strings.Fields(line))
		if err != nil {
			t.Fatalf("Find(%q): %v", line, err)
		}
		if slices.Contains(destructiveCommands, strings.Join(wordsOf(c), " ")) {
			t.Errorf("%s deletes, so it must not be suggested", line)
		}
	}
}

// suggestedCommands returns the commands that hlctl suggests for a command line.
func suggestedCommands(t *testing.T, args ...string) []string {
	out := printedOutput(t, args...)
	if !strings.HasPrefix(out, "error: unknown command") {
		t.Fatalf("%s printed %q, want an unknown command", args, out)
	}
	_, guess, found := strings.Cut(out, "did you mean ")
	if !found {
		return nil
	}
	guess, _, _ = strings.Cut(guess, "?")
	return strings.Split(strings.ReplaceAll(guess, "hlctl ", ""), " or ")
}

func TestMistypedCommandSuggestsNothingRiskier(t *testing.T) {
	for _, c := range allCommands(wholeTree(t))[1:] {
		name := c.Name()
		parent := c.Parent()
		typos := []string{name[:len(name)-1], name[1:], name + "s", name[1:2] + name[:1] + name[2:]}
		lines := [][]string{{name}, {"hosts", name}, {"guests", name}}
		for _, typo := range typos {
			lines = append(lines, append(wordsOf(parent), typo))
		}

		reads := slices.Contains(commandSuggestions.Reading, strings.Join(wordsOf(c), " "))
		for _, line := range lines {
			if _, rest, _ := c.Root().Find(line); len(rest) == 0 {
				continue // it is a command
			}
			for _, s := range suggestedCommands(t, line...) {
				if slices.Contains(destructiveCommands, s) {
					t.Errorf("%s, for %s, suggests %s, want no command that deletes", line, c.CommandPath(), s)
				}
				if reads && !slices.Contains(commandSuggestions.Reading, s) {
					t.Errorf("%s, for %s, suggests %s, want a command that only reads", line, c.CommandPath(), s)
				}
			}
		}
	}
}

func TestCommandSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"down": "guests stop --all", "uninstall": "", "teardown": "", "destory": "", "delete": "", "remove": "", //nolint:misspell // as people mistype it
		"aply": "apply", "Status": "status", "kube": "kubeconfig", "run": "runs", "install": "init", "stop": "guests stop",
		"guests stpo": "guests stop", "guests shop": "guests show", "guests top": "status", "guests stat": "", "guests restore": "", //nolint:misspell // as people mistype it
		"hosts delete": "", "hosts stop": "", "hosts update": "update HOST", "hosts rebot": "hosts reboot", "images remove": "",
		"k3s restart": "", "k3s ls": "k3s snapshot ls", "trust remove": "", "status update": "",
	} {
		if got := strings.Join(suggestedCommands(t, strings.Fields(line)...), " or "); got != want {
			t.Errorf("%s suggests %q, want %q", line, got, want)
		}
	}
}
