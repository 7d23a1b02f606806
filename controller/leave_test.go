package controller

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// specWithoutGuest removes a guest from a Spec, but not the guest's host.
func specWithoutGuest(text []byte, guest string) []byte {
	from := strings.Index(string(text), "  "+guest+":")
	rest := string(text)[from+1:]
	to := strings.Index(rest, "\n  k3s-")
	if to < 0 {
		to = strings.Index(rest, "\nk3s:")
	}
	return []byte(string(text)[:from] + rest[to+1:])
}

// The host of a deleted server has no guest left to probe. The server's last probe must not count as a voter forever.
// One of the two remaining servers leaves etcd before it stops.
func TestDeletedServerIsNoLongerCounted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustBeComplete(t)
	c.apply(t.Context(), specWithoutGuest(fleettest.Spec(3), "k3s-3"), "", true).mustPlanNothing(t)

	c.runOperation(t, opDelete, "k3s-3", "k3s-3").mustBeComplete(t)
	c.runOperation(t, opDelete, "k3s-2", "k3s-2").mustBeComplete(t)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.agents["pve2"].vms[202] != nil {
		t.Errorf("pve2.vms[202] = %v, want nil", f.agents["pve2"].vms[202])
	}
	if len(f.Members) != 1 {
		t.Errorf("members = %v, want one", f.Members)
	}
	if want := "halt/pve2/k3s-2"; !slices.Contains(f.steps, want) {
		t.Errorf("steps = %v, want %v among them", f.steps, want)
	}
}

func TestRunningEtcdIsAskedBeforeAServerIsStopped(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		says    *homelabv1.Fact
		stopped bool
	}{
		"the quorum holds": {yesFact(), true},
		"it does not":      {&homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Reason: "3 voters, 2 healthy"}, false},
		"nobody knows":     {&homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: "etcd does not answer"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, hostNames(3)...)
			f.mayLeave = c.says

			r := newAppliedCluster(t, f)
			o := r.runOperation(t, opRecreate, "k3s-2")
			f.mu.Lock()
			defer f.mu.Unlock()
			for _, s := range f.steps {
				if !c.stopped && (strings.HasPrefix(s, "stop/") || strings.HasPrefix(s, "leave/")) {
					t.Errorf("%s was sent", s)
				}
			}
			if c.stopped != (o.summary.GetFailed() == 0) {
				t.Errorf("got %v, %v; want success: %t", o.err, o.summary, c.stopped)
			}
			if texts := o.failures(); !c.stopped && !strings.Contains(texts, c.says.GetReason()) {
				t.Errorf("failures = %q, want the reason %q", texts, c.says.GetReason())
			}
		})
	}
}

const rotatedToken = "K10bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb::server:s3cret"

func TestRotatedCAIsAcceptedOfTheSameClusterOnly(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.kubeSystem = "uid-of-the-cluster"
	f.kubeSystemAt = time.Now()
	c := newAppliedCluster(t, f)
	r, err := c.Store.Cluster.Get(t.Context(), store.FirstSpec)
	if err != nil {
		t.Fatalf("Cluster.Get: %v", err)
	}
	if r.GetUid() != "uid-of-the-cluster" {
		t.Fatalf("Uid = %q, want uid-of-the-cluster", r.GetUid())
	}

	f.mu.Lock()
	f.token = rotatedToken
	f.kubeSystem = "another"
	f.mu.Unlock()
	o := c.runOperation(t, opRejoin, "k3s-2")
	if texts := o.failures(); !strings.Contains(texts, "belongs to another cluster") {
		t.Errorf("another cluster: %v, %s", o.err, texts)
	}

	f.mu.Lock()
	f.kubeSystem = "uid-of-the-cluster"
	f.mu.Unlock()
	c.apply(t.Context(), specWithDataDisk(), "", true).mustFailNothing(t)
	r, err = c.Store.Cluster.Get(t.Context(), store.FirstSpec)
	if err != nil {
		t.Fatalf("Cluster.Get: %v", err)
	}
	if !strings.HasPrefix(r.GetCaHash(), "bbbb") {
		t.Errorf("CaHash = %q, want it to begin with %q", r.GetCaHash(), "bbbb")
	}
	if r.GetUid() != "uid-of-the-cluster" {
		t.Errorf("Uid = %q, want uid-of-the-cluster", r.GetUid())
	}
}

func TestTimedOutWaitIsReportedOnce(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(1)...)
	tries := 0
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() != homelabv1.Action_ACTION_BOOT {
			return nil
		}
		tries++
		return errTimedOut{}
	}

	o := f.startController().apply(t.Context(), fleettest.Spec(1), "", true)
	texts := o.failures()
	if tries != 1 {
		t.Errorf("tries = %v, want 1", tries)
	}
	expect.Contains(t, texts, "not reachable within 30s")
	if errors.Is(o.err, errdefs.ErrUnavailable) {
		t.Errorf("error = %v, want another kind than unavailable", o.err)
	}
}

func TestAgentIsNotLeftWithTheServerThatTheRunDeletes(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.apply(t.Context(), specWithoutGuest(fleettest.Spec(4), "k3s-4"), "", true).mustBeComplete(t)
	c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: specWithoutGuest(fleettest.Spec(4), "k3s-1"), Prune: true, Destroy: []string{"k3s-1"}, Yes: true}).mustBeComplete(t)
	if got := f.agents["pve4"].requests["join/pve4/k3s-4"].GetK3S().GetServers(); !slices.Equal(got, []string{"10.0.0.12", "10.0.0.13"}) {
		t.Errorf("the agent may keep the servers %v", got)
	}
}
