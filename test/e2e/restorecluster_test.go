//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestRestoreBringsBackThreeServers(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	l.applyChanges(withK3sKeys(doc{"config": doc{"etcd-s3": true}}))
	l.putEtcdValue("photos", "3000")

	l.stage("the snapshot has a rotated token", snapshotAfterARotation)
	l.putEtcdValue("photos", "none")
	l.stage("nothing stops before all checks have passed", restoreChecksFirst)
	l.stage("a running cluster, into a newer version", func(l *lab) {
		l.changeSpec(l.withNextK3sPatch)
		l.mustResume("clean restore join", append(restoreBefore, "-f", l.spec)...)
		l.mustBeRestored(3)
		expect.Equal(l.t, "versions", l.versions(), nextK3sPatch)
	})
}

// mustBeRestored wants the guests to be one healthy cluster with the data of the snapshot.
func (l *lab) mustBeRestored(guests int) {
	l.t.Helper()
	l.mustBeHealthy(guestNames(guests)...)
	l.mustHaveEtcdValue("photos", "3000")
	l.mustChangeNothing(l.spec)
}

// k3s token rotate changes etcd and one server. The snapshot through another server gets the new token,
// and so do all nodes with the next apply.
func snapshotAfterARotation(l *lab) {
	const token = "the-new-token"
	l.inGuest("k3s-3", "k3s token rotate --new-token="+token)
	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	if kept, err := os.ReadFile(l.host("pve1", "..", "agent", "state", "snapshots", "before.token")); !strings.HasSuffix(string(kept), ":"+token+"\n") {
		l.t.Errorf("the snapshot is stored with a token that does not open it (%v)", err)
	}
	l.mustReport(l.runConfirmed("guests", "recreate", "k3s-3"), "the cluster token was rotated")
	if a := l.mustApply(l.spec, 0); strings.Contains(a.String(), token) {
		l.t.Errorf("the token is shown: %s", a)
	}
	for _, guest := range guestNames(3) {
		if r := l.hlctl("exec", guest, "--", "sudo", "grep", "-q", token, "/etc/rancher/k3s/token"); r.exit != 0 {
			l.t.Errorf("%s would start with the old token", guest)
		}
	}
	l.mustChangeNothing(l.spec)
}

// restoreChecksFirst leaves one of the snapshot's two copies damaged, because one good copy is enough.
func restoreChecksFirst(l *lab) {
	l.mustReport(l.mustDo(1, "k3s", "snapshot", "--name", "before"), "already exists")
	l.mustSay(l.hlctl("k3s", "restore", "bef", "-f", l.spec), 1, "before?")

	flip := func(host, ext string, at int) {
		file := "hosts/" + host + "/agent/state/snapshots/before" + ext
		data := []byte(l.read(file))
		data[at] ^= 1
		mustWrite(l.t, l.path(file), string(data))
	}
	const inPassword = 80
	flip("pve1", ".db", 5000)
	flip("pve2", ".token", inPassword)
	l.mustSay(l.hlctl(append(restoreBefore, "--yes")...), 1, "SHA-256", "decrypt")
	flip("pve2", ".token", inPassword)

	otherRange := l.writeEditedSpec(l.spec, withK3sKeys(doc{"config": doc{"service-cidr": "10.51.0.0/16"}}))
	l.mustSay(l.hlctl(append(restoreBefore, "-f", otherRange, "--yes")...), 1, "remove k3s.config.service-cidr")

	withoutBinary := l.writeEditedSpec(l.spec, withK3sKeys(doc{"version": nextK3sPatch}))
	l.mustReport(l.mustDo(3, append(restoreBefore, "-f", withoutBinary)...), "k3s.source.binary")

	l.mustBeHealthy(guestNames(3)...)
	l.mustHaveEtcdValue("photos", "none")
}

func TestRestoreSurvivesKills(t *testing.T) {
	runInParallel(t)
	for _, hosts := range sample([]int{4, 2}, 1) {
		t.Run(fmt.Sprint(hosts, " nodes"), func(t *testing.T) {
			runInParallel(t)
			l := newSteadyLab(t, options{hosts: hosts})
			l.mustApply(l.spec, 0)
			l.putEtcdValue("photos", "3000")
			l.mustDo(0, "k3s", "snapshot", "--name", "before")
			restore := func(name string, run func(*lab)) {
				l.stage(name, func(l *lab) {
					l.putEtcdValue("photos", "none")
					run(l)
					l.mustBeRestored(hosts)
				})
			}

			restore("hlctl is killed", restoreWithoutHlctl)
			for _, verb := range sample([]string{"check", "halt", "clean", "restore", "join"}, 1) {
				restore("the controller is killed at "+verb, func(l *lab) { restoreWithoutController(l, verb) })
			}
			if kept := l.output("k3s-1", "ls /var/lib/rancher"); strings.Count(kept, "hl-old-server") < 2 {
				t.Errorf("want the server's data from before two restores in:\n%s", kept)
			}
			restore("all servers are destroyed", func(l *lab) {
				l.destroyByHand(guestNames(hosts - 1)...)
				l.mustReport(l.apply(l.spec), "hlctl k3s restore")
				l.mustResume("restore join", restoreBefore...)
			})
		})
	}
}

func restoreWithoutHlctl(l *lab) {
	l.killIn("the start", func(e eventDoc) bool { return e.Kind == "run-started" }, l.aimAt("", "hlctl"), restoreBefore...)
	l.mustSay(l.hlctl("runs", "follow"), 0, ": done in ")
	l.mustSay(l.hlctl("runs"), 0, "restore before")
}

// restoreWithoutController also crashes a node if the controller dies while the old data is being moved away.
func restoreWithoutController(l *lab, verb string) {
	l.killIn(verb, startOfStep(verb+"/"), func(*activeRun) func(eventDoc) {
		kill := l.killFunc(l.controllerPID("controller-1"))
		return func(eventDoc) {
			kill()
			if verb == "clean" {
				l.fault("guest-crash", "k3s-2")
			}
		}
	}, restoreBefore...)
	l.awaitEndOfGoal()
}
