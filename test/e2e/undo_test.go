//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// A node gets an old system disk back, with its files and the volumes of its pods. A server becomes a new etcd member.
func TestUndoBringsBackASystemDisk(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	l.changeSpec(withGuestKeys("k3s-4", doc{"host": "pve3", "k3s": doc{"role": "agent"}}), withGuestKeys("k3s-4", l.staticAddress(".104")))
	l.applyChanges(func(d doc) { at(d, "defaults")["clone"] = "full" })
	for _, guest := range []string{"k3s-2", "k3s-4"} {
		l.inGuest(guest, "for f in "+undoneFiles+"; do mkdir -p ${f%/*} && echo mine >$f; done")
	}

	l.stage("of a recreated server", undoARecreation)
	l.stage("of a deleted worker", func(l *lab) {
		l.mustDo(0, "guests", "delete", "k3s-4", "--destroy", "k3s-4")
		l.mustApply(l.spec, 0)
		l.mustUndo("k3s-4")
	})
}

const undoneFiles = "/home/photos " + k3s.StorageDir + "/pvc-1/data"

func (l *lab) mustUndo(guest string) {
	l.t.Helper()
	l.mustAnswer(guest, "cat "+undoneFiles, "")
	l.mustDo(0, "guests", "undo", guest)

	l.mustBeHealthy(guestNames(4)...)
	l.mustAnswer(guest, "cat "+undoneFiles, "mine\nmine")
	l.mustChangeNothing(l.spec)
}

func undoARecreation(l *lab) {
	stopWatch := l.watchProcesses()
	a := l.runConfirmed("guests", "recreate", "k3s-2", "--destroy", "k3s-2")
	processes := stopWatch()
	a.mustExit(l.t, 0)
	l.mustReport(a, "retained")
	l.mustDo(0, "k3s", "snapshot")
	tokenIsNotLeaked(l, processes, a)

	l.mustUndo("k3s-2")
	l.mustBeClean(guestNames(3)...)
	expect.Absent(l.t, l.output("k3s-2", "journalctl -u k3s --no-pager"), "removed from the cluster")
	l.mustDo(0, "guests", "restart", "k3s-2") // k3s starts by itself again
}

// The last guest is a server in a lab of three hosts, and a worker in a lab of two.
func TestUndoFromAProxmoxBackupNeedsAnAdoption(t *testing.T) {
	runInParallel(t)
	for _, hosts := range sample([]int{2, 3}, 1) {
		t.Run(fmt.Sprint(hosts, " nodes"), func(t *testing.T) { adoptAnOlderCopy(newSteadyLab(t, options{hosts: hosts}), guestNames(hosts)) })
	}
}

func adoptAnOlderCopy(l *lab, guests []string) {
	guest := guests[len(guests)-1]
	l.mustApply(l.spec, 0)
	l.inGuest(guest, "echo family >/root/photos")
	l.fault("vzdump", guest)
	l.fault("qmrestore", guest)
	l.mustApply(l.spec, 0)
	l.mustBeHealthy(guests...)
	if len(guests) == 3 {
		expect.Contains(l.t, l.shellOutput(guest, "ls /var/lib/hl /var/lib/rancher"), "k3s-held", "hl-old-server")
	}

	l.mustDo(0, "guests", "recreate", guest, "--destroy", guest)
	l.fault("qmrestore", guest)
	l.mustReport(l.mustApply(l.spec, 3), "hlctl guests adopt "+guest)

	l.mustDo(0, "guests", "adopt", guest)
	l.mustBeHealthy(guests...)
	l.mustSettleInOneApply(l.spec, guests...)
	l.mustAnswer(guest, "cat /root/photos", "family")

	host := l.confOf(guest).host
	l.mustDo(0, "guests", "delete", guest, "--confirm", guest)
	expect.None(l.t, "snippets with a private host key", l.snippetsNamed(host, guest+"-1*"))
}

// tokenIsNotLeaked looks for the secret part of the token in everything that the lab
// wrote and ran: it may stand in k3s's own folders, in files of guests that root
// alone reads, and beside the snapshots, which are of no use without it.
func tokenIsNotLeaked(l *lab, processes []string, a runResult) {
	l.t.Helper()
	secret := mustNotExposeToken(l, processes, a)
	for _, command := range [][]string{{"why", "k3s-2"}, {"runs", "show"}, {"k3s", "snapshot", "ls", "-o", "json"}, {"status", "-o", "json"}} {
		if r := l.hlctl(command...); strings.Contains(r.stdout+r.stderr, secret) {
			l.t.Errorf("hlctl %q printed the token", command)
		}
	}

	beside := 0
	guests := 0
	l.walk(func(path string, info fs.FileInfo) {
		data, err := readSparseFile(path)
		if err != nil || !bytes.Contains(data, []byte(secret)) {
			return
		}
		_, inside, isGuest := strings.Cut(path, ".fs/")
		switch {
		case isGuest && strings.HasPrefix(inside, "var/lib/rancher/k3s/server/"):
			guests++ // k3s's own data, in a folder of root's
		case info.Mode().Perm() != 0o600:
			l.t.Errorf("the token lies in %s with mode %v", path, info.Mode())
		case isGuest:
			guests++
		case strings.Contains(path, "/agent/state/snapshots/") && strings.HasSuffix(path, ".token"):
			beside++
		case strings.Contains(path, "/agent/state/snapshots/"): // etcd itself holds it
		default:
			l.t.Errorf("the token lies in %s", path)
		}
	})

	if beside < 2 {
		l.t.Errorf("snapshots with the token = %v, want at least 2", beside)
	}
	if guests < 3 {
		l.t.Errorf("guest files with the token = %v, want at least 3", guests)
	}

	snapshots := decode[struct {
		Snapshots []struct {
			Host, Path, SHA256 string
			Bytes              *int64
		} `json:"snapshots"`
	}](l, 0, l.hlctl("k3s", "snapshot", "ls", "-o", "json")).Snapshots
	if len(snapshots) != beside {
		l.t.Errorf("%d snapshots are shown, beside %d lies the token", len(snapshots), beside)
	}
	for _, s := range snapshots {
		if s.Host == "" || s.Path == "" || len(s.SHA256) != 64 || s.Bytes == nil {
			l.t.Errorf("snapshot = %+v, want a host, a path, a checksum and a size", s)
		}
	}
}
