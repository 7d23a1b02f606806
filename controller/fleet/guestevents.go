package fleet

import (
	"context"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/link/healthtext"
	"github.com/homeiac/homelab/internal/text/human"
)

// The values of Kind and State in the entries of a guest's event log. Other states describe the guest's health.
const (
	kindSeen            = "seen"
	KindPlanned         = "planned"
	KindDone            = "done"
	KindFailed          = "failed"
	KindSkipped         = "skipped"
	KindRefused         = "refused"
	kindRepairSuspended = "parked"

	stateRepairSuspended = "parked"
	StateResumed         = "resumed"
)

// reportedState is the last state that a guest's event log shows.
type reportedState struct {
	state           string
	repairSuspended bool
}

// stateOf returns a guest's health as a key for comparisons, and as the text of an entry.
func stateOf(c assess.Condition) (state, text string) {
	seen := healthtext.Observation{Health: string(c.Health), Reason: c.Reason}
	if c.Health == assess.Unhealthy {
		seen.Signal = string(c.Signal)
	}
	return human.Join("/", string(c.Health), string(c.Signal)), seen.StoredText()
}

// reportState adds an entry to a guest's event log when its health changes, and when its repair is suspended.
func (f *Fleet) reportState(ctx context.Context, g *assess.Guest) error {
	state, text := stateOf(g.Condition)
	f.Tracker.mu.Lock()
	last, known := f.Tracker.reported[g.Name]
	f.Tracker.mu.Unlock()
	now := reportedState{state: state, repairSuspended: g.WhyRepairSuspended() != ""}
	if known && last == now {
		return nil
	}

	// A run of another controller may be working on the guest, and then writes its event log.
	holder, held, err := f.Store.RunLock.Holder(ctx)
	if err != nil {
		return err
	}
	if held && holder.Controller != f.controller {
		return nil
	}

	if !known {
		history, err := f.Store.GuestEvents.Latest(ctx, g.Name, 0)
		if err != nil {
			return err
		}
		last = lastReported(history)
	}

	if last.state != now.state && (last.state != "" || g.VM != nil) {
		if err := f.Store.GuestEvents.Append(ctx, g.Name, store.GuestEvent{At: f.Now(), Kind: kindSeen, Text: text, State: state}); err != nil {
			return err
		}
	}
	if now.repairSuspended && !last.repairSuspended {
		f.Log.Warn("guest parked", "guest", g.Name, "reason", g.WhyRepairSuspended())
		if err := f.Store.GuestEvents.Append(ctx, g.Name, store.GuestEvent{At: f.Now(), Kind: kindRepairSuspended, Text: g.WhyRepairSuspended(), State: stateRepairSuspended}); err != nil {
			return err
		}
	}

	f.Tracker.mu.Lock()
	defer f.Tracker.mu.Unlock()
	f.Tracker.reported[g.Name] = now
	return nil
}

// lastReported returns the last state that an event log shows.
func lastReported(history []store.GuestEvent) reportedState {
	var t reportedState
	for _, e := range history {
		switch {
		case e.State == stateRepairSuspended:
			t.repairSuspended = true
		case e.State == StateResumed:
			t.repairSuspended = false
		case e.Kind == kindSeen:
			t.state = e.State
			t.repairSuspended = t.repairSuspended && !strings.HasPrefix(e.State, string(assess.Healthy))
		}
	}
	return t
}
