package assess

import (
	"time"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/remediation"
)

// The guests of a drained host stay off until the host has booted again, or a person ends the drain. It is
// not enough that the host answers again: somebody may still be working on it.

// DrainedHosts returns the hosts whose guests stay off, and the drained hosts that are back.
func DrainedHosts(want Desired, seen Observed, now time.Time) (off map[string]records.Drain, back []string) {
	off = map[string]records.Drain{}
	if len(want.Drained) == 0 {
		return off, nil
	}
	for _, h := range inventory.Hosts(want.Spec, seen.Hosts, "") {
		switch d, drained := want.Drained[h.Name]; {
		case !drained || !h.Want.Enabled:
		case !d.Ended && !hasRebooted(h, d, now):
			off[h.Name] = d
		case h.Obs != nil:
			back = append(back, h.Name)
		}
	}
	return off, back
}

// hasRebooted reports whether a host has booted since it was drained. The record of an earlier release lacks the id of the boot.
func hasRebooted(h *inventory.Host, d records.Drain, now time.Time) bool {
	if id := h.Obs.GetBootId(); id != "" && d.BootID != "" {
		return id != d.BootID
	}
	return h.BootedAfter(d.At, now)
}

// markDrained blocks all changes on drained hosts, except for the operation that drains or undrains the host.
func markDrained(st *State, seen Observed) {
	off, _ := DrainedHosts(st.Desired, seen, st.Now)
	for name := range off {
		if st.Desired.Operation.Maintains(name) {
			continue
		}
		h := st.Fleet.Hosts[name]
		h.Drained = true
		if !h.Blocked.Blocks() {
			h.Blocked = drainedReason(h)
		}
	}
}

func drainedReason(h *inventory.Host) blocker.Reason {
	return blocker.Skipped("host " + h.Name + " is drained").With(remediation.Undrain.To("to start its guests again", h.Name))
}

// explainDrained returns the reason that blocks a guest of a drained host. It is only a remark in an apply, and a
// refusal in an operation.
func explainDrained(st *State, g *Guest) blocker.Reason {
	if st.Desired.Operation != nil {
		return drainedReason(g.Host).As(blocker.Refused)
	}
	if g.Target != nil {
		return drainedReason(g.Host).WithPrefix("the guest cannot move to " + g.Target.Name + " yet: ")
	}
	return drainedReason(g.Host).As(blocker.Info)
}
