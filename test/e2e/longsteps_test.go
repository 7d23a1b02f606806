//go:build e2e

package e2e

import (
	"strings"
	"sync/atomic"

	"github.com/homeiac/homelab/test/expect"
)

// startInBackground runs a command that prints no events. The returned function waits for its end.
func (l *lab) startInBackground(args ...string) func() result {
	ended := make(chan result, 1)
	go func() { ended <- l.hlctl(args...) }()
	return func() result { return <-ended }
}

func (l *lab) awaitBackupLock(host, guest string) {
	l.eventually("the backup has begun", func() (bool, string) {
		config := l.qm(host, "config", l.confOf(guest).vmid)
		return strings.Contains(config, "lock: backup"), config
	})
}

func backupGivesWayToARepair(l *lab) {
	l.fault("qm-hang", "pve1", "writing")
	backup := l.startInBackground("backup", "create", "k3s-1")
	l.awaitBackupLock("pve1", "k3s-1")
	l.mustSay(l.hlctl("runs"), 0, "running", "k3s-1")
	l.mustSay(l.hlctl("guests", "restart", "k3s-1", "--yes"), 3, "is in progress (back up k3s-1")

	l.inGuest("k3s-1", "systemctl stop k3s")
	l.eventually("k3s-1 is unhealthy", func() (bool, string) { return l.guests()["k3s-1"].Health == "unwell", l.guests()["k3s-1"].Health })
	l.mustDo(0, "guests", "restart", "k3s-1")

	l.mustSay(backup(), 3, "is in progress")
	l.fault("qm-hang", "pve1", "off")
}

// The first attempt fails with its host agent, so the second one meets the fence of the repair.
func restoreOfAVMFinishesAfterARepair(l *lab) {
	l.mustSay(l.hlctl("backup", "create", "web"), 0, "To go back to this backup of web: hlctl volumes restore web:/srv --from vzdump-qemu-")
	l.mustSay(l.hlctl("volumes", "ls", "web:/srv"), 0, "manual of backup create")
	vmid := l.confOf("web").vmid
	l.qm("pve1", "stop", vmid)
	l.qm("pve1", "destroy", vmid)

	l.fault("qm-hang", "pve1", "unpacking")
	var restoring atomic.Bool
	restore := l.startRun(l.config, func(e eventDoc) { restoring.CompareAndSwap(false, strings.HasPrefix(e.Step, "restore_vm/")) }, "apply", "-f", l.spec)
	l.eventually("the restore has begun", func() (bool, string) { return restoring.Load(), "" })

	l.fault("guest-stop", "k3s-1")
	l.mustDo(0, "guests", "start", "k3s-1")
	l.fault("agent-kill", "pve1")
	l.fault("qm-hang", "pve1", "off")
	l.fault("agent-start", "pve1")

	r := restore.wait()
	expect.Equal(l.t, r.String(), r.exit, 0)
	l.mustAnswer("web", "ls -d /srv/www", "/srv/www")
}
