//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestHostsAreUpgradedAndRemoved(t *testing.T) {
	runInParallel(t)
	s := newSite(t, 3)
	s.mustHlctl("init", "homelab", "--controller", "c1@"+s.machines[0].address, "--out", s.path("home", "homelab.yaml"))
	for _, m := range s.machines {
		s.add(m, s.packageFlags("1.0")...)
	}
	s.mustApply(s.spec, 0)

	s.stage("a run refuses an upgrade, and survives one by dpkg", (*site).upgradeDuringApply)
	s.stage("a broken package is rolled back on the first host", (*site).mustHaveRolledBack)
	s.stage("hosts are upgraded one at a time, the controller's first", (*site).upgradeAllHosts)
	s.stage("a removed host keeps its guests", (*site).removeAndReaddHost)
	s.stage("a host that is removed while it is off stays out", (*site).removeAndReaddUnreachableHost)
	s.stage("the last host is removed with its controller", (*site).removeAllHosts)
}

// in returns the site for a subtest.
func (s *site) in(t *testing.T) *site {
	in := *s
	in.lab = s.lab.in(t)
	in.machines = nil
	for _, m := range s.machines {
		own := *m
		own.s = &in
		in.machines = append(in.machines, &own)
	}
	return &in
}

// upgradeResults is what hlctl hosts upgrade -o json prints.
type upgradeResults []struct{ Name, From, To, Result, Reason string }

// upgrade runs hlctl hosts upgrade, with its exit code.
func (s *site) upgrade(exit int, pack []string) (upgradeResults, result) {
	s.t.Helper()
	r := s.hlctl(append([]string{"hosts", "upgrade", "-o", "json"}, pack...)...)
	return decode[upgradeResults](s.lab, exit, r), r
}

// results returns the hosts of an upgrade in their order, with what became of them.
func (u upgradeResults) results() string {
	var list []string
	for _, h := range u {
		list = append(list, fmt.Sprintf("%s %s->%s %s", h.Name, h.From, h.To, h.Result))
	}
	return strings.Join(list, ", ")
}

// survivingProcesses returns the kvm processes and cluster memberships that must survive any change to the host agents.
func (s *site) survivingProcesses() map[string]string {
	s.t.Helper()
	list := map[string]string{}
	for i, m := range s.machines {
		list[guestNames(3)[i]] = fmt.Sprint("kvm ", m.kvmPID(201+i))
	}
	var members []k3sNodeDoc
	s.eventually("all members are healthy", func() (bool, string) {
		members = s.k3sNodes()
		return len(members) >= 3 && !slices.ContainsFunc(members, func(m k3sNodeDoc) bool { return !m.Healthy }), fmt.Sprint(members)
	})
	for _, m := range members {
		list["member "+m.Name] = m.ID + " " + m.Role
	}
	return list
}

func (s *site) mustHaveSameProcesses(before map[string]string) {
	s.t.Helper()
	s.eventually("the same VMs and members", func() (bool, string) {
		now := s.survivingProcesses()
		return maps.Equal(now, before), fmt.Sprintf("before: %v\nnow:    %v", before, now)
	})
}

// pids returns the daemons of all machines.
func (s *site) pids() map[string]string {
	s.t.Helper()
	list := map[string]string{}
	for _, m := range s.machines {
		list[m.name] = m.unitProperties("hl-agent")["MainPID"]
	}
	list["c1"] = s.machines[0].unitProperties("hl-controller")["MainPID"]
	return list
}

// blockQM has qm create wait on the machine until release is called; working says whether
// one does.
func (m *machine) blockQM() (working func() (bool, string), release func()) {
	m.s.t.Helper()
	m.mustRunAsRoot("mkfifo /run/hold && mv /usr/sbin/qm /usr/sbin/qm.lab && cat >/usr/sbin/qm && chmod 755 /usr/sbin/qm",
		"#!/bin/bash\n[ \"$1\" != create ] || read -r </run/hold\nexec -a /usr/sbin/qm /opt/lab/hl-lab \"$@\"\n")
	working = func() (bool, string) {
		at := m.processes("system.slice/hl-agent.service")
		for _, argv := range at {
			if strings.Contains(strings.Join(argv, " "), "/usr/sbin/qm create") {
				return true, ""
			}
		}
		return false, fmt.Sprint(at)
	}
	return working, func() {
		m.s.t.Helper()
		m.mustRunAsRoot("mv /usr/sbin/qm.lab /usr/sbin/qm && echo >/run/hold && rm /run/hold")
	}
}

// upgradeDuringApply creates another guest on pve2, and meanwhile runs hlctl hosts upgrade and apt upgrade.
func (s *site) upgradeDuringApply() {
	t := s.t
	m := s.machines[1]
	next := s.packageFlags("1.0.1")
	deb := filepath.Join(next[1], "homelab_1.0.1_amd64.deb")
	m.copy(deb, "/var/cache/homelab/")
	m.answerAt(112)
	spec := s.writeEditedSpec(s.spec, func(d doc) {
		at(d, "guests")["k3s-4"] = doc{"host": m.name, "vmid": 204, "k3s": doc{"role": "agent"}, "networks": []any{doc{"network": "lan", "ip": siteNet + ".112/24"}}}
	})

	created := s.countCalls("create")
	before := s.survivingProcesses()
	agent := m.unitProperties("hl-agent")["MainPID"]
	working, release := m.blockQM()
	a := s.startApply(s.config, spec, nil)
	s.eventually("qm create to be at work", working)

	r := s.hlctl(append([]string{"hosts", "upgrade"}, next...)...)
	for _, m := range s.machines {
		if v := m.mustRunAsRoot("dpkg-query -W homelab"); !strings.HasSuffix(v, "\t1.0") {
			t.Errorf("%s has %s", m.name, v)
		}
	}

	done := make(chan string, 1)
	go func() {
		out, ok := m.try("dpkg -i /var/cache/homelab/homelab_1.0.1_amd64.deb </dev/null")
		done <- fmt.Sprint(ok, " ", out)
	}()
	m.awaitUnit("hl-agent", "ActiveState=deactivating", "MainPID="+agent)
	release()

	out := a.wait()
	out.mustExit(t, 0)
	if out.summary == nil {
		t.Fatalf("out.summary is missing\n%s", out)
	}
	if out.summary.Failed != 0 {
		t.Fatalf("out.summary.Failed = %v, want 0\n%s", out.summary.Failed, out)
	}
	if out.summary.Done == 0 {
		t.Fatalf("out.summary.Done = 0, want at least 1\n%s", out)
	}
	want := fmt.Sprintf("nothing was done: run %d is still running; repeat this command when it has finished", out.events[0].Run)
	r.wantExit(t, 1)
	r.wantStderr(t, want)
	if out := <-done; !strings.HasPrefix(out, "true ") {
		t.Errorf("dpkg: %s", out)
	}

	m.mustHave("hl-agent", "ActiveState=active", "Result=success", "NRestarts=0")
	if m.unitProperties("hl-agent")["MainPID"] == agent {
		t.Error("the agent was not exchanged")
	}
	if n := s.countCalls("create") - created; n != 1 {
		t.Errorf("qm create was called %d times", n)
	}

	s.mustBeHealthy(guestNames(4)...)
	now := s.survivingProcesses()
	maps.DeleteFunc(now, func(name, _ string) bool { return name == "member k3s-4" })
	if !maps.Equal(now, before) {
		t.Errorf("before: %v\nnow:    %v", before, now)
	}

	if err := os.Rename(spec, s.spec); err != nil { // it stays
		t.Fatal(err)
	}
	s.mustChangeNothing(s.spec)
}

// mustHaveRolledBack wants the first host to have its old package again, and nothing else changed.
func (s *site) mustHaveRolledBack() {
	pack := s.packageFlags(brokenVersion)
	before := s.survivingProcesses()
	pids := s.pids()

	u, r := s.upgrade(1, pack)
	if got, want := u.results(), "pve1 1.0->1.0 reverted, pve2 1.0.1->1.0.1 untouched, pve3 1.0->1.0 untouched"; got != want {
		s.t.Errorf("%s, want %s", got, want)
	}
	for _, want := range []string{"host pve1 with package 1.2: ", "rolled back to 1.0, and the host is online", "hl-agent: it understands nothing",
		"not upgraded: pve2, pve3"} {
		if !strings.Contains(r.stderr, want) {
			s.t.Errorf("it does not say %q: %s", want, r)
		}
	}

	now := s.pids()
	if now["pve1"] == pids["pve1"] {
		s.t.Error("the agent of pve1 was not exchanged")
	}
	pids["pve1"] = now["pve1"]
	pids["c1"] = now["c1"]
	if !maps.Equal(now, pids) {
		s.t.Errorf("daemons before: %v\nnow: %v", pids, now)
	}

	s.mustHaveSameProcesses(before)
	s.mustBeHealthy(guestNames(4)...)
	s.mustChangeNothing(s.spec) // this would fail during a pause
}

// upgradeAllHosts brings all to 1.1.
func (s *site) upgradeAllHosts() {
	pack := s.packageFlags("1.1")
	before := s.survivingProcesses()
	pids := s.pids()
	u, _ := s.upgrade(0, pack)
	if got, want := u.results(), "pve1 1.0->1.1 upgraded, pve2 1.0.1->1.1 upgraded, pve3 1.0->1.1 upgraded"; got != want {
		s.t.Errorf("%s, want %s", got, want)
	}

	// The machines share one clock. A host's upgrade starts only after the previous host is ready.
	ready := int64(0)
	for i := range s.machines {
		have := s.machines[i].unitProperties("hl-agent")
		began, _ := strconv.ParseInt(have["ExecMainStartTimestampMonotonic"], 10, 64)
		if began <= ready {
			s.t.Errorf("pve%d was begun at %d, and the one before was ready at %d", i+1, began, ready)
		}
		ready, _ = strconv.ParseInt(have["ActiveEnterTimestampMonotonic"], 10, 64)
		if have["NRestarts"] != "0" {
			s.t.Errorf("the agent of pve%d was restarted %s times", i+1, have["NRestarts"])
		}
	}

	now := s.pids()
	for name, pid := range pids {
		if now[name] == pid {
			s.t.Errorf("%s was not exchanged", name)
		}
	}
	s.mustHaveSameProcesses(before)
	s.mustBeHealthy(guestNames(4)...)
	s.mustChangeNothing(s.spec)

	u, _ = s.upgrade(0, pack)
	got, want := u.results(), "pve1 1.1->1.1 unchanged, pve2 1.1->1.1 unchanged, pve3 1.1->1.1 unchanged"
	expect.Equal(s.t, "second upgrade", got, want)
	if got := s.pids(); !maps.Equal(got, now) {
		s.t.Errorf("daemons = %v, want %v", got, now)
	}
}

// removal is what hlctl hosts remove -o json prints.
type removal struct {
	Name, Package, Silent string
	Revoked, Late, Kept   []string
	Last                  bool
	Left                  []struct {
		Guest, Power string
		VMID         int
	}
}

func (s *site) remove(m *machine, flags ...string) removal {
	s.t.Helper()
	return decode[removal](s.lab, 0, s.hlctl(append([]string{"hosts", "remove", m.name, "--yes", "-o", "json"}, flags...)...))
}

// remainingGuests returns the guests that a removal says it leaves.
func (r removal) remainingGuests() string {
	var list []string
	for _, l := range r.Left {
		list = append(list, fmt.Sprintf("%s (%d) %s", l.Guest, l.VMID, l.Power))
	}
	return strings.Join(list, ", ")
}

// specWithoutHost returns the Spec without a host and the guests on it.
func (s *site) specWithoutHost(host string) string {
	return s.writeEditedSpec(s.spec, func(d doc) {
		delete(at(d, "hosts"), host)
		maps.DeleteFunc(at(d, "guests"), func(_ string, g any) bool { return g.(doc)["host"] == host })
	})
}

// removeAndReaddHost removes a reachable host, and adds it again.
func (s *site) removeAndReaddHost() {
	t := s.t
	m := s.machines[1]
	before := s.survivingProcesses()
	const kept = "sha256sum /var/lib/hl-agent/ssh_key /root/.ssh/authorized_keys /etc/homelab/agent.yaml"
	files := m.mustRunAsRoot(kept)
	r := s.hlctl("hosts", "remove", m.name)
	r.wantExit(t, 1)
	r.wantStderr(t, "confirm with --yes")
	m.mustHave("hl-agent", "ActiveState=active")

	got := s.remove(m)
	expect.Equal(t, "Package", got.Package, "removed")
	expect.Equal(t, "Silent", got.Silent, "")
	if len(got.Revoked) == 0 {
		t.Error("got.Revoked is empty, want at least one")
	}
	if actual, want := got.remainingGuests(), "k3s-2 (202) running, k3s-4 (204) running, template@"; !strings.HasPrefix(actual, want) {
		t.Errorf("got.left = %q, want it to begin with %q", actual, want)
	}
	m.mustHave("hl-agent", "ActiveState=inactive", "LoadState=not-found")
	if at := m.processes("system.slice/hl-agent.service"); len(at) != 0 {
		t.Errorf("of the agent there is left: %v", at)
	}
	if now := m.mustRunAsRoot(kept); now != files {
		t.Errorf("kept\n%s\nwas\n%s", now, files)
	}

	// The Spec names it still, and then not.
	s.hlctl("hosts").wantStdout(t, m.name+" was removed, but the last applied Spec still uses it", "hlctl hosts add root@")
	s.mustChangeNothing(s.specWithoutHost(m.name))
	if all := s.hosts(); len(all) != 2 {
		t.Errorf("hosts: %v", all)
	}
	s.mustHaveSameProcesses(before)

	s.add(m, s.packageFlags("1.1")...)
	s.mustChangeNothing(s.spec)
	s.mustBeHealthy(guestNames(4)...)
	s.mustHaveSameProcesses(before)
}

// removeAndReaddUnreachableHost removes a host that is powered off, completes the removal when it is back on,
// and adds it again with the data that was kept on it.
func (s *site) removeAndReaddUnreachableHost() {
	t := s.t
	m := s.machines[2]
	m.powerOff()
	r := s.hlctl("hosts", "remove", m.name, "--yes")
	for _, want := range []string{"pve3 will only be locked out, and everything on it keeps running: ", "(last known state):\n    k3s-3 (VM 203), running\n", "The host agent was not stopped. To uninstall it over SSH: hlctl hosts remove pve3 --ssh root@HOST"} {
		r.wantExit(t, 0)
		r.wantStdout(t, want)
	}

	m.powerOn()
	m.awaitUp()
	m.awaitUnit("hl-agent", "ActiveState=active")
	s.eventually("its agent to be told that it was removed", func() (bool, string) {
		said := m.mustRunAsRoot("journalctl --no-pager --boot -o cat -u hl-agent")
		return strings.Contains(said, "was revoked"), said
	})
	r = s.hlctl("hosts", "-o", "json")
	r.wantStdout(t, "removed: its certificate is revoked")
	if got := s.hosts()[m.name].State; got == "online" {
		t.Errorf("host state = %q, want anything but online", got)
	}

	got := s.remove(m, "--ssh", "root@"+m.address, "--purge")
	keys := slices.DeleteFunc(got.Kept, func(f string) bool { return !strings.HasSuffix(f, "/agent/ssh_key") })
	if got.Package != "purged" {
		t.Fatalf("got.Package = %q, want purged", got.Package)
	}
	if got.Silent != "" {
		t.Fatalf("got.Silent = %q, want none", got.Silent)
	}
	if len(keys) != 1 {
		t.Fatalf("keys = %v, want one", keys)
	}

	m.mustHave("hl-agent", "ActiveState=inactive", "LoadState=not-found")
	m.mustRunAsRoot("mkdir -m 700 /var/lib/hl-agent && cp -a " + filepath.Dir(keys[0]) + "/. /var/lib/hl-agent/")
	s.add(m, s.packageFlags("1.1")...)
	s.mustBeHealthy(guestNames(4)...)
	s.mustChangeNothing(s.spec)
}

// removeAllHosts removes all hosts, and with the last one its controller.
func (s *site) removeAllHosts() {
	t := s.t
	last := s.machines[0]
	r := s.hlctl("hosts", "remove", last.name, "--yes")
	r.wantExit(t, 1)
	r.wantStderr(t, "to remove homelab from all hosts, start with the others: hlctl hosts remove pve2")

	vm := last.kvmPID(201)
	for _, m := range s.machines[1:] {
		got := s.remove(m)
		expect.Equal(t, "Package", got.Package, "removed")
		if got.Last {
			t.Error("got.Last = true, want false")
		}
	}

	got := s.remove(last)
	expect.Equal(t, "Package", got.Package, "removed")
	if !got.Last {
		t.Error("got.Last = false, want true")
	}
	expect.Contains(t, got.remainingGuests(), "k3s-1 (201) running")
	for _, unit := range []string{"hl-agent", "hl-controller"} {
		last.mustHave(unit, "ActiveState=inactive", "LoadState=not-found")
	}
	if now := last.kvmPID(201); now != vm {
		t.Errorf("VM 201 was %v and is %v", vm, now)
	}
}
