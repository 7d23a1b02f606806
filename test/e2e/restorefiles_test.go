//go:build e2e

package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

const restoredFolder = k3s.StorageDir + "/pvc-photos"

func TestFilesComeBackAndNothingIsLeft(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1, more: []string{"--layout", "lvm"}})
	l.addExportedNAS()
	l.changeSpec(func(d doc) {
		d["backups"] = doc{"storage": "nas", "test": "off"} // the stages choose which backup is tested
		merge(d, doc{"guests": doc{
			"k3s-1": doc{"dataDisks": []doc{{"slot": "scsi1", "size": "1GiB", "mount": k3s.StorageDir}}},
			"web":   doc{"host": "pve1", "dataDisks": []doc{{"slot": "scsi1", "size": "1GiB", "mount": "/srv"}}},
		}})
	})
	l.mustApply(l.spec, 0)
	l.addVolume("k3s-1", "k3s-1", "photos", restoredFolder)
	l.inGuest("web", `mkdir /srv/www && echo old >"/srv/www/it's a page"`)
	l.awaitBackupOfClaim("apps/photos")

	messages := l.receiveNotifications("has failed its test") // for all stages, because an undelivered notification is a problem
	l.stage("a test keeps the last good backup", func(l *lab) { lastGoodBackupIsKept(l, messages) })
	l.stage("a file, a folder and a claim come back, and are undone", filesComeBack)
	l.stage("a file that the newest backup lacks is listed, and comes back", deletedFileComesBack)
	l.stage("a folder gets its missing files, on any disk", missingFilesComeBack)
	l.stage("a backup gives way to a repair", backupGivesWayToARepair)
	l.stage("an interrupted copy leaves nothing", interruptedCopyLeavesNothing)
	l.stage("a repair and a backup do not wait for a copy", func(l *lab) {
		restore := l.startHangingRestore()
		l.fault("guest-stop", "web")
		l.mustDo(0, "guests", "start", "web")
		l.fault("backup-job", "pve1")
		l.fault("qm-hang", "pve1", "off")
		expect.Equal(l.t, "exit code", restore.wait().exit, 0)
	})
	l.stage("the restore of a VM finishes after a repair on its host", restoreOfAVMFinishesAfterARepair)
	l.stage("the commands for each loss", commandsOfTheLostPageWork)
}

func filesComeBack(l *lab) {
	l.inGuest("k3s-1", "cd "+restoredFolder+" && rm data && echo newer >other")
	l.mustDo(0, "volumes", "restore", "apps/photos/data")
	l.mustAnswer("k3s-1", "cd "+restoredFolder+" && cat data other", "rows\nnewer")
	newest := regexp.MustCompile(`vzdump-\S+`).FindString(l.hlctl("volumes", "ls", "apps/photos").stdout)
	l.mustSay(l.hlctl("volumes", "restore", "apps/photos/date", "--from", "/mnt/pve/nas/dump/"+newest, "--yes"), 3, "in apps/photos, it has: data")

	l.inGuest("web", `echo new >"/srv/www/it's a page"`)
	l.mustSay(l.hlctl("volumes", "restore", "web:/srv/www", "--yes"), 3, "no file of web:/srv/www is missing") // only an earlier backup without a list shows that
	l.mustDo(0, "volumes", "restore", "apps/photos", "web:/srv/www", "--from", newest)
	l.mustAnswer("k3s-1", "ls "+restoredFolder, "data")
	l.mustAnswer("web", "cat /srv/www/*", "old")

	l.mustDo(0, "guests", "recreate", "web")
	l.mustSay(l.hlctl("status"), 0, "hlctl volumes restore web:/srv/www --undo")
	l.mustDo(0, "volumes", "restore", "apps/photos", "web:/srv/www", "--undo")
	l.mustAnswer("k3s-1", "cat "+restoredFolder+"/other", "newer")
	l.mustAnswer("web", "cat /srv/www/*", "new")
	l.mustChangeNothing(l.spec)
}

// startHangingRestore returns a restore that is about to read its disk.
func (l *lab) startHangingRestore() *activeRun {
	l.fault("qm-hang", "pve1", "unpacking")
	var copying atomic.Bool
	note := func(e eventDoc) { copying.CompareAndSwap(false, e.Text == "copying apps/photos/data") }
	restore := l.startRun(l.config, note, "volumes", "restore", "apps/photos/data")
	l.eventually("the copy has begun", func() (bool, string) { return copying.Load(), "" })
	return restore
}

func interruptedCopyLeavesNothing(l *lab) {
	describe := func() string {
		return strings.Join(l.volumes("pve1"), " ") + l.qm("pve1", "config", l.confOf("k3s-1").vmid) + l.shellOutput("k3s-1", "find "+k3s.StorageDir)
	}
	before := describe()
	awaitCleanUp := func(after string) {
		l.eventually("nothing is left after "+after, func() (bool, string) {
			now := describe()
			records, _ := filepath.Glob(l.path("hosts", "pve1", "agent", "*", "restores", "*"))
			return now == before && len(records) == 0, now + strings.Join(records, " ")
		})
	}

	for name, interrupt := range map[string]func(*activeRun){
		"Ctrl-C": func(restore *activeRun) { expect.NoError(l.t, "Signal", restore.cmd.Process.Signal(syscall.SIGINT)) },
		"a full storage": func(restore *activeRun) {
			l.fault("storage-full", "pve1/local-lvm")
			<-restore.done
			l.mustReport(restore.out, "free some space")
			l.fault("storage-full", "pve1/local-lvm", "off")
		},
		"a killed agent": func(*activeRun) {
			l.fault("agent-kill", "pve1")
			l.fault("agent-start", "pve1")
		},
		"a killed controller": func(*activeRun) {
			l.fault("controller-kill", "controller-1")
			l.fault("controller-start", "controller-1")
		},
		"a power cut": func(*activeRun) {
			l.fault("host-off", "pve1")
			l.fault("host-on", "pve1")
		},
	} {
		restore := l.startHangingRestore()
		interrupt(restore)
		awaitCleanUp(name)
		l.fault("qm-hang", "pve1", "off")
		if r := restore.wait(); r.exit == 0 {
			l.t.Errorf("after %s: exit 0\n%s", name, r)
		}
	}
}
