package steps_test

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/rollout"
	"github.com/homeiac/homelab/controller/plan/steps"
)

func TestTasksThatWaitForEachOtherAreReported(t *testing.T) {
	stop := func(name string) *rollout.Task {
		return &rollout.Task{Decision: &decide.Decision{Kind: decide.Stop, Guest: &assess.Guest{Name: name, Host: &inventory.Host{Name: "pve1"}}}}
	}
	a, b := stop("a"), stop("b")
	a.After = []rollout.Wait{{On: b.Decision}}
	if all, ok := steps.Build([]*rollout.Task{a, b}); !ok || len(all) != 2 || all[0].GetId() != "stop/pve1/b" {
		t.Errorf("a waits for b: %v, %v", all, ok)
	}
	b.After = []rollout.Wait{{On: a.Decision}}
	if all, ok := steps.Build([]*rollout.Task{a, b}); ok {
		t.Errorf("each waits for the other, and these steps count as complete: %v", all)
	}
}
