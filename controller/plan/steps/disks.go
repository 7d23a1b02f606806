package steps

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// moveDisks adds a step that detaches disks into another VM, or attaches them from it.
func moveDisks(c *chain, do homelabv1.Action, other records.PlaceholderVM, slots []string, reason string) *homelabv1.Step {
	s := c.addStep(do, reason)
	s.HolderVmid = other.VMID
	s.HolderUuid = other.UUID
	s.Slots = slots
	return s
}

// returnDisks brings data disks back from the placeholder VM, if the decision has any. The agent removes an empty placeholder VM.
func returnDisks(c *chain) {
	r := c.Return
	if r == nil {
		return
	}
	reason := fmt.Sprintf("the data disks (%s) are reattached from VM %d", strings.Join(r.Slots, ", "), r.Placeholder.VMID)
	if len(r.Slots) == 0 {
		reason = fmt.Sprintf("placeholder VM %d is empty", r.Placeholder.VMID)
	}
	attach := moveDisks(c, homelabv1.Action_ACTION_ATTACH, r.Placeholder, r.Slots, reason)
	if g := c.guest; g.Want.OnBoot && !g.Record.Move.OnbootOff {
		attach.Onboot = new(true)
	}

	if len(r.Growth) > 0 {
		c.addStep(homelabv1.Action_ACTION_CHANGE, decide.ChangeTexts(r.Growth)).Changes = r.Growth
	}
}

// undoRecreation takes the guest out of the cluster, swaps its system disk for the retained disk, and brings it back.
func undoRecreation(c *chain) {
	away := c.Swap.Outgoing
	back := c.Swap.Incoming
	snapshotBeforeLeaving(c)
	leaveCluster(c, func() {
		if c.guest.Situation != assess.Stopped {
			c.addStep(homelabv1.Action_ACTION_STOP, c.Reason)
		}
	})

	returnDisks(c) // first, so that the old system can never boot without them
	if away != nil {
		moveDisks(c, homelabv1.Action_ACTION_DETACH, records.PlaceholderVM{VMID: away.GetVmid()}, []string{diskslot.System},
			"the current system disk is retained in "+assess.RetainedDiskText(away)).Kept = away
	}
	attach := moveDisks(c, homelabv1.Action_ACTION_ATTACH, records.PlaceholderVM{VMID: back.VM.GetVmid(), UUID: back.VM.GetUuid()}, []string{diskslot.System},
		fmt.Sprintf("the system disk of generation %d is reattached from VM %d", back.Owner.Generation, back.VM.GetVmid()))
	attach.Kept = back.Describe()
	attach.Restores = c.Swap.HasCluster

	startGuest(c, "with the old system disk")
	if c.Swap.Cleans {
		cleanOldDisk(c)
	}
	if c.Swap.HasCluster { // an old disk boots with its k3s disabled
		mountDisks(c)
		c.addStep(homelabv1.Action_ACTION_RESTART, "with the cluster's data on the old disk")
		joinAgain(c)
		return
	}
	mountAndRejoin(c)
}

// moveFiles checks that the files of folders fit onto their disks, drains a node, and moves them.
func moveFiles(c *chain) {
	r := c.Restarting
	if c.Disrupts != decide.NoDisruption {
		c.addStep(homelabv1.Action_ACTION_MOUNT, "format the disk if it is blank, and check that it has enough space and no files").Moves = c.Moves
	}
	if r != nil && r.DrainVia != nil {
		drainForRestart(c, r.DrainVia)
	}

	s := c.addStep(homelabv1.Action_ACTION_MOVE, c.Reason)
	s.Moves = c.Moves
	s.Restarts = true
	s.PausesCluster = c.PausesCluster

	mountAndRejoin(c)
	if r != nil && r.Uncordons {
		uncordonNode(c, r.DrainVia)
	}
}
