package agent

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// A restored Node is Ready, with the version in the snapshot, before its kubelet has reported.
func TestStaleStatusIsNeitherSuccessNorWrongVersion(t *testing.T) {
	t.Parallel()
	for _, version := range []string{release, "v1.34.0+k3s1"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			newK3sGuest(t, w).install = func(g *k3sGuest) (string, string) {
				successfulInstall(g)
				g.restarts = 1
				g.nodeVers = version
				return "", "0"
			}
			req := w.joinRequest(joinStep)
			req.Want.JoinTimeout = durationpb.New(expiringTimeout)
			_, err := w.runStep(req)
			expect.ErrorText(t, "join", err, "the node status is stale")
		})
	}
}

func TestCrashLoopingK3sIsNotWaitedFor(t *testing.T) {
	w := newWorld(t)
	g := newK3sGuest(t, w)
	g.restarts = 1
	g.crashes = true
	g.journal = `level=fatal msg="kubelet exited: failed to parse kubelet flag: unknown flag: --max-pod"`
	for _, a := range []homelabv1.Action{joinStep, homelabv1.Action_ACTION_SOAK} {
		_, err := w.runStep(w.joinRequest(a))
		expect.ErrorOf(t, a.String(), err, errdefs.ErrRefused, "correct kubelet-arg")
	}
}

// A join also repairs a node whose k3s has failed. The repair must not change a setting that an apply refuses to change.
func TestReinstalledServerKeepsCriticalSettings(t *testing.T) {
	w := newWorld(t)
	g := newK3sGuest(t, w)
	g.data = true
	g.version = release
	g.unit = "failed"
	g.files[markerPath] = w.want().GetIdentity().GetMark() + " server member\n"
	g.files[k3s.ConfigPath] = "cluster-domain: home.arpa\n"

	req := w.joinRequest(joinStep)
	req.K3S.ConfigYaml = "secrets-encryption: true\n"
	_, err := w.runStep(req)
	config := g.files[k3s.ConfigPath]
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	if strings.Contains(config, "secrets-encryption") {
		t.Errorf("config = %q, want it without secrets-encryption", config)
	}
	expect.Contains(t, config, "cluster-domain: home.arpa")
}

func TestRecreateDoesNotBeginWithoutK3sFiles(t *testing.T) {
	w := newWorld(t)
	newBareGuest(t, w)
	req := w.joinRequest(homelabv1.Action_ACTION_SAVE)
	req.Reinstalls = true
	_, err := w.runStep(req)
	expect.ErrorOf(t, "save", err, errdefs.ErrRefused, "is not k3s "+release)
}
