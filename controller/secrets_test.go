package controller

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/publish/gauges"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/web"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/redact"
	"github.com/homeiac/homelab/test/expect"
)

const secretMarker = "zebra"

// specWithSecrets has the marker in each key that can hold a secret.
func specWithSecrets() []byte {
	address := func(key string) string {
		return fmt.Sprintf(`"https://me:zebra-%s@files.invalid/%[1]s?token=zebra-%[1]s"`, key)
	}
	return []byte(strings.NewReplacer(
		`url: "file:///var/lib/homelab/noble.img"`, "url: "+address("url")+", mirrors: ["+address("mirror")+"]",
		"\nimages:\n", "\nimages:\n  other: {url: "+address("other")+", checksums: "+address("sums")+"}\n",
		"defaults:\n", `defaults:
  verify: ["login zebra-verify", "login zebra-block &&\ntrue"]
  timeouts: {soak: 1s}
  cloudInit: {runcmd: [login zebra-cloudinit]}
  options: {args: "-spice password=zebra-option"}
`,
		"{role: server}", "{role: server, config: {kubelet-arg: [password=zebra-member]}}",
		"k3s: {version: v1.35.0+k3s1}\n", `k3s:
  version: v1.35.0+k3s1
  verify: [login zebra-cluster]
  snapshots: {every: 0}
  env: {ANYTHING: zebra-env}
  config: {kube-apiserver-arg: [oidc-client-secret=zebra-config]}
  servers: {config: {etcd-arg: [password=zebra-servers]}}
  agents: {config: {kube-proxy-arg: [password=zebra-agents]}}
  registries: {configs: {files.invalid: {auth: {auth: zebra-registry}}}}
  manifests: [{login: "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {a: zebra-manifest}}"}]
  source: {script: "https://files.invalid/script?token=zebra-script", binary: "https://files.invalid/k3s?token=zebra-binary"}
`).Replace(string(fleettest.Spec(3))))
}

// answersTo returns what a client gets from each call that a viewer may make, by method.
func (r *testController) answersTo(t *testing.T, c controllerv1.ControllerServiceClient) map[string]string {
	t.Helper()
	ctx := t.Context()
	all := map[string]string{
		"Status":        must(c.Status(ctx, &controllerv1.StatusRequest{Fresh: true, Looks: true})).String(),
		"ListRuns":      must(c.ListRuns(ctx, &controllerv1.ListRunsRequest{})).String(),
		"Version":       must(c.Version(ctx, &controllerv1.VersionRequest{})).String(),
		"Orphans":       must(c.Orphans(ctx, &controllerv1.OrphansRequest{})).String(),
		"ListSnapshots": must(c.ListSnapshots(ctx, &controllerv1.ListSnapshotsRequest{})).String(),
		"ListBackups":   must(c.ListBackups(ctx, &controllerv1.ListBackupsRequest{})).String(),
	}

	// A Spec without the secrets makes the plan compare them.
	for _, req := range []*controllerv1.PlanRequest{{}, {Spec: fleettest.Spec(3)}, {Operation: updateOf().GetOperation()}} {
		all["Plan"] += fmt.Sprint(c.Plan(ctx, req))
	}
	for _, guest := range must(r.LastSpec(ctx)).GuestNames() {
		all["Why"] += must(c.Why(ctx, &controllerv1.WhyRequest{Guest: guest})).String()
	}

	for _, run := range r.listRuns(t) {
		stream, err := c.FollowRun(ctx, &controllerv1.FollowRunRequest{Run: run.GetRun()})
		for err == nil {
			var part *controllerv1.FollowRunResponse
			part, err = stream.Recv()
			all["FollowRun"] += part.String()
		}
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
	}

	for method, rule := range rpc.Rules {
		if _, called := all[path.Base(method)]; !called && slices.Contains(rule.Roles, pki.RoleViewer) {
			t.Errorf("add the call %s", method)
		}
	}
	return all
}

// mustShowNoSecret searches a viewer's calls and pages, the metrics, and what notifications and MQTT are made of.
func (r *testController) mustShowNoSecret(t *testing.T) {
	t.Helper()
	if err := r.watcher.Check(t.Context()); err != nil {
		t.Fatal(err)
	}

	shown := r.answersTo(t, r.viewer)
	shown["problems"] = fmt.Sprintf("%#v", problem.Of(r.watcher.Latest(), r.Now()))
	shown["metrics"] = fmt.Sprint((&testController{Controller: &Controller{metrics: gauges.New(r.watcher.Latest)}}).scrapeMetrics(t))
	queue := must(r.Store.Notices.Change(t.Context(), func(*store.Notices) {})).Queue
	shown["notifications"] = fmt.Sprint(queue)
	if !strings.Contains(shown["notifications"], "verify") {
		t.Errorf("no notification tells of the failure: %v", queue)
	}

	site := web.New(t.Context(), web.Options{Client: r.viewer, Now: r.Now})
	lastRun := fmt.Sprint("/runs/", r.listRuns(t)[0].GetRun())
	for _, page := range []string{"/", "/hosts/pve1", "/guests/k3s-1", "/runs", "/runs/1", lastRun, "/cluster", "/snapshots", "/images"} {
		w := httptest.NewRecorder()
		site.ServeHTTP(w, httptest.NewRequest(http.MethodGet, page, nil))
		if w.Code != http.StatusOK {
			t.Errorf("GET %s = %d, want 200", page, w.Code)
		}
		shown[page] = w.Body.String()
	}

	for where, text := range shown {
		if at := strings.Index(text, secretMarker); at >= 0 {
			t.Errorf("%s shows a secret: %s", where, text[max(0, at-120):min(len(text), at+40)])
		}
	}
}

// storeAsEarlierReleases writes a failure of k3s-1 to each place where earlier releases stored failures.
func (r *testController) storeAsEarlierReleases(t *testing.T, why string) {
	t.Helper()
	ctx := t.Context()
	lock := must(r.Store.RunLock.Acquire(ctx, "test", r.Now()))
	defer lock.Unlock()

	failed := "verify k3s-1 on pve1: " + why
	run := r.listRuns(t)[0]
	run.Result = "Updates of lab: none installed.\nFailed: " + failed
	own := r.guestRecord(t, "k3s-1")
	own.Unverified = true
	own.VerifyFailure = why
	other := r.guestRecord(t, "k3s-2")
	other.ClusterVerifyFailure = why

	err := errors.Join(
		r.Store.Runs.Put(ctx, lock, run),
		r.Store.Guests.Put(ctx, lock, own),
		r.Store.Guests.Put(ctx, lock, other),
		r.Store.GuestEvents.Append(ctx, "k3s-1", store.GuestEvent{At: r.Now(), Kind: "failed", Text: failed}),
		r.Store.Events.Append(ctx, run.GetRun(), 1000, "test", []*homelabv1.Event{
			{Kind: homelabv1.EventKind_EVENT_KIND_CALL, Call: &homelabv1.Call{Program: "guest", Args: []string{"verify", "login zebra-call"}}},
			{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Text: why + "; it is tried again"},
			{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Text: failed},
		}),
		r.Store.Maintenance.Change(ctx, records.GuestMachine("k3s-1"), func(m *records.Maintenance) {
			m.MarkFailed(why)
			m.Down = true
		}),
		r.Store.Maintenance.Change(ctx, records.GuestMachine("k3s-3"), func(m *records.Maintenance) { m.RecordMissedWindow(failed) }),
		r.Store.Goals.ChangeFailed(ctx, store.FirstSpec, func([]goal.Goal) []goal.Goal {
			return []goal.Goal{{ID: "old", What: "update", Failure: &goal.Failure{At: r.Now(), Cause: failed}}}
		}),
	)
	if err != nil {
		t.Fatal(err)
	}
}

func TestSpecSecretsNeverReachAViewer(t *testing.T) {
	t.Parallel()
	// Notifications that are refused stay in the queue.
	phone := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	t.Cleanup(phone.Close)
	f, c := newUpdatableFleet(t, withOpenWindow(specWithSecrets()), "generic+"+phone.URL)

	f.offerKernel("k3s-1")
	f.withLock(func() {
		f.reportsHardware = true
		f.evidence = []*homelabv1.Evidence{{Title: "journal", Text: "zebra-journal quotes zebra-env and zebra-registry"}}
		f.fail = func(s *homelabv1.Step) error {
			if s.GetAction() != homelabv1.Action_ACTION_VERIFY {
				return nil
			}
			return errdefs.Errorf(errdefs.ErrRefused, "guests.k3s-1.verify[0]: exit 1\n  $ login zebra-verify\n  zebra-output")
		}
	})

	c.reconcileOnce(t)
	if said := c.describeLastRun(t); !strings.Contains(said, "login zebra-verify") {
		t.Fatalf("an admin is not told the command: %s", said)
	}
	expect.Contains(t, c.answersTo(t, c.client)["FollowRun"], "zebra-journal quotes "+redact.Hidden+" and "+redact.Hidden)
	c.mustShowNoSecret(t)

	for _, why := range []string{"login zebra-old: exit 1", "login zebra-old, still after 2 min (timeouts.verify)", "login zebra-block &&"} {
		c.storeAsEarlierReleases(t, why)
		c.kill()
		c = f.startController()
		c.mustShowNoSecret(t)
	}
}

func TestShareableSpecHasNoSecret(t *testing.T) {
	t.Parallel()
	sp, faults := spec.ParseStored("homelab.yaml", specWithSecrets())
	expect.Equal(t, "faults", len(faults), 0)

	text, _ := sp.Shareable()
	expect.Absent(t, string(text), secretMarker)
	expect.Contains(t, string(text), "version: v1.35.0+k3s1", "role: server", "kubelet-arg")
}
