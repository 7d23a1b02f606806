//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// interruption kills a program while an apply recreates a stopped guest.
type interruption struct {
	name, guest string
	apply       func(l *lab, guest string)
}

// interruptionSeries are interruptions that share a lab.
type interruptionSeries struct {
	name    string
	options options
	servers int
	all     []interruption
}

func TestRecreateSurvivesKills(t *testing.T) {
	runInParallel(t)
	const workerSteps = "save stop leave detach destroy create attach start boot join"
	const serverSteps = "snapshot stop leave detach join"
	series := []interruptionSeries{
		{"driver", options{real: true}, 1, []interruption{
			{"in qm disk move", "k3s-2", killInQM("driver", "disk move", nil)},
			{"in qm destroy", "k3s-3", killInQM("driver", "destroy", nil)},
			{"in qm create", "k3s-2", killInQM("driver", "create", nil)},
		}},
		{"qm", options{real: true}, 1, []interruption{
			{"destroy starts", "k3s-2", killInQM("qm", "destroy", nil)},
			{"disk move starts", "k3s-3", killInQM("qm", "disk move", nil)},
			{"create starts", "k3s-2", killInQM("qm", "create", nil)},
			{"destroy has freed all volumes", "k3s-3", killInQM("qm", "destroy", isLockedByDestroy)},
			{"destroy has freed a volume", "k3s-2", withInsertedDrive(killInQM("qm", "destroy", fewerVolumes))},
		}},
	}
	for _, victim := range []string{"agent", "controller"} {
		series = append(series,
			interruptionSeries{victim + " before a server's step", options{}, 3, killsAtSteps(victim, "step-started", serverSteps, guestNames(3))},
			interruptionSeries{victim + " after a worker's step", options{}, 1, killsAtSteps(victim, "step-done", workerSteps, guestNames(3)[1:])},
			interruptionSeries{victim + " before a worker's step", options{}, 1, killsAtSteps(victim, "step-started", workerSteps, guestNames(3)[1:])},
		)
	}

	for _, s := range sample(series, 1) {
		t.Run(s.name, s.run)
	}
}

func (s interruptionSeries) run(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, s.options)
	l.spec = l.firstGuests(3, s.servers)
	l.applyChanges(withDataDisks(guestNames(3)...), withTimeout("unwellAfter", "3s"))
	for _, guest := range guestNames(3) {
		l.writeData(guest)
	}

	for _, i := range sample(s.all, 1) {
		l.stage(i.name, func(l *lab) {
			checkRecreated := l.expectRecreation(i.guest, true)
			l.fault("guest-stop", i.guest)
			i.apply(l, i.guest)
			l.converge(l.spec)
			checkRecreated(guestNames(s.servers)...)
		})
	}
}

// killsAtSteps returns an interruption for each verb, at an event of that kind. The guests take turns.
func killsAtSteps(victim, kind, verbs string, guests []string) (all []interruption) {
	for i, verb := range strings.Fields(verbs) {
		all = append(all, interruption{verb, guests[i%len(guests)], func(l *lab, guest string) {
			reached := func(e eventDoc) bool {
				return e.Kind == kind && strings.HasPrefix(e.Step, verb+"/") && strings.HasSuffix(e.Step, "/"+guest)
			}
			l.killWhen(l.spec, verb, reached, func(a *activeRun) func(eventDoc) {
				kills := map[string]func(){}
				for _, host := range l.hostNames() {
					kills[host] = victims[victim](l, host, a)
				}
				return func(e eventDoc) { kills[strings.Split(e.Step, "/")[1]]() }
			})
		}})
	}
	return all
}

// killInQM kills the driver or qm while qm works on the guest's VM, as soon as when returns true. Without when, it kills at once.
func killInQM(victim, verb string, when func(*lab, vmIdentity) bool) func(*lab, string) {
	return func(l *lab, guest string) {
		vm := l.identityOf(guest)
		driver, runs := l.driverPID(vm.host)
		kill := l.killFunc(driver, runs)
		a := l.startApply(l.config, l.spec, nil)

		pid := 0
		for pid == 0 {
			select {
			case <-a.done:
				l.t.Fatalf("qm %s was never called\n%s", verb, a.wait())
			case <-time.After(2 * time.Millisecond):
				pid = l.qmProcess(driver, vm.host, verb+" "+vm.vmid)
			}
		}

		// qm continues in tiny steps, so that the moment is not missed.
		for when != nil && syscall.Kill(pid, syscall.SIGSTOP) == nil && !when(l, vm) {
			_ = syscall.Kill(pid, syscall.SIGCONT)
			time.Sleep(50 * time.Microsecond)
		}

		if victim == "qm" {
			kill = l.killFunc(pid, true)
		}
		kill()
		l.up()
		a.wait()

		// The lab's qm updates .vmlist itself, and may have been killed before that. Real pmxcfs does so at each write.
		expect.NoError(l.t, "node.Refresh", node.Refresh(l.path("pmxcfs")))
	}
}

func (l *lab) confFile(p vmIdentity) string {
	return l.host(p.host, "etc/pve/qemu-server", p.vmid+".conf")
}

func isLockedByDestroy(l *lab, p vmIdentity) bool {
	text, _ := os.ReadFile(l.confFile(p))
	return bytes.Contains(text, []byte("lock: destroyed"))
}

// withInsertedDrive gives the VM a volume that is still there when the VM is destroyed, as in a guest of an earlier release.
func withInsertedDrive(apply func(*lab, string)) func(*lab, string) {
	return func(l *lab, guest string) {
		vm := l.identityOf(guest)
		l.qm(vm.host, "set", vm.vmid, "--scsi30", "local-zfs:cloudinit")
		apply(l, guest)
	}
}

func fewerVolumes(l *lab, p vmIdentity) bool {
	_, err := os.Stat(l.volumeFile(p.host, map[string]string{"pve2": "local-zfs:", "pve3": "local-lvm:"}[p.host]+"vm-"+p.vmid+"-cloudinit"))
	return os.IsNotExist(err)
}

// qmProcess finds a qm of a host by how its arguments begin, below the process parent. A qm lasts a tenth of a
// second. Reading all of /proc takes longer on a busy machine.
func (l *lab) qmProcess(parent int, host, arguments string) int {
	begin := []byte(l.host(host, "usr/sbin/qm") + "\x00" + strings.ReplaceAll(arguments, " ", "\x00") + "\x00")
	if text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", parent)); bytes.Contains(text, begin) {
		return parent
	}
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", parent))
	for _, thread := range threads {
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%s/children", parent, thread.Name()))
		for child := range strings.FieldsSeq(string(children)) {
			pid, _ := strconv.Atoi(child)
			if qm := l.qmProcess(pid, host, arguments); qm != 0 {
				return qm
			}
		}
	}
	return 0
}
