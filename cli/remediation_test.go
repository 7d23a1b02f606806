package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
)

func TestHlctlAcceptsEachCommandThatThePlannerAdvises(t *testing.T) {
	list, err := os.ReadFile("../controller/plan/testdata/commands.txt")
	if err != nil {
		t.Fatalf("ReadFile: %v", err)
	}
	if len(list) == 0 {
		t.Fatal("commands.txt is empty, want the planner's commands")
	}

	for line := range strings.Lines(string(list)) {
		root := rootCommand(command.New(terminal.OpenTerminal(os.Stdin, os.Stdout, os.Stderr)))
		cmd, args, err := root.Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(args)
		}
		if err == nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		if err != nil {
			t.Errorf("hlctl %s: %v", strings.TrimSpace(line), err)
		} else if !cmd.Runnable() {
			t.Errorf("hlctl %s is a group, want a command", strings.TrimSpace(line))
		}
	}
}
