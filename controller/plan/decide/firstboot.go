package decide

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// failedFirstBoot reports whether cloud-init has failed in a new VM. The only server is left out during its recreation, which
// must end with a restore.
func failedFirstBoot(p *planner, g *assess.Guest) bool {
	return g.Condition.Signal == assess.SignalCloudInit && !g.Adopted() && !g.WasHealthy() && !p.AwaitsRestore(g)
}

// refuseFailedBoot names the command that recreates all guests whose first boot has failed. A person must confirm that,
// because the guests may be in use.
func refuseFailedBoot(p *planner, g *assess.Guest) blocker.Reason {
	var failed []string
	for _, other := range p.Guests {
		if failedFirstBoot(p, other) {
			failed = append(failed, other.Name)
		}
	}

	args := destroying(remediation.Way{}, "", failed...).Args
	if last := p.Desired.Last; last != nil && last.Guests[g.Name] != nil && last.Guests[g.Name].CloudInit != g.Want.CloudInit {
		args = append(args, "-f", p.Spec.File) // the stored Spec still has the mistake
	}

	if g.Record.Inside["cloudInit"] != g.Want.CloudInitDigest {
		return blocker.Refused("cloud-init failed with the earlier Spec, and runs again only on a new system disk").With(
			remediation.Apply.To("to recreate the failed guests", args...))
	}
	return blocker.Refused(g.Condition.Text(p.Now)).With(
		remediation.Apply.To("correct the cause, then recreate the failed guests", args...), remediation.Why.To("to see the log", g.Name))
}
