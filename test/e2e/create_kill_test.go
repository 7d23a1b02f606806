//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// killPoint is a point in the creation of a guest, identified by the first event that matches.
type killPoint struct {
	name string
	// step is the step's verb, and text its progress message, if any. A fast step may never send that message, so its end matches too.
	step, kind, text string
}

func (m killPoint) matches(e eventDoc, guest, host string) bool {
	id := m.step + "/" + host + "/" + guest
	switch {
	case m.step == "fetch":
		id = "fetch/" + host + "/lab"
	case m.step == "join" && guest == "k3s-1":
		id = "init/" + host + "/" + guest // the first one joins nobody
	}
	if e.Step != id {
		return false
	}
	if m.text != "" {
		return strings.Contains(e.Text, m.text) || e.Kind == "step-done"
	}
	return e.Kind == m.kind
}

// killSeries is a phase of a guest's creation, as a list of kill points.
type killSeries struct {
	name    string
	options options
	// servers makes every guest a server.
	servers bool
	points  []killPoint
}

var creationKills = []killSeries{
	{
		name: "while guests are made", options: options{real: true}, servers: false,
		points: []killPoint{
			{name: "fetch begins", step: "fetch", kind: "step-started"},
			{name: "create begins", step: "create", kind: "step-started"},
			{name: "qm create is at work", step: "create", text: "creating VM"},
			{name: "create is done", step: "create", kind: "step-done"},
		},
	},
	{
		name: "while guests boot and join", options: options{}, servers: false,
		points: []killPoint{
			{name: "start begins", step: "start", kind: "step-started"},
			{name: "boot begins", step: "boot", kind: "step-started"},
			{name: "cloud-init runs", step: "boot", text: "cloud-init is running"},
			{name: "join begins", step: "join", kind: "step-started"},
			{name: "k3s is installed", step: "join", text: "installing and starting k3s"},
			{name: "join is done", step: "join", kind: "step-done"},
		},
	},
	{
		name: "while servers join", options: options{tick: time.Second}, servers: true,
		points: []killPoint{
			{name: "cluster-init begins", step: "join", kind: "step-started"},
			{name: "join begins", step: "join", kind: "step-started"},
			{name: "the configuration is written", step: "join", text: "writing the k3s configuration"},
			{name: "the learner waits", step: "join", text: "waiting for promotion"},
			{name: "the API is waited for", step: "join", text: "waiting for the k3s API"},
		},
	},
}

// Each kill point of a series interrupts the creation of one more guest. The same command finishes the creation, and leaves
// no second VM, no orphaned volume and no second etcd member.
func TestCreateSurvivesAKillAtEachStep(t *testing.T) {
	runInParallel(t)
	for _, victim := range sample(slices.Sorted(maps.Keys(victims)), 1) {
		for _, s := range sample(creationKills, 1) {
			t.Run(victim+" "+s.name, func(t *testing.T) {
				runInParallel(t)
				moments := sample(s.points, 1)
				s.options.hosts = len(moments)
				l := newSteadyLab(t, s.options)

				var servers []string
				for i, m := range moments {
					guest := fmt.Sprintf("k3s-%d", i+1)
					host := fmt.Sprintf("pve%d", i+1)
					if s.servers || i == 0 {
						servers = append(servers, guest)
					}

					l.stage(m.name, func(l *lab) {
						spec := l.firstGuests(i+1, len(servers))
						l.killWhen(spec, m.name, func(e eventDoc) bool { return m.matches(e, guest, host) }, l.aimAt(host, victim))
						l.converge(spec)
						l.mustBeHealthy(guestNames(i + 1)...)
						l.mustBeClean(servers...)
						l.mustChangeNothing(spec)
					})
				}
			})
		}
	}
}

// firstGuests returns a Spec of the first n guests, of which the first are servers.
func (l *lab) firstGuests(n, servers int) string {
	l.t.Helper()
	return l.writeEditedSpec(l.spec, func(d doc) {
		all := at(d, "guests")
		for i := range len(all) {
			name := fmt.Sprintf("k3s-%d", i+1)
			switch {
			case i >= n:
				delete(all, name)
			case i < servers:
				at(all, name)["k3s"] = doc{"role": "server"}
			default:
				at(all, name)["k3s"] = doc{"role": "agent"}
			}
		}
	})
}

// Killed at random moments, from fixed seeds.
func TestCreateSurvivesRandomKills(t *testing.T) {
	runInParallel(t)
	for _, seed := range sample([]uint64{0, 1, 2}, 1) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			runInParallel(t)
			random := rand.New(rand.NewPCG(seed, 2))
			l := newSteadyLab(t, options{real: seed == 0})
			kinds := []string{"controller", "agent", "driver", "hlctl"}
			var history []string
			for range 5 {
				victim := kinds[random.IntN(len(kinds))]
				host := fmt.Sprintf("pve%d", 1+random.IntN(3))
				after := time.Duration(random.IntN(5000)) * time.Millisecond

				a := l.startApply(l.config, l.spec, nil)
				shoot := victims[victim](l, host, a)
				select {
				case <-time.After(after - time.Since(a.began)):
					shoot()
					history = append(history, fmt.Sprintf("%s (%s) after %s", victim, host, after))
				case <-a.done:
				}
				l.up()
				a.wait()
			}

			l.converge(l.spec)
			l.mustBeHealthy(guestNames(3)...)
			l.mustBeClean(guestNames(3)...)
			l.mustChangeNothing(l.spec)
			if t.Failed() {
				t.Logf("killed %s", strings.Join(history, ", "))
			}
		})
	}
}
