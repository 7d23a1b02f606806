package steps

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// migrateGuest moves a VM to another host of its Proxmox cluster, and gives that host's agent access to it.
func migrateGuest(c *chain) {
	if c.Restarting != nil {
		restartGuest(c)
		return
	}
	how := "while it is running"
	if c.guest.Situation == assess.Stopped {
		how = "while it is stopped"
	}
	moveVM(c, fmt.Sprintf("%s; Proxmox migrates the VM to %s %s", c.Reason, c.guest.Target.Name, how))
	if c.Boots {
		c.addStep(homelabv1.Action_ACTION_BOOT, "no reboot; wait for the guest to respond on "+c.guest.Host.Name)
	}
	giveAccess(c)
	mountAndRejoin(c)
}

// moveVM adds the migration. The guest's later steps run on its new host.
func moveVM(c *chain, reason string) {
	if slots := c.Migration.Unlinks; len(slots) > 0 {
		reason += fmt.Sprintf("; the linked clone %s is first converted to a full raw copy", strings.Join(slots, ", "))
	}
	for _, from := range slices.Sorted(maps.Keys(c.Migration.Storages)) {
		reason += fmt.Sprintf("; disks on %s move to %s", from, c.Migration.Storages[from])
	}
	ejects := c.Migration.EjectsCloudInit()
	if ejects {
		reason += "; the cloud-init drive is regenerated on the new host"
	}

	s := c.addStep(homelabv1.Action_ACTION_MIGRATE, reason)
	s.EjectsCloudInit = ejects
	s.Target = c.guest.Target.Name
	s.Slots = c.Migration.Unlinks
	s.Storages = c.Migration.Storages
	s.Restarts = c.Restarting != nil
	c.guest = c.Becomes
}

// stepIDsUntilMigration returns the ids of the steps of a move, up to its migration.
func (c *chain) stepIDsUntilMigration() (ids []string) {
	for _, s := range c.steps {
		ids = append(ids, s.GetId())
		if s.GetAction() == homelabv1.Action_ACTION_MIGRATE {
			break
		}
	}
	return ids
}

func placeSnippet(c *chain) {
	s := c.addNext(c.draftStep(c.Host, homelabv1.Action_ACTION_SNIPPET, c.Reason))
	s.Snippet = c.Snippet.Volume
	if c.Snippet.VMHost != c.Host {
		s.Target = c.Snippet.VMHost.Name
	}
}

func giveAccess(c *chain) {
	c.addStep(homelabv1.Action_ACTION_ADOPT, "the host agent on "+c.guest.Host.Name+" gets access to the guest")
}

// stopForMove drains and stops a guest that moves through an archive.
func stopForMove(c *chain) {
	if via := c.Restarting.DrainVia; via != nil {
		drainForRestart(c, via)
	}
	s := c.addStep(homelabv1.Action_ACTION_STOP, c.Reason)
	s.Restarts = true
	s.PausesCluster = c.PausesCluster
	s.Target = c.guest.Target.Name
	s.Onboot = new(false)
}

// markMove completes a step if its decision is a phase of such a move.
func markMove(c *chain, s *homelabv1.Step) {
	if c.MoveTo == nil {
		return
	}
	s.Target = c.MoveTo.Name
	if c.Kind == decide.Reclaim {
		s.Onboot = new(c.guest.Record.Move.Onboot)
	} else {
		s.MoveTag = string(c.guest.MoveTag())
	}
}
