package agent

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/test/expect"
)

// newFormerNode returns a guest that has all the files of a node, and whose k3s is starting.
func newFormerNode(t *testing.T, w *world) (*k3sGuest, *agentv1.RunRequest) {
	t.Helper()
	g := newK3sGuest(t, w)
	successfulInstall(g)
	g.files[markerPath] = w.want().GetIdentity().GetMark() + " server member\n"
	return g, w.joinRequest(joinStep)
}

func TestJoinOnlyWaitsForRestartingNode(t *testing.T) {
	t.Parallel()
	alone := func(r *agentv1.RunRequest) {
		r.Token = nil
		r.K3S.ServerUrl = ""
	}
	for name, tc := range map[string]struct {
		unit   string
		mutate func(*agentv1.RunRequest)
		up     bool
	}{
		"no other server can be asked":         {"active", alone, true},
		"and it does not come up":              {"activating", alone, false},
		"another one can, and it still starts": {"activating", func(*agentv1.RunRequest) {}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			g, req := newFormerNode(t, w)
			g.unit = tc.unit
			g.journal = "Starting k3s.service - Lightweight Kubernetes...\nlevel=fatal msg=\"critical configuration mismatched: flannel-backend\"\n"
			req.Want.JoinTimeout = durationpb.New(expiringTimeout)
			tc.mutate(req)

			_, err := w.runStep(req)
			if !tc.up {
				expect.ErrorOf(t, "join", err, context.DeadlineExceeded, "the node did not join within", "flannel-backend")
			} else if err != nil {
				t.Errorf("join: %v", err)
			}
			if len(g.scripts) != 0 {
				t.Errorf("something was changed: %v", g.scripts)
			}
		})
	}
}

func TestRunningServerWithDeletedNodeIsRestarted(t *testing.T) {
	w := newWorld(t)
	g, req := newFormerNode(t, w)
	g.node = "" // the API of the real one hangs
	g.journal = "Starting k3s.service - Lightweight Kubernetes...\nlevel=info msg=\"This node has been removed from the cluster - please restart k3s to rejoin the cluster\"\n"
	if _, err := w.runStep(req); err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(g.scripts, "install") {
		t.Errorf("scripts = %q, want it to contain install", g.scripts)
	}
	if slices.Contains(g.scripts, "clean") {
		t.Errorf("scripts = %q, want it without clean", g.scripts)
	}
	expect.Contains(t, g.files[k3s.ConfigPath], "server: https://127.0.0.9:6443")
}

// The node gets its current address whether or not another server is reachable. Nothing is installed.
func TestNodeUsesItsCurrentAddress(t *testing.T) {
	for name, tc := range map[string]struct {
		has, mark string
		alone     bool
		scripts   []string
	}{
		"it has another one":           {has: "127.0.0.5", mark: " server member", alone: false, scripts: []string{"address"}},
		"and no other server answers":  {has: "127.0.0.5", mark: " server member", alone: true, scripts: []string{"address"}},
		"it has the same":              {has: "127.0.0.1", mark: " server member", alone: false, scripts: nil},
		"one that joined by hand, too": {has: "127.0.0.5", mark: "", alone: false, scripts: []string{"address", "write " + markerPath}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			g, req := newFormerNode(t, w)
			g.files[markerPath] = w.want().GetIdentity().GetMark() + tc.mark + "\n"
			if tc.mark == "" {
				g.files[markerPath] = ""
			}
			g.files[k3s.ConfigPath] = "node-ip: " + tc.has
			req.K3S.CaHash = k3s.CAHash([]byte(caText))
			if tc.alone {
				req.Token = nil
				req.K3S.ServerUrl = ""
			}

			if _, err := w.runStep(req); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(g.scripts, tc.scripts) {
				t.Errorf("scripts = %v, want %v", g.scripts, tc.scripts)
			}
			if want := "node-ip: 127.0.0.1"; g.files[k3s.ConfigPath] != want {
				t.Errorf("config file = %q, want %q", g.files[k3s.ConfigPath], want)
			}
		})
	}
}

func TestJoinOnlyWaitsForRenamedNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g, req := newFormerNode(t, w)
	g.unit = "activating"
	g.files[markerPath] = "hl1:home:old:1:" + strings.Repeat("ab", 16) + " server member\n"
	req.Want.JoinTimeout = durationpb.New(expiringTimeout)
	_, err := w.runStep(req)
	if err == nil {
		t.Error("step: got no error, want one")
	}
	expect.None(t, "scripts", g.scripts)
}

func TestServerReachableOnlyByGuestAgentIsLeftAlone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g, req := newFormerNode(t, w)
	w.svc.guests.SSHPort = 1
	w.setGuestAgent(true)
	w.answerExec(func(req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		var out, errs bytes.Buffer
		exit := g.answer(sshtest.Command{Line: "sudo -n sh -c " + sh.Quote(req.GetArgv()[2]), Stdin: bytes.NewReader(req.GetStdin()), Stdout: &out, Stderr: &errs})
		return &driverv1.ExecResponse{Stdout: out.Bytes(), Stderr: errs.Bytes(), Exit: int32(exit)}, nil
	})

	_, err := w.runStep(req)
	expect.ErrorText(t, "step", err, "k3s was not changed")
	expect.None(t, "scripts", g.scripts)
}
