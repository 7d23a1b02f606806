package steps

import (
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// joinNode joins a guest, after it has removed what an earlier VM of the guest left in the cluster.
func joinNode(c *chain) {
	if c.Departure != nil {
		leaveCluster(c, func() {})
	}
	reason := c.Reason
	if c.Behind != "" {
		reason += ", after " + c.Behind
	}
	c.addStep(homelabv1.Action_ACTION_JOIN, reason+c.Joining.Detail)
}

// cleanOldDisk removes the cluster's state from an old system disk before its server joins, so that etcd never starts with old data.
func cleanOldDisk(c *chain) {
	removeState(c, "k3s on the old disk has outdated cluster data")
}

func labelNode(c *chain) {
	c.addServerStep(c.Via, homelabv1.Action_ACTION_LABEL, decide.ChangeTexts(c.Changes)).Changes = c.Changes
}
