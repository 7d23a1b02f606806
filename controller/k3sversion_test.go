package controller

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// channelFleet is a fleet of one server whose Spec names a channel. All channels name release.
type channelFleet struct {
	*fakeFleet
	c       *testController
	text    []byte
	release atomic.Pointer[string]
}

func newChannelFleet(t *testing.T, channel string) *channelFleet {
	t.Helper()
	f := &channelFleet{fakeFleet: newFleet(t, "pve1"), text: []byte(strings.Replace(string(fleettest.Spec(1)), "v1.35.0+k3s1", channel, 1))}
	f.release.Store(new("v1.35.1+k3s1"))
	f.channels = func(string, string) (string, error) { return *f.release.Load(), nil }
	f.reportsHardware = true
	f.c = f.startController()
	f.c.apply(t.Context(), f.text, "", true).mustBeComplete(t)
	return f
}

func (f *channelFleet) upgrade(to string) outcome {
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_UPGRADE, K3SVersion: to}
	return f.c.sendApply(f.T.Context(), &controllerv1.ApplyRequest{Operation: op, Yes: true})
}

func (f *channelFleet) assignedVersion() string { return must(f.c.LastSpec(f.T.Context())).K3s.Version }

func TestClusterShowsItsVersionWithoutRecords(t *testing.T) {
	t.Parallel()
	f := newChannelFleet(t, "stable")
	f.c.kill()
	f.deleteControllerState()
	f.release.Store(new("v1.36.0+k3s1"))
	f.c = f.startController()
	hang := func(hangs bool) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.agents["pve1"].vms[201].hung = hangs
	}

	hang(true)
	if o := f.c.apply(t.Context(), f.text, "", true); o.err == nil || !strings.Contains(o.err.Error(), "no node responds: k3s-1") {
		t.Errorf("while the node hangs: error = %v, want it to name k3s-1", o.err)
	}

	hang(false)
	f.c.apply(t.Context(), f.text, "", true).mustPlanNothing(t)
	if got := f.assignedVersion(); got != "v1.35.1+k3s1" {
		t.Errorf("chosen = %q, want v1.35.1+k3s1", got)
	}
}

func TestUpgradeThatReachesNoNodeKeepsTheAssignedVersion(t *testing.T) {
	t.Parallel()
	f := newChannelFleet(t, "stable")
	during := make(chan string, 10)
	f.fail = func(*homelabv1.Step) error {
		during <- f.assignedVersion()
		return errdefs.Errorf(errdefs.ErrRefused, "there is no such release")
	}

	for _, c := range []struct{ release, says string }{
		{"v1.25.0+k3s1", "the cluster stays on v1.35.1+k3s1"},
		{"v1.37.0+k3s1", "first run: hlctl k3s upgrade v1.36"},
		{"v1.35.9+k3s1", "there is no such release"},
	} {
		f.release.Store(&c.release)
		o := f.upgrade("")
		if said := o.notes() + o.failures(); !strings.Contains(said, c.says) {
			t.Errorf("stable is %s: output = %q, want it to contain %q", c.release, said, c.says)
		}
		if got := f.assignedVersion(); got != "v1.35.1+k3s1" {
			t.Errorf("stable is %s: chosen version = %q, want v1.35.1+k3s1", c.release, got)
		}
	}

	if got := <-during; got != "v1.35.9+k3s1" {
		t.Errorf("during the first step, the choice was %s", got)
	}
}

func TestUpgradeStaysWithinTheSpecsMinorVersion(t *testing.T) {
	t.Parallel()
	if o := newChannelFleet(t, "v1.35").upgrade("v1.36.0+k3s1"); o.err == nil || !strings.Contains(o.err.Error(), "set k3s.version: v1.36") {
		t.Errorf("error = %v, want the advice to change k3s.version", o.err)
	}
}

func TestRefusedVersionIsNotStoredBesideOtherChanges(t *testing.T) {
	t.Parallel()
	f := newChannelFleet(t, "v1.35.0+k3s1")
	text := strings.NewReplacer("v1.35.0", "v1.34.0", "\ndefaults:\n", "\ndefaults:\n  tags: [new]\n").Replace(string(f.text))
	o := f.c.apply(t.Context(), []byte(text), "", true)
	notes := o.notes()
	if o.summary.GetRefused() == 0 {
		t.Error("refused = 0, want at least 1")
	}
	if o.summary.GetDone() > 0 {
		t.Errorf("done steps = %v, want 0", o.summary.GetDone())
	}
	if got := f.assignedVersion(); got != "v1.35.0+k3s1" {
		t.Errorf("chosen = %q, want v1.35.0+k3s1", got)
	}
	expect.Contains(t, notes, "nothing else is changed")
}
