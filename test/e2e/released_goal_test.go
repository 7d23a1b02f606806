//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// The release's controller is killed when the first host has its updates, and has not rebooted yet.
func TestReleasedUpdateIsFinishedAfterAnUpgrade(t *testing.T) {
	runInParallel(t)
	forEachRelease(t, func(t *testing.T, r release) {
		if !r.has(sinceUpdates) {
			return
		}
		l := newReleasedLab(t, r)
		spec := l.withShortTimeouts(l.spec)
		l.mustSay(l.releasedHlctl("apply", "-f", spec, "--yes"), 0)
		machines := append(guestNames(2), l.hostNames()...)
		l.publishUpdates("plain,kernel", machines...)
		boots := l.countBoots()

		installs := func(e eventDoc) bool { return e.Kind == "step-started" && e.Step == "install/pve1/k3s-1" }
		kill := func(*activeRun) func(eventDoc) {
			return func(eventDoc) { l.fault("controller-kill", "controller-1") }
		}
		l.killIn("of the first guest's update", installs, kill, "update", "--hosts") // it then starts the current controller
		// The agents are still the release's, and doctor warns of that.
		l.eventually("the update ends by itself", func() (bool, string) {
			status := l.hlctl("status").stdout
			goesOn := strings.Contains(status, "is in progress") || strings.Contains(status, "will resume automatically")
			return !goesOn && !strings.Contains(status, "failed") && len(boots()) >= len(machines), status
		})
		l.mustSay(l.hlctl("runs"), 0, "continued")
		l.mustHaveBooted(boots(), machines...)
		l.mustBeUpToDate(spec, guestNames(2)...)
	})
}
