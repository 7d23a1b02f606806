//go:build e2e

package e2e

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// longestFault ends a fault while a command still waits for it.
const longestFault = 15 * time.Second

// faultPair is a fault of the lab, and the fault command that clears it. If end is empty, the product's advice must clear it.
// GUEST, MEMBER and HOST stand for a random guest, node and host.
type faultPair struct{ begin, end string }

var faultPairs = []faultPair{
	{begin: "guest-stop GUEST"}, {begin: "guest-crash GUEST"}, {begin: "guest-pause GUEST"}, {begin: "guest-hang GUEST"},
	{begin: "kvm-hang GUEST"}, {begin: "node-cordon MEMBER"},
	switchableFault("guest-console GUEST"), switchableFault("ssh-refuse GUEST"), switchableFault("ssh-filter GUEST"), switchableFault("ssh-wrong GUEST"), switchableFault("k3s-silent MEMBER"),
	switchableFault("qm-fail HOST"), switchableFault("qm-kill HOST"), switchableFault("qm-hang HOST"), switchableFault("pve-cluster-down HOST"), switchableFault("corosync-down HOST"), switchableFault("other-cpu HOST"),
	switchableFault("storage-full HOST/local"), switchableFault("storage-off HOST/local"), switchableFault("bridge-down HOST/vmbr0"), switchableFault("api-close HOST"),
	switchableFault("api-cert HOST"), switchableFault("wan-down HOST"), switchableFault("storage-hang HOST/local"), switchableFault("metadata-full pve3/local-lvm"),
	switchableFault("network-cut HOST"), {"clock-skew HOST 2m", "clock-skew HOST off"}, {"host-off HOST", "host-on HOST 20m"},
}

// kills come in the middle of a run.
var kills = []faultPair{
	{"controller-kill controller-1", "controller-start controller-1"}, {"agent-kill HOST", "agent-start HOST"},
	{"host-off HOST", "host-on HOST 20m"}, switchableFault("network-cut HOST"),
}

func switchableFault(fault string) faultPair { return faultPair{fault, fault + " off"} }

// tryFault causes a fault, which the lab may refuse.
func (l *life) tryFault(format string, args ...any) result {
	fault := fmt.Sprintf(format, args...)
	l.note("hl-lab fault --dir %s %s", l.dir, fault)
	return run(l.t, "hl-lab", append([]string{"fault", "--dir", l.dir}, strings.Fields(fault)...)...)
}

func (l *life) mustInjectFault(format string, args ...any) { l.mustSay(l.tryFault(format, args...), 0) }

// startFault causes a fault. It ends after longestFault, or when the returned function is called.
func (l *life) startFault(t faultPair, targets *strings.Replacer) (end func()) {
	l.tryFault("%s", targets.Replace(t.begin))
	mend := sync.OnceFunc(func() {
		if t.end == "" {
			return
		}
		l.tryFault("%s", targets.Replace(t.end))
		// The lab finds a network fault by the guest's name and host, and the operation may have changed those.
		wires, _ := filepath.Glob(l.path("hosts/*/wire"))
		l.remove(wires...)
	})
	timer := time.AfterFunc(longestFault, func() {
		l.note("# after %s, while that runs:", longestFault)
		mend()
	})
	return func() {
		timer.Stop()
		mend()
	}
}

// runDuringFaults runs an operation during faults. Each fault is on another host if there is one, so that one can clear while the other lasts.
func (l *life) runDuringFaults(operation lifeEvent, faults ...faultPair) {
	l.faulty = true
	l.quorumMayEnd = len(faults) > 1
	hosts := l.random.Perm(l.hosts)
	var ends []func()
	for i, t := range faults {
		ends = append(ends, l.startFault(t, strings.NewReplacer("GUEST", l.anyGuest(), "MEMBER", l.anyNode(), "HOST", pveNames(l.hosts)[hosts[i%l.hosts]])))
	}
	operation.happen(l)
	for _, end := range ends {
		end()
	}
}

// interrupt injects a fault when a random step of the operation starts. A host fault hits the host of that step.
func (l *life) interrupt(t faultPair, operation lifeEvent) {
	steps := 1 + l.random.IntN(1+l.random.IntN(12))
	other := l.anyHost()
	end := func() {}
	l.faulty = true
	l.onStep = func(e eventDoc) {
		steps--
		if steps == 0 {
			l.note("# when its step %s starts:", e.Step)
			// The run may have stopped a server on another host.
			l.quorumMayEnd = l.quorumMayEnd || !strings.Contains(t.begin, "-kill")
			l.controllerKilled = strings.HasPrefix(t.begin, "controller-kill")
			end = l.startFault(t, strings.NewReplacer("HOST", cmp.Or(e.Host, other)))
		}
	}
	operation.happen(l)
	l.onStep = nil
	if steps > 0 {
		l.t.Logf("%s had too few steps for %s", operation.name, t.begin)
	}
	end()
}
