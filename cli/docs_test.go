package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
)

// typedInDocs finds the arguments of hlctl in a line of a code block, and between backticks.
var typedInDocs = regexp.MustCompile("(?m)(?:^(?: {4,}|\\$ )?|`)hlctl ([^`\n#|>;&[\\\\]+)")

// Each command that the manual or the help shows exists, and takes its flags. Those in code blocks also run, in test/e2e.
func TestHlctlAcceptsEveryCommandInTheDocs(t *testing.T) {
	pages, err := filepath.Glob("../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}

	texts := map[string]string{}
	for _, page := range append(pages, "../README.md", "../SECURITY.md", "../docs/architecture.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		texts[page] = string(text)
	}
	for _, c := range documentedCommands(wholeTree(t)) {
		texts["the help of "+c.CommandPath()] = strings.ReplaceAll("\n"+c.Example, "\n  ", "\n")
	}

	found := 0
	for page, text := range texts {
		for _, m := range typedInDocs.FindAllStringSubmatch(text, -1) {
			if strings.HasSuffix(m[1], ".") {
				continue // a sentence that begins with hlctl
			}
			found++

			root := rootCommand(command.New(terminal.OpenTerminal(os.Stdin, os.Stdout, os.Stderr)))
			root.InitDefaultCompletionCmd()
			root.InitDefaultHelpCmd()
			cmd, rest, err := root.Find(strings.Fields(m[1]))
			if err == nil && !cmd.DisableFlagParsing {
				if err = cmd.ParseFlags(rest); err != nil && m[0][0] == '`' {
					err = cmd.ParseFlags(append(rest, "1")) // a sentence names a flag without its value
				}
			}
			if err == nil && cmd.HasSubCommands() {
				err = cmd.ValidateArgs(cmd.Flags().Args())
			}
			if err != nil {
				t.Errorf("%s: hlctl %s: %v", page, m[1], err)
			}
		}
	}

	if found == 0 {
		t.Error("no command was found")
	}
}
