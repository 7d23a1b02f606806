package decide

import (
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// The ways out that several rules offer.

// thenApply follows a note about something that a later plan does.
var thenApply = remediation.Apply.To("then")

// later returns the way of waiting for something that has no known end.
func later(text string) remediation.Way { return remediation.Wait(time.Time{}, text) }

// ToWake returns the way that gets an unhealthy guest going again with its disk.
func ToWake(purpose string, g *assess.Guest) remediation.Way {
	if s := g.Condition.Signal; g.Off() && s != assess.SignalPanicked && s != assess.SignalInternalError {
		return remediation.Start.To(purpose, g.Name)
	}
	return remediation.Restart.To(purpose, g.Name)
}

// toSeeWhy returns the way to a guest's event log.
func toSeeWhy(g *assess.Guest) remediation.Way { return remediation.Why.To("to see why", g.Name) }

// toUndo returns the way out of an interrupted command that has left a guest without its system disk.
func toUndo(guest string) remediation.Way {
	return remediation.Undo.To("to bring the disk back", guest)
}

// noVM refuses work on a guest that has no VM.
func noVM() blocker.Reason {
	return blocker.Refused("it has no VM").With(remediation.Apply.To("to create it"))
}

// noCluster refuses work on a cluster that does not exist yet.
func noCluster() blocker.Reason {
	return blocker.Refused("there is no cluster yet").With(remediation.Apply.To("to create it"))
}

// destroying returns a command with the flags that give up the disks of guests.
func destroying(w remediation.Way, purpose string, guests ...string) remediation.Way {
	w.Purpose = purpose
	for _, name := range guests {
		w.Args = append(w.Args[:len(w.Args):len(w.Args)], "--destroy", name)
	}
	return w
}

// asked returns the command of this plan, as far as it may destroy guests that nobody has named.
func asked(p *planner) remediation.Way {
	op := p.Desired.Operation
	switch {
	case op.Is(assess.OpRecreateOutdated):
		return remediation.Renew.To("", op.On()...)
	case op.Is(assess.OpRestore):
		return remediation.Restore.To("", op.Snapshot.GetName())
	case op.Is(assess.OpForgetCluster):
		return remediation.NewCluster.To("")
	case op.Is(assess.OpDestroy):
		return remediation.Destroy.To("")
	}
	return remediation.Apply.To("")
}
