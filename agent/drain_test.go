package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

func TestDrainBeforeDiskLossIsRefusedIfPodsRemainOnLiveNode(t *testing.T) {
	w := newWorld(t)
	c := newCluster(t, w, 1)
	c.nodes["k3s-2"] = "uid-k3s-2"
	c.ready = "True"
	c.etcd = append(c.etcd, c.etcd[0]) // its etcd does not matter
	c.fails = func(line string) bool { return strings.Contains(line, "/eviction") }

	for _, tc := range []struct {
		name              string
		restarts, ignores bool
		before, after     string // who has cordoned it
		want              error
	}{
		{name: "a recreation", want: errdefs.ErrRefused},
		{name: "a recreation that was cut off before", before: "homelab", want: errdefs.ErrRefused},
		{name: "a recreation of a Node that kured cordoned", before: "kured", after: "kured", want: errdefs.ErrRefused},
		{name: "a restart", restarts: true, after: "homelab"},
		{name: "a guest that a person named", ignores: true, after: "homelab"},
	} {
		c.cordonedBy = tc.before
		c.ran = nil
		req := w.requestThroughServer(drainStep, 2, c)
		req.Step.Restarts = tc.restarts
		req.Step.IgnoresBudgets = tc.ignores
		req.DrainTimeout = durationpb.New(time.Nanosecond)

		s, err := w.runStep(req)
		if !errors.Is(err, tc.want) {
			t.Fatalf("%s: got %v, want %v", tc.name, err, tc.want)
		}
		if err != nil && !strings.Contains(err.Error(), "--ignore-budgets k3s-2") {
			t.Errorf("%s: got %v, want a hint at --ignore-budgets", tc.name, err)
		}
		if c.cordonedBy != tc.after {
			t.Errorf("%s: cordoned by = %v, want %v", tc.name, c.cordonedBy, tc.after)
		}
		if stayed := s.result.GetLearned().GetStayed().GetPods(); err == nil && strings.Join(stayed, " ") != "home/web" {
			t.Errorf("%s: reported the pods %q", tc.name, stayed)
		}
	}
}

func TestUncordonLiftsOnlyOurOwnCordon(t *testing.T) {
	w := newWorld(t)
	c := newCluster(t, w, 1)
	c.nodes["k3s-2"] = "uid-k3s-2"
	c.etcd = append(c.etcd, c.etcd[0]) // its etcd does not matter

	for _, tc := range []struct {
		by      string
		ownOnly bool
		stays   bool
	}{
		{"homelab", true, false},
		{"kured", true, true},
		{"kubectl", false, false}, // the controller remembers that an earlier release set it
	} {
		c.cordonedBy = tc.by
		req := w.requestThroughServer(homelabv1.Action_ACTION_UNCORDON, 2, c)
		req.OwnCordonOnly = tc.ownOnly
		_, err := w.runStep(req)
		if err != nil {
			t.Fatalf("%+v: uncordon: %v", tc, err)
		}
		if (c.cordonedBy != "") != tc.stays {
			t.Errorf("%+v: cordoned by %q, want the cordon to stay: %v", tc, c.cordonedBy, tc.stays)
		}
	}
}
