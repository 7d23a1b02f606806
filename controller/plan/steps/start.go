package steps

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// wake returns the recipe that starts, resumes or resets a guest or restarts its k3s, and waits until it is back.
func wake(do homelabv1.Action) func(*chain) {
	return func(c *chain) {
		c.step(do, c.Reason)
		boot(c)
		comeBack(c)
	}
}

// start starts the guest and waits for its boot, as far as the decision says so.
func start(c *chain, reason string) {
	if c.Starts {
		c.step(homelabv1.Action_ACTION_START, reason).HoldsK3S = c.Kind == decide.SetAside && c.guest.Restored() && c.guest.Want.IsServer()
	}
	boot(c)
}

func boot(c *chain) {
	if c.Boots {
		c.step(homelabv1.Action_ACTION_BOOT, "wait for the guest to respond and for cloud-init to finish")
	}
}

func mount(c *chain) {
	if len(c.Mounts) > 0 {
		c.step(homelabv1.Action_ACTION_MOUNT, decide.ChangeTexts(c.Mounts)).Changes = c.Mounts
	}
}

// awaitBoot waits for a running VM to boot.
func awaitBoot(c *chain) {
	c.step(homelabv1.Action_ACTION_BOOT, c.Reason)
	mount(c)
}

// comeBack mounts the disks of a guest that has booted, and joins it, as far as the decision says so.
func comeBack(c *chain) {
	mount(c)
	joinAgain(c)
}

// joinAgain joins a guest, as far as the decision says so.
func joinAgain(c *chain) {
	if c.Rejoin != "" {
		c.step(homelabv1.Action_ACTION_JOIN, c.Rejoin)
	}
}

func verify(c *chain) { c.step(homelabv1.Action_ACTION_VERIFY, "run the Spec's verify commands") }

func verifyCluster(c *chain) {
	when := "afterwards"
	if c.Precedes != decide.Nothing {
		when = "first"
	}
	c.through(c.Via, homelabv1.Action_ACTION_VERIFY_CLUSTER, "the k3s.verify commands must succeed "+when)
}

func soak(c *chain) {
	next := cmp.Or(map[decide.Kind]string{decide.Recreate: "recreated", decide.Migrate: "moved"}[c.Precedes], "interrupted")
	reason := fmt.Sprintf("the guest must stay healthy for %s before the next guest is %s", c.guest.Want.Timeouts.Soak, next)
	if c.Precedes == decide.Reboot {
		reason = fmt.Sprintf("the guest must stay healthy for %s after the host's reboot", c.guest.Want.Timeouts.Soak)
	} else if c.builder.last[c.guest.Name] == "" {
		reason = "recently started by an earlier run; " + reason
	}
	c.step(homelabv1.Action_ACTION_SOAK, reason)
}
