package request

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func specWith(photosHost, webHost string) *spec.Spec {
	return &spec.Spec{Name: "home", Guests: map[string]*spec.Guest{"photos": {Host: photosHost}, "web": {Host: webHost}}}
}

func TestRequestSkipsAnOwnedGuestOrCancelsItsOwner(t *testing.T) {
	moving := specWith("pve2", "pve1")
	var w fleet.State
	w.LastSpec = moving
	w.RunningGoals = []string{"the-move"}
	w.Specs.Own = &specs.Spec{Goals: []*goal.Goal{{ID: "the-move", What: "move", SpecDigest: plan.SpecDigest(moving)}}}
	w.Guests = map[string]records.Guest{"photos": {Outage: records.Outage{Owner: "the-move", StoppedAt: time.Unix(1, 0)}}}

	for name, c := range map[string]struct {
		spec    *spec.Spec
		op      *assess.Operation
		cancels bool
	}{
		"the same apply":            {spec: moving},
		"an apply for another":      {spec: specWith("pve2", "pve3")},
		"an apply for that guest":   {spec: specWith("pve1", "pve1"), cancels: true},
		"a command for another":     {spec: moving, op: &assess.Operation{Kind: assess.OpStart, Guests: []string{"web"}}},
		"a command for that guest":  {spec: moving, op: &assess.Operation{Kind: assess.OpStart, Guests: []string{"photos"}}, cancels: true},
		"a command for the cluster": {spec: moving, op: &assess.Operation{Kind: assess.OpDestroy}, cancels: true},
	} {
		req := Request{Spec: c.spec, Options: fleet.PlanOptions{Op: c.op}}
		expect.Equal(t, name+": cancels the move", len(req.FindCancelled(w)) == 1, c.cancels)
		expect.Equal(t, name+": skips its guest", req.FindReserved(w)["photos"] == "move", !c.cancels)
	}
}
