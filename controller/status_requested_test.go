package controller

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

type shownProblem struct{ ID, Kind, Severity, Cause, Text string }

// readJSON decodes the output of a command. It does not wait for the end of a run.
func (f *cliFleet) readJSON(command string, into any) {
	out := must(os.CreateTemp(f.Dir, command))
	defer out.Close()
	cli.Main(f.T.Context(), []string{"--config", f.Path("hlctl.yaml"), command, "-o", "json"}, out, out, out)

	text := must(os.ReadFile(out.Name()))
	if err := json.Unmarshal(text, into); err != nil {
		f.T.Errorf("hlctl %s: %v\n%s", command, err, text)
	}
}

func wantNoWarning(t *testing.T, when string, problems []shownProblem) {
	t.Helper()
	for _, p := range problems {
		// The rig has a CA of one year.
		ofRig := p.Kind == "certificate-expires"
		if p.Cause == "" && p.Severity != "info" && !ofRig {
			t.Errorf("%s: got %+v, want no warning", when, p)
		}
	}
}

func TestStatusHasNoWarningForRequestedChanges(t *testing.T) {
	t.Parallel()
	f := newCLIFleet(t, 3)
	checkStatus := func(when string) {
		var status struct{ Problems []shownProblem }
		f.readJSON("status", &status)
		wantNoWarning(t, "status "+when, status.Problems)
	}
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		defer checkStatus("after step " + s.GetId())
		return do()
	}))

	for _, command := range []string{
		"k3s snapshot", "guests stop k3s-2", "guests start k3s-2", "hosts drain pve3", "hosts undrain pve3", "guests recreate k3s-1",
		"k3s remove k3s-3", "apply", "guests delete k3s-3 --destroy k3s-3", "apply",
		"k3s restore snapshot-0 --confirm lab", "destroy --confirm lab", "apply",
	} {
		f.mustRun(command + " --yes")
		if strings.HasPrefix(command, "destroy") {
			f.withLock(func() { // the rig keeps its cluster outside the VMs
				clear(f.Members)
				clear(f.Nodes)
			})
		}
		checkStatus("after hlctl " + command)

		var checks []struct{ Details []shownProblem }
		f.readJSON("doctor", &checks)
		for _, check := range checks {
			wantNoWarning(t, "doctor after hlctl "+command, check.Details)
		}
	}
}
