package steps

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// restartGuest drains a node, updates its k3s, restarts its VM, and uncordons the node. Each of these is optional. A guest
// that moves is migrated between its stop and its start.
func restartGuest(c *chain) {
	r := c.Restarting
	defer tolerateFailedLiveChanges(c)
	if c.SnapshotFirst {
		takeSnapshot(c, r.SnapshotVia)
	}
	if r.DrainVia != nil {
		drainForRestart(c, r.DrainVia)
	}

	if r.Takeover != "" {
		s := c.addStep(homelabv1.Action_ACTION_TAKEOVER, r.Takeover)
		s.Restarts = true
		s.PausesCluster = c.PausesCluster
	}
	if r.K3s != "" {
		s := c.addStep(homelabv1.Action_ACTION_UPDATE, r.K3s)
		s.Changes = c.Changes
		s.Deletes = c.Deletes
		s.Restarts = true
		s.EtcdFull = c.EtcdFull
		s.PausesCluster = c.PausesCluster
	}

	if r.VM != "" {
		if c.guest.NotStopped() || c.Kind != decide.Migrate {
			s := c.addStep(homelabv1.Action_ACTION_STOP, r.VM)
			s.Restarts = true
			s.PausesCluster = c.PausesCluster
		}
		changeOffline(c)
		if c.Kind == decide.Migrate {
			moveVM(c, "Proxmox migrates the VM to "+c.guest.Target.Name+" while it is stopped")
			startGuest(c, "on "+c.guest.Host.Name)
			giveAccess(c)
		} else if r.Settings {
			startGuest(c, "with the new settings")
		} else {
			startGuest(c, "again")
		}
		mountAndRejoin(c)
	}

	if r.Uncordons {
		uncordonNode(c, r.DrainVia)
	}
}

// tolerateFailedLiveChanges lets a restart begin although the guest's live changes have failed: it does not need them.
func tolerateFailedLiveChanges(c *chain) {
	if c.Kind != decide.Restart {
		return
	}
	for _, s := range c.builder.changes[c.guest.Name] {
		if action.LiveOnly(s.GetChanges()) && !slices.Contains(c.steps[0].GetDespite(), s.GetId()) {
			c.steps[0].Despite = append(c.steps[0].Despite, s.GetId())
		}
	}
}

// updateK3s changes settings of k3s that need no restart.
func updateK3s(c *chain) {
	s := c.addStep(homelabv1.Action_ACTION_UPDATE, c.Reason)
	s.Changes = c.Changes
	s.Deletes = c.Deletes
}

// drainForRestart drains the Node of a guest that keeps everything, so pods that cannot be evicted do not stop the plan.
func drainForRestart(c *chain, server *assess.Guest) {
	s := drainNode(c, server)
	s.Restarts = true
	s.PausesCluster = c.PausesCluster
	s.KeepsContainers = c.Restarting != nil && c.Restarting.KeepsContainers

	if s.GetKeepsContainers() {
		s.Reason = "cordon the node; its containers keep running"
	} else if !c.Pods.KeepsBudgets {
		s.Reason += "; " + decide.DrainTimeoutText(c.guest)
	}
}

func uncordonNode(c *chain, server *assess.Guest) {
	if server.Name == c.guest.Name {
		server = c.guest // it may have moved
	}
	c.addServerStep(server, homelabv1.Action_ACTION_UNCORDON, "make the node schedulable again")
}
