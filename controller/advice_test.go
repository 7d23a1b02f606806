package controller

import (
	"slices"
	"strings"
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

func TestAgentAdviceNamesTheSpecLiveAndStored(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	failures := map[string]error{
		"trial-1": errdefs.Errorf(errdefs.ErrRefused, "no; %v", remediation.Plan.See()),
		"trial-2": errdefs.Errorf(errdefs.ErrRefused, "its log says: hlctl destroy"),
	}
	f.fail = func(s *homelabv1.Step) error { return failures[s.GetGuest()] }
	c := f.startController()
	c.apply(t.Context(), plainSpec("home", 210, 1), "", true).mustBeComplete(t)

	live := c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: plainSpec("trial", 220, 2), Yes: true, NewSpec: "trial"}).events
	var stored []*homelabv1.Event
	must(c.Store.Events.Follow(t.Context(), live[0].GetRun(), false, func(e *homelabv1.Event) error {
		stored = append(stored, e)
		return nil
	}))

	for _, end := range []string{"no; see: hlctl --spec trial plan", "its log says: hlctl destroy\n  fix the cause, then: hlctl --spec trial apply"} {
		says := func(e *homelabv1.Event) bool {
			return strings.HasSuffix(e.GetText(), end) && len(e.GetWaysOut()) == 1 && e.GetWaysOut()[0].GetSpec() == "trial"
		}
		if !slices.ContainsFunc(live, says) {
			t.Errorf("no live event ends with %q:\n%v", end, live)
		}
		if !slices.ContainsFunc(stored, says) {
			t.Errorf("no stored event ends with %q:\n%v", end, stored)
		}
	}

	stream := must(c.client.Exec(t.Context(), &controllerv1.ExecRequest{Guest: "nobody", Argv: []string{"true"}}))
	if _, err := stream.Recv(); len(remediation.FixesIn(err)) != 1 {
		t.Errorf("a client gets no value with: %v", err)
	}
}
