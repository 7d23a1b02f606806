package steps

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/human"
)

// leaveCluster takes a node out of the cluster: it drains the Node, calls stop, and removes the Node and the etcd member.
// If the cluster has nothing of the guest, it only calls stop.
func leaveCluster(c *chain, stop func()) {
	d := c.Departure
	if d.Drains {
		drainNode(c, d.Via).IgnoresBudgets = d.IgnoresBudgets
	}
	stop()
	if d.Via == nil {
		return
	}

	reason := d.Reason
	if d.QuorumText != "" {
		reason += "; " + d.QuorumText
	}
	s := c.addServerStep(d.Via, homelabv1.Action_ACTION_LEAVE, reason)
	s.MemberId = d.Member.GetId()
	s.Quorum = d.QuorumText
}

// snapshotBeforeLeaving takes an etcd snapshot if a server leaves.
func snapshotBeforeLeaving(c *chain) {
	if c.Departure.Via != nil && c.guest.Want.IsServer() {
		takeSnapshot(c, c.Departure.Via)
	}
}

func takeSnapshot(c *chain, server *assess.Guest) {
	c.addServerStep(server, homelabv1.Action_ACTION_SNAPSHOT, "of etcd, taken from "+server.Name)
}

// snapshotCluster takes an etcd snapshot that belongs to no guest.
func snapshotCluster(c *chain) {
	host := c.Via.Host.Name
	c.add(&homelabv1.Step{Id: "snapshot/" + host + "/" + c.Via.Name, Action: homelabv1.Action_ACTION_SNAPSHOT, Host: host, Through: c.Via.Name, Reason: c.Reason})
}

func drainNode(c *chain, server *assess.Guest) *homelabv1.Step {
	return c.addServerStep(server, homelabv1.Action_ACTION_DRAIN, "evict the node's pods")
}

// haltK3s stops k3s in a node that leaves. If the cluster has only two servers, the node leaves etcd first,
// because the other server alone would have no quorum to remove it.
func haltK3s(c *chain, reason string) {
	d := c.Departure
	if d.LeavesBeforeStop {
		reason = "the etcd member is removed first, because the other server alone would have no quorum to remove it; " + d.QuorumText
	}
	c.addStep(homelabv1.Action_ACTION_HALT, reason).LeavesFirst = d.LeavesBeforeStop
}

// removeFromCluster takes a guest out of the cluster and keeps its VM. If the guest has booted and does not rejoin, its k3s is
// uninstalled.
func removeFromCluster(c *chain) {
	booted := c.guest.Situation == assess.Booted
	snapshotBeforeLeaving(c)
	leaveCluster(c, func() {
		if booted {
			haltK3s(c, "k3s must be stopped first, or the node would join again")
		}
	})
	if booted && c.Rejoin != "" {
		removeState(c, "the node joins as a new one")
	} else if booted {
		c.addStep(homelabv1.Action_ACTION_CLEAN, "k3s is uninstalled from the guest; volumes and container images are kept")
	}
	mountAndRejoin(c)
}

// wipeGuest stops the k3s of a cluster that is discarded. A stopped guest is started for that.
func wipeGuest(c *chain) {
	returnDisks(c)
	startGuest(c, "to remove the old cluster's data")
	c.addStep(homelabv1.Action_ACTION_HALT, "the current cluster is replaced; pods are terminated within their grace period, at most "+human.Span(k3s.MaxGracePeriod))
}

func uninstallK3s(c *chain) {
	cleanOldCluster(c, "the current cluster is replaced").KeepsData = true
}

// setAside removes the k3s of a stray, and what the cluster still has under its name.
func setAside(c *chain) {
	returnDisks(c)
	startGuest(c, c.Reason)
	mountDisks(c)
	first := len(c.steps)
	if c.Departure.Member != nil {
		snapshotBeforeLeaving(c)
		first++
	}
	leaveCluster(c, func() { c.addStep(homelabv1.Action_ACTION_HALT, c.Reason) })
	for _, s := range c.steps[first:] {
		s.KeepsData = true
	}
	cleanOldCluster(c, "the node joins as a new one").KeepsData = c.guest.Want.IsServer()
}

// cleanOldCluster is removeState, and says where the data of a server goes.
func cleanOldCluster(c *chain, reason string) *homelabv1.Step {
	s := removeState(c, reason)
	if c.guest.Want.IsServer() {
		s.Reason += ", and the cluster's data is moved to " + k3s.OldServerDir
	}
	return s
}

// removeState removes the cluster's state from a guest that joins again.
func removeState(c *chain, reason string) *homelabv1.Step {
	kept := "volumes and container images are kept"
	if c.guest.KeepsInstallation() {
		kept = "settings, your own files, " + kept
	}
	s := c.addStep(homelabv1.Action_ACTION_CLEAN, reason+"; "+kept)
	s.KeepsInstallation = c.guest.KeepsInstallation()
	return s
}

// checkInstall checks that a guest can get the Spec's k3s.
func checkInstall(c *chain) {
	c.addStep(homelabv1.Action_ACTION_CHECK, c.Reason).KeepsInstallation = c.guest.KeepsInstallation()
}
