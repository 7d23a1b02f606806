package goal

import (
	"cmp"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/remediation"
)

// ContinueCommand returns the command that plans what the goal has not done. It repeats no reboot, and no recreation that may have begun.
func (g *Goal) ContinueCommand(purpose string) remediation.Fix {
	op := g.Operation
	switch {
	case g.IsMaintenance():
		return g.continueMaintenanceCommand(purpose)
	case op.Is(assess.OpRecreateOutdated):
		return remediation.RecreateOutdated.To(purpose, op.NamedGuests()...)
	case op.Is(assess.OpRecreate) && g.Confirmed != nil && !op.Finishes:
		return remediation.Recreate.To(purpose, op.Guest)
	case op.Is(assess.OpRestore):
		return remediation.Restore.To(purpose, op.Snapshot.GetName())
	case op.Is(assess.OpForgetCluster):
		return remediation.NewCluster.To(purpose)
	case op.Is(assess.OpDrain):
		return remediation.Drain.To(purpose, op.Host)
	case op.Is(assess.OpUndrain):
		return remediation.Undrain.To(purpose, op.Host)
	}

	var flags []string
	if g.NoRestart {
		flags = append(flags, "--no-restart")
	}
	if g.Prune {
		flags = append(flags, "--prune")
	}
	return remediation.Apply.To(purpose, flags...)
}

func (g *Goal) continueMaintenanceCommand(purpose string) remediation.Fix {
	switch c := g.Command; {
	case c == nil: // a window, or the record of an earlier release
		return remediation.Command(g.What).To(purpose)
	case c.Name != remediation.RebootHost:
		return c.Name.To(purpose, c.Args...).ForSpec(cmp.Or(c.Spec, remediation.AllSpecs))
	}
	hosts, _ := g.remainingMachines()
	if len(hosts) == 0 {
		return remediation.Undrain.To(purpose, g.Operation.Host)
	}
	return remediation.RebootHost.To(purpose, hosts...)
}

// Fix returns how to finish a goal that has stopped: the end of the drain that it has left, if any, and then ContinueCommand.
func (g *Goal) Fix(drained map[string]records.Drain) remediation.Fix {
	rest := g.ContinueCommand("to finish the remaining work")
	if !g.IsMaintenance() || rest.Command == remediation.Undrain {
		return rest
	}
	host := g.Operation.Host
	if _, left := drained[host]; !left {
		return rest
	}
	return remediation.Undrain.To("when "+host+" is running, to start its guests", host).FollowedBy(g.ContinueCommand("then"))
}
