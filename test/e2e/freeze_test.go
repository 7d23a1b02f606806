//go:build e2e

package e2e

import (
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

const freezeTime = 10 * time.Second

// freezer runs commands while one of its guests, or the agent of one of its hosts, is frozen.
type freezer struct {
	*lab
	random        *rand.Rand
	guests, hosts []string
}

// mustSurvive runs a command, and starts the freeze with one of the command's first steps after the preflight checks.
func (f freezer) mustSurvive(steps int, args ...string) {
	f.t.Helper()
	machines := slices.Concat(f.guests, f.hosts)
	machine := machines[f.random.IntN(len(machines))]
	left := 1 + f.random.IntN(steps)

	var frozen sync.WaitGroup
	seen := map[string]bool{"": true}
	result := f.startRun(f.config, func(e eventDoc) {
		if seen[e.Step] || strings.HasPrefix(e.Step, "check/") {
			return
		}
		seen[e.Step] = true
		if left--; left == 0 {
			f.t.Logf("%v: freezing %s at %s", args, machine, e.Step)
			frozen.Go(func() { f.freeze(machine) })
		}
	}, args...).wait()
	frozen.Wait()

	if result.exit != 0 || left > 0 {
		f.t.Fatalf("%v: exit code %d after %d steps, want 0 and a freeze\n%v", args, result.exit, len(seen)-1, result)
	}
}

func (f freezer) freeze(machine string) {
	if slices.Contains(f.guests, machine) {
		f.fault("kvm-hang", machine)
		time.Sleep(freezeTime)
		f.fault("kvm-hang", machine, "off")
		return
	}

	pid, found := f.agentPID(machine)
	if !found {
		f.t.Errorf("no agent runs on %s", machine)
		return
	}
	_ = syscall.Kill(pid, syscall.SIGSTOP)
	time.Sleep(freezeTime)
	_ = syscall.Kill(pid, syscall.SIGCONT)
}

func TestFreezeOfTenSecondsChangesNoOutcome(t *testing.T) {
	runInParallel(t)
	random := rand.New(rand.NewPCG(1, 2))
	labs := map[string]func(*testing.T, *rand.Rand){"servers": freezeDuringMaintenance, "takeover": freezeDuringATakeover}
	for _, name := range sample([]string{"servers", "takeover"}, 1) {
		t.Run(name, func(t *testing.T) { labs[name](t, random) })
	}
}

// The lab's short grace period makes a frozen Node NotReady.
func freezeDuringMaintenance(t *testing.T, random *rand.Rand) {
	l := newLab(t, options{hosts: 3})
	l.runTimeout = 8 * time.Minute
	l.mustApply(l.writeEditedSpec(l.spec, func(d doc) { at(d, "defaults")["timeouts"] = doc{"soak": "1s"} }), 0)
	f := freezer{l, random, []string{"k3s-1", "k3s-3"}, []string{"pve1", "pve2", "pve3"}}

	f.mustSurvive(4, "k3s", "rejoin", "k3s-2")
	f.mustSurvive(6, "guests", "recreate", "k3s-2", "--destroy", "k3s-2")
	l.publishUpdates("plain,kernel", "k3s-2")
	f.mustSurvive(4, "update")
	f.mustSurvive(2, "hosts", "reboot", "pve2")

	const next = "v1.35.1+k3s1"
	expect.NoError(t, "os.Rename", os.Rename(l.release(next), l.path("files/k3s")))
	f.mustSurvive(4, "k3s", "upgrade", next)
}

func freezeDuringATakeover(t *testing.T, random *rand.Rand) {
	l := newLab(t, options{hosts: 1})
	l.runTimeout = 8 * time.Minute
	f := freezer{l, random, []string{"control", "worker"}, []string{"pve1"}}
	f.mustSurvive(2, "apply", "-f", l.adoptCluster(), "--take-over", "homelab")
}
