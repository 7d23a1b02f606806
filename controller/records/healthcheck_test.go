package records

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

func TestInterruptionRecordsPendingHealthChecks(t *testing.T) {
	const stop, verify, verifyCluster = homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_VERIFY, homelabv1.Action_ACTION_VERIFY_CLUSTER
	sp := &spec.Spec{Guests: map[string]*spec.Guest{"w-1": {Name: "w-1", Verify: []string{"true"}, K3s: &spec.K3sNode{Role: spec.RoleAgent}}}}
	for _, c := range []struct {
		name            string
		actions         []homelabv1.Action
		reboots, joined bool
		own, cluster    bool
	}{
		{name: "both follow", actions: []homelabv1.Action{stop, verify, verifyCluster}, joined: true, own: true, cluster: true},
		{name: "both come before", actions: []homelabv1.Action{verify, verifyCluster, stop}, joined: true},
		{name: "a later part of a reboot runs its commands", actions: []homelabv1.Action{stop}, reboots: true, joined: true, own: true},
		{name: "but not in a member that was removed", actions: []homelabv1.Action{stop}, reboots: true},
	} {
		var steps []*homelabv1.Step
		for _, a := range c.actions {
			steps = append(steps, &homelabv1.Step{Id: a.String(), Action: a, Guest: "w-1"})
		}
		rec := Guest{Name: "w-1", ReadyAt: noon, Joined: c.joined}
		run := NewRun("lab", sp, Purpose{Reboots: c.reboots}, steps, nil)

		writes, err := run.RecordStepStart(run.StepOf("w-1", stop), func(string) (Guest, bool) { return rec, true }, StepInput{})
		for _, w := range writes {
			if err == nil {
				err = w.Change(&rec)
			}
		}
		if err != nil {
			t.Fatalf("%s: Begin: %v", c.name, err)
		}

		if rec.Unverified != c.own {
			t.Errorf("%s: Unverified = %t, want %t", c.name, rec.Unverified, c.own)
		}
		if rec.ClusterUnverified != c.cluster {
			t.Errorf("%s: ClusterUnverified = %t, want %t", c.name, rec.ClusterUnverified, c.cluster)
		}
	}
}

func TestFailureCountsOnlyWhileItsCommandsCanRun(t *testing.T) {
	commands := []string{"true"}
	node := &spec.K3sNode{Role: spec.RoleAgent}
	sp := &spec.Spec{K3s: &spec.K3s{Verify: commands}}
	rec := Guest{Unverified: true, VerifyFailure: "guests.a.verify[0]: exit 1", ClusterVerifyFailure: "k3s.verify[0]: exit 1"}

	for _, c := range []struct {
		name  string
		guest spec.Guest
		want  string
	}{
		{"with its own commands", spec.Guest{Verify: commands, K3s: node}, "guests.a.verify[0]: exit 1"},
		{"without them", spec.Guest{K3s: node}, "k3s.verify[0]: exit 1"},
		{"outside the cluster", spec.Guest{}, ""},
		{"a standby", spec.Guest{Verify: commands, K3s: node, State: spec.StateStopped}, ""},
	} {
		if got := rec.HealthCheckFailure(sp, &c.guest); got != c.want {
			t.Errorf("%s: HealthCheckFailure = %q, want %q", c.name, got, c.want)
		}
	}
}
