package steps

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// migrate moves a VM to another host of its Proxmox cluster, and gives that host's agent access to it.
func migrate(c *chain) {
	if c.Restarting != nil {
		restart(c)
		return
	}
	how := "while it runs"
	if c.guest.Situation == assess.Stopped {
		how = "as it is stopped"
	}
	moveVM(c, fmt.Sprintf("%s; Proxmox moves it to %s %s", c.Reason, c.guest.Target.Name, how))
	if c.Boots {
		c.step(homelabv1.Action_ACTION_BOOT, "no reboot: only waits until it answers on "+c.guest.Host.Name)
	}
	giveAccess(c)
	comeBack(c)
}

// moveVM adds the migration. The guest's later steps run on its new host.
func moveVM(c *chain, reason string) {
	c.step(homelabv1.Action_ACTION_MIGRATE, reason).Target = c.guest.Target.Name
	c.guest = c.Becomes
}

func giveAccess(c *chain) {
	c.step(homelabv1.Action_ACTION_ADOPT, "the agent of "+c.guest.Host.Name+" gets access to it")
}
