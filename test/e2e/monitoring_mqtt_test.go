//go:build e2e

package e2e

import (
	"os/exec"
	"strings"
)

// startMosquitto runs Debian's Mosquitto until the end of the stage. It begins without retained messages.
func (l *lab) startMosquitto() {
	mustWrite(l.t, l.path("mosquitto.conf"), "listener 1883 "+l.net+".240\nallow_anonymous true\n")
	startProgram(l.t, l.dir, needsProgram(l.t, "mosquitto"), "-c", "mosquitto.conf")
}

func (l *lab) awaitRetained(text string) {
	l.t.Helper()
	subscriber := needsProgram(l.t, "mosquitto_sub")
	l.eventually(text, func() (bool, string) {
		out, _ := inOwnSession(exec.Command(subscriber, "-h", l.net+".240", "-t", "#", "-v", "--retained-only", "-W", "1")).Output()
		return strings.Contains(string(out), text), string(out)
	})
}

func mqttHasTheState(l *lab) {
	l.startMosquitto()
	l.configure("controller", "controller-1", "mqtt: {broker: 'mqtt://"+l.net+".240'}")
	l.awaitRetained(`/guest-k3s-2 {"state":"healthy","problem":"OFF"`)
	l.awaitRetained(`/cluster {"state":"quorum","problem":"OFF","reason":"","may_fail":0}`)
	l.mustSay(l.hlctl("notify", "test"), 0, "mqtt: ok")
}

func mqttFollowsOutages(l *lab) {
	l.startMosquitto()
	l.fault("host-off", "pve2")
	l.awaitRetained(`/host-pve2 {"state":"silent","problem":"ON"`)
	l.awaitRetained(`/host-pve1/config {`)
	l.awaitRetained("/status online")

	l.fault("controller-kill", "controller-1")
	l.awaitRetained("/status offline")
}
