//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A fleet of each release is upgraded: the controller first, then the agents. Each part needs the one before.
func TestReleasedFleetIsUpgraded(t *testing.T) {
	runInParallel(t)
	forEachRelease(t, func(t *testing.T, r release) {
		l := newReleasedLab(t, r)
		metrics := l.listenForScrapes()
		l.liveWithTheRelease()

		token := l.oldToken("pve8")
		backedUp := l.answers(backedUpLists)
		stored := l.answers(storedLists, observedLists)
		if r.has(sinceShortSpecs) {
			maps.Copy(backedUp, l.answers(specLists))
		}
		backup := l.oldBackup()
		scraped := metrics.all()

		t.Log("the current controller opens the store")
		l.fault("controller-kill", "controller-1")
		l.mustDecodeAllRecords()
		l.fault("controller-start", "controller-1")
		l.awaitHosts()
		l.mustStillAnswer(backedUp)
		l.mustStillAnswer(stored)
		l.enrol(bin, "pve8", token)
		l.mustSay(l.releasedHlctl("resume"), 0)
		l.mustPlanNothing()

		t.Log("the old hlctl recreates a server through the old agents")
		before := l.generationOf("k3s-2")
		l.mustSay(l.releasedHlctl("guests", "recreate", "k3s-2", "--destroy", "k3s-2", "--yes"), 0)
		if l.generationOf("k3s-2") == before {
			t.Errorf("k3s-2 was not recreated: its generation is still %s", before)
		}
		l.mustBeHealthy(guestNames(3)...)
		l.mustPlanNothing()

		t.Log("the current agents open their state")
		observed := l.answers(observedLists)
		for _, host := range l.hostNames() {
			l.fault("agent-kill", host)
			l.fault("agent-start", host)
		}
		l.awaitHosts()
		l.mustStillAnswer(observed)
		l.mustPlanNothing()
		l.mustSay(l.releasedHlctl("guests", "restart", "k3s-1", "--yes"), 0) // metrics of steps begin with the first step
		metrics.mustStillExist(scraped)

		if r.has(sinceBackups) {
			t.Log("a new controller starts from the release's backup")
			l.recoverFrom(backup)
			l.mustStillAnswer(backedUp)
			l.mustBeRevoked("pve9")
			l.mustPlanNothing()
		}

		if l.aside != "" {
			t.Log("the release's other Spec is managed, also if it was set aside")
			if !r.has(sinceSeveralSpecs) {
				l.mustSay(l.hlctl("status"), 0, "Spec aside is not monitored")
			}
			l.hlctl("resume") // the backup has the pause
			l.mustSay(l.hlctl("apply", "-f", l.aside, "--spec", "aside"), 0, "nothing to do")
			l.mustSay(l.hlctl("status"), 0, "Spec aside: 1 server", "Spec homelab (the default)")
			l.mustPlanNothing()
		}
	})
}

// liveWithTheRelease creates a cluster of three servers, and has the release store something of each kind.
func (l *releasedLab) liveWithTheRelease() {
	l.t.Helper()
	l.spec = l.writeEditedSpec(l.spec, func(d doc) {
		at(d, "defaults")["memory"] = "2GiB"
		at(d, "defaults", "timeouts")["soak"] = "1s"
		at(d, "guests", "k3s-2")["k3s"] = doc{"role": "server"}
		at(d, "guests", "k3s-2")["dataDisks"] = []doc{{"size": "1GiB", "slot": "scsi1", "storage": "disks"}}
		third := doc{"k3s": doc{"role": "server"}, "host": "pve1", "vmid": 203, "networks": []doc{{"network": "lan", "ip": l.net + ".103/24"}}}
		if l.release.has(sinceShortSpecs) {
			at(d, "networks", "lan")["range"] = l.net + ".110-" + l.net + ".119"
			third = doc{"k3s": doc{"role": "server"}}
		}
		at(d, "guests")["k3s-3"] = third
	})

	l.mustSay(l.releasedHlctl("apply", "-f", l.spec, "--yes"), 0)
	if l.release.has(sinceNewSpec) {
		l.aside = l.writeEditedSpec(l.spec, func(d doc) {
			d["name"] = "aside"
			d["vmids"] = "301-399"
			d["guests"] = doc{"aside-1": doc{"k3s": doc{"role": "server"}, "host": "pve2", "networks": []doc{{"network": "lan", "ip": l.net + ".104/24"}}}}
		})
		l.mustSay(l.releasedHlctl("apply", "-f", l.aside, "--yes", "--new-spec", "aside"), 0)
		l.mustSay(l.releasedHlctl("apply", "-f", l.spec, "--yes", "--new-spec", "homelab"), 0)
	}

	l.mustSay(l.releasedHlctl("k3s", "snapshot", "--yes"), 0)
	l.enrol(l.release.bin, "pve9", l.oldToken("pve9"))
	l.mustSay(l.releasedHlctl("trust", "revoke", "agent@pve9"), 0)
	l.mustSay(l.releasedHlctl("pause"), 0)
}

func (l *releasedLab) oldToken(host string) string {
	l.t.Helper()
	return decode[struct{ Token string }](l.lab, 0, l.releasedHlctl("token", "create", host, "--address", l.net+".9", "-o", "json")).Token
}

// enrol gets a certificate for a further host, with the hl-agent in a folder. That agent is never started.
func (l *releasedLab) enrol(from, host, token string) {
	l.t.Helper()
	config := filepath.Join(l.t.TempDir(), "agent.yaml")
	mustWrite(l.t, config, fmt.Sprintf("{name: %s, advertise: %s.9, ca: ca.pem, cert: agent.pem, key: agent.key, gossipKeys: gossip.keys, state: state}\n", host, l.net))
	cmd := exec.CommandContext(l.t.Context(), filepath.Join(from, "hl-agent"), "enrol", "--token", "-", "--controller", l.net+".201:8402", "--config", config)
	cmd.Stdin = strings.NewReader(token + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		l.t.Fatalf("enrol %s: %v\n%s", host, err, out)
	}
}

// oldBackup has the release write a backup, and returns a copy of the file. It is empty for a release without backups.
func (l *releasedLab) oldBackup() string {
	l.t.Helper()
	if !l.release.has(sinceBackups) {
		return ""
	}
	dir := l.t.TempDir()
	l.mustSay(l.releasedHlctl("backup", "create"), 0)
	l.mustSay(l.releasedHlctl("backup", "get", "--dir", dir), 0)
	files, err := os.ReadDir(dir)
	if err != nil {
		l.t.Fatalf("os.ReadDir: %v", err)
	}
	if len(files) != 1 {
		l.t.Fatalf("files = %v, want one", files)
	}
	return filepath.Join(dir, files[0].Name())
}

// recoverFrom replaces the controller with one that has only the two keys and the backup.
func (l *releasedLab) recoverFrom(backup string) {
	l.t.Helper()
	l.mustSay(l.hlctl("backup", "verify", backup, "--fleet-key", l.path("pki", "fleet.key")), 0, "is intact", "with its token")
	l.fault("controller-kill", "controller-1")
	l.removeAll(l.path("controllers", "controller-1", "state"))
	l.config = l.savedKeys()
	l.mustSay(l.hlctl("recover", "root@"+l.net+".201", "--hosts", l.net+".1", "--from", backup, "--no-ssh", "--controller", "controller-1", "--yes"), 0, "with the backup of")
	l.fault("controller-start", "controller-1", filepath.Join(filepath.Dir(l.config), "controller-controller-1"))
	l.awaitHosts()
}

func (l *releasedLab) mustBeRevoked(host string) {
	l.t.Helper()
	r := l.hlctl("trust", "-o", "json")
	for _, c := range decode[struct {
		Certificates []struct{ Name, Revoked string }
	}](l.lab, 0, r).Certificates {
		if c.Name == host && c.Revoked != "" {
			return
		}
	}
	l.t.Errorf("%s is not revoked: %s", host, r)
}

// awaitHosts waits until a controller answers that has heard from all hosts.
func (l *releasedLab) awaitHosts() {
	l.t.Helper()
	l.awaitOnline(l.hostNames()...)
}

// mustPlanNothing wants the old and the current hlctl to find nothing to do.
func (l *releasedLab) mustPlanNothing() {
	l.t.Helper()
	l.mustSay(l.hlctl("plan", "-f", l.spec), 0, "nothing to do")
	l.mustSay(l.releasedHlctl("plan", "-f", l.spec), 0, "nothing to do")
}
