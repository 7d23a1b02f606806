package plan_test

import (
	"slices"
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestDrainOfTheOnlyWorkerKnowsTheServer(t *testing.T) {
	const available = 3 << 30
	for name, c := range map[string]struct {
		server string
		room   int64
		change func(*plantest.World, *homelabv1.NodesView)
	}{
		"the quick start": {"server-1", available, func(*plantest.World, *homelabv1.NodesView) {}},
		"the server shrinks": {"server-1", 0, func(w *plantest.World, _ *homelabv1.NodesView) {
			w.Spec.Guests["server-1"].Memory.Bytes -= 1 << 30
		}},
		"a second server": {"", 0, func(_ *plantest.World, view *homelabv1.NodesView) {
			view.Nodes = append(view.Nodes, &homelabv1.Node{Name: "other", Server: true, Ready: plantest.Yes()})
		}},
		"a person has cordoned the worker": {"", 0, func(_ *plantest.World, view *homelabv1.NodesView) {
			for _, n := range view.GetNodes() {
				n.Cordoned = !n.GetServer()
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := applyFirstPlan(t, newQuickStart(t, 1))
			seen := w.Observed()
			probes := seen.Hosts["pve1"].Probes
			for _, probe := range probes {
				probe.K3S.System = &homelabv1.GuestSystem{TotalMemoryBytes: 4 << 30, AvailableMemoryBytes: available}
			}
			w.Spec.Guests["worker-1"].Memory.Bytes += 1 << 30
			c.change(w, probes["server-1"].GetK3S().GetNodes())

			p := plan.Make(w.Desired(), seen, w.Now)
			at := slices.IndexFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetNode() == "worker-1" })
			if at < 0 {
				t.Fatalf("the worker is not drained:\n%s", render(p))
			}

			server := p.GetSteps()[at].GetOnlyServer()
			expect.Equal(t, "the only server", server.GetNode(), c.server)
			expect.Equal(t, "its available memory", server.GetAvailableBytes(), c.room)
		})
	}
}
