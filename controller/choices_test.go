package controller

import (
	"errors"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

const shortSpec = `apiVersion: homelab/v1
name: lab
networks: {lan: {subnet: 10.0.0.0/24}}
hosts: {pve1: &host {bridges: {lan: vmbr0}}, pve2: *host}
images: {noble: {url: "file:///var/lib/homelab/noble.img"}}
guests:
  web: {count: 2, state: stopped}
  huge: {memory: 1T}
`

func TestChoicesAreStoredWithTheSpecAndMadeOnce(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.up()
	stale := request.Request{Text: []byte(shortSpec), Spec: must(specs.Parse("", []byte(shortSpec)))}
	if err := c.api.Chooser.Complete(t.Context(), &stale, nil); err != nil {
		t.Fatal(err)
	}
	if o := c.apply(t.Context(), []byte(shortSpec), "", true); o.err != nil || len(o.plan.GetChoices()) == 0 || o.summary.GetFailed() > 0 {
		t.Fatalf("%v, %v, choices %v", o.err, o.summary, o.plan.GetChoices())
	}
	if err := c.reconciler.Apply(t.Context(), stale, nil); !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("choices from before another apply: %v", err)
	}
	c.kill()
	c = f.up()
	written := must(c.client.GetSpec(t.Context(), &controllerv1.GetSpecRequest{})).GetText()
	resolved := must(c.client.GetSpec(t.Context(), &controllerv1.GetSpecRequest{Resolved: true})).GetText()
	if string(written) != shortSpec || !strings.Contains(string(resolved), "  web-2:\n    state: stopped\n    host: pve2\n    image: noble\n") {
		t.Errorf("written:\n%s\nresolved:\n%s", written, resolved)
	}
	if g := must(c.watcher.Status(t.Context(), false, false)).GetGuests(); len(g) != 3 || g[0].GetName() != "huge" || g[0].GetHost() != "" {
		t.Errorf("status lacks the guest that fits nowhere: %v", g)
	}
	for _, text := range [][]byte{written, resolved, nil} {
		p := must(c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: text})).GetPlan()
		statesMore := string(text) == string(resolved)
		if len(p.GetSteps())+len(p.GetChoices()) > 0 || (p.GetSpecChange() != nil) != statesMore {
			t.Errorf("%s\nplans %v", text, p)
		}
	}
}
