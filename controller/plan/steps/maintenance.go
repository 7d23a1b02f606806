package steps

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// install installs a guest's updates. Only its result says whether the restart after it is needed.
func install(c *chain) {
	c.step(homelabv1.Action_ACTION_INSTALL, c.Reason).Packages = c.Packages
	if c.Restarting == nil {
		return
	}
	restart(c)
	for _, s := range c.steps[1:] {
		s.IfRebootNeeded = true
	}
}

// onHost returns the recipe of a decision that is one step on a host itself.
func onHost(do homelabv1.Action) func(*chain) {
	return func(c *chain) {
		c.add(&homelabv1.Step{Id: action.Verb(do) + "/" + c.Host.Name, Action: do, Host: c.Host.Name, Reason: c.Reason, Packages: c.Packages, BootId: c.BootID})
	}
}
