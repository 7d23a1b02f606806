package years

import (
	"go/build"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
	"github.com/homeiac/homelab/test/years/oracle"
)

// readingCommands change nothing in the fleet. Some only group other commands.
var readingCommands = []string{
	"audit", "backup", "backup get", "backup ls", "backup verify", "completion", "dashboard sessions", "doctor", "guests", "guests ip", "guests logs",
	"guests show", "hosts", "images", "import", "init", "k3s", "k3s kubeconfig", "k3s logs", "k3s members", "k3s snapshot ls", "k3s status", "kubeconfig",
	"notify", "notify ls", "plan", "runs", "runs follow", "runs show", "schema", "spec", "status", "token", "token ls", "trust", "validate", "version",
	"volumes", "volumes ls", "why",
}

// omittedCommands change something, and are no event for these reasons.
var omittedCommands = map[string][]string{
	"it installs programs over SSH, which test/e2e covers": {"hosts add", "hosts upgrade"},
	"it runs the user's own commands in a guest":           {"exec", "ssh"},
	"it changes only who has access, or who is notified": {
		"dashboard revoke", "notify add", "notify remove", "notify test", "token create", "token revoke",
		"trust add", "trust renew", "trust revoke", "trust rotate-ca", "trust rotate-gossip",
	},
	"it sends the same requests as the other commands":               {"dashboard"},
	"it needs real pods, and touches only VMs of its own":            {"selftest"},
	"the user gives up the guests, so no promise about them remains": {"destroy"},
	"no promise concerns a snapshot that the user deletes":           {"k3s snapshot rm"},
	"it runs the steps of the event new-k3s":                         {"k3s upgrade"},
	"it is part of a history's start":                                {"guests adopt"},
}

func TestEachCommandThatChangesSomethingIsAnEventOrHasAReason(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/commands.md") // a test of package cli keeps it complete
	expect.NoError(t, "read the commands", err)
	var commands []string
	for _, line := range regexp.MustCompile("(?m)^- `hlctl (.+?)`").FindAllSubmatch(page, -1) {
		commands = append(commands, string(line[1]))
	}

	covered := slices.Clone(readingCommands)
	for _, omitted := range omittedCommands {
		covered = append(covered, omitted...)
	}
	for _, k := range kinds {
		covered = append(covered, k.commands...)
	}

	for _, command := range commands {
		if !slices.Contains(covered, command) {
			t.Errorf("hlctl %s is no event; add it to commandKinds, or to omittedCommands with a reason", command)
		}
	}
	for _, command := range covered {
		if !slices.Contains(commands, command) {
			t.Errorf("hlctl %s is listed here, but is no command", command)
		}
	}
}

func TestOracleImportsOnlyTheStandardLibrary(t *testing.T) {
	p, err := build.ImportDir("oracle", 0)
	expect.NoError(t, "read the package", err)
	for _, path := range p.Imports {
		if strings.Contains(path, ".") {
			t.Errorf("the oracle imports %s", path)
		}
	}
}

func TestEachExceptionIsASentenceOfTheManual(t *testing.T) {
	for _, e := range oracle.Exceptions {
		page, err := os.ReadFile("../../docs/" + e.Page)
		expect.NoError(t, "read the manual", err)
		if !strings.Contains(string(page), e.Sentence) {
			t.Errorf("docs/%s does not say: %s", e.Page, e.Sentence)
		}
	}
}

func TestHistoryReadsBackFromItsText(t *testing.T) {
	for seed := range uint64(200) {
		want := drawHistory(seed)
		got, err := parseHistory(want.String())
		expect.NoError(t, "parse", err)
		if !slices.Equal(got.events, want.events) || got.String() != want.String() {
			t.Fatalf("parseHistory gave\n%v\nwant\n%v", got, want)
		}
	}
}

func TestBadHistoryIsRefusedWithItsLine(t *testing.T) {
	for _, line := range []string{"hosts: many", "servers: 2", "with: luck", "soon: apply", "after 1h: explode", "after 1h: pause", "at 25:00:00: doctor"} {
		if _, err := parseHistory("# A comment.\n" + line); err == nil || !strings.HasPrefix(err.Error(), "line 2: ") {
			t.Errorf("parseHistory(%q) = %v, want an error for line 2", line, err)
		}
	}
}
