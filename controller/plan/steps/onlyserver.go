package steps

import homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"

// saveCluster takes the snapshot that the only server gets back. It follows all checks, so that little is written after it.
func saveCluster(c *chain) {
	if !c.Departure.SavesCluster {
		return
	}
	c.addStep(homelabv1.Action_ACTION_CHECK, "that k3s can be installed again")
	if c.Departure.DrainsItself {
		s := drainNode(c, c.guest)
		s.IgnoresBudgets = c.Departure.IgnoresBudgets
	}
	c.addServerStep(c.guest, homelabv1.Action_ACTION_SNAPSHOT, "of etcd, for the new VM")
}

// markRestored marks the steps so far, which take the only server away, as followed by a restore.
func markRestored(c *chain) {
	for _, s := range c.steps {
		s.Restores = c.Departure.Restores
	}
}
