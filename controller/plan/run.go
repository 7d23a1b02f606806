package plan

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// RunOf returns the rules by which the steps of a plan change the records. want and seen are those of the plan.
func RunOf(want assess.Desired, seen assess.Observed, p *homelabv1.Plan, requestID string) *records.Run {
	op := want.Operation
	purpose := records.Purpose{Operation: op != nil, Destroys: op.Is(assess.OpDestroy), Removes: op.Is(assess.OpRemove), Reboots: op.Reboot() != nil}
	purpose.Returns = op.Is(assess.OpReturn)
	if op.Is(assess.OpDelete) {
		purpose.Deleted = op.NamedGuests()
	}
	if !purpose.Destroys && !purpose.Reboots && !p.GetForgetsCluster() && want.Cluster.GetRestoring() == "" {
		purpose.Owner = requestID
	}

	hosts := make(map[string]*homelabv1.Observation, len(seen.Hosts))
	for name, h := range seen.Hosts {
		hosts[name] = h.Observation
	}
	return records.NewRun(want.Fleet, want.Spec, purpose, p.GetSteps(), hosts)
}
