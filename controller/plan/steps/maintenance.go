package steps

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// installUpdates installs a guest's updates. Only its result says whether the restart after it is needed.
func installUpdates(c *chain) {
	c.addStep(homelabv1.Action_ACTION_INSTALL, c.Reason).Packages = c.Packages
	if c.Restarting == nil {
		return
	}
	restartGuest(c)
	for _, s := range c.steps[1:] {
		s.IfRebootNeeded = true
	}
}

// hostStepRecipe returns the recipe of a decision that is one step on a host itself.
func hostStepRecipe(do homelabv1.Action) func(*chain) {
	return func(c *chain) {
		c.add(&homelabv1.Step{Id: action.Verb(do) + "/" + c.Host.Name, Action: do, Host: c.Host.Name, Reason: c.Reason, Packages: c.Packages, BootId: c.BootID})
	}
}
