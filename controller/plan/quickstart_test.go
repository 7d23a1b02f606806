package plan_test

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/cli/firstspec/firstspectest"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/resolve"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// newQuickStart returns newly installed hosts, with the Spec that hlctl init writes for them. Each worker gets a claim on its data disk.
func newQuickStart(t rapid.TB, hosts int) *plantest.World {
	t.Helper()
	bare := &spec.Spec{Hosts: map[string]*spec.Host{}}
	for i := range hosts {
		bare.Hosts[fmt.Sprint("pve", i+1)] = &spec.Host{Enabled: true}
	}
	w := plantest.New(bare)
	for i, name := range bare.HostNames() {
		w.Hosts[name].Bridges[0].Networks = []*homelabv1.HostNetwork{{Address: fmt.Sprintf("192.0.2.%d/24", 11+i), Gateway: "192.0.2.1"}}
		w.Hosts[name].Containers = []int32{int32(100 + i)}
	}

	short, faults := spec.Parse("homelab.yaml", firstspectest.Spec(plantest.Fleet, hosts, "192.0.2"))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	answers := resolve.Answers{K3sVersion: "v1.35.0+k3s1", InUse: map[netip.Addr]bool{}}
	for i := range byte(50) {
		answers.InUse[netip.AddrFrom4([4]byte{192, 0, 2, i})] = false
	}
	chosen := resolve.Resolve(resolve.Input{Spec: short, Hosts: w.Observed().Hosts, Now: w.Now, Answers: answers})
	if w.Spec, faults = short.Complete(chosen.Choices); faults.Err() != nil || len(w.Spec.Guests) != hosts+1 {
		t.Fatalf("the Spec is not complete: %v %v %v", faults.Err(), chosen.Questions, chosen.Notes)
	}

	for _, image := range w.Spec.Images { // the model downloads no checksums
		image.SHA256 = strings.Repeat("ab", 32)
	}
	for _, name := range w.Spec.GuestNames()[1:] {
		w.DataClaims[name] = "apps/photos-" + name
	}
	return w
}

// drawsQuickStart decides whether a world is that of the quick start.
func drawsQuickStart(t *rapid.T) bool { return rapid.IntRange(0, 3).Draw(t, "quick start") == 3 }

// drawQuickStart draws one host, or two that may be a Proxmox cluster.
func drawQuickStart(t *rapid.T) *plantest.World {
	w := newQuickStart(t, rapid.IntRange(1, 2).Draw(t, "hosts"))
	if len(w.Hosts) == 1 || rapid.Bool().Draw(t, "alone") {
		for _, h := range w.Hosts {
			h.PVE = ""
		}
	}
	return w
}

// applyFirstPlan makes a new world healthy.
func applyFirstPlan(t rapid.TB, w *plantest.World) *plantest.World {
	t.Helper()
	w.Apply(w.Plan(), alwaysSucceed)
	w.Now = w.Now.Add(time.Hour)
	if p := w.Plan(); len(p.GetSteps())+len(openNotes(p)) > 0 {
		t.Fatalf("a fresh fleet is not well: %s", render(p))
	}
	return w
}

// firstServer returns the name of a drawn fleet's first guest, which is a server.
func firstServer(w *plantest.World) string { return w.Spec.GuestNames()[0] }
