//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/xslices"
)

// The names of a life's two Specs, and the only server of the second. All guests of that have "try" in their names.
const homeSpec, trialSpec, trialServer = "homelab", "trial", "try-1"

// trialText is a short Spec. Its hosts, storages, image and version of k3s are chosen.
const trialText = `apiVersion: homelab/v1
name: trial
networks:
  lan: {range: %[1]s.230-%[1]s.239}
defaults: {memory: 512M, disk: 8G, onUnhealthy: restart, timeouts: {unwellAfter: 4s, soak: 1s, drain: 5s}}
guests:
  try: {count: 1, k3s: {role: server}, dataDisks: [{size: 1G, mount: /data}]}
k3s: {snapshots: {keep: 2}}
`

// trial is a second Spec beside the homelab's own. Commands without --spec mean the first.
type trial struct {
	file string
	// unapplied is true until an apply takes the file.
	unapplied bool
	// marker was written into its cluster after the last event.
	marker string
	// owned is what each Spec had after the last event.
	owned map[string]specResources
}

// specResources is what an event for another Spec must not change.
type specResources struct {
	VMs       map[string]string // the configurations, by host and VMID
	Volumes   []string
	Snapshots []string
	Choices   string
}

// trialOperations are for the second Spec alone.
var trialOperations = []lifeEvent{
	{"the trial gets other memory", onTrial(func(l *life) {
		l.changeTrial(func(d doc) { at(d, "defaults")["memory"] = fmt.Sprint(512+64*l.random.IntN(4), "M") })
	})},
	{"the trial gets workers, and prunes them", onTrial(func(l *life) {
		l.changeTrial(func(d doc) {
			at(d, "guests")["tryout"] = doc{"count": 1 + l.random.IntN(2), "keep": "0", "k3s": doc{"role": "agent"}}
		})
		l.changeTrial(func(d doc) { delete(at(d, "guests"), "tryout") })
	})},
	{"the trial takes many snapshots, and tidies up", onTrial(func(l *life) {
		for _, command := range []string{"k3s snapshot", "k3s snapshot", "k3s snapshot", "images prune", "orphans --delete"} {
			l.do("%s --spec %s", command, trialSpec)
		}
	})},
	{"the trial is restored", onTrial(func(l *life) {
		name := l.newName("life")
		l.do("k3s snapshot --name %s --spec %s", name, trialSpec)
		l.do("k3s restore %s --spec %[2]s --confirm %[2]s", name, trialSpec)
	})},
	{"the trial's only server is recreated", onTrial(func(l *life) {
		a := l.mustWork(l.do("guests recreate %[1]s --destroy %[1]s --spec %[2]s", trialServer, trialSpec))
		if !l.faulty && !a.hasBegunStep("destroy", trialServer) {
			l.t.Errorf("it keeps its disk:\n%s", a)
		}
		l.whenSettled(func() {
			cluster := l.trialEtcd()
			defer cluster.Close()
			if r := l.readEtcd(cluster, "/test/marker"); len(r.Kvs) != 1 || string(r.Kvs[0].Value) != l.trial.marker {
				l.t.Errorf("its cluster has lost the marker %s: %v", l.trial.marker, r.Kvs)
			}
		})
	})},
	{"the trial is destroyed", onTrial(func(l *life) {
		l.do("destroy --spec %[1]s --confirm %[1]s", trialSpec)
		l.applyTrial()
	})},
}

func onTrial(happen func(*life)) func(*life) {
	return func(l *life) {
		l.mayChange[trialSpec] = true
		l.mayChange[homeSpec] = l.faulty
		happen(l)
	}
}

// concernBoth marks an event that is about the whole fleet.
func (l *life) concernBoth() {
	l.mayChange[homeSpec] = true
	l.mayChange[trialSpec] = true
}

func (l *life) beginTrial() {
	l.trial = trial{file: l.path("trial.yaml")}
	mustWrite(l.t, l.trial.file, fmt.Sprintf(trialText, l.net))
	l.applyTrial().mustExit(l.t, 0)
	l.inGuest(trialServer, "echo trial >/data/marker")
	l.checkSpecs()
}

func (l *life) changeTrial(edit func(doc)) {
	l.trial.file = l.writeEditedSpec(l.trial.file, edit)
	l.trial.unapplied = true
	l.applyTrial()
}

// applyTrial applies the second Spec. With --spec, the first one stays the default.
func (l *life) applyTrial() runResult {
	a := l.do("apply --prune -f %s --spec %[2]s --new-spec %[2]s", l.trial.file, trialSpec)
	l.trial.unapplied = l.trial.unapplied && a.exit == 1
	return a
}

func (l *life) trialHost() string { return l.confOf(trialServer).host }

// drain drains a host. The trial has one server, so it loses its quorum with that host.
func (l *life) drain(host string) {
	if host != l.trialHost() {
		l.do("hosts drain %s", host)
		return
	}
	l.quorumMayEnd = l.quorumMayEnd || l.faulty
	l.do("hosts drain %s --without-quorum", host)
}

// checkSpecs wants each Spec that the event was not about to have what it had, and a snapshot of its cluster.
func (l *life) checkSpecs() {
	l.mustAnswer(trialServer, "sudo cat /data/marker", "trial")
	now := l.resourcesBySpec()
	for name, before := range l.trial.owned {
		// The controller takes a snapshot by itself whenever one is due, so only the loss of one counts.
		after := now[name]
		after.Snapshots = xslices.Filter(after.Snapshots, func(s string) bool { return slices.Contains(before.Snapshots, s) })
		if diff := cmp.Diff(before, after); diff != "" && !l.mayChange[name] {
			l.t.Errorf("an event for the other Spec has changed %s:\n%s", name, diff)
		}
		if len(now[name].Snapshots) == 0 {
			l.t.Errorf("%s has no snapshot", name)
		}
	}
	l.trial.owned = now
	l.markTrial()
}

func (l *life) markTrial() {
	cluster := l.trialEtcd()
	defer cluster.Close()
	ctx, cancel := context.WithTimeout(l.t.Context(), 30*time.Second)
	defer cancel()
	l.trial.marker = time.Now().String()
	if _, err := cluster.Put(ctx, "/test/marker", l.trial.marker); err != nil {
		l.t.Fatal(err)
	}
}

func (l *life) trialEtcd() *clientv3.Client {
	address := netip.MustParseAddr(strings.TrimSpace(l.mustSay(l.hlctl("guests", "ip", trialServer), 0).stdout))
	return l.etcdOf(trialServer).clientFor(int(address.As4()[3]) - 100)
}

func (l *life) resourcesBySpec() map[string]specResources {
	snapshots := decode[struct {
		Snapshots []struct{ Name, Spec, Host string }
	}](l.lab, 0, l.hlctl("k3s", "snapshot", "ls", "-o", "json")).Snapshots

	all := map[string]specResources{}
	for _, name := range []string{homeSpec, trialSpec} {
		p := specResources{VMs: map[string]string{}, Choices: l.mustSay(l.hlctl("spec", "--resolved", "--spec", name), 0).stdout}
		for _, vm := range l.confs() {
			if strings.Contains(vm.text, "\ntemplate: 1") || strings.Contains(vm.name, "try") != (name == trialSpec) {
				continue
			}
			p.VMs[vm.host+"/"+vm.vmid] = vm.text
			p.Volumes = append(p.Volumes, slices.DeleteFunc(l.volumes(vm.host), func(volid string) bool { return !strings.Contains(vm.text, filepath.Base(volid)) })...)
		}

		names := map[string]bool{}
		for _, s := range snapshots {
			// Each backup rotates those that only earlier backups had.
			if s.Spec == name && (s.Host != "(backup)" || len(names) == 0) {
				names[s.Name] = true
			}
		}
		p.Snapshots = slices.Sorted(maps.Keys(names))
		all[name] = p
	}
	return all
}
