package cluster

import (
	"fmt"
	"time"

	"github.com/homeiac/homelab/lab/pve/node"
)

// lrmLingers is how long a local resource manager keeps its watchdog after its last resource: 60 rounds (LRM.pm).
const lrmLingers = 10 * time.Minute

// LRM is the local resource manager of a node. It only reports its state, and resets no host.
type LRM struct{ armedUntil time.Time }

// WriteStatus writes lrm_status.
func (l *LRM) WriteStatus(h *node.Node, now time.Time) error {
	if !h.IsPmxcfsMounted() || !h.Quorate() {
		return nil
	}

	vmids, err := h.Guests()
	if err != nil {
		return err
	}
	for _, vmid := range vmids {
		managed, _, err := HAManaged(h, vmid)
		if err != nil {
			return err
		}
		if managed {
			l.armedUntil = now.Add(lrmLingers)
		}
	}

	state := "wait_for_agent_lock"
	if now.Before(l.armedUntil) {
		state = "active"
	}
	status := fmt.Appendf(nil, `{"mode":"active","results":{},"timestamp":%d,"state":%q}`, now.Unix(), state)
	return h.WritePVE("nodes/"+h.Config().NodeName+"/lrm_status", status)
}
