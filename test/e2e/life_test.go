//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// lifeVar chooses the lives to run, as SEED:EVENTS, separated by commas.
	lifeVar, fixedLives = "HOMELAB_LIFE", "10:2,11:2,12:2,19:2"
	// onlyVar limits a life to the events whose names match a regular expression.
	onlyVar = "HOMELAB_LIFE_ONLY"
	// maxCommands may be typed for each Spec after an event. settleTimeout also covers the time that the fleet needs by itself.
	maxCommands   = 5
	settleTimeout = 3 * time.Minute
	// readingTime passes between a command and the next probe.
	readingTime = 2 * time.Second
)

// firstNames are those of the two guests with a data disk, when that was written.
var firstNames = []string{"k3s-4", "files"}

// life is a lab to which random events happen.
type life struct {
	*lab
	random  *rand.Rand
	counted int
	hosts   int
	// names are the present names of three servers, an agent, and a guest that is not a node. The last two have a data disk.
	// A small life repeats its server and its workers.
	names [5]string
	// replaced holds the indexes of the names whose system disk a confirmed plan or an administrator has replaced.
	replaced map[int]bool
	// outdated holds the indexes of the names that waited for a new system disk after the last event.
	outdated []int
	pool     pool
	trial    trial
	// mayChange has the names of the Specs that the event is about.
	mayChange map[string]bool
	// controllerKilled is true if the event has killed the controller during a run.
	controllerKilled bool
	// drawn has the names of the events so far.
	drawn map[string]bool
	// faulty is true if the event has a fault or a kill.
	faulty bool
	// vlanTag ends the network interface of a VM on lived-in hosts.
	vlanTag string
	// pruning adds --prune to each plan and apply, until the event ends.
	pruning bool
	servers []*clientv3.Client
	// unapplied is true from an edit of the Spec until an apply takes it.
	unapplied bool
	// unfinished is the last command, if it asked to be run again.
	unfinished string
	// quorumMayEnd is set by an event that itself takes etcd's quorum.
	quorumMayEnd bool
	// onStep is called when a step of a typed command starts.
	onStep func(eventDoc)
	// checks run when there is nothing to do.
	checks []func()

	typing sync.Mutex
	// typed is everything so far, as a person could type it.
	typed []string
}

// A homelab lives through random events. After each, the faults end, and only what the product advises is typed. It may refuse none of
// that.
func TestLifeOfRandomEventsLosesNothing(t *testing.T) {
	lives := cmp.Or(os.Getenv(lifeVar), fixedLives)
	only := regexp.MustCompile(os.Getenv(onlyVar))
	t.Parallel()
	for one := range strings.SplitSeq(lives, ",") {
		var seed uint64
		var count int
		if _, err := fmt.Sscanf(one, "%d:%d", &seed, &count); err != nil {
			t.Fatalf("%s=%s is not SEED:COUNT: %v", lifeVar, lives, err)
		}

		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			runInParallel(t)
			l := newLife(t, seed)
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("to repeat it: %s=%s, or with hlctl --config %s:\n%s", lifeVar, one, l.config, strings.Join(l.typed, "\n"))
				}
			})
			for i := 1; i <= count && !t.Failed(); i++ {
				l.runEvent(i, l.drawOnly(only))
			}
		})
	}
}

// newLife starts a lab with both Specs. With an even seed, its hosts are lived-in. Two of five seeds give a small life instead.
func newLife(t *testing.T, seed uint64) *life {
	if hosts := int(seed % 5); hosts == 1 || hosts == 2 {
		return newSmallLife(t, seed, hosts)
	}

	var flags []string
	vlanTag := ""
	if seed%2 == 0 {
		flags = []string{"--lived-in"}
		vlanTag = ",tag=99"
	}

	l := &life{
		lab: newLab(t, options{hosts: 4, more: flags}), hosts: 4, vlanTag: vlanTag, random: rand.New(rand.NewPCG(seed, 0)),
		names: [5]string{"k3s-1", "k3s-2", "k3s-3", "k3s-4", "files"}, replaced: map[int]bool{}, drawn: map[string]bool{},
		pool: pool{count: 1, places: map[string]string{}, written: map[string]bool{}},
	}
	l.runTimeout = 2 * settleTimeout // the shutdown of a hung guest alone takes three minutes
	l.note("hl-lab up --dir %s --hosts 4 --learner-tick 500ms --detach %s", l.dir, strings.Join(flags, " "))

	l.spec = l.withShortTimeouts(l.spec, func(d doc) {
		data := []doc{{"slot": "scsi1", "storage": "disks", "size": "1GiB"}}
		at(d, "defaults")["memory"] = "1GiB"
		at(d, "defaults", "timeouts")["unwellAfter"] = "4s"
		at(d, "defaults", "timeouts")["verify"] = "5s"
		at(d, "guests", "k3s-4")["dataDisks"] = data
		at(d, "guests")["files"] = doc{
			"host": "pve1", "vmid": 210, "onUnhealthy": "restart",
			"networks": []doc{{"network": "lan", "ip": l.net + ".110/24"}}, "dataDisks": data,
		}
		at(d, "networks", "lan")["range"] = fmt.Sprintf("%[1]s.210-%[1]s.229", l.net)
		at(d, "guests")["pool"] = doc{"count": l.pool.count, "memory": "512MiB", "k3s": doc{"role": "agent"}, "dataDisks": []doc{{"size": "1GiB", "mount": "/data"}}}
	})
	l.apply().mustExit(t, 0)

	for _, guest := range l.names {
		l.markDisk(guest)
	}
	for _, guest := range l.names[3:] {
		l.writeData(guest)
	}
	l.markCluster()
	l.checkPool()
	l.beginTrial()
	return l
}

func (l *life) note(format string, args ...any) {
	l.typing.Lock()
	defer l.typing.Unlock()
	l.typed = append(l.typed, fmt.Sprintf(format, args...))
}

func (l *life) slot(guest string) int { return slices.Index(l.names[:], guest) }

func (l *life) markDisk(guest string) { l.inGuest(guest, "echo family >/root/marker") }

func (l *life) etcdOf(server string) *etcd {
	return l.etcdWith(func(name string) []byte {
		return []byte(l.mustSay(l.hlctl("exec", server, "--", "sudo", "cat", "/var/lib/rancher/k3s/server/tls/etcd/"+name), 0).stdout)
	})
}

// markCluster connects to the servers of a new cluster, and writes the marker into it.
func (l *life) markCluster() {
	cluster := l.etcdOf(l.names[0])
	l.servers = []*clientv3.Client{cluster.clientFor(1), cluster.clientFor(2), cluster.clientFor(3)}
	if _, err := l.servers[0].Put(l.t.Context(), "/test/marker", "family"); err != nil {
		l.t.Fatal(err)
	}
}

// runEvent lets one event happen, follows the product's advice, and checks what is left.
func (l *life) runEvent(number int, e lifeEvent) {
	began := time.Now()
	l.note("# %d: %s", number, e.name)
	l.quorumMayEnd = false
	l.pruning = false
	l.faulty = false
	l.controllerKilled = false
	l.mayChange = map[string]bool{homeSpec: true}
	endWatch := watchQuorum(l.servers...)
	e.happen(l)
	typed := l.settle()
	saw := endWatch()
	l.t.Logf("%d: %s; %d commands, %.0f s", number, e.name, typed, time.Since(began).Seconds())

	if l.isSmall() {
		l.checkClaim()
		return
	}
	if saw.few != "" && !l.quorumMayEnd {
		l.t.Errorf("%s, want a quorum throughout", saw.few)
	}
	l.checkMarkers()
	l.checkPool()
	l.checkSpecs()
	l.checkOneCluster(strconv.Itoa(number))
}

// ask types a command that runs no plan. It may fail, but not crash.
func (l *life) ask(format string, args ...any) result {
	command := fmt.Sprintf(format, args...)
	l.note("hlctl %s", command)
	r := l.hlctl(strings.Fields(command)...)
	if strings.Contains(r.stderr, "goroutine ") || strings.Contains(r.stderr, "--help") {
		l.t.Fatalf("want neither a crash nor a usage error\n%s", r)
	}
	return r
}

// askedFlags matches the flags that a refused --yes asks for.
var askedFlags = regexp.MustCompile(`(?:add|--yes)((?: --[a-z]+ [a-z0-9,-]+)+)`)

// do types a command that runs a plan, and confirms it.
func (l *life) do(format string, args ...any) runResult {
	command := fmt.Sprintf(format, args...)
	l.note("hlctl %s --yes", command)
	a := l.startRun(l.config, func(e eventDoc) {
		if e.Kind != "step-started" {
			return
		}
		if strings.HasPrefix(e.Step, "destroy/") {
			l.replaced[l.slot(e.Guest)] = true
		}
		if l.onStep != nil {
			l.onStep(e)
		}
	}, strings.Fields(command)...).wait()
	l.unfinished = ""
	if a.exit != 0 && strings.Contains(a.failures()+a.stderr, "the same command again") {
		l.unfinished = command
	}
	l.note("#   exit %d %.300s", a.exit, inOneLine(a.failures()+a.stderr))
	if asked := askedFlags.FindStringSubmatch(a.stderr); a.exit == 1 && asked != nil && !strings.Contains(command, asked[1]) {
		return l.do("%s%s", command, asked[1])
	}
	return a
}

// isHealthy reports whether all guests are healthy, and status has no problem that needs a person.
func (l *life) isHealthy() bool {
	guests := l.guests()
	return !slices.ContainsFunc(append(l.pool.names(), l.names[:]...), func(name string) bool { return guests[name].Health != "healthy" }) &&
		!slices.ContainsFunc(l.rootProblems(), problemDoc.needsPerson)
}

func (l *life) checkMarkers() {
	for i, guest := range l.names {
		if l.replaced[i] {
			l.markDisk(guest)
		}
		l.mustAnswer(guest, "sudo cat /root/marker", "family")
	}
	clear(l.replaced)
	l.outdated = nil
	for _, g := range decode[[]struct {
		Name     string
		Outdated bool
	}](l.lab, 0, l.hlctl("guests", "-o", "json")) {
		if g.Outdated {
			l.outdated = append(l.outdated, l.slot(g.Name))
		}
	}
	for i, firstName := range firstNames {
		l.mustHaveDataOf(firstName, l.names[3+i])
	}
}

// checkOneCluster wants every server to have the marker, and a value that only the first one was given.
func (l *life) checkOneCluster(value string) {
	l.eventually("all servers are one cluster with its marker", func() (bool, string) {
		ctx, cancel := context.WithTimeout(l.t.Context(), 5*time.Second)
		defer cancel()
		if _, err := l.servers[0].Put(ctx, "/test/now", value); err != nil {
			return false, err.Error()
		}
		for i, server := range l.servers {
			r, err := server.Get(ctx, "/test/", clientv3.WithPrefix())
			if err != nil || len(r.Kvs) != 2 || string(r.Kvs[0].Value) != "family" || string(r.Kvs[1].Value) != value {
				return false, fmt.Sprintf("k3s-%d has %v: %v", i+1, r, err)
			}
		}
		return true, ""
	})
}
