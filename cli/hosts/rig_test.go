package hosts

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	"github.com/homeiac/homelab/cli/setup"
	"github.com/homeiac/homelab/cli/trust"
)

// hostsRig is a fake controller, and hlctl with the commands of this package.
type hostsRig struct {
	*clitest.Rig
	ready readiness
}

// longTimeouts allows for a busy test machine.
var longTimeouts = readiness{timeout: 30 * time.Second, poll: time.Millisecond, probes: 2, release: 5 * time.Second}

func newHostsRig(t *testing.T) *hostsRig {
	t.Helper()
	r := &hostsRig{ready: longTimeouts}
	r.Rig = clitest.NewRig(t, func(env *command.Env) *cobra.Command { return clitest.Root(env, newHostsCommand(env, r.ready)) })
	return r
}

// initFleet runs hlctl init to create the folder of controller c1, and puts that folder and the fleet key beside the rig's configuration.
func (r *hostsRig) initFleet() {
	r.T.Helper()
	env := r.Env(strings.NewReader(""), io.Discard, os.Stderr)
	code := env.Run(context.Background(), clitest.Root(env, setup.Command(env, Install)),
		[]string{"--config", r.Path("begun/hlctl.yaml"), "init", "homelab", "--controller", "c1@127.0.0.1", "--out", r.Path("begun.yaml")})
	if code != 0 {
		r.T.Fatal("hlctl init failed")
	}
	for _, name := range []string{"controller-c1", trust.FleetKeyFile} {
		if err := os.Rename(r.Path("begun/"+name), r.Path(name)); err != nil {
			r.T.Fatal(err)
		}
	}
}

// wantLockedOut checks how often the gossip key was rotated, and whose certificates were revoked.
func (r *hostsRig) wantLockedOut(rotations int, revoked ...string) {
	r.T.Helper()
	if r.Rotated != rotations {
		r.T.Errorf("rotations = %d, want %d", r.Rotated, rotations)
	}
	if !slices.Equal(r.RevokedSubjects, revoked) {
		r.T.Errorf("revoked = %q, want %q", r.RevokedSubjects, revoked)
	}
}

func (r *hostsRig) wantNoPause() {
	r.T.Helper()
	if r.Paused != "" {
		r.T.Errorf("pause = %q, want none", r.Paused)
	}
}

// wantNothingRan checks that no command has changed the host since the last call of TakeMutatingCalls.
func wantNothingRan(t *testing.T, h *onhosttest.Host) {
	t.Helper()
	if ran := h.TakeMutatingCalls(); len(ran) > 0 {
		t.Errorf("%s ran %q, want nothing", h.Hostname, ran)
	}
}

// wantUnchanged is wantNothingRan, and also compares the host's files with earlier ones.
func wantUnchanged(t *testing.T, h *onhosttest.Host, before map[string]string) {
	t.Helper()
	wantNothingRan(t, h)
	if diff := cmp.Diff(before, h.Files); diff != "" {
		t.Errorf("files of %s (-want +got):\n%s", h.Hostname, diff)
	}
}

// wantChanges checks what was done on each host since the last check.
func wantChanges(t *testing.T, hosts []*onhosttest.Host, want ...string) {
	t.Helper()
	if got := clitest.ChangesOn(hosts); !slices.Equal(got, want) {
		t.Errorf("changes on the hosts = %q, want %q", got, want)
	}
}
