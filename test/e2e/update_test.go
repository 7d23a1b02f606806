//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/test/expect"
)

// A client writes all the while, and the controller goes down with its host.
func TestOneCommandUpdatesThreeHostsAndSixGuests(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	l.patience = 10 * time.Minute
	hosts := []string{"pve1", "pve2", "pve3"}
	spec := l.hasty(l.spec, func(d doc) {
		at(d, "defaults")["verify"] = []string{"true"}
		at(d, "k3s")["verify"] = []string{"k3s kubectl get nodes"}
		at(d, "defaults")["clone"] = "full" // so that openEtcd finds the files
		for i, host := range hosts {
			nic := doc{"network": "lan", "ip": fmt.Sprintf("%s.%d/24", l.net, 104+i)}
			at(d, "guests")[fmt.Sprint("k3s-", 4+i)] = doc{"host": host, "memory": "1GiB", "networks": []doc{nic}, "k3s": doc{"role": "agent"}}
		}
	})

	l.mustApply(spec, 0)
	machines := append(names(6), hosts...)
	l.publishUpdates("plain,kernel", machines...)
	l.fault("controller-on", "pve3")
	l.awaitStatus("updates pending on")

	servers := l.openEtcd("k3s-1")
	clients := []*clientv3.Client{servers.through(1), servers.through(2), servers.through(3)}
	quorum := watchQuorum(clients...)
	ledger := keepWriting(clients...)
	boots := l.countBoots()
	l.mustDo(0, "update", "--hosts")
	l.mustHaveKept(quorum())
	l.mustHaveWrites(servers.through(1), ledger())
	l.mustHaveBooted(boots(), machines...)
	l.mustBeUpToDate(spec, names(6)...)
}

// Both clusters pause, and say so first. Then one of them is switched off and on.
func TestTheOnlyHostIsUpdatedWithTwoSpecs(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 1})
	spec := l.hasty(l.spec)
	trial := l.edited(spec, func(d doc) {
		nic := doc{"network": "lan", "ip": l.net + ".120/24"}
		d["name"] = "trial"
		d["guests"] = doc{"try": doc{"host": "pve1", "vmid": 220, "networks": []doc{nic}, "k3s": doc{"role": "server"}}}
	})

	l.mustApply(trial, 0)
	l.mustDo(0, "apply", "-f", spec, "--new-spec", "homelab")
	l.publishUpdates("plain,kernel", "pve1", "k3s-1", "try")
	l.fault("controller-on", "pve1")

	boots := l.countBoots()
	l.mustSay(l.hlctl("update", "--hosts"), 1, "k3s-1 is the only server", "try is the only server", "confirm with --yes")
	l.mustHaveBooted(boots())

	server := l.openEtcd("k3s-1")
	ledger := keepWriting(server.through(1))
	l.mustDo(0, "update", "--hosts")
	l.mustHaveWrites(server.through(1), ledger())
	l.mustHaveBooted(boots(), "pve1", "k3s-1", "try")
	l.mustTouchNothing(l.mustDo(0, "update", "--hosts"))
	l.mustChangeNothing(trial)

	boots = l.countBoots()
	if steps := l.mustDo(0, "guests", "stop", "--all", "--spec", "homelab").steps(); len(steps) != 2 || !strings.HasPrefix(steps[0], "snapshot/") {
		t.Errorf("steps %q; want a snapshot, then a stop", steps)
	}
	l.mustDo(0, "guests", "start", "--all", "--spec", "homelab")
	l.mustHaveBooted(boots(), "k3s-1")
	l.mustChangeNothing(spec)
}

// The fault is on the last host, and the first is not changed either.
func TestAnUpdateOfHostsIsRefusedBeforeAnyChange(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	l.publishUpdates("plain,kernel", "pve1", "pve2", "pve3", "k3s-1")
	boots := l.countBoots()

	for _, c := range []struct{ fault, value, says string }{
		{"repo-401", "", "401"}, {"repo-down", "", "not updated"}, {"ceph", "", "the host runs Ceph"}, {"updates", "release", "a new major release"},
	} {
		l.fault(c.fault, "pve3", strings.Fields(c.value)...)
		a := l.byName("update", "--hosts")
		l.mustTouchNothing(a)
		if a.exit == 0 {
			t.Errorf("%s: exit 0\n%s", c.fault, a)
		}
		l.mustTell(a, c.says)
		l.fault(c.fault, "pve3", "off")
	}

	l.fault("dkms-fails", "pve1")
	l.mustTell(l.mustDo(3, "update", "pve1", "pve2"), "DKMS")
	l.mustTell(l.byName("hosts", "reboot", "pve1"), "lacks the DKMS module")
	l.mustHaveBooted(boots())
	l.mustBeHealthy(names(3)...)
}

func TestTheFirstFailureEndsAnUpdate(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	l.publishUpdates("plain,kernel", "k3s-1", "k3s-3")
	l.publishUpdates("plain,kernel,fails", "k3s-2")
	boots := l.countBoots()
	a := l.mustDo(3, "update")
	if got, want := a.steps(), "install/pve3/k3s-3"; slices.Contains(got, want) {
		t.Errorf("steps = %v, want no %v", got, want)
	}
	if got, want := a.failures(), "install/pve2/k3s-2"; !strings.HasPrefix(got, want) {
		t.Errorf("failures = %q, want it to begin with %q", got, want)
	}
	l.mustHaveBooted(boots(), "k3s-1")

	// The same command continues it, though the controller is killed while a guest is off.
	l.publishUpdates("plain,kernel", "k3s-2")
	l.finishThroughAKill("start/", names(3), "update")
	l.mustHaveBooted(boots(), names(3)...)
	l.mustBeUpToDate(spec, names(3)...)
}

func TestNoOtherHostRebootsUntilOneIsBack(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)

	l.fault("no-return", "pve1")
	boots := l.countBoots()
	running := l.startRun(l.config, nil, "hosts", "reboot", "pve1", "pve2")
	l.awaitState("pve1", "silent")
	l.mustHaveBooted(boots())

	l.fault("host-on", "pve1")
	running.wait().mustExit(t, 0)
	l.mustHaveBooted(boots(), "pve1", "k3s-1", "pve2", "k3s-2")
	l.mustBeUpToDate(spec, names(3)...)
}

// The check passes until a guest has booted again, like a driver that no longer loads.
func TestAFailedVerifyEndsARollingChange(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.hasty(l.spec, func(d doc) { at(d, "defaults", "timeouts")["verify"] = "2s" })
	l.mustApply(spec, 0)
	for _, guest := range names(3) {
		l.inGuest(guest, "cat /proc/sys/kernel/random/boot_id > /var/tmp/good")
	}

	larger := l.edited(spec, func(d doc) {
		at(d, "defaults")["memory"] = "5GiB"
		at(d, "defaults")["verify"] = []string{"grep -q -f /var/tmp/good /proc/sys/kernel/random/boot_id"}
	})

	boots := l.countBoots()
	l.mustTell(l.mustApply(larger, 3), "still after 2 s (timeouts.verify)")
	first := boots()
	if len(first) != 1 {
		t.Fatalf("%q have booted; want one server", first)
	}

	l.awaitRoot("verify-failed:" + first[0])
	l.mustApply(larger, 3)
	l.byName(append([]string{"guests", "restart"}, slices.DeleteFunc(names(3), func(name string) bool { return name == first[0] })...)...)
	l.mustHaveBooted(boots(), first...)

	cured := l.edited(larger, func(d doc) { at(d, "defaults")["verify"] = []string{"true"} })
	l.mustApply(cured, 0)
	l.mustHaveBooted(boots(), names(3)...)
	l.awaitRoot("")
}

func (l *lab) publishUpdates(kinds string, machines ...string) {
	l.t.Helper()
	for _, name := range machines {
		l.fault("updates", name, kinds)
	}
}

// countBoots returns a function that names the machines that have booted since, once for each boot.
func (l *lab) countBoots() func() []string {
	all := func() []string {
		text, _ := os.ReadFile(l.path("boots.log")) // the first boot creates it
		return strings.Fields(string(text))
	}
	before := len(all())
	return func() []string { return all()[before:] }
}

func (l *lab) mustHaveBooted(got []string, want ...string) {
	l.t.Helper()
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got))); diff != "" {
		l.t.Errorf("boots (-want +got):\n%s", diff)
	}
}

// mustBeUpToDate wants nothing to be pending, and no Node to be left cordoned.
func (l *lab) mustBeUpToDate(spec string, guests ...string) {
	l.t.Helper()
	l.mustBeHealthy(guests...)
	r := l.hlctl("exec", "k3s-1", "--", "sudo", "k3s", "kubectl", "get", "nodes")
	r.wantExit(l.t, 0)
	expect.Absent(l.t, r.stdout, "SchedulingDisabled")
	l.mustTouchNothing(l.mustDo(0, "update", "--hosts"))
	status := l.hlctl("status").stdout
	expect.Absent(l.t, status, "pending", "reboot")
	l.mustChangeNothing(spec)
}

const ledgerPrefix = "/ledger/"

// keepWriting writes new keys through each client. The function that it returns stops that, and gives the acknowledged keys.
func keepWriting(clients ...*clientv3.Client) (stop func() []string) {
	ctx, cancel := context.WithCancel(context.Background())
	acknowledged := make([][]string, len(clients))
	var wg sync.WaitGroup
	for i, c := range clients {
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("%s%d/%d", ledgerPrefix, i, n)
				one, done := context.WithTimeout(ctx, 2*time.Second)
				if _, err := c.Put(one, key, ""); err == nil {
					acknowledged[i] = append(acknowledged[i], key)
				}
				done()
				select {
				case <-ctx.Done():
				case <-time.After(50 * time.Millisecond):
				}
			}
		})
	}

	return func() []string {
		cancel()
		wg.Wait()
		return slices.Concat(acknowledged...)
	}
}

func (l *lab) mustHaveWrites(c *clientv3.Client, keys []string) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	r, err := c.Get(ctx, ledgerPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		l.t.Fatalf("Get: %v", err)
	}
	if len(keys) == 0 {
		l.t.Fatal("list of acknowledged writes is empty, want at least one")
	}

	stored := map[string]bool{}
	for _, kv := range r.Kvs {
		stored[string(kv.Key)] = true
	}
	l.t.Logf("%d writes were acknowledged", len(keys))
	if lost := slices.DeleteFunc(keys, func(key string) bool { return stored[key] }); len(lost) > 0 {
		l.t.Errorf("these are lost: %q", lost)
	}
}
