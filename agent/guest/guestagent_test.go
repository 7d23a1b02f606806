package guest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/guestos/cloudinit"
)

func TestBootWaitsForGuestAgentOnlyIfNeeded(t *testing.T) {
	const fixed = "192.0.2.20/24"
	for _, c := range []struct {
		address, verify, cloudInit string
		waits                      bool
	}{
		{address: fixed, verify: "test -e /dev/dri", cloudInit: "packages: [git]", waits: false},
		{address: "", verify: "true", cloudInit: "packages: [git]", waits: true},
		{address: fixed, verify: "systemctl is-active qemu-guest-agent", cloudInit: "packages: [git]", waits: true},
		{address: fixed, verify: "true", cloudInit: "runcmd: [apt-get install -y git]", waits: true},
	} {
		custom, err := cloudinit.ParseFromController(c.cloudInit, "ubuntu")
		if err != nil {
			t.Fatal(err)
		}
		want := &homelabv1.GuestWant{Verify: []string{c.verify}, Hardware: &homelabv1.Hardware{Nics: []*homelabv1.Nic{{Address: c.address}}}}
		script := UserData{AwaitsAgent: BootNeedsAgent(want), Custom: custom}.agentCommand()[2]
		const programs = "command() { false; }; sh() { echo installs; }; systemctl() { echo $1; }\n"
		out, err := exec.CommandContext(t.Context(), "sh", "-c", programs+strings.ReplaceAll(script, "/var/lib/hl", t.TempDir())).Output()
		if err != nil {
			t.Fatalf("%+v: script: %v", c, err)
		}
		if want := map[bool]string{true: "enable\ninstalls\nstart\n", false: "enable\nstart\n"}[c.waits]; string(out) != want {
			t.Errorf("%+v: output = %q, want %q", c, string(out), want)
		}
	}
}

func TestGuestAgentIsInstalledOnceMirrorIsBack(t *testing.T) {
	const programs = `command() { [ "$2" = dnf ]; }; systemctl() { [ "$1" = start ]; }
dnf() { echo no mirror; [ "$waited" = 10 ]; }
sleep() { waited=$1; echo "$1 s after: $(cat "$pending")"; }
`
	for attempts, want := range map[string]string{"once": "no mirror\n", "": "no mirror\n5 s after: no mirror\nno mirror\n10 s after: no mirror\n"} {
		pending := filepath.Join(t.TempDir(), "pending")
		out, err := exec.CommandContext(t.Context(), "sh", "-c", programs+installScript, "sh", pending, attempts).Output()
		_, gone := os.Stat(pending)
		if err != nil {
			t.Fatalf("%q: script: %v", attempts, err)
		}
		if string(out) != want {
			t.Errorf("%q: output = %q, want %q", attempts, string(out), want)
		}
		if (gone == nil) != (attempts == "once") {
			t.Errorf("%q: stat of the pending file: %v, want the file to stay only after a single attempt", attempts, gone)
		}
	}
}
