//go:build e2e

package e2e

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// hostFault is a fault of hl-lab that the value off ends.
type hostFault struct {
	fault, problem, notification string
	// isLate is true if the notification waits for minutes.
	isLate bool
}

var hostFaults = []hostFault{
	{"pool-fault pve1/tank degraded", "pool-degraded:pve1/tank", "tank on pve1 is degraded", false},
	{"pool-fault pve1/usb suspended", "pool-suspended:pve1/usb", "usb on pve1 is suspended", false},
	{"md-degraded pve1", "pool-degraded:pve1/md0", "md0 on pve1 is degraded", false},
	{"disk-failing pve1", "disk-failing:pve1/sdb", "sdb on pve1 is failing", false},
	{"kernel-log pve1 disk", "disk-errors:pve1/sda", "reports disk errors on sda", false},
	{"kernel-log pve1 oom", "oom-kill:pve1", "ran out of memory", false},
	{"kernel-log pve1 nic", "nic-hangs:pve1/eno1", "eno1 of pve1 has hung", false},
	{"cpu-hot pve1", "cpu-hot:pve1", "too hot for its load", false},
	{"usb-unplugged pve1/10c4:ea60", "usb-missing:pve1/110", "has lost a USB device", true},
	{"container-down pve1/111", "other-vm-down:pve1/111", "111 (dns) on pve1 is down", true},
}

// All faults are present at once, because each takes some rounds of the host agent. Only the release check waits for the late notifications.
func TestHostFaultsAreNotifiedAndEnd(t *testing.T) {
	runInParallel(t)
	topic := new(ntfyTopic)
	receiver := httptest.NewServer(topic)
	t.Cleanup(receiver.Close)

	l := newLab(t, options{hosts: 1, standalone: true})
	l.configure("controller", "controller-1", fmt.Sprintf(`notify: {urls: ["ntfy://%s/my-topic?scheme=http"]}`, receiver.Listener.Addr()))
	l.fault("usb-unplugged", "pve1/10c4:ea60", "off")
	l.qm("pve1", "create", "110", "--name", "zigbee", "--memory", "64", "--usb0", "host=10c4:ea60")
	l.qm("pve1", "start", "110")
	l.qm("pve1", "set", "110", "--onboot", "1")
	l.mustApply(l.spec, 0)

	var problems, notifications, cures []string
	for _, c := range hostFaults {
		l.injectFaults([]string{c.fault})
		problems = append(problems, c.problem)
		cures = append(cures, strings.Join(strings.Fields(c.fault)[:2], " ")+" off")
		if !c.isLate || sweepsAll() {
			notifications = append(notifications, c.notification)
		}
	}
	l.mustSay(l.hlctl("hosts", "reboot", "pve1", "--yes"), 3, "zpool clear", "hlctl hosts drain pve1")

	hours := 0
	l.eventually("an hour has passed for the CPU", func() (bool, string) {
		hours++
		l.fault("clock-skew", "pve1", fmt.Sprint(hours, "h"))
		roots := l.rootProblems()
		return slices.ContainsFunc(roots, func(p problemDoc) bool { return p.ID == "cpu-hot:pve1" }), fmt.Sprint(roots)
	})
	l.fault("clock-skew", "pve1", "off")
	slices.Sort(problems)
	l.awaitRoot(strings.Join(problems, " "))
	topic.awaitOnce(l, notifications...)

	l.injectFaults(cures)
	l.fault("clock-skew", "pve1", "1m") // the CPU is read once a minute
	l.eventually("the CPU has cooled down", func() (bool, string) {
		status := l.hlctl("status", "-o", "json").stdout
		return !strings.Contains(status, "cpu-hot"), status
	})
	l.fault("clock-skew", "pve1", "off")
	l.awaitRoot("")
	expect.Contains(t, inOneLine(l.hlctl("doctor").stdout), "kernel log")
}
