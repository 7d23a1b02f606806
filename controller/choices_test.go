package controller

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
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

func TestAssignedValuesAreStoredWithSpecAndStayFixed(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	stale := request.Request{Text: []byte(shortSpec), Spec: must(specs.Parse("", []byte(shortSpec)))}
	if err := c.api.Chooser.Complete(t.Context(), &stale, nil); err != nil {
		t.Fatal(err)
	}

	o := c.apply(t.Context(), []byte(shortSpec), "", true)
	o.mustRun(t)
	if len(o.plan.GetChoices()) == 0 {
		t.Fatal("plan.Choices is empty, want at least one")
	}
	if o.summary.GetFailed() > 0 {
		t.Fatalf("failed steps = %v, want 0", o.summary.GetFailed())
	}
	if err := c.reconciler.Apply(t.Context(), stale, nil); !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("choices from before another apply: %v", err)
	}

	c.kill()
	c = f.startController()
	written := must(c.client.GetSpec(t.Context(), &controllerv1.GetSpecRequest{})).GetText()
	resolved := must(c.client.GetSpec(t.Context(), &controllerv1.GetSpecRequest{Resolved: true})).GetText()
	if string(written) != shortSpec {
		t.Errorf("written = %v, want %v", string(written), shortSpec)
	}
	expect.Contains(t, string(resolved), "  web-2:\n    host: pve2\n    image: noble\n")
	g := must(c.watcher.Status(t.Context(), rpc.Cached)).GetGuests()
	if len(g) != 3 {
		t.Fatalf("guests = %v, want 3 of them", g)
	}
	if g[0].GetName() != "huge" {
		t.Errorf("first guest = %q, want huge", g[0].GetName())
	}
	if g[0].GetHost() != "" {
		t.Errorf("host of the guest that fits nowhere = %q, want none", g[0].GetHost())
	}

	for _, text := range [][]byte{written, resolved, nil} {
		p := must(c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: text})).GetPlan()
		statesMore := string(text) == string(resolved)
		if len(p.GetSteps())+len(p.GetChoices()) > 0 {
			t.Errorf("plan = %v, want no steps or choices for:\n%s", p, text)
		}
		if (p.GetSpecChange() != nil) != statesMore {
			t.Errorf("Spec change = %v, want one: %t, for:\n%s", p.GetSpecChange(), statesMore, text)
		}
	}
}

func TestSpecWhoseOnlyNewGuestDoesNotFitIsNotStored(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	c.apply(t.Context(), []byte(shortSpec), "", true).mustRun(t)

	for _, edit := range []struct {
		name, text string
		refused    bool
	}{
		{"a higher count", strings.Replace(shortSpec, "huge: {", "huge: {count: 2, ", 1), true},
		{"a setting beside a guest that did not fit before", shortSpec + "defaults: {keep: 14d}\n", false},
	} {
		p := must(c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: []byte(edit.text)})).GetPlan()
		expect.Equal(t, edit.name+" is refused", p.GetSpecChange().GetRefused(), edit.refused)

		c.apply(t.Context(), []byte(edit.text), "", true).mustRun(t)
		stored := must(c.client.GetSpec(t.Context(), &controllerv1.GetSpecRequest{})).GetText()
		expect.Equal(t, edit.name+" is stored", string(stored) == edit.text, !edit.refused)
	}
}

func TestPlanNamesOnlyAnEndpointThatTheUserProvides(t *testing.T) {
	t.Parallel()
	c := newFleet(t, hostNames(2)...).startController()
	for endpoint, want := range map[string]string{"10.0.0.50": "10.0.0.50:6443", "{vip: 10.0.0.50}": ""} {
		text := shortSpec + "  server: {networks: [{network: lan, ip: 10.0.0.20}], k3s: {role: server}}\nk3s: {version: v1.35.0+k3s1, endpoint: " + endpoint + "}\n"
		resp := must(c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: []byte(text)}))
		expect.Equal(t, "external endpoint for "+endpoint, resp.GetExternalEndpoint(), want)
	}
}

func TestK3sVersionIsAssignedAgainOnlyAfterEverythingWasDestroyed(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
	assignsVersion := func() bool {
		choices := must(f.c.client.Plan(t.Context(), &controllerv1.PlanRequest{})).GetPlan().GetChoices()
		return slices.ContainsFunc(choices, func(c *homelabv1.Choice) bool { return c.GetSection() == "k3s" })
	}

	f.mustRun("destroy --yes --confirm lab")
	expect.Equal(t, "a version is assigned while data disks are retained", assignsVersion(), false)
	f.mustRun("destroy --all --yes --confirm lab")
	expect.Equal(t, "a version is assigned after destroy --all", assignsVersion(), true)
}
