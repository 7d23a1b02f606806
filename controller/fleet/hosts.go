package fleet

import (
	"time"

	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/gossip"
	"github.com/homeiac/homelab/internal/spec"
)

// asRemoved is how a host is seen that was removed and that the Spec still names.
func asRemoved(s HostState, now time.Time) HostState {
	const reason = "removed: its certificate is revoked; remove it from the Spec, or add it again: hlctl hosts add"
	if s.LastSeen.IsZero() {
		return enter(s, homelabv1.HostState_HOST_STATE_UNKNOWN, reason, time.Time{})
	}
	return enter(s, homelabv1.HostState_HOST_STATE_AGENT_GONE, reason, now)
}

// Forget drops what is kept of a host, and says whether it was ever seen.
func (o *Observer) Forget(name string) (seen bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.hosts[name]
	delete(o.hosts, name)
	return !s.LastSeen.IsZero()
}

// TargetOf says how the agent of a host of the Spec is reached.
func TargetOf(h *spec.Host) Target {
	t := Target{Name: h.Name, disabled: !h.Enabled, rate: h.Limits.Images}
	if h.Address.IsValid() {
		t.address = h.Address.String()
	}
	return t
}

// notAsked is why nothing is known of a host that an earlier life of the
// controller has seen.
const notAsked = "not checked yet since this controller started"

// HasUncheckedHosts says whether there is a host that this life has not asked yet, so that
// what was seen lately says less than could be known.
func (o *Observer) HasUncheckedHosts() bool {
	for _, s := range o.All() {
		if s.Reason == notAsked {
			return true
		}
	}
	return false
}

// Restore sets what an earlier life of the controller saw of a host.
func (o *Observer) Restore(name string, h store.Host) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := HostState{name: name, LastSeen: h.Seen, Address: h.Address, Version: h.Version, VMIDs: h.VMIDs, Reason: h.Reason}
	s.State, s.Since = homelabv1.HostState(h.State), h.Since
	if s.State == homelabv1.HostState_HOST_STATE_ONLINE || s.State == homelabv1.HostState_HOST_STATE_DEGRADED {
		// It was there then; whether it is now is not known until it is asked.
		s.State, s.Reason = homelabv1.HostState_HOST_STATE_UNKNOWN, notAsked
	}
	o.hosts[name] = s
}

// MarkLost notes that the gossip lost an agent. It is silent until a connection
// shows that its host answers.
func (o *Observer) MarkLost(name string, p gossip.Peer) {
	o.update(name, func(s HostState) HostState {
		if s.LastSeen.IsZero() {
			return s
		}
		return enter(s, homelabv1.HostState_HOST_STATE_SILENT, "nothing answers at "+p.Address, silentSince(s, p, o.now()))
	})
}

// All are all hosts that were ever seen or asked for.
func (o *Observer) All() map[string]HostState {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := make(map[string]HostState, len(o.hosts))
	for name, s := range o.hosts {
		out[name] = s
	}
	return out
}
