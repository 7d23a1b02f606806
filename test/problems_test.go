package test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/cli"
	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/controller/publish/gauges"
	"github.com/homeiac/homelab/controller/publish/homeassistant"
	"github.com/homeiac/homelab/controller/publish/homeassistant/mqtttest"
	"github.com/homeiac/homelab/controller/publish/notify"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/internal/present/web"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/sys/version"
)

type (
	fleetState  = problemtest.Fleet
	fleetStatus = controllerv1.StatusResponse
)

// consumers return the first problem that they show of a status, as "KIND SEVERITY", or "" for none.
var consumers = map[string]func(*testing.T, *fleetStatus) string{
	"status": inStatus, "doctor": inDoctor, "dashboard": inDashboard, "metrics": inMetrics, "Home Assistant": inHomeAssistant,
	"notifications": inNotifications,
}

func TestAllConsumersAgree(t *testing.T) {
	for _, c := range []struct {
		name  string
		cause func(*fleetState)
		want  string
	}{
		{"healthy", func(*fleetState) {}, ""},
		{"two of three servers crashed", func(f *fleetState) { f.Crash(1, 2) }, "cluster-down critical"},
		{"a host is off", func(f *fleetState) { f.PowerOffHosts(2) }, "host-silent critical"},
		{"a storage with guests is full", func(f *fleetState) { f.Storage(1).FreeBytes = 0 }, "storage-full critical"},
		{"a storage fills up", func(f *fleetState) { f.Host(1).StorageGrowth = map[string]int64{"local": 10 << 30} }, "storage-filling warning"},
		{"an unmanaged VM is down", func(f *fleetState) { f.AddCrashedRouter(2) }, "other-vm-down warning"},
		{"a pool is suspended", func(f *fleetState) { f.Health(2).Pools = []*homelabv1.DiskPool{{Name: "tank", Suspended: true}} }, "pool-suspended critical"},
		{"etcd is full", (*fleetState).FillEtcd, "etcd-full critical"},
		{"etcd's disk is slow", func(f *fleetState) { f.SlowEtcd(2) }, "etcd-slow warning"},
		{"a server stays cordoned", func(f *fleetState) { f.Status.GetCluster().GetNodes()[0].Cordoned = true }, "node-cordoned warning"},
		{"the shared address does not answer", func(f *fleetState) {
			f.Status.Cluster.Vip = "192.0.2.250"
			f.Status.Cluster.VipAnswers = fact.Nof("")
		}, "vip-silent critical"},
		{"two servers share a host", func(f *fleetState) { f.Guest(2).Host = "pve1" }, "servers-on-one-host warning"},
		{"a notification URL is invalid", func(f *fleetState) { f.Status.NotifyFaults = []string{"notify.urls: entry 1: unknown service"} }, "notify-url-invalid warning"},
		{"a notification is refused", func(f *fleetState) { f.Status.NotifyFailures = map[string]string{"ntfy-1": "ntfy: 403"} }, "notify-failed warning"},
		{"a guest was stopped on purpose", func(f *fleetState) { f.Stop(2) }, "guest-stopped info"},
		{"a host was drained", func(f *fleetState) { f.Drain(2) }, "host-drained info"},
		{"hlctl destroy runs", func(f *fleetState) { f.Run(1, 2, 3, 4, 5); f.Crash(1, 2, 4, 5) }, "cluster-down info"},
		{"hlctl destroy has ended", (*fleetState).Destroy, "guest-absent info"},
		{"a new controller finds no host", func(f *fleetState) { f.Status = &fleetStatus{Version: version.String(), At: f.Status.GetAt()} }, "no-hosts warning"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := problemtest.Healthy(time.Now())
			c.cause(f)
			f.MarkProblemsSeen()

			for name, shows := range consumers {
				want := c.want
				if name == "notifications" && strings.HasSuffix(want, " info") {
					want = ""
				}
				if got := shows(t, f.Status); got != want {
					t.Errorf("%s shows %q, want %q", name, got, want)
				}
			}
		})
	}
}

// A dead controller sends nothing, so each consumer has its own way to tell. homelab.rules.test.yml has that of
// Prometheus, and inHomeAssistant checks that the entities become unavailable.
func TestDeadControllerIsNeverHealthy(t *testing.T) {
	if got := inDashboard(t, nil); got != "controller-silent critical" {
		t.Errorf("the dashboard shows %q", got)
	}

	r := clitest.NewRig(t, nil)
	r.Configure("127.0.0.1:1")
	for _, command := range []string{"status", "doctor"} {
		code, out := runHlctl(t, r, command)
		if code != 1 {
			t.Errorf("%s: exit code = %v, want 1", command, code)
		}
		if !strings.Contains(string(out), "systemctl") {
			t.Errorf("%s: output = %q, want it to contain %q", command, string(out), "systemctl")
		}
	}
}

// fixedController answers with one status.
type fixedController struct {
	controllerv1.UnimplementedControllerServiceServer
	status *fleetStatus
}

func (c fixedController) Status(context.Context, *controllerv1.StatusRequest) (*fleetStatus, error) {
	return c.status, nil
}

func (fixedController) Version(context.Context, *controllerv1.VersionRequest) (*controllerv1.VersionResponse, error) {
	return &controllerv1.VersionResponse{Version: version.String()}, nil
}

func runHlctl(t *testing.T, r *clitest.Rig, command string) (code int, output []byte) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	code = cli.Main(t.Context(), []string{"--config", r.Path("hlctl.yaml"), command, "-o", "json"}, out, out, out)
	if output, err = os.ReadFile(out.Name()); err != nil {
		t.Fatal(err)
	}
	return code, output
}

func hlctlJSON[T any](t *testing.T, s *fleetStatus, command string) (code int, doc T) {
	t.Helper()
	r := clitest.NewRig(t, nil)
	r.Configure(r.Serve("controller", fixedController{status: s}))
	code, out := runHlctl(t, r, command)
	if err := json.Unmarshal(out, &doc); err != nil {
		t.Fatalf("output is not JSON: %v\n%s", err, out)
	}
	return code, doc
}

type shownProblem struct{ Kind, Severity, Cause string }

func (p shownProblem) String() string { return strings.TrimSpace(p.Kind + " " + p.Severity) }

// firstRoot returns the most severe root of a list that has no order. Of several, it takes the first by kind.
func firstRoot(list []shownProblem) string {
	slices.SortFunc(list, func(a, b shownProblem) int { return strings.Compare(a.Kind, b.Kind) })
	for _, severity := range []string{"critical", "warning", "info"} {
		if i := slices.IndexFunc(list, func(p shownProblem) bool { return p.Cause == "" && p.Severity == severity }); i >= 0 {
			return list[i].String()
		}
	}
	return ""
}

func inStatus(t *testing.T, s *fleetStatus) string {
	_, doc := hlctlJSON[struct{ Problems []shownProblem }](t, s, "status")
	return append(doc.Problems, shownProblem{})[0].String()
}

func inDoctor(t *testing.T, s *fleetStatus) string {
	code, checks := hlctlJSON[[]struct{ Details []shownProblem }](t, s, "doctor")
	var all []shownProblem
	for _, c := range checks {
		all = append(all, c.Details...)
	}
	first := firstRoot(all)
	if fails := first != "" && !strings.HasSuffix(first, " info"); (code == 3) != fails {
		t.Errorf("doctor shows %q, and exits with %d", first, code)
	}
	return first
}

// fixedClient has a status, or fails if that is nil.
type fixedClient struct {
	controllerv1.ControllerServiceClient
	status *fleetStatus
}

func (c fixedClient) Status(context.Context, *controllerv1.StatusRequest, ...grpc.CallOption) (*fleetStatus, error) {
	if c.status == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "no controller answers")
	}
	return c.status, nil
}

func inDashboard(t *testing.T, s *fleetStatus) string {
	page := httptest.NewRecorder()
	web.New(t.Context(), web.Options{Client: fixedClient{status: s}}).ServeHTTP(page, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
	if m := regexp.MustCompile(`data-kind="(.+?)" data-severity="(.+?)"`).FindStringSubmatch(page.Body.String()); m != nil {
		return m[1] + " " + m[2]
	}
	return ""
}

func inMetrics(t *testing.T, s *fleetStatus) string {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(gauges.New(func() *fleetStatus { return s }))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var all []shownProblem
	for _, f := range families {
		for _, m := range f.GetMetric() {
			labels := map[string]string{}
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			if f.GetName() == "homelab_problem" {
				all = append(all, shownProblem{labels["kind"], labels["severity"], labels["cause"]})
			}
		}
	}
	return firstRoot(all)
}

func inHomeAssistant(t *testing.T, s *fleetStatus) string {
	broker := mqtttest.NewBroker(t, "")
	key, err := mark.NewKey([]byte(rand.Text() + rand.Text())[:mark.KeySize])
	if err != nil {
		t.Fatal(err)
	}
	p, err := homeassistant.New(homeassistant.Config{Broker: broker.URL}, "home", key, func() *fleetStatus { return s }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = p.Run(ctx) })
	p.Refresh()
	broker.AwaitStatus(t, "online")
	stop()
	running.Wait()
	broker.AwaitStatus(t, "offline")

	var shown shownProblem
	for topic, payload := range broker.Retained() {
		if strings.HasSuffix(topic, "/fleet") && json.Unmarshal([]byte(payload), &shown) != nil {
			t.Errorf("%s = %s, want JSON", topic, payload)
		}
	}
	return shown.String()
}

// noticeStore holds the notices in memory.
type noticeStore struct{ store.Notices }

func (m *noticeStore) Change(_ context.Context, change func(*store.Notices)) (store.Notices, error) {
	change(&m.Notices)
	return m.Notices, nil
}

// noStoredURLs is an empty table of notification URLs.
type noStoredURLs struct{ notify.URLs }

func (noStoredURLs) All(context.Context) (map[string]store.NotifyURL, error) {
	return map[string]store.NotifyURL{}, nil
}

// inNotifications returns all that are sent, because each state has one at most.
func inNotifications(t *testing.T, s *fleetStatus) string {
	sent := make(chan string, 100)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		sent <- regexp.MustCompile(`(?s).*\n\((\w+), ([\w-]+)\)$`).ReplaceAllString(string(text), "$2 $1")
		fmt.Fprint(w, "{}")
	}))
	defer receiver.Close()
	n := notify.New(notify.Config{URLs: []string{"ntfy://" + receiver.Listener.Addr().String() + "/topic?scheme=http"}})
	var sending sync.WaitGroup
	n.Log = slog.New(slog.DiscardHandler)
	n.URLs = noStoredURLs{}
	n.Now = time.Now
	n.Go = func(f func(context.Context)) { sending.Go(func() { f(t.Context()) }) }
	n.HandleObservation(t.Context(), &noticeStore{store.Notices{Open: map[string]store.Incident{}, BlockedUntil: map[string]time.Time{}}}, s, nil)
	sending.Wait()
	var all []string
	for len(sent) > 0 {
		all = append(all, <-sent)
	}
	return strings.Join(all, "; ")
}
