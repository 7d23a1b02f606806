//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// addResults is what hlctl hosts add -o json prints.
type addResults []struct{ Name, Result, Error string }

// packageFlags returns the flags with which hlctl hosts finds and trusts the package of a version.
func (s *site) packageFlags(version string) []string {
	s.t.Helper()
	p := packageOf(s.t, version)
	return []string{"--from", filepath.Dir(p.file), "--checksum", p.sha256}
}

// add runs hlctl hosts add of one machine, which must succeed.
func (s *site) add(m *machine, flags ...string) addResults {
	s.t.Helper()
	r := s.hlctl(append([]string{"hosts", "add", "root@" + m.address, "-o", "json"}, flags...)...)
	var docs addResults
	if err := json.Unmarshal([]byte(r.stdout), &docs); err != nil {
		s.t.Fatalf("json.Unmarshal: %v\n%s", err, r)
	}
	r.mustExit(s.t, 0)
	if len(docs) != 1 {
		s.t.Fatalf("docs = %v, want one\n%s", docs, r)
	}
	if docs[0].Name != m.name {
		s.t.Fatalf("docs[0].Name = %v, want %v\n%s", docs[0].Name, m.name, r)
	}
	return docs
}

// Three empty hosts, one file and one command each: agents and a controller under systemd,
// then a cluster of three servers, while daemons are killed and a host reboots.
func TestHostsAreAddedAndRecovered(t *testing.T) {
	runInParallel(t)
	s := newSite(t, 3)

	s.stage("empty hosts are added", (*site).addsHosts)
	s.stage("a cluster is created despite kills and a reboot", (*site).createsCluster)
	s.stage("a host returns from a power cut by itself", (*site).survivesPowerCut)
	s.stage("a lost controller and a lost agent are replaced", (*site).recovers)
}

func (s *site) stage(name string, test func(*site)) {
	s.t.Helper()
	s.lab.stage(name, func(l *lab) { test(s.in(l.t)) })
}

func (s *site) addsHosts() {
	t := s.t
	pack := s.packageFlags("1.0")
	first := s.machines[0]
	s.mustHlctl("init", "homelab", "--controller", "c1@"+first.address, "--out", s.path("home", "homelab.yaml"))

	// A host whose key nobody has seen yet.
	known := s.path("home", ".ssh", "known_hosts")
	text, err := os.ReadFile(known)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(known, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r := s.hlctl(append([]string{"hosts", "add", "root@" + first.address}, pack...)...)
	if r.exit == 0 {
		t.Errorf("exit code = 0, want a refusal of the unknown host key\n%s", r)
	}
	r.wantStderr(t, "--host-key SHA256:")
	if out := first.runOnFiles("dpkg-query -W homelab"); !strings.Contains(out, "no packages found") {
		t.Errorf("something was installed: %s", out)
	}

	print, err := exec.CommandContext(t.Context(), "ssh-keygen", "-lf", first.file("etc/ssh/ssh_host_ed25519_key.pub")).Output()
	if err != nil {
		t.Fatal(err)
	}
	s.add(first, append(pack, "--host-key", strings.Fields(string(print))[1])...)
	if err := os.WriteFile(known, text, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, m := range s.machines[1:] {
		s.add(m, pack...)
	}

	for _, m := range s.machines {
		m.mustHave("hl-agent", "ActiveState=active", "UnitFileState=enabled", "NRestarts=0")
		if docs := s.add(m, pack...); docs[0].Result != "unchanged" {
			t.Errorf("again, it changes something: %+v", docs)
		}
		if keys := m.mustRunAsRoot("cat /root/.ssh/authorized_keys"); strings.Count(keys, "\n") != 0 {
			t.Errorf("%s has more keys than before:\n%s", m.name, keys)
		}
	}
	first.mustHave("hl-controller", "ActiveState=active", "UnitFileState=enabled", "NRestarts=0")
}

func (s *site) createsCluster() {
	t := s.t
	first := s.machines[0]
	s.convergesAgainst(map[string]disruption{
		"create/pve2/k3s-2": {"the agent is killed", func() (string, bool) { return s.machines[1].try("systemctl kill -s KILL hl-agent") }},
		"boot/pve3/k3s-3":   {"the host reboots", func() (string, bool) { return s.machines[2].try("systemctl reboot") }},
		"join/pve2/k3s-2":   {"the controller is killed", func() (string, bool) { return first.try("systemctl kill -s KILL hl-controller") }},
	})

	s.mustBeHealthy(guestNames(3)...)
	s.mustChangeNothing(s.spec)
	if boots := s.machines[2].mustRunAsRoot("journalctl --list-boots --no-pager | grep -cE '^ *-?[0-9]'"); boots != "2" {
		t.Errorf("pve3 booted %s times", boots)
	}
	if servers := s.k3sNodes(); len(servers) != 3 {
		t.Errorf("members: %+v", servers)
	}
}

func (s *site) survivesPowerCut() {
	m := s.machines[2]
	m.powerOff()
	s.awaitState(m.name, "silent")

	m.powerOn()
	m.awaitUp()
	m.awaitOnline()
	s.mustBeHealthy(guestNames(3)...)
	s.mustChangeNothing(s.spec)
}

// recovers purges the package on two hosts, and later damages the controller's store.
func (s *site) recovers() {
	t := s.t
	pack := s.packageFlags("1.0")
	first := s.machines[0]
	s.mustHlctl("backup", "create")
	recoverFirst := []string{"recover", "root@" + first.address, "--hosts", s.machines[1].address, "--yes", "--package", pack[1], "--checksum", pack[3]}

	first.mustRunAsRoot("dpkg --purge homelab")
	s.mustSay(s.hlctl(recoverFirst...), 0, "with the backup of", "a new host agent on pve1", "The controller c1 is running")
	s.awaitOnline(pveNames(3)...)
	s.eventually("the guests are taken back", func() (bool, string) { a := s.apply(s.spec); return a.exit == 0, a.String() })
	s.mustBeHealthy(guestNames(3)...)

	s.machines[1].mustRunAsRoot("dpkg --purge homelab")
	s.add(s.machines[1], append(pack, "--replace")...)
	s.awaitOnline(pveNames(3)...)
	s.mustSettleInOneApply(s.spec, guestNames(3)...)

	first.mustRunAsRoot("systemctl stop hl-controller && truncate -s 20000 /var/lib/hl-controller/store/etcd/member/snap/db; systemctl start hl-controller || true")
	if said := first.journal("hl-controller"); !strings.Contains(said, "hlctl recover root@"+first.address) {
		t.Errorf("the journal has no way out:\n%s", said)
	}
	s.mustSay(s.hlctl(recoverFirst...), 0, "the old controller's keys and store were moved to")
	first.mustHave("hl-controller", "ActiveState=active", "UnitFileState=enabled")
	s.awaitOnline(pveNames(3)...)
	s.mustChangeNothing(s.spec)
}

// disruption is a fault that is injected on a host.
type disruption struct {
	what string
	make func() (string, bool)
}

// convergesAgainst applies the Spec, injects disruptions at the start of steps, and applies again until the Spec is fulfilled.
func (s *site) convergesAgainst(troubles map[string]disruption) {
	s.t.Helper()
	var made sync.WaitGroup
	var mu sync.Mutex
	var story []string
	tell := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		story = append(story, fmt.Sprintf(format, args...))
	}

	began := time.Now()
	for done := false; !done; {
		if time.Since(began) > 3*hangTimeout {
			s.t.Fatalf("it does not converge\n%s", strings.Join(story, "\n"))
		}
		a := s.startApply(s.config, s.spec, func(e eventDoc) {
			if e.Kind != "step-started" {
				return
			}
			if trouble, ok := troubles[e.Step]; ok {
				delete(troubles, e.Step)
				made.Go(func() {
					out, ok := trouble.make()
					tell("at %s, after %.1f s, %s: %v %s", e.Step, time.Since(began).Seconds(), trouble.what, ok, out)
				})
			}
		}).wait()

		made.Wait()
		tell("%s", a)
		done = a.exit == 0
		if !done {
			time.Sleep(time.Second)
		}
	}

	for step, trouble := range troubles {
		s.t.Errorf("step %s never began, so it was not seen what happens when %s", step, trouble.what)
	}
	s.t.Logf("it is there after %.1f s\n%s", time.Since(began).Seconds(), strings.Join(story, "\n"))
}

// runOnFiles runs a command on the machine's files, whether or not it can be logged in.
func (m *machine) runOnFiles(command string) string {
	out, _ := m.s.inside("chroot", filepath.Join("/run/site", m.name, "root"), "sh", "-c", command).CombinedOutput()
	return string(out)
}
