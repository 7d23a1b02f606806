package steps

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// changeSettings changes the settings of a VM that runs on, or that is stopped anyway.
func changeSettings(c *chain) {
	if len(c.Changes) > 0 {
		c.addStep(homelabv1.Action_ACTION_CHANGE, decide.ChangeTexts(c.Changes)).Changes = c.Changes
	}
	if c.Offline != nil {
		changeOffline(c)
	}
}

// changeOffline makes the changes that need a stopped VM.
func changeOffline(c *chain) {
	o := c.Offline
	if slots := decide.SettingsOf(o.Released); len(slots) > 0 {
		s := moveDisks(c, homelabv1.Action_ACTION_DETACH, o.Placeholder, slots, fmt.Sprintf("%s is retained in placeholder VM %d until you add it to the Spec again", strings.Join(slots, ", "), o.Placeholder.VMID))
		s.Changes = o.Released
		s.Restarts = true
	}

	if slots := decide.SettingsOf(o.Returned); len(slots) > 0 {
		s := moveDisks(c, homelabv1.Action_ACTION_ATTACH, o.Placeholder, slots, fmt.Sprintf("%s is reattached from placeholder VM %d, with its data", strings.Join(slots, ", "), o.Placeholder.VMID))
		s.Changes = o.Returned
		s.Restarts = true
	}

	if len(o.Others) > 0 {
		s := c.draftStep(c.guest.Host, homelabv1.Action_ACTION_CHANGE, decide.ChangeTexts(o.Others))
		s.Id += "/stopped" // the guest may also have a change step before its stop
		s.Changes = o.Others
		c.addNext(s)
	}
}
