//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/sys/loopback"
)

func TestLabsDoNotDisturbEachOther(t *testing.T) {
	runInParallel(t)
	one := newLab(t, options{hosts: 1})
	two := newLab(t, options{hosts: 1})
	if one.net == two.net {
		t.Fatalf("both labs have network %s", one.net)
	}

	first := one.startApply(one.config, one.spec, nil)
	two.mustApply(two.spec, 0)
	first.wait().mustExit(t, 0)
	one.mustBeHealthy("k3s-1")

	one.fault("controller-kill", "controller-1")
	one.fault("host-off", "pve1")
	if _, err := loopback.Claim(one.net); !errors.Is(err, loopback.ErrTaken) {
		t.Errorf("a lab whose machines are off keeps its network: %v", err)
	}

	run(t, "hl-lab", "down", "--dir", one.dir).wantExit(t, 0)
	taken, err := loopback.Claim(one.net)
	if err != nil {
		t.Fatalf("a lab that is down keeps its network: %v", err)
	}
	defer taken.Claim.Close()
	r := run(t, "hl-lab", "up", "--dir", one.dir, "--detach")
	r.wantExit(t, 1)
	r.wantStderr(t, "another lab or test uses it")

	two.mustBeHealthy("k3s-1")
	two.mustChangeNothing(two.spec)
	two.awaitOnline("pve1")

	two.stage("up starts only what does not run", upStartsOnlyWhatIsMissing)
}

func upStartsOnlyWhatIsMissing(l *lab) {
	t := l.t
	before := map[int]string{}
	for _, p := range l.processes() {
		if isCheck := strings.HasSuffix(p.argv[0], "/smartctl") || strings.HasSuffix(p.argv[0], "/zpool"); !isCheck { // those end by themselves
			before[p.pid] = strings.Join(p.argv, " ")
		}
	}

	agent, _ := l.agentPID("pve1")
	controller, _ := l.controllerPID("controller-1")
	driver, _ := l.driverPID("pve1")
	l.kill(agent)
	l.kill(controller)
	l.up()

	l.eventually("the old driver ends", func() (bool, string) {
		all := l.processes()
		return !slices.ContainsFunc(all, func(p process) bool { return p.pid == driver }), fmt.Sprint(all)
	})
	now := map[int]bool{}
	for _, p := range l.processes() {
		now[p.pid] = true
	}
	for pid, argv := range before {
		if gone := pid == agent || pid == controller || pid == driver; now[pid] == gone {
			t.Errorf("process %d (%s) runs: %v", pid, argv, now[pid])
		}
	}
	l.mustBeHealthy("k3s-1")
	l.mustChangeNothing(l.spec)
}
