package steps

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// wakeRecipe returns the recipe that starts, resumes or resets a guest or restarts its k3s, and waits until it is back.
func wakeRecipe(do homelabv1.Action) func(*chain) {
	return func(c *chain) {
		c.addStep(do, c.Reason)
		addBootStep(c)
		mountAndRejoin(c)
	}
}

// startGuest starts the guest and waits for its boot, as far as the decision says so.
func startGuest(c *chain, reason string) {
	if c.Starts {
		c.addStep(homelabv1.Action_ACTION_START, reason).HoldsK3S = c.HoldsK3s
	}
	addBootStep(c)
}

func addBootStep(c *chain) {
	if c.Boots {
		c.addStep(homelabv1.Action_ACTION_BOOT, "wait for the guest to respond and for cloud-init to finish")
	}
}

func mountDisks(c *chain) {
	if len(c.Mounts) > 0 {
		c.addStep(homelabv1.Action_ACTION_MOUNT, decide.ChangeTexts(c.Mounts)).Changes = c.Mounts
	}
}

// awaitBoot waits for a running VM to boot.
func awaitBoot(c *chain) {
	c.addStep(homelabv1.Action_ACTION_BOOT, c.Reason)
	mountDisks(c)
}

// mountAndRejoin mounts the disks of a guest that has booted, and joins it, as far as the decision says so.
func mountAndRejoin(c *chain) {
	mountDisks(c)
	joinAgain(c)
}

// joinAgain joins a guest, as far as the decision says so.
func joinAgain(c *chain) {
	if c.Rejoin != "" {
		c.addStep(homelabv1.Action_ACTION_JOIN, c.Rejoin)
	}
}

func verifyGuest(c *chain) {
	c.addStep(homelabv1.Action_ACTION_VERIFY, "run the Spec's verify commands")
}

func verifyCluster(c *chain) {
	when := "afterwards"
	if c.Precedes != decide.Nothing {
		when = "first"
	}
	c.addServerStep(c.Via, homelabv1.Action_ACTION_VERIFY_CLUSTER, "the k3s.verify commands must succeed "+when)
}

func soakGuest(c *chain) {
	next := cmp.Or(map[decide.Kind]string{decide.Recreate: "recreated", decide.Migrate: "moved"}[c.Precedes], "interrupted")
	reason := fmt.Sprintf("the guest must stay healthy for %s before the next guest is %s", c.guest.Want.Timeouts.Soak, next)
	if c.Precedes == decide.Reboot {
		reason = fmt.Sprintf("the guest must stay healthy for %s after the host's reboot", c.guest.Want.Timeouts.Soak)
	} else if c.builder.last[c.guest.Name] == "" {
		reason = "recently started by an earlier run; " + reason
	}
	c.addStep(homelabv1.Action_ACTION_SOAK, reason)
}
