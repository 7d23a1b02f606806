package cli

import (
	"slices"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestARestoreConfirmsNothingOutsideTheCluster(t *testing.T) {
	steps := []*homelabv1.Step{
		{Action: homelabv1.Action_ACTION_FETCH}, {Action: homelabv1.Action_ACTION_CREATE, Guest: "k3s-1"},
		{Action: homelabv1.Action_ACTION_RESTORE, Guest: "k3s-1"}, {Action: homelabv1.Action_ACTION_JOIN, Guest: "k3s-2"},
	}
	if !onlyJoins(&homelabv1.Plan{Steps: steps}) {
		t.Error("a plain restore asks twice")
	}
	for _, more := range []*homelabv1.Step{
		{Action: homelabv1.Action_ACTION_CHANGE, Guest: "nas"}, {Action: homelabv1.Action_ACTION_DESTROY, Guest: "k3s-1", Destroys: true},
	} {
		if onlyJoins(&homelabv1.Plan{Steps: append(slices.Clone(steps), more)}) {
			t.Errorf("nobody is asked for %v", more)
		}
	}
}
