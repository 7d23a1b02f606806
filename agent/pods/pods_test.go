package pods

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
)

// fakeGuest has containers that exit when a script stops them.
type fakeGuest struct {
	running     map[string]string // by id: the entry of crictl ps
	note        string
	broken      bool // containerd does not start
	ignoresStop bool // no container exits
	rounds      []string
	scripts     string
	warnings    []string
}

const priorities = `{"kind":"PodList","items":[{"metadata":{"uid":"web"}},{"metadata":{"uid":"db"},"spec":{"initContainers":[{"name":"proxy"}]}},
{"metadata":{"uid":"longhorn"},"spec":{"priority":1000000000}},{"metadata":{"uid":"dns"},"spec":{"priority":2000000000}}]}`

func newGuest(note string) *fakeGuest {
	g := &fakeGuest{running: map[string]string{}, note: note}
	g.add("apps", "web", "web", 30)
	g.add("apps", "db", "db", 1800)
	g.add("apps", "db", "proxy", 1800)
	g.add("storage", "longhorn", "longhorn", 30)
	g.add("kube-system", "dns", "dns", 60)
	return g
}

func (g *fakeGuest) add(namespace, pod, name string, grace int) {
	g.running[name] = fmt.Sprintf(`{"id":%q,"metadata":{"name":%[1]q},"annotations":{"io.kubernetes.pod.terminationGracePeriod":"%d"},
"labels":{"io.kubernetes.pod.uid":%q,"io.kubernetes.pod.name":%[3]q,"io.kubernetes.pod.namespace":%q}}`, name, grace, pod, namespace)
}

func (g *fakeGuest) node() Node {
	return Node{Shell: g, Progress: func(string) {}, Warn: func(text string) { g.warnings = append(g.warnings, text) }}
}

func (g *fakeGuest) Run(_ context.Context, script string, _ io.Reader) (guest.Result, error) {
	g.scripts += script
	out := ""
	switch {
	case strings.HasSuffix(script, listScript) && g.broken:
		return guest.Result{Exit: noRuntimeExit}, nil
	case strings.HasSuffix(script, listScript):
		out = `{"containers":[` + strings.Join(slices.Sorted(maps.Values(g.running)), ",") + "]}"
	case script == "cat "+prioritiesPath:
		out = g.note
	case strings.HasPrefix(script, "echo "):
		out = "/var/lib/kubelet/pods/db/volumes/kubernetes.io~csi /var/lib/kubelet/pods/longhorn/volumes/kubernetes.io~projected"
	case strings.HasSuffix(script, signalScript):
		g.rounds = append(g.rounds, "signals")
	case strings.Contains(script, stopSh):
		g.stop(script)
	}
	return guest.Result{Stdout: []byte(out)}, nil
}

func (g *fakeGuest) stop(script string) {
	asked := slices.DeleteFunc(slices.Sorted(maps.Keys(g.running)), func(id string) bool { return !strings.Contains(script, "stop '"+id+"'") })
	g.rounds = append(g.rounds, strings.Join(asked, " "))
	maps.DeleteFunc(g.running, func(id, _ string) bool { return !g.ignoresStop && slices.Contains(asked, id) })
}

func TestApplicationsStopBeforeTheirStorage(t *testing.T) {
	one := func(uid string) func(Node, context.Context) error {
		return func(m Node, ctx context.Context) error { return m.StopPods(ctx, []string{uid}) }
	}
	for name, c := range map[string]struct {
		note string
		end  func(Node, context.Context) error
		want string
	}{
		"by priority":       {priorities, Node.StopAll, "db proxy web, longhorn, dns"},
		"without the API":   {"", Node.StopAll, "db proxy, longhorn web, dns"},
		"only applications": {priorities, Node.StopApplications, "db proxy web"},
		"one application":   {priorities, one("web"), "web"},
		"one storage pod":   {priorities, one("longhorn"), "db proxy, longhorn"},
	} {
		g := newGuest(c.note)
		err := c.end(g.node(), t.Context())
		got := strings.Join(g.rounds, ", ")
		if err != nil {
			t.Fatalf("%s: end: %v", name, err)
		}
		if got != c.want {
			t.Errorf("%s: rounds = %v, want %v", name, got, c.want)
		}
		if g.warnings != nil {
			t.Errorf("%s: warnings = %v, want none", name, g.warnings)
		}
	}
}

func TestSidecarStopsLastWithinLimitedGracePeriod(t *testing.T) {
	g := newGuest(priorities)
	const want = "begin_pod 300\nstop 'db' 'container db of apps/db' &\nwait\nstop 'proxy' "
	err := g.node().StopAll(t.Context())
	if err != nil {
		t.Fatalf("StopAll: %v", err)
	}
	if !strings.Contains(g.scripts, want) {
		t.Errorf("scripts = %q, want it to contain %q", g.scripts, want)
	}
}

func TestSignalsAreTheLastResort(t *testing.T) {
	for broken, want := range map[bool]string{true: "signals", false: "db proxy web, db proxy web, signals"} {
		g := newGuest(priorities)
		g.broken = broken
		g.ignoresStop = true
		err := g.node().StopAll(t.Context())
		got := strings.Join(g.rounds, ", ")
		if err != nil {
			t.Fatalf("StopAll: %v", err)
		}
		if got != want {
			t.Errorf("rounds = %v, want %v", got, want)
		}
		if len(g.warnings) != 1 {
			t.Errorf("warnings = %v, want 1", g.warnings)
		}
	}
}

func TestShutdownIsOutlastedOnlyBySlowApplication(t *testing.T) {
	g := newGuest(priorities)
	if !g.node().MustStopBeforeShutdown(t.Context()) {
		t.Error("the database asks for half an hour")
	}
	delete(g.running, "db")
	delete(g.running, "proxy")
	if g.node().MustStopBeforeShutdown(t.Context()) {
		t.Error("only a critical pod asks for more than the default")
	}
}

func TestApplicationWithAHostPathIsNotLeftToTheKubelet(t *testing.T) {
	const saved = `{"kind":"PodList","items":[{"metadata":{"uid":"web","ownerReferences":[{"kind":%q,"name":"web","controller":true}]},
"spec":{"volumes":[{"name":"d","hostPath":{"path":"/srv/web"}}],"containers":[{"volumeMounts":[{"name":"d"}]}]}}]}`

	for kind, want := range map[string]bool{"StatefulSet": true, "DaemonSet": false} {
		g := &fakeGuest{running: map[string]string{}, note: fmt.Sprintf(saved, kind)}
		g.add("apps", "web", "web", 30)
		if got := g.node().MustStopBeforeShutdown(t.Context()); got != want {
			t.Errorf("the pod of a %s must stop before the shutdown: %t, want %t", kind, got, want)
		}
	}
}

func TestEachKindOfHookHasItsCommand(t *testing.T) {
	for handler, want := range map[string]string{
		`{"exec":{"command":["flush","now"]}}`:       "k3s crictl exec --sync c1 flush now",
		`{"sleep":{"seconds":5}}`:                    "sleep 5",
		`{"httpGet":{"port":"admin","path":"/bye"}}`: " http://[fd00::7]:8081/bye",
		`{"httpGet":{"port":443,"scheme":"HTTPS","httpHeaders":[{"name":"A","value":"b"}]}}`: "--header A: b https://[fd00::7]:443/",
	} {
		c := container{ID: "c1"}
		c.Annotations.PreStop = handler
		c.Annotations.Ports = `[{"name":"admin","containerPort":8081}]`
		if got := strings.Join(c.hookCommand(&pod{address: "fd00::7"}), " "); !strings.HasSuffix(got, want) {
			t.Errorf("%s: hook command = %q, want the suffix %q", handler, got, want)
		}
	}
}
