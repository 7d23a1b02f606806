//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Debian's Mosquitto has what Home Assistant needs: also after it lost everything, when a host goes off, and
// when the controller is killed.
func TestMosquittoHasTheStateOfTheFleet(t *testing.T) {
	for _, program := range []string{"mosquitto", "mosquitto_sub"} {
		if _, err := exec.LookPath(program); err != nil {
			lacks(t, program)
		}
	}

	begin(t)
	l := newLab(t, options{hosts: 2})
	address := l.net + ".240"
	if err := os.WriteFile(l.path("mosquitto.conf"), []byte("listener 1883 "+address+"\nallow_anonymous true\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	start := func() (stop func()) {
		cmd := exec.Command("mosquitto", "-c", l.path("mosquitto.conf"))
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		stop = func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
		t.Cleanup(stop)
		return stop
	}
	retains := func(text string) {
		t.Helper()
		l.eventually(text, func() (bool, string) {
			out, _ := exec.Command("mosquitto_sub", "-h", address, "-t", "#", "-v", "--retained-only", "-W", "1").Output()
			return strings.Contains(string(out), text), string(out)
		})
	}

	stop := start()
	l.mustApply(l.spec, 0)
	l.configure("controller", "controller-1", "mqtt: {broker: 'mqtt://"+address+"'}")
	retains(`/guest-k3s-2 {"state":"healthy","problem":"OFF"`)
	retains(`/cluster {"state":"quorum","problem":"OFF","reason":"","may_fail":0}`)
	if r := l.hlctl("notify", "test"); r.stdout != "mqtt: ok\n" {
		t.Errorf("want the MQTT test to succeed\n%s", r)
	}

	stop()
	start()
	l.fault("host-off", "pve2")
	retains(`/host-pve2 {"state":"silent","problem":"ON"`)
	retains(`/host-pve1/config {`)
	retains("/status online")

	l.fault("controller-kill", "controller-1")
	retains("/status offline")
}
