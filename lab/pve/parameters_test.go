package pve

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// TestParametersAreCheckedAsByProxmox compares what Proxmox's own parameter check (the
// programs' code, up to the place where the command would begin) says of command lines.
func TestParametersAreCheckedAsByProxmox(t *testing.T) {
	data, err := os.ReadFile("testdata/parameters.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	w := newWorld(t)

	// Perl gives the faults in no order.
	lines := func(s string) []string { return slices.Sorted(strings.SplitSeq(strings.TrimSpace(s), "\n")) }
	for line := range strings.Lines(string(data)) {
		var real struct {
			Argv   []string
			Exit   int
			Stderr string
		}
		if err := json.Unmarshal([]byte(line), &real); err != nil {
			t.Fatal(err)
		}

		code, said := w.checkOnly(real.Argv)
		if code != real.Exit {
			t.Errorf("%q: exit code %d, want %d", real.Argv, code, real.Exit)
		}
		if diff := cmp.Diff(lines(real.Stderr), lines(said)); diff != "" {
			t.Errorf("%q: stderr (-real +simulated):\n%s", real.Argv, diff)
		}
	}
}

// checkOnly reads a command line and does nothing.
func (w *world) checkOnly(argv []string) (code int, said string) {
	r := w.program(w.DaemonCall())
	commands := r.Commands()
	usage := qmUsage
	if argv[0] == "pvesm" {
		commands = r.PvesmCommands()
		usage = pvesmUsage
	}
	for name := range commands {
		commands[name] = func(schema.Params) error { return nil }
	}
	if err := r.runSubcommand(argv[0], usage, commands, argv[1:]); err != nil {
		return fail.Code(err), r.errorMessage(err)
	}
	return 0, ""
}
