//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// One machine with everything on it, installed by hand as docs/reference/install.md says, and what
// systemd does with the units then, in the order of a host's life.
func TestSystemdRunsBothUnits(t *testing.T) {
	runInParallel(t)
	s := newSite(t, 1)
	m := s.machines[0]
	m.copy(packageOf(t, "1.0").file, "/root/1.0.deb")
	m.copy(packageOf(t, "1.1").file, "/root/1.1.deb")
	m.mustRunAsRoot("dpkg -i /root/1.0.deb")

	for _, part := range []struct {
		name string
		test func(*machine)
	}{
		{"without a certificate it does not start, nor try again", func(m *machine) { m.doesNotStart("hl-agent") }},
		{"installed by hand", func(m *machine) { m.s.install(m) }},
		{"both say how they are", (*machine).tellsItsState},
		{"the controller has nothing but its folder and the network", (*machine).controllerIsConfined},
		{"root on its host can issue an admin's certificate", (*machine).issuesAdmin},
		{"an agent that is restarted waits for its qm", (*machine).restartWaitsForQM},
		{"what is left of an earlier start is no hindrance", (*machine).startsAfterAKilledStart},
		{"what it starts is like what root starts", (*machine).childrenAreLikeRoots},
		{"killed, both come back", (*machine).comesBack},
		{"the watchdog ends one that is stuck", (*machine).watchdog},
		{"without its certificate it does not come back", (*machine).staysDownWithoutCertificate},
		{"a package's life", (*machine).packageLife},
	} {
		if !t.Run(part.name, func(t *testing.T) { part.test(m.in(t)) }) {
			t.FailNow() // each part depends on the earlier ones
		}
	}
}

// in returns the machine for a subtest.
func (m *machine) in(t *testing.T) *machine {
	s := *m.s
	s.lab = s.lab.in(t)
	in := *m
	in.s = &s
	return &in
}

// install makes a fleet of the site by hand: the machine has the controller too.
func (s *site) install(first *machine) {
	s.t.Helper()
	s.mustHlctl("init", "homelab", "--controller", "c1@"+first.address, "--dir", s.path("home"), "--out", s.path("home", "homelab.yaml"))
	first.copy(s.path("home", "controller-c1"), "/var/lib/hl-controller")
	first.mustRunAsRoot("cd /var/lib/hl-controller && install -m 644 controller.yaml /etc/homelab/ && rm controller.yaml && systemctl enable --now hl-controller")
	s.enrol(first)
}

// enrol makes a machine a host of the fleet, with the line that is pasted there.
func (s *site) enrol(m *machine) {
	s.t.Helper()
	var token struct{ Command string }
	if err := json.Unmarshal([]byte(s.mustHlctl("token", "create", m.name, "--address", m.address, "-o", "json")), &token); err != nil {
		s.t.Fatal(err)
	}
	m.mustRunAsRoot(token.Command)
	m.mustRunAsRoot("systemctl enable --now hl-agent")
	m.awaitOnline()
}

func (m *machine) awaitOnline() {
	m.s.t.Helper()
	m.s.awaitOnline(m.name)
}

// unitProperties returns a unit's properties.
func (m *machine) unitProperties(name string) map[string]string {
	m.s.t.Helper()
	have := map[string]string{}
	for line := range strings.Lines(m.mustRunAsRoot("systemctl show " + name)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		have[key] = value
	}
	return have
}

// mustHave wants properties of a unit, as "NAME=VALUE".
func (m *machine) mustHave(unit string, want ...string) {
	m.s.t.Helper()
	have := m.unitProperties(unit)
	for _, w := range want {
		name, value, _ := strings.Cut(w, "=")
		if have[name] != value {
			m.s.t.Errorf("%s has %s=%s, want %s", unit, name, have[name], value)
		}
	}
}

// awaitUnit waits until a unit has such properties.
func (m *machine) awaitUnit(unit string, want ...string) {
	m.s.t.Helper()
	m.s.eventually(fmt.Sprintf("%s %q", unit, want), func() (bool, string) {
		have := m.unitProperties(unit)
		var got []string
		for _, w := range want {
			name, _, _ := strings.Cut(w, "=")
			got = append(got, name+"="+have[name])
		}
		return slices.Equal(got, want), strings.Join(got, " ")
	})
}

// doesNotStart wants a service that was not set up to say so once.
func (m *machine) doesNotStart(unit string) {
	m.s.t.Helper()
	if out, ok := m.try("systemctl start " + unit); ok {
		m.s.t.Errorf("%s started: %s", unit, out)
	}
	m.mustHave(unit, "ActiveState=failed", "ExecMainStatus=78", "NRestarts=0")
	said := m.journal(unit)
	expect.Contains(m.s.t, said, "the file has no settings yet", "hlctl hosts add")
}

func (m *machine) tellsItsState() {
	for unit, want := range map[string]string{"hl-agent": "host pve1 of fleet homelab", "hl-controller": "controller c1 of fleet homelab"} {
		status := m.mustRunAsRoot("systemctl --no-pager --full status " + unit)
		expect.Contains(m.s.t, status, "active (running)", `Status: "`+want)
	}
}

func (m *machine) controllerIsConfined() {
	pid := m.unitProperties("hl-controller")["MainPID"]
	have := m.mustRunAsRoot("grep -E '^(Uid|Cap|NoNewPrivs|Seccomp:)' /proc/" + pid + "/status")
	for _, want := range []string{`(?m)^Uid:\s+6\d{4}\s`, `(?m)^CapBnd:\s+0+$`, `(?m)^CapEff:\s+0+$`, `(?m)^NoNewPrivs:\s+1$`, `(?m)^Seccomp:\s+2$`} {
		if !regexp.MustCompile(want).MatchString(have) {
			m.s.t.Errorf("the controller's process has no %s:\n%s", want, have)
		}
	}
	// The controller's user now owns the folder that root installed, and no other user has access.
	if out := m.mustRunAsRoot("stat -Lc '%a %u' /var/lib/hl-controller/fleet.key /var/lib/hl-controller/"); !regexp.MustCompile(`^600 6\d{4}\n700 6\d{4}$`).MatchString(out) {
		m.s.t.Errorf("its folder: %s", out)
	}
}

// issuesAdmin checks how an admin who has lost all credentials regains access.
func (m *machine) issuesAdmin() {
	m.mustRunAsRoot("hl-controller issue-admin --out /root/admin && systemctl restart hl-controller")
	if out := m.mustRunAsRoot("find /var/lib/hl-controller/ ! -uid $(stat -Lc %u /var/lib/hl-controller/)"); out != "" {
		m.s.t.Errorf("what the controller cannot read any more: %s", out)
	}
	m.awaitOnline()
}

// processes returns those in a control group of the machine, with their arguments, as they
// are numbered outside of it.
func (m *machine) processes(group string) map[int][]string {
	m.s.t.Helper()
	list := map[int][]string{}
	for _, g := range controlGroups(m.s.top) {
		text, _ := os.ReadFile(filepath.Join(g, m.name, "payload", group, "cgroup.procs"))
		for word := range strings.FieldsSeq(string(text)) {
			pid, _ := strconv.Atoi(word)
			argv, err := os.ReadFile(filepath.Join("/proc", word, "cmdline"))
			if err == nil && len(argv) > 0 {
				list[pid] = strings.Split(strings.TrimSuffix(string(argv), "\x00"), "\x00")
			}
		}
	}
	return list
}

// restartWaitsForQM tests the main job on one host, with systemctl restart while qm hangs.
func (m *machine) restartWaitsForQM() {
	t := m.s.t
	s := m.s
	// Like any Go program, the simulated kvm changes some inherited attributes, so record them before it starts.
	m.mustRunAsRoot("cat >/root/attributes", attributes)
	m.mustRunAsRoot("rm /usr/bin/kvm && cat >/usr/bin/kvm && chmod 755 /usr/bin/kvm",
		"#!/bin/bash\n(. /root/attributes) >/root/kvm.attributes\nexec -a /usr/bin/kvm /opt/lab/hl-lab \"$@\"\n")

	working, release := m.blockQM()
	a := s.startApply(s.config, s.spec, nil)
	s.eventually("qm create to be at work", working)
	before := m.unitProperties("hl-agent")["MainPID"]

	m.mustRunAsRoot("systemctl restart --no-block hl-agent")
	m.awaitUnit("hl-agent", "ActiveState=deactivating", "MainPID="+before,
		"StatusText=stopping; waiting for running steps on VMs for 1m30s at most")
	m.awaitOnline()
	release()

	out := a.wait()
	out.wantExit(t, 0)
	if out.summary.Failed != 0 {
		t.Errorf("out.summary.Failed = %v, want 0\n%s", out.summary.Failed, out)
	}
	s.mustBeHealthy("k3s-1")
	if n := s.countCalls("create"); n != 1 {
		t.Errorf("qm create was called %d times", n)
	}
	if m.unitProperties("hl-agent")["MainPID"] == before {
		t.Error("the agent was not restarted")
	}
	m.mustHave("hl-agent", "ActiveState=active", "Result=success", "NRestarts=0")

	said := m.journal("hl-agent.service")
	for _, want := range []string{"msg=stopping", `reason="terminated signal received"`, "msg=stopped", "msg=ready"} {
		if !strings.Contains(said, want) {
			t.Errorf("the journal has no %s:\n%s", want, said)
		}
	}
}

// A qm that hangs for longer than a stop may take is left alive, and the next agent finds it
// and does not start another.
func TestSystemdStopLeavesAHungQMToTheNextAgent(t *testing.T) {
	runInParallel(t)
	s := newSite(t, 1)
	m := s.machines[0]
	pack := s.packageFlags("1.0")
	s.mustHlctl("init", "homelab", "--controller", "c1@"+m.address, "--out", s.path("home", "homelab.yaml"))
	s.add(m, pack...)

	working, release := m.blockQM()
	a := s.startApply(s.config, s.spec, nil)
	s.eventually("qm create to be at work", working)
	a.kill()

	m.mustRunAsRoot("systemctl stop --no-block hl-agent")
	m.awaitUnit("hl-agent", "ActiveState=inactive", "Result=success")
	if alive, _ := working(); !alive {
		t.Error("qm did not live on")
	}

	m.mustRunAsRoot("systemctl start hl-agent")
	m.awaitOnline()
	release()
	s.eventually("an apply succeeds", func() (bool, string) {
		a := s.apply(s.spec)
		return a.exit == 0, a.String()
	})
	s.mustBeHealthy("k3s-1")
	if n := s.countCalls("create"); n != 1 {
		t.Errorf("qm create was called %d times", n)
	}
}

// countCalls returns how often a command of qm was called.
func (s *site) countCalls(verb string) int {
	n := 0
	for _, c := range s.calls() {
		if len(c.Argv) > 1 && c.Argv[1] == verb {
			n++
		}
	}
	return n
}

// pidInMachine returns a process's number in the machine.
func pidInMachine(t *testing.T, pid int) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(regexp.MustCompile(`(?m)^NSpid:.*$`).FindString(string(status)))
	n, err := strconv.Atoi(fields[len(fields)-1])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// kvmPID returns the guest's process, as the machine numbers it.
func (m *machine) kvmPID(vmid int) int {
	m.s.t.Helper()
	for pid, argv := range m.processes(fmt.Sprintf("qemu.slice/%d.scope", vmid)) {
		if argv[0] == "/usr/bin/kvm" && argv[1] == "-id" {
			return pidInMachine(m.s.t, pid)
		}
	}
	m.s.t.Fatalf("no kvm of VM %d in a scope of its own", vmid)
	return 0
}

// attributes is a script that shows what its shell hands down to its children. Ignored
// signals are skipped: Proxmox's qm ignores some.
const attributes = `cd /proc/$$
readlink ns/mnt ns/net ns/ipc ns/uts ns/user ns/pid ns/time
echo "oom_score_adj $(cat oom_score_adj)"
grep -E '^(Umask|Uid|Gid|SigBlk|NoNewPrivs|Seccomp|Seccomp_filters|Cap...|Cpus_allowed|Mems_allowed|Speculation_Store_Bypass):' /proc/self/status
echo "priority $(cut -d' ' -f18,19,40,41 stat)"
cat limits
`

// differingLines returns the lines in which two texts of as many lines differ.
func differingLines(have, want string) []string {
	var list []string
	theirs := strings.Split(want, "\n")
	for i, line := range strings.Split(have, "\n") {
		if i >= len(theirs) || theirs[i] != line {
			list = append(list, fmt.Sprintf("%q where a login has %q", line, theirs[min(i, len(theirs)-1)]))
		}
	}
	return list
}

// childrenAreLikeRoots compares kvm, which the agent's qm has started, with what root
// starts after a login.
func (m *machine) childrenAreLikeRoots() {
	login := m.mustRunAsRoot("bash /root/attributes")
	for _, line := range differingLines(m.mustRunAsRoot("cat /root/kvm.attributes"), login) {
		m.s.t.Errorf("kvm has %s", line)
	}
	environ := m.mustRunAsRoot(fmt.Sprintf("tr '\\0' '\\n' </proc/%d/environ", m.kvmPID(201)))
	if regexp.MustCompile(`NOTIFY_SOCKET|WATCHDOG|CREDENTIALS|STATE_DIRECTORY`).MatchString(environ) {
		m.s.t.Errorf("kvm has of the unit's environment:\n%s", environ)
	}
	// Check that the comparison detects a unit that sets an attribute of each kind.
	given := m.mustRunAsRoot("systemd-run --quiet -p Type=oneshot -p StandardOutput=file:/root/given -p OOMScoreAdjust=500 -p NoNewPrivileges=yes -p PrivateTmp=yes -p SystemCallFilter=~reboot -p LimitCORE=1 -p UMask=0077 -p CapabilityBoundingSet=~CAP_SYS_BOOT -p Nice=-5 bash /root/attributes && cat /root/given")
	seen := strings.Join(differingLines(given, login), "\n")
	for _, word := range []string{"mnt:", "oom_score_adj", "NoNewPrivs", "Seccomp_filters", "Max core", "Umask", "CapBnd", "priority"} {
		if !strings.Contains(seen, word) {
			m.s.t.Errorf("that a unit sets %s is not seen:\n%s", word, seen)
		}
	}
}

// startsAfterAKilledStart is about the lab's qm, which has to cope, as the real one has,
// with a scope whose start was killed: one that is empty, and one in which something lives.
func (m *machine) startsAfterAKilledStart() {
	const vmid = 900
	m.mustRunAsRoot("qm create 900 --name left --memory 64")
	for _, left := range []string{"kill -9 $!; wait $! || true", "true"} {
		m.mustRunAsRoot("systemd-run --quiet --scope --slice=qemu --unit=900 sleep infinity >/dev/null 2>&1 & " +
			"until systemctl is-active --quiet 900.scope && pgrep -x sleep; do sleep 0.1; done; " + left)
		m.mustRunAsRoot("qm start 900")
		m.kvmPID(vmid)
		m.mustRunAsRoot("qm stop 900")
	}
	m.mustRunAsRoot("qm destroy 900")
}

func (m *machine) comesBack() {
	kvm := m.kvmPID(201)
	for _, unit := range []string{"hl-agent", "hl-controller"} {
		before := m.unitProperties(unit)["MainPID"]
		m.mustRunAsRoot("kill -9 " + before)
		m.awaitUnit(unit, "ActiveState=active", "SubState=running", "NRestarts=1")
		if m.unitProperties(unit)["MainPID"] == before {
			m.s.t.Errorf("%s is the one that was killed", unit)
		}
		if said := m.journal(unit + ".service"); !strings.Contains(said, `because="the previous process ended unexpectedly`) {
			m.s.t.Errorf("the journal of %s does not say why it was started:\n%s", unit, said)
		}
	}
	m.awaitOnline()
	m.s.mustBeHealthy("k3s-1")
	if now := m.kvmPID(201); now != kvm {
		m.s.t.Errorf("the guest's process was %d and is %d", kvm, now)
	}
}

func (m *machine) watchdog() {
	// The folder applies to both units. A stopped process does not react to the watchdog's SIGABRT.
	const dropIn, both = "/run/systemd/system/hl-.service.d", " hl-agent hl-controller"
	m.mustRunAsRoot("mkdir -p "+dropIn+" && cat >"+dropIn+"/short.conf", "[Service]\nWatchdogSec=10s\nTimeoutAbortSec=1s\n")
	m.mustRunAsRoot("systemctl daemon-reload && systemctl restart" + both + " && systemctl kill --kill-whom=main -s STOP" + both)

	for unit := range strings.FieldsSeq(both) {
		m.s.eventually(unit+" is restarted", func() (bool, string) {
			have := m.unitProperties(unit)
			return have["NRestarts"] != "0" && have["SubState"] == "running", have["SubState"]
		})
		expect.Contains(m.s.t, m.journal(unit+".service"), "Watchdog timeout")
	}
	m.awaitOnline()

	m.mustRunAsRoot("rm -r " + dropIn + " && systemctl daemon-reload && systemctl reset-failed" + both + " && systemctl restart" + both)
}

func (m *machine) staysDownWithoutCertificate() {
	for unit, file := range map[string]string{"hl-agent": "/var/lib/hl-agent/agent.crt", "hl-controller": "/var/lib/hl-controller/controller.crt"} {
		m.mustRunAsRoot("mv " + file + " " + file + ".away")
		if out, ok := m.try("systemctl restart " + unit); ok {
			m.s.t.Errorf("%s started: %s", unit, out)
		}
		m.mustHave(unit, "ActiveState=failed", "ExecMainStatus=78", "NRestarts=0")
		m.mustRunAsRoot("mv " + file + ".away " + file + " && systemctl start " + unit)
	}
	m.awaitOnline()
}

// packageLife tests an upgrade, the removal and the purge while all of it runs.
func (m *machine) packageLife() {
	t := m.s.t
	s := m.s
	kvm := m.kvmPID(201)
	m.mustRunAsRoot("echo '# mine' >>/etc/homelab/agent.yaml")
	agent := m.unitProperties("hl-agent")["MainPID"]
	controller := m.unitProperties("hl-controller")["MainPID"]
	config := m.mustRunAsRoot("cat /etc/homelab/agent.yaml /etc/homelab/controller.yaml")

	m.mustRunAsRoot("dpkg -i /root/1.1.deb </dev/null")
	m.mustHave("hl-agent", "ActiveState=active", "Result=success", "NRestarts=0")
	m.mustHave("hl-controller", "ActiveState=active", "Result=success", "NRestarts=0")
	if m.unitProperties("hl-agent")["MainPID"] == agent {
		t.Error("the upgrade did not restart the agent")
	}
	if m.unitProperties("hl-controller")["MainPID"] == controller {
		t.Error("the upgrade did not restart the controller")
	}

	for _, unit := range []string{"hl-agent", "hl-controller"} {
		said := m.journal(unit + ".service")
		for _, want := range []string{`msg=stopping`, `reason="terminated signal received"`, `the previous process was stopped: terminated signal received`} {
			if !strings.Contains(said, want) {
				t.Errorf("the journal of %s has no %q:\n%s", unit, want, said)
			}
		}
	}
	if m.mustRunAsRoot("cat /etc/homelab/agent.yaml /etc/homelab/controller.yaml") != config {
		t.Error("the upgrade changed the configuration")
	}

	m.awaitOnline()
	s.mustBeHealthy("k3s-1")
	s.mustChangeNothing(s.spec)

	m.mustRunAsRoot("dpkg -r homelab")
	for _, unit := range []string{"hl-agent", "hl-controller"} {
		m.mustHave(unit, "ActiveState=inactive", "LoadState=not-found")
	}

	said := m.mustRunAsRoot("dpkg -P homelab")
	for _, want := range []string{"controller/fleet.key", "controller/issuing-ca.key", "agent/ssh_key"} {
		if !strings.Contains(said, want) {
			t.Errorf("purge did not keep %s:\n%s", want, said)
		}
	}
	if left := m.mustRunAsRoot("ls -d /var/lib/hl-* /var/lib/private/hl-* /etc/homelab /etc/systemd/system/multi-user.target.wants/hl-* 2>/dev/null || true"); left != "" {
		t.Errorf("purge left %s", left)
	}
	if failed := m.mustRunAsRoot("systemctl --failed --no-legend --plain"); strings.Contains(failed, "hl-") {
		t.Errorf("systemd still has %s", failed)
	}
	if now := m.kvmPID(201); now != kvm {
		t.Errorf("the guest's process was %d and is %d", kvm, now)
	}

	// A second installation, with a controller that was not set up.
	m.mustRunAsRoot("dpkg -i /root/1.1.deb")
	m.doesNotStart("hl-controller")
	m.mustRunAsRoot("dpkg -P homelab")
}
