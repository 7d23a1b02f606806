package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/lab/disk"
)

// useImage makes the lab's guests behave like a named image.
func (l *lab) useImage(name string) {
	image := make([]byte, 1<<20)
	copy(image, append(disk.GuestHead(), name...))
	l.write("files/lab.img", image)
}

func TestGuestGetsAddressesWithoutRenamingInterface(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	l.useImage("ubuntu-26.04")
	l.write("hosts/pve1/root/etc/resolv.conf", []byte("search home.example\nnameserver 127.0.0.1\nnameserver 192.0.2.53\n"))
	l.mustRun(1, fetchStep)
	l.mustRun(1, createStep, func(r *agentv1.RunRequest) { r.Want.OwnNetworkData = true })
	l.mustRun(1, startStep)
	l.mustRun(1, bootStep)

	next := l.subnet + ".120/24"
	moved := func(r *agentv1.RunRequest) { r.Want.Hardware.Nics[0].Address = next }
	l.mustRun(1, homelabv1.Action_ACTION_CHANGE, moved, func(r *agentv1.RunRequest) {
		r.Want.Hardware.Nics[0].NextAddress = l.subnet + ".101/24"
		r.Step.Changes = []*homelabv1.Change{{Setting: "net0.ip", To: next, Cost: homelabv1.ChangeCost_CHANGE_COST_RESTART}}
	})
	base := filepath.Join(l.dir, "hosts/pve1/root/var/lib/vz/snippets/hl-home-k3s-1-1")
	if text, err := os.ReadFile(base + ".net"); !strings.Contains(string(text), next) {
		t.Errorf("a start in Proxmox would not bring the new address: %v\n%s", err, text)
	}

	l.mustRun(1, homelabv1.Action_ACTION_STOP)
	for _, lost := range []string{".net", ".meta"} {
		if err := os.Remove(base + lost); err != nil {
			t.Fatal(err)
		}
	}
	l.mustRun(1, startStep)
	l.mustRun(1, bootStep, moved)
	l.mustRun(1, homelabv1.Action_ACTION_VERIFY, moved, func(r *agentv1.RunRequest) {
		r.Want.Verify = []string{`[ "$(grep -v fe80 /etc/resolv.conf)" = "nameserver 192.0.2.53" ]`, `[ "$(ls /var/lib/cloud/instances | wc -l)" -eq 1 ]`}
	})
}
