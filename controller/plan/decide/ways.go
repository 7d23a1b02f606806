package decide

import (
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/internal/wayout"
)

// The ways out that several rules offer.

// thenApply follows a note about something that a later plan does.
var thenApply = wayout.Apply.To("then")

// later returns the way of waiting for something that has no known end.
func later(text string) wayout.Way { return wayout.Wait(time.Time{}, text) }

// ToWake returns the way that gets an unhealthy guest going again with its disk.
func ToWake(purpose string, g *assess.Guest) wayout.Way {
	if s := g.Condition.Signal; g.Off() && s != assess.SignalPanicked && s != assess.SignalInternalError {
		return wayout.Start.To(purpose, g.Name)
	}
	return wayout.Restart.To(purpose, g.Name)
}

// toSeeWhy returns the way to a guest's story.
func toSeeWhy(g *assess.Guest) wayout.Way { return wayout.Why.To("to see why", g.Name) }

// toUndo returns the way out of an interrupted command that has left a guest without its system disk.
func toUndo(guest string) wayout.Way { return wayout.Undo.To("to bring the disk back", guest) }

// noVM refuses work on a guest that has no VM.
func noVM() block.Reason { return block.Refused("it has no VM").With(wayout.Apply.To("to create it")) }

// noCluster refuses work on a cluster that does not exist yet.
func noCluster() block.Reason {
	return block.Refused("there is no cluster yet").With(wayout.Apply.To("to create it"))
}

// destroying returns a command with the flags that give up the disks of guests.
func destroying(w wayout.Way, purpose string, guests ...string) wayout.Way {
	w.Purpose = purpose
	for _, name := range guests {
		w.Args = append(w.Args[:len(w.Args):len(w.Args)], "--destroy", name)
	}
	return w
}

// asked returns the command of this plan, as far as it may destroy guests that nobody has named.
func asked(p *planner) wayout.Way {
	op := p.Want.Operation
	switch {
	case op.Is(assess.OpRecreateOutdated):
		return wayout.Renew.To("", op.On()...)
	case op.Is(assess.OpRestore):
		return wayout.Restore.To("", op.Snapshot.GetName())
	case op.Is(assess.OpForgetCluster):
		return wayout.NewCluster.To("")
	case op.Is(assess.OpDestroy):
		return wayout.Destroy.To("")
	}
	return wayout.Apply.To("")
}
