package steps

import (
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// join joins a guest, after it has removed what an earlier VM of the guest left in the cluster.
func join(c *chain) {
	if c.Departure != nil {
		leave(c, func() {})
	}
	reason := c.Reason
	if c.Behind != "" {
		reason += ", after " + c.Behind
	}
	c.step(homelabv1.Action_ACTION_JOIN, reason+c.Joining.Detail)
}

// cleanOldDisk removes the cluster's state from an old system disk before its server joins, so that etcd never starts with old data.
func cleanOldDisk(c *chain) {
	removeState(c, "k3s on the old disk has outdated cluster data")
}

func label(c *chain) {
	c.through(c.Via, homelabv1.Action_ACTION_LABEL, decide.ChangeTexts(c.Changes)).Changes = c.Changes
}
