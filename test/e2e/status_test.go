//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/test/expect"
)

type problemDoc struct {
	ID, Severity, Cause, Command, CommandHost string
	Intended                                  bool
	Text                                      string
	WaysOut                                   []fixDoc
}

// needsPerson reports whether a problem is a root, and does not end by itself.
func (p problemDoc) needsPerson() bool { return p.Cause == "" && (p.Severity != "info" || p.Intended) }

type fixDoc struct {
	Kind, Purpose, Because  string
	Args                    []string
	Until                   time.Time
	Host, Shell, Key, Value string
	Next                    *fixDoc
}

// command returns the arguments without the choice of a Spec, in one line.
func (w fixDoc) command() string {
	if len(w.Args) > 2 && w.Args[0] == "--spec" {
		return strings.Join(w.Args[2:], " ")
	}
	return strings.Join(w.Args, " ")
}

// runsPlan reports whether a fix begins with a command that asks before it changes something.
func (w fixDoc) runsPlan() bool {
	if slices.Contains(w.Args, "--dry-run") {
		return false
	}
	return slices.ContainsFunc([]remediation.Command{
		remediation.Apply, remediation.Start, remediation.Stop, remediation.Restart, remediation.Recreate, remediation.Adopt, remediation.Undo,
		remediation.Join, remediation.Remove, remediation.Rejoin, remediation.Restore, remediation.Defrag, remediation.Undrain, remediation.Update, remediation.RebootHost,
	}, func(c remediation.Command) bool { return strings.HasPrefix(w.command(), string(c)) }) || w.command() == string(remediation.Snapshot)
}

// isMutating reports whether a fix begins with a command that changes something.
func (w fixDoc) isMutating() bool {
	return w.runsPlan() || strings.HasPrefix(w.command(), string(remediation.Exec)) || strings.HasPrefix(w.command(), string(remediation.Resume))
}

// rootProblems returns the problems of hlctl status that have no cause.
func (l *lab) rootProblems() []problemDoc {
	l.t.Helper()
	doc := decode[struct{ Problems []problemDoc }](l, 0, l.hlctl("status", "-o", "json"))
	return slices.DeleteFunc(doc.Problems, func(p problemDoc) bool { return p.Cause != "" })
}

// awaitRoot waits until status names exactly the problems in id, which are sorted and separated by spaces.
func (l *lab) awaitRoot(id string) {
	l.t.Helper()
	l.eventually("status names only "+id, func() (bool, string) {
		roots := l.rootProblems()
		var ids []string
		for _, p := range roots {
			ids = append(ids, p.ID)
		}
		slices.Sort(ids)
		return strings.Join(ids, " ") == id, fmt.Sprintf("%+v", roots)
	})
}

// followStatus applies the first fix from status, and confirms it, until status has no problem.
func (l *lab) followStatus() {
	l.t.Helper()
	var typed []string
	l.eventually("the commands of status end all problems", func() (bool, string) {
		roots := l.rootProblems()
		if len(roots) == 0 {
			return true, ""
		}
		switch w := roots[0].WaysOut[0]; {
		case w.runsPlan():
			typed = append(typed, l.hlctl(append(w.Args, "--yes")...).String())
		case w.isMutating():
			typed = append(typed, l.hlctl(w.Args...).String())
		}
		return false, fmt.Sprintf("%s%+v", strings.Join(typed, "\n"), roots)
	})
	l.mustBeHealthy(guestNames(3)...)
}

// faultCase is a fault of hl-lab, or several, and the problem that status names then. That is empty if status rightly
// names none.
type faultCase struct {
	faults  []string
	problem string
	// mend are the faults that end a problem which hlctl cannot end.
	mend []string
}

// repairableFaults are fixed by the commands that status prints.
var repairableFaults = []faultCase{
	{faults: []string{"guest-stop k3s-2"}, problem: "guest-stopped:k3s-2"},
	{faults: []string{"guest-crash k3s-3"}, problem: "guest-stopped:k3s-3"},
	{faults: []string{"guest-pause k3s-1"}, problem: "guest-paused:k3s-1"},
	{faults: []string{"guest-crash k3s-1", "guest-crash k3s-2"}, problem: "cluster-down"},
	{faults: []string{"node-cordon k3s-2"}, problem: "node-cordoned:k3s-2"},
	{faults: []string{"vip-silent k3s-1"}, problem: "vip-silent"},
	{faults: []string{"etcd-full k3s-1"}, problem: "etcd-full"},
	{faults: []string{"guest-hang k3s-2"}, problem: "guest-hangs:k3s-2"},
	{faults: []string{"kvm-hang k3s-3"}, problem: "guest-hangs:k3s-3"},
}

// externalFaults have a cause that only a person can remove. The commands that status prints fix the rest.
var externalFaults = []faultCase{
	{[]string{"agent-kill pve3"}, "agent-gone:pve3", []string{"agent-start pve3"}},
	{[]string{"pve-cluster-down pve3"}, "pve-cluster-down:pve3", []string{"pve-cluster-down pve3 off"}},
	{[]string{"corosync-down pve3"}, "pve-no-quorum:pve3", []string{"corosync-down pve3 off"}},
	{[]string{"clock-skew pve3 1m"}, "clock-wrong:pve3", []string{"clock-skew pve3 off"}},
	{[]string{"storage-full pve1/local"}, "storage-full:pve1/local", []string{"storage-full pve1/local off"}},
	{[]string{"storage-off pve2/local-zfs"}, "storage-inactive:pve2/local-zfs", []string{"storage-off pve2/local-zfs off"}},
	{[]string{"storage-hang pve2/local", "storage-hang pve3/local"}, "storage-hangs:local", []string{"storage-hang pve2/local off", "storage-hang pve3/local off"}},
	{[]string{"metadata-full pve3/local-lvm"}, "storage-full:pve3/local-lvm", []string{"metadata-full pve3/local-lvm off"}},
	{[]string{"bridge-down pve3/vmbr0"}, "bridge-down:pve3/vmbr0", []string{"bridge-down pve3/vmbr0 off"}},
	{[]string{"ssh-refuse k3s-3"}, "ssh-refused:k3s-3", []string{"ssh-refuse k3s-3 off"}},
	{[]string{"ssh-filter k3s-3"}, "guest-partly-silent:k3s-3", []string{"ssh-filter k3s-3 off"}},
	{[]string{"ssh-wrong k3s-3"}, "wrong-machine:k3s-3", []string{"ssh-wrong k3s-3 off"}},
	{[]string{"k3s-silent k3s-3"}, "k3s-down:k3s-3", []string{"k3s-silent k3s-3 off"}},
	{[]string{"host-off pve3"}, "host-silent:pve3", []string{"host-on pve3"}},
	{[]string{"network-cut pve3"}, "host-silent:pve3", []string{"network-cut pve3 off"}},
	// These break nothing that runs. The step that meets one names it.
	{[]string{"guest-console k3s-1", "qm-hang pve1", "qm-fail pve2", "qm-kill pve3", "api-close pve3", "api-cert pve2", "other-cpu pve3", "path-mtu pve3 1400", "wan-down all", "k3s-channel stable v1.25.0+k3s1"}, "", []string{"qm-hang pve1 off", "qm-fail pve2 off"}},
}

func (l *lab) injectFaults(list []string) {
	l.t.Helper()
	for _, f := range list {
		words := strings.Fields(f)
		l.fault(words[0], words[1], words[2:]...)
	}
}

// newStatusLab returns a cluster of three servers with a virtual IP, whose etcd is easy to fill.
func newStatusLab(t *testing.T) *lab {
	l := newLab(t, options{hosts: 3})
	l.mustApply(l.withShortTimeouts(l.spec, func(d doc) {
		at(d, "k3s")["endpoint"] = doc{"vip": l.net + ".250"}
		at(d, "k3s", "config")["etcd-arg"] = []string{"quota-backend-bytes=8388608"}
	}), 0)
	return l
}

func (c faultCase) isNamedAndRepaired(l *lab) {
	l.awaitRoot("")
	l.injectFaults(c.faults)
	l.awaitRoot(c.problem)
	l.injectFaults(c.mend)
	l.followStatus()
}

func TestStatusNamesFaultsAndTheirFixes(t *testing.T) {
	runInParallel(t)
	l := newStatusLab(t)

	for _, c := range sample(repairableFaults, 3) {
		l.stage(strings.Join(c.faults, ", "), c.isNamedAndRepaired)
	}
	l.stage("sshd is stopped", stoppedSSHIsRepaired)
	for _, c := range sample(externalFaults, 4) {
		l.stage(c.faults[0], c.isNamedAndRepaired)
	}
	l.stage("qm fails, and the controller is killed", failedCommandsNameTheirCause)
}

func stoppedSSHIsRepaired(l *lab) {
	l.hlctl("exec", "k3s-3", "--", "sudo", "systemctl", "stop", "ssh") // it may end its own connection; status shows its effect
	l.awaitRoot("ssh-refused:k3s-3")
	l.followStatus()
}

func failedCommandsNameTheirCause(l *lab) {
	t := l.t
	l.injectFaults([]string{"qm-fail pve2", "guest-crash k3s-2"})
	r := l.hlctl("guests", "start", "k3s-2", "--yes")
	if r.exit == 0 {
		t.Errorf("exit code = 0, want a failure\n%s", r)
	}
	expect.Contains(t, r.stdout+r.stderr, "qm start")

	l.fault("controller-kill", "controller-1")
	r = l.hlctl("status")
	r.wantExit(t, 1)
	r.wantStderr(t, "hl-controller")

	l.injectFaults([]string{"controller-start controller-1", "qm-fail pve2 off"})
	l.eventually("the controller answers", func() (bool, string) { return l.hlctl("hosts").exit == 0, "" })
	l.followStatus()
}

// maintenanceCase is a faultCase that shows only when a command updates or reboots.
type maintenanceCase struct {
	faultCase
	command string
	exit    int
	// says is in the command's output.
	says string
}

var maintenanceCases = []maintenanceCase{
	{
		faultCase: faultCase{[]string{"updates k3s-2 kernel"}, "reboot-needed:k3s-2", nil},
		command:   "update --no-restart", exit: 0, says: "k3s-2",
	},
	{
		faultCase: faultCase{[]string{"updates pve3 kernel", "controller-on pve3"}, "reboot-needed:pve3", nil},
		command:   "update pve3 --no-restart", exit: 0, says: "pve3",
	},
	{
		faultCase: faultCase{[]string{"repo-401 pve1"}, "", []string{"repo-401 pve1 off"}},
		command:   "update --hosts", exit: 3, says: "enterprise.proxmox.com",
	},
	{
		faultCase: faultCase{[]string{"repo-missing pve1"}, "no-repository:pve1", []string{"repo-missing pve1 off"}},
		command:   "update pve1", exit: 0, says: "no repository offers",
	},
	{
		faultCase: faultCase{[]string{"repo-down k3s-1"}, "", []string{"repo-down k3s-1 off"}},
		command:   "update", exit: 3, says: "mirror.lab.example",
	},
	{
		faultCase: faultCase{[]string{"ceph pve2"}, "", []string{"ceph pve2 off"}},
		command:   "hosts reboot pve2", exit: 3, says: "the host runs Ceph",
	},
	{
		faultCase: faultCase{[]string{"dkms-fails pve2", "updates pve2 kernel"}, "goal-failed reboot-needed:pve2", []string{"dkms-fails pve2 off"}},
		command:   "update pve2", exit: 3, says: "DKMS",
	},
}

func TestStatusNamesTheFixOfAnUnfinishedUpdate(t *testing.T) {
	runInParallel(t)
	l := newStatusLab(t)

	for _, c := range sample(maintenanceCases, 3) {
		l.stage(c.faults[0], func(l *lab) {
			l.awaitRoot("")
			l.injectFaults(c.faults)
			l.mustSay(l.hlctl(strings.Fields(c.command+" --yes")...), c.exit, c.says)
			l.awaitRoot(c.problem)
			l.injectFaults(c.mend)
			l.followStatus()
		})
	}
	l.stage("a host does not return from its reboot", abandonedRebootIsRepaired)
}

// hlctl would wait 20 minutes for the host. A person stops that.
func abandonedRebootIsRepaired(l *lab) {
	t := l.t
	l.fault("no-return", "pve1")
	reboot := l.startRun(l.config, nil, "hosts", "reboot", "pve1")
	l.awaitState("pve1", "silent")
	if err := reboot.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if a := reboot.wait(); a.exit == 0 {
		t.Errorf("the reboot has succeeded without its host:\n%s", a)
	}
	l.mustSay(l.hlctl("pause"), 0)
	l.eventually("the controller stops waiting for the host", func() (bool, string) {
		r := l.hlctl("runs")
		return !strings.Contains(r.stdout, "running"), r.String()
	})
	l.mustSay(l.hlctl("resume"), 0)
	l.awaitRoot("host-drained:pve1")
	l.fault("host-on", "pve1")
	l.followStatus()
}

// A new fault of the lab needs a case above.
func TestStatusCasesCoverEveryFaultOfTheLab(t *testing.T) {
	// These faults do not show in status at once, so they have tests of their own.
	tried := []string{"etcd-slow", "controller-kill", "controller-start", "dhcp-lease", "vzdump", "backup-job", "no-delete", "qmrestore", "no-return",
		"new-router"}
	for _, c := range hostFaults {
		tried = append(tried, strings.Fields(c.fault)[0])
	}
	cases := slices.Concat(repairableFaults, externalFaults)
	for _, c := range maintenanceCases {
		cases = append(cases, c.faultCase)
	}
	for _, c := range cases {
		for _, f := range slices.Concat(c.faults, c.mend) {
			tried = append(tried, strings.Fields(f)[0])
		}
	}
	help := run(t, "hl-lab", "fault", "--help")
	kinds := regexp.MustCompile(`(?m)^\s*([a-z0-9-]+) +(HOST|GUEST|controller-N)`).FindAllStringSubmatch(help.stdout+help.stderr, -1)
	if len(kinds) < len(externalFaults) {
		t.Fatalf("no faults in:\n%s", help)
	}
	for _, m := range kinds {
		if !slices.Contains(tried, m[1]) {
			t.Errorf("no case has the fault %s", m[1])
		}
	}
}
