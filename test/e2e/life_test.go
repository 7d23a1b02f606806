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

	"github.com/homeiac/homelab/internal/sleep"
)

const (
	// lifeVar chooses the lives to run, as SEED:EVENTS, separated by commas.
	lifeVar, fixedLives = "HOMELAB_LIFE", "1:6,2:4"
	// mostCommands may be typed after an event. settleLimit also covers the time that the fleet needs by itself.
	mostCommands = 5
	settleLimit  = 4 * time.Minute
	// longestElection is how long etcd may give no answer on a busy machine without having lost its quorum.
	longestElection = 15 * time.Second
)

// life is a lab to which random events happen.
type life struct {
	*lab
	random *rand.Rand
	// worker is the present name of the cluster's agent. The servers are k3s-1 to k3s-3, and files is no member.
	worker string
	// typed is everything so far, as a person could type it.
	typed []string
	// replaced are the guests whose system disk a confirmed plan or an administrator has replaced since it was marked.
	replaced map[string]bool
	servers  []*clientv3.Client
	keys     string // a configuration beside the saved keys
}

// A homelab lives through random events. After each, the faults end, and only what the product prints is typed.
func TestAHomelabsLife(t *testing.T) {
	lives := cmp.Or(os.Getenv(lifeVar), fixedLives)
	t.Parallel()
	for one := range strings.SplitSeq(lives, ",") {
		var seed uint64
		var count int
		if _, err := fmt.Sscanf(one, "%d:%d", &seed, &count); err != nil {
			t.Fatalf("%s=%s: %v", lifeVar, lives, err)
		}
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			begin(t)
			l := newLife(t, seed)
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("to repeat it: %s=%s, or with hlctl --config %s:\n%s", lifeVar, one, l.config, strings.Join(l.typed, "\n"))
				}
			})
			for i := 1; i <= count && !t.Failed(); i++ {
				l.happen(i, lifeEvents[l.random.IntN(len(lifeEvents))])
			}
		})
	}
}

func newLife(t *testing.T, seed uint64) *life {
	l := &life{lab: newLab(t, options{hosts: 4}), random: rand.New(rand.NewPCG(seed, 0)), worker: "k3s-4", replaced: map[string]bool{}}
	l.keys = l.savedKeys()
	l.note("hl-lab up --dir %s --hosts 4 --learner-tick 500ms --detach", l.dir)
	l.spec = l.hasty(l.spec, sameStorage, func(d doc) {
		at(d, "guests", "k3s-1")["clone"] = "full" // openEtcd reads its files
		at(d, "guests")["files"] = doc{
			"host": "pve1", "vmid": 210, "memory": "1GiB", "onUnhealthy": "restart", "networks": []doc{{"network": "lan", "ip": l.net + ".110/24"}},
			"dataDisks": []doc{{"slot": "scsi1", "storage": "disks", "size": "1GiB"}},
		}
	})
	if a := l.do("apply", "-f", l.spec); a.exit != 0 {
		t.Fatal(a)
	}
	for _, guest := range l.names() {
		l.markDisk(guest)
	}
	l.writeData("files")
	l.tellEtcd("marker", "family")
	cluster := l.openEtcd("k3s-1")
	l.servers = []*clientv3.Client{cluster.through(1), cluster.through(2), cluster.through(3)}
	return l
}

func (l *life) names() []string { return append(names(3), l.worker, "files") }

func (l *life) note(format string, args ...any) {
	l.typed = append(l.typed, fmt.Sprintf(format, args...))
}

func (l *life) markDisk(guest string) { l.inGuest(guest, "echo family >/root/marker") }

// happen lets one event happen, follows the product's advice, and checks what is left.
func (l *life) happen(number int, e lifeEvent) {
	began := time.Now()
	l.note("# %d: %s", number, e.name)
	outage := l.watchQuorum()
	e.happen(l)
	typed := l.settle()
	if longest := outage(); longest > longestElection && !e.endsQuorum {
		l.t.Errorf("etcd gave no answer for %.0f s", longest.Seconds())
	}
	l.checkMarkers()
	l.checkOneCluster(strconv.Itoa(number))
	l.t.Logf("%d: %s; %d commands, %.0f s", number, e.name, typed, time.Since(began).Seconds())
}

// do types a command that runs a plan, and confirms it.
func (l *life) do(args ...string) applied { return l.doWhile(nil, args...) }

// doWhile is do, and calls on with each event of the run.
func (l *life) doWhile(on func(eventDoc), args ...string) applied {
	l.note("hlctl %s --yes", strings.Join(args, " "))
	a := l.startRun(l.config, on, args...).wait()
	for _, e := range a.events {
		if e.Kind == "step-started" && strings.HasPrefix(e.Step, "destroy/") {
			l.replaced[e.Guest] = true
		}
	}
	return a
}

var (
	// wayOut matches a printed command that changes something.
	wayOut = regexp.MustCompile(`(?m)hlctl ((?:apply|guests (?:start|restart|adopt|recreate)|k3s (?:defrag|rejoin|join)|hosts undrain)(?: +[a-z0-9-]+)*) *$`)
	// askedFlags matches the flags that a refused --yes asks for.
	askedFlags = regexp.MustCompile(`add((?: --[a-z]+ [a-z0-9-]+)+)`)
)

// settle types what plan and status print, until there is nothing to do. It returns the number of commands.
func (l *life) settle() (typed int) {
	var last applied
	l.eventually(settleLimit, "nothing to do", func() (bool, string) {
		plan, status := l.hlctl("plan", "-f", l.spec), l.hlctl("status")
		screens := fmt.Sprintf("\n%s\n%s\nthe last command: %s", plan, status, last)
		printed := wayOut.FindStringSubmatch(plan.stdout + status.stdout)
		var args []string
		switch {
		case status.exit != 0: // the controller starts
			return false, screens
		case plan.exit == 0 && !slices.ContainsFunc(l.roots(), func(p problemDoc) bool { return p.Severity == "critical" || p.Intended }) && l.allHealthy():
			return true, ""
		case plan.exit == 2:
			args = []string{"apply"}
		case printed != nil && printed[1] != "apply":
			args = strings.Fields(printed[1])
		default: // the product waits for something
			time.Sleep(time.Second)
			return false, screens
		}
		if typed++; typed > mostCommands {
			l.t.Fatalf("%d commands did not reach nothing to do:%s", mostCommands, screens)
		}
		args = append(args, "-f", l.spec)
		if last = l.do(args...); last.exit == 1 && askedFlags.MatchString(last.stderr) {
			last = l.do(append(args, strings.Fields(askedFlags.FindStringSubmatch(last.stderr)[1])...)...)
		}
		return false, screens
	})
	return typed
}

func (l *life) allHealthy() bool {
	guests := l.guests()
	return !slices.ContainsFunc(l.names(), func(name string) bool { return guests[name].Health != "healthy" })
}

func (l *life) checkMarkers() {
	for _, guest := range l.names() {
		if l.replaced[guest] {
			l.markDisk(guest)
		}
		l.mustAnswer(guest, "sudo cat /root/marker", "family")
	}
	clear(l.replaced)
	l.mustHoldData("files")
}

// checkOneCluster wants every server to have the marker, and a value that only the first one was given.
func (l *life) checkOneCluster(value string) {
	l.eventually(30*time.Second, "all servers are one cluster with its marker", func() (bool, string) {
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

// watchQuorum reads from etcd until the returned function is called. That returns the longest time without an answer.
func (l *life) watchQuorum() (end func() time.Duration) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var mu sync.Mutex
	var longest time.Duration
	answered := time.Now()
	var watching sync.WaitGroup
	for _, server := range l.servers {
		watching.Go(func() {
			for sleep.For(ctx, 500*time.Millisecond) {
				one, done := context.WithTimeout(ctx, 2*time.Second)
				if _, err := server.Get(one, "/test/marker"); err == nil {
					mu.Lock()
					longest, answered = max(longest, time.Since(answered)), time.Now()
					mu.Unlock()
				}
				done()
			}
		})
	}
	return func() time.Duration {
		cancel()
		watching.Wait()
		return max(longest, time.Since(answered))
	}
}
