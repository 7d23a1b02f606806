//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestOwnershipSurvivesTheLossOfState(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.changeSpec(withGuestKeys("k3s-3", doc{"host": "pve2"}), withGuestKeys("k3s-3", l.staticAddress(".103")))
	l.applyChanges(sameStorage, withTimeout("unwellAfter", "3s"), func(d doc) {
		at(d, "defaults")["clone"] = "full"
		delete(at(d, "guests", "k3s-2"), "k3s")
	})

	l.stage("the hosts are reinstalled", ownershipAfterAReinstallation)
	l.stage("the records are old, and then lost", ownershipWithOldRecords)
}

// No host agent can log in any more.
func ownershipAfterAReinstallation(l *lab) {
	before := l.guestFingerprints(guestNames(3)...)
	l.reinstall("pve1", "pve2")
	l.awaitHealth("k3s-1", "unwell")

	l.mustReport(l.mustSettleInOneApply(l.spec, guestNames(3)...), "key was added")
	l.mustHaveFingerprints(before, guestNames(3)...)
}

// The records are lost, or are those of the day before, after a rename, a move, a recreation and an undo.
func ownershipWithOldRecords(l *lab) {
	l.inGuest("k3s-2", "echo family >/root/photos")

	store := l.path("controllers/controller-1/state/store")
	yesterday := l.path("yesterday")
	l.fault("controller-kill", "controller-1")
	expect.NoError(l.t, "os.CopyFS", os.CopyFS(yesterday, os.DirFS(store)))
	l.fault("controller-start", "controller-1")

	l.mustDo(0, "guests", "recreate", "k3s-2", "--destroy", "k3s-2")
	l.mustDo(0, "guests", "recreate", "k3s-3", "--destroy", "k3s-3")
	today := l.writeEditedSpec(l.writeEditedSpec(l.spec, withRenamedGuest("k3s-2", "files")), func(d doc) { at(d, "guests", "k3s-3")["host"] = "pve1" })
	all := []string{"files", "k3s-1", "k3s-3"}
	l.mustSettleInOneApply(today, all...)

	l.mustDo(0, "guests", "undo", "files")
	l.mustAnswer("files", "cat /root/photos", "family")
	today = l.writeEditedSpec(today, func(d doc) { delete(at(d, "guests", "files"), "was") })
	before := l.guestFingerprints(all...)

	l.fault("controller-kill", "controller-1")
	l.remove(store)
	expect.NoError(l.t, "os.Rename", os.Rename(yesterday, store))
	l.fault("controller-start", "controller-1")
	l.awaitOnline("pve1", "pve2")
	if r := l.hlctl("plan", "-f", l.spec); !strings.Contains(inOneLine(r.stdout), "was renamed to files") {
		l.t.Errorf("the Spec of the day before: %s", r)
	}
	l.mustReport(l.mustSettleInOneApply(today, all...), "current SSH host key")

	l.loseStore()
	l.mustSettleInOneApply(today, all...)
	l.mustHaveFingerprints(before, all...)
	l.mustAnswer("files", "cat /root/photos", "family")
}

// One apply is enough, because the other servers show that there is a cluster.
func TestOwnershipOfAStoppedServerSurvivesAReinstallation(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	memberIDs := func() (ids []string) {
		for _, member := range l.awaitHealthyNodes() {
			ids = append(ids, member.ID)
		}
		return ids
	}
	l.mustApply(l.spec, 0)
	before := memberIDs()

	l.applyChanges(withRenamedGuest("k3s-3", "third"))
	l.qm("pve3", "shutdown", "203")
	l.awaitHealthyAfterElection("k3s-1", "k3s-2")
	l.reinstall("pve3")
	l.loseStore()

	l.mustSettleInOneApply(l.spec, "k3s-1", "k3s-2", "third")
	l.mustAnswer("third", "hostname; systemctl is-enabled k3s", "k3s-3\nenabled")
	expect.DeepEqual(t, "etcd members", memberIDs(), before)
}

func (l *lab) remove(paths ...string) {
	l.t.Helper()
	for _, path := range paths {
		expect.NoError(l.t, "os.RemoveAll", os.RemoveAll(path))
	}
}

// reinstall takes from hosts what a new installation of Proxmox loses: the agent's state, and the snippets.
func (l *lab) reinstall(hosts ...string) {
	l.t.Helper()
	for _, host := range hosts {
		l.fault("agent-kill", host)
		l.remove(l.path("hosts", host, "agent/state"), l.host(host, "var/lib/vz/snippets"))
		l.fault("agent-start", host)
	}
	l.awaitOnline(hosts...)
}

// loseStore kills the controller, removes all that it remembers, and starts it.
func (l *lab) loseStore() {
	l.t.Helper()
	l.fault("controller-kill", "controller-1")
	store := l.path("controllers/controller-1/state/store")
	if _, err := os.Stat(store); err != nil {
		l.t.Fatal(err)
	}
	expect.NoError(l.t, "os.RemoveAll", os.RemoveAll(store))
	l.fault("controller-start", "controller-1")
}
