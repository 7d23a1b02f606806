package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/version"
)

var noon = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

func at(ago time.Duration) *timestamppb.Timestamp { return timestamppb.New(noon.Add(-ago)) }

// fleetOf returns a fleet of healthy guests, some on each host.
func fleetOf(hosts, guests int) *controllerv1.StatusResponse {
	resp := &controllerv1.StatusResponse{Fleet: "home", Version: version.String(), At: at(0)}
	for h := range hosts {
		resp.Hosts = append(resp.Hosts, &homelabv1.HostStatus{
			Name: fmt.Sprintf("pve%d", h+1), Address: fmt.Sprintf("192.0.2.%d:7443", h+1), State: homelabv1.HostState_HOST_STATE_ONLINE,
			Observation: &homelabv1.Observation{MemoryBytes: 16 << 30, MemoryUsedBytes: 5 << 30, CpuLoad: 0.02},
		})
	}
	for g := range guests {
		resp.Guests = append(resp.Guests, &controllerv1.GuestStatus{
			Name: fmt.Sprintf("k3s-%d", g+1), Host: resp.GetHosts()[g%hosts].GetName(), Vmid: int32(201 + g), Role: homelabv1.Role_ROLE_SERVER,
			NodeName: fmt.Sprintf("k3s-%d", g+1), Health: controllerv1.Health_HEALTH_HEALTHY, Power: homelabv1.Power_POWER_RUNNING, Policy: "recreate",
			Voter: g < 3, Addresses: []string{fmt.Sprint("192.0.2.", 201+g%50)},
		})
	}
	resp.Cluster = &controllerv1.ClusterStatus{Version: "v1.35.0+k3s1", Api: fact.Yes(""), Etcd: fact.Yes(""), Voters: 3, HealthyVoters: 3, Quorum: 2, MayFail: 1, VoterGuests: 3, VoterGuestsNeeded: 2}
	return resp
}

// unhealthyFleet has an unreachable host, and a guest that was stopped.
func unhealthyFleet() *controllerv1.StatusResponse {
	resp := fleetOf(3, 3)
	resp.Hosts[2].State, resp.Hosts[2].Since, resp.Hosts[2].Reason = homelabv1.HostState_HOST_STATE_SILENT, at(4*time.Minute), "no answer"
	resp.Guests[2].Health = controllerv1.Health_HEALTH_UNKNOWN
	resp.Guests[2].Power = homelabv1.Power_POWER_UNSPECIFIED
	g := resp.GetGuests()[1]
	g.Health, g.Power, g.Since, g.Signal = controllerv1.Health_HEALTH_UNWELL, homelabv1.Power_POWER_STOPPED, at(3*time.Minute), "stopped"
	g.Reason = "VM 202 was stopped (qm stop by root@pam)"
	g.Evidence = &g.Reason
	resp.Cluster.HealthyVoters = 1
	resp.Cluster.MayFail = -1
	resp.Cluster.VoterCount = &controllerv1.VoterCount{All: 3, Off: 1, Unseen: 1}
	setAdvice(resp, "cluster-down", remediation.Start.To("to start its servers", "k3s-2"))
	return resp
}

// setAdvice makes a fix the planner's only advice.
func setAdvice(resp *controllerv1.StatusResponse, id string, w remediation.Fix) {
	resp.Advice = map[string]*controllerv1.Advice{id: {WaysOut: remediation.ToProtos([]remediation.Fix{w})}}
}

// fakeController answers from data.
type fakeController struct {
	controllerv1.ControllerServiceClient
	status  *controllerv1.StatusResponse
	plan    *homelabv1.Plan
	applied *controllerv1.ApplyRequest
	ran     []string // in a guest
}

func (f *fakeController) Status(context.Context, *controllerv1.StatusRequest, ...grpc.CallOption) (*controllerv1.StatusResponse, error) {
	return f.status, nil
}

func (f *fakeController) Plan(_ context.Context, req *controllerv1.PlanRequest, _ ...grpc.CallOption) (*controllerv1.PlanResponse, error) {
	return &controllerv1.PlanResponse{Plan: f.plan, Guests: f.status.GetGuests()}, nil
}

func (f *fakeController) Apply(_ context.Context, req *controllerv1.ApplyRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[controllerv1.ApplyResponse], error) {
	f.applied = req
	return &fakeStream[controllerv1.ApplyResponse]{left: []*controllerv1.ApplyResponse{
		{Part: &controllerv1.ApplyResponse_Event{Event: &homelabv1.Event{Run: 7}}}, {Part: &controllerv1.ApplyResponse_Summary{}},
	}}, nil
}

func (f *fakeController) Why(_ context.Context, req *controllerv1.WhyRequest, _ ...grpc.CallOption) (*controllerv1.WhyResponse, error) {
	for _, g := range f.status.GetGuests() {
		if g.GetName() == req.GetGuest() {
			return &controllerv1.WhyResponse{Now: g, Entries: []*controllerv1.WhyEntry{
				{Time: at(time.Hour), Kind: "seen", Text: "healthy"},
				{Time: at(3 * time.Minute), Kind: "seen", Text: "unwell (stopped): VM 202 was stopped\nUPID:pve2:qmstop:202:root@pam: OK"},
				{Time: at(time.Minute), Kind: "planned", Text: "run 7 by admin@laptop: recreate", Run: 7},
			}}, nil
		}
	}
	return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s", req.GetGuest())
}

func runRecord() *controllerv1.RunRecord {
	return &controllerv1.RunRecord{Run: 7, What: "recreate guest k3s-2", By: "admin@laptop", State: "failed", Started: at(time.Minute), Ended: at(0), Summary: &homelabv1.Summary{Done: 1, Failed: 1}}
}

func (f *fakeController) ListRuns(context.Context, *controllerv1.ListRunsRequest, ...grpc.CallOption) (*controllerv1.ListRunsResponse, error) {
	return &controllerv1.ListRunsResponse{Runs: []*controllerv1.RunRecord{runRecord()}}, nil
}

func (f *fakeController) FollowRun(context.Context, *controllerv1.FollowRunRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[controllerv1.FollowRunResponse], error) {
	stream := &fakeStream[controllerv1.FollowRunResponse]{}
	for _, e := range events() {
		stream.left = append(stream.left, &controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Event{Event: e}})
	}
	stream.left = append(stream.left, &controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Record{Record: runRecord()}})
	return stream, nil
}

func events() []*homelabv1.Event {
	const create, boot = "create/pve2/k3s-2", "boot/pve2/k3s-2"
	return []*homelabv1.Event{
		{Kind: homelabv1.EventKind_EVENT_KIND_RUN_STARTED, Run: 7, Text: "run 7 by admin@laptop: 4 steps"},
		{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Step: create, Guest: "k3s-2", Host: "pve2", Time: at(50 * time.Second), Text: "create k3s-2 on pve2: it is gone"},
		{Kind: homelabv1.EventKind_EVENT_KIND_CALL, Step: create, Guest: "k3s-2", Host: "pve2", Call: &homelabv1.Call{Program: "qm", Args: []string{"create", "202", "--name", "a b"}, Took: durationpb.New(time.Second)}},
		{Kind: homelabv1.EventKind_EVENT_KIND_STEP_DONE, Step: create, Guest: "k3s-2", Host: "pve2", Time: at(40 * time.Second), Text: "created VM 202"},
		{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Step: boot, Guest: "k3s-2", Host: "pve2", Time: at(40 * time.Second), Text: "boot k3s-2"},
		{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Step: boot, Guest: "k3s-2", Host: "pve2", Phase: "booting", Text: "waiting for SSH at 192.0.2.7"},
		{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Step: boot, Guest: "k3s-2", Host: "pve2", Time: at(10 * time.Second), Text: "cloud-init failed\n<b>its log</b>"},
	}
}

func (f *fakeController) Trust(context.Context, *controllerv1.TrustRequest, ...grpc.CallOption) (*controllerv1.TrustResponse, error) {
	day := 24 * time.Hour
	return &controllerv1.TrustResponse{
		Authorities:  []*controllerv1.CertificateStatus{{Name: "homelab root", Role: "root", NotBefore: at(day), NotAfter: at(-3650 * day)}},
		Certificates: []*controllerv1.CertificateStatus{{Name: "pve1", Role: "agent", NotBefore: at(89 * day), NotAfter: at(-day)}},
	}, nil
}

func (f *fakeController) ListAudit(context.Context, *controllerv1.ListAuditRequest, ...grpc.CallOption) (*controllerv1.ListAuditResponse, error) {
	return &controllerv1.ListAuditResponse{Entries: []*controllerv1.AuditEntry{{Time: at(time.Minute), Who: "admin@laptop", Method: "apply", What: "recreate guest k3s-2", Result: "ok", Count: 1}}}, nil
}

// fakeStream is a stream of prepared messages.
type fakeStream[T any] struct {
	grpc.ClientStream
	left []*T
}

func (p *fakeStream[T]) Recv() (*T, error) {
	if len(p.left) == 0 {
		return nil, io.EOF
	}
	next := p.left[0]
	p.left = p.left[1:]
	return next, nil
}

func pagesOf(t *testing.T, f *fakeController, admin bool) *httptest.Server {
	server := httptest.NewServer(New(t.Context(), Options{Client: f, Who: "admin@laptop", Admin: admin, Now: func() time.Time { return noon }}))
	t.Cleanup(server.Close)
	return server
}

// getPage returns a page as text in which a run of white space is one space.
func getPage(t *testing.T, server *httptest.Server, path string, code int) string {
	t.Helper()
	resp, err := server.Client().Get(server.URL + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("read %s: %v", path, err)
	}
	if resp.StatusCode != code {
		t.Fatalf("GET %s = %d, want %d\n%s", path, resp.StatusCode, code, body)
	}
	return strings.Join(strings.Fields(string(body)), " ")
}

// wantRefused checks the HTTP status of a form, and that nothing was applied.
func (f *fakeController) wantRefused(t *testing.T, code, want int) {
	t.Helper()
	if code != want {
		t.Errorf("status = %v, want %v", code, want)
	}
	if f.applied != nil {
		t.Errorf("applied %v, want nothing", f.applied)
	}
}

// wantGoal checks that the last apply was a goal.
func (f *fakeController) wantGoal(t *testing.T) {
	t.Helper()
	if f.applied.GetGoalId() == "" {
		t.Errorf("applied %v, want a goal", f.applied)
	}
}

func TestEachPageShowsWhatTheControllerSays(t *testing.T) {
	f := &fakeController{status: unhealthyFleet(), plan: recreationPlan()}
	f.status.Images = []*controllerv1.ImageStatus{{Name: "debian", Host: "pve1", Bytes: 100, DoneBytes: 50, Active: true, Current: true}}
	f.status.Kept = []*homelabv1.KeptDisk{{Guest: "k3s-2", Host: "pve2", Vmid: 900, Storage: "tank", SizeBytes: 32 << 30}}
	f.status.Kept[0].WaysOut = remediation.ToProtos([]remediation.Fix{remediation.Undo.To("to get it back", "k3s-2")})
	f.status.Ending = []*controllerv1.CertificateStatus{{Name: "pve1", Role: "agent", NotAfter: at(-time.Hour)}}
	server := pagesOf(t, f, true)

	for _, c := range []struct {
		path string
		says []string
	}{
		{"/", []string{"Kubernetes is down", "2 of 3 hosts online", "k3s-3 cannot be checked", "for 4 min", "qm stop by root@pam", "192.0.2.202", "/plan?do=start&amp;guest=k3s-2"}},
		{"/guests/k3s-2", []string{"k3s-2 is stopped", "https://192.0.2.2:8006/#v1:0:=qemu%2F202:4", "32 GiB on tank", "do=undo", "Start it", "with 1 incident", "UPID:pve2:qmstop", "/runs/7", "2 GiB", "4 GiB", "at the next start", "Recreate"}},
		{"/runs", []string{"/runs/7", "failed", "recreate guest k3s-2", "1 done, 1 failed", "admin@laptop"}},
		{"/runs/7", []string{"recreate guest k3s-2", "create", "0:10", "cloud-init failed", "&lt;b&gt;its log&lt;/b&gt;", "1 command"}},
		{"/runs/7?step=7%2Fcreate%2Fpve2%2Fk3s-2", []string{"qm create 202 --name &#39;a b&#39;"}},
		{"/cluster", []string{"v1.35.0", "etcd quorum needs 2 of 3 servers", "Take a snapshot"}},
		{"/images", []string{"debian", "fetching", "50 of 100 B"}},
		{"/certificates", []string{"homelab root", "state warn\">certificate expires"}},
		{"/audit", []string{"recreate guest k3s-2"}},
		{"/plan?do=apply", []string{"recreate", "destroy", "the data of claim default/db-0", "type <strong>k3s-2</strong>"}},
	} {
		page := getPage(t, server, c.path, http.StatusOK)
		for _, text := range c.says {
			if !strings.Contains(page, text) {
				t.Errorf("%s does not say %q:\n%s", c.path, text, page)
			}
		}
	}

	if page := getPage(t, server, "/guests/nobody", http.StatusNotFound); !strings.Contains(page, "there is no guest nobody") {
		t.Errorf("unknown guest: %s", page)
	}
	getPage(t, server, "/nowhere", http.StatusNotFound)
}

func recreationPlan() *homelabv1.Plan {
	const host = "pve2"
	return &homelabv1.Plan{Digest: "d1", ByName: []string{"k3s-2"}, Steps: []*homelabv1.Step{
		{Id: "destroy/pve2/k3s-2", Action: homelabv1.Action_ACTION_DESTROY, Guest: "k3s-2", Host: host, Vmid: 202, Destroys: true, Reason: "stopped 3 minutes ago",
			Loss: &homelabv1.Loss{Claims: []string{"default/db-0"}}},
		{Id: "create/pve2/k3s-2", Action: homelabv1.Action_ACTION_CREATE, Guest: "k3s-2", Host: host, Changes: []*homelabv1.Change{
			{Setting: "memory", From: "2 GiB", To: "4 GiB", Cost: homelabv1.ChangeCost_CHANGE_COST_RESTART},
		}},
	}}
}

func TestHealthyFleetShowsOnlyThatItIsHealthy(t *testing.T) {
	page := getPage(t, pagesOf(t, &fakeController{status: fleetOf(3, 3)}, false), "/", http.StatusOK)
	wantTexts(t, page, "Everything is healthy", "1 server can fail")
	wantNoTexts(t, page, "data-kind")
}

// The guests of a disabled host are unknown, and need no action.
func TestDisabledHostIsNoProblem(t *testing.T) {
	f := &fakeController{status: fleetOf(4, 4)}
	f.status.Hosts[3].State = homelabv1.HostState_HOST_STATE_DISABLED
	f.status.Guests[3].Health = controllerv1.Health_HEALTH_UNKNOWN
	page := getPage(t, pagesOf(t, f, true), "/", http.StatusOK)
	wantTexts(t, page, "Everything is healthy", "3 of 3 hosts online", "3 of 3 guests healthy")
}

func TestPagesStayReadableWithThousandGuests(t *testing.T) {
	f := &fakeController{status: fleetOf(50, 1000)}
	f.status.Guests[500].Health = controllerv1.Health_HEALTH_UNWELL
	f.status.Guests[500].Reason = "disk full"
	server := pagesOf(t, f, false)

	page := getPage(t, server, "/", http.StatusOK)
	wantTexts(t, page, ">20 guests<", "disk full")
	if got := strings.Count(page, `id="guest-`); got != 1 {
		t.Errorf("guests with their own row = %v, want 1", got)
	}

	for query, want := range map[string]int{"q=k3s-99": 11, "q=pve7+server": 20, "state=unhealthy": 1, "state=problems": 1, "host=pve3": 20, "q=nothing": 0} {
		if n := strings.Count(getPage(t, server, "/?"+query, http.StatusOK), `id="guest-`); n != want {
			t.Errorf("%s shows %d guests, want %d", query, n, want)
		}
	}
}

func TestRecreationNeedsTypedName(t *testing.T) {
	f := &fakeController{status: fleetOf(3, 3), plan: recreationPlan()}
	server := pagesOf(t, f, true)
	server.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	post := func(client *httptest.Server, typed, site string) (code int, leadsTo string) {
		form := confirmationForm(typed)
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, client.URL+"/apply?do=recreate&guest=k3s-2", strings.NewReader(form.Encode()))
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		req.Header.Set("Sec-Fetch-Site", site)
		resp, err := client.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode, resp.Header.Get("Location")
	}

	wrongName, _ := post(server, "k3s-1", "same-origin")
	f.wantRefused(t, wrongName, http.StatusConflict)
	otherSite, _ := post(server, "k3s-2", "cross-site")
	f.wantRefused(t, otherSite, http.StatusForbidden)
	byViewer, _ := post(pagesOf(t, f, false), "k3s-2", "same-origin")
	f.wantRefused(t, byViewer, http.StatusForbidden)

	code, page := post(server, "k3s-2", "same-origin")
	if page != "/runs/7" {
		t.Fatalf("status %d leads to %q, want /runs/7", code, page)
	}
	if got, want := f.applied.GetDigest(), "d1"; got != want {
		t.Errorf("Digest = %q, want %q", got, want)
	}
	if f.applied.GetYes() {
		t.Error("Yes = true, want false")
	}
	if got, want := f.applied.GetDestroy()[0], "k3s-2"; got != want {
		t.Errorf("confirmed name = %q, want %q", got, want)
	}
}

// A cluster that was checked before a server stopped would look safe for half a minute.
func TestClusterIsCheckedWhenServerStops(t *testing.T) {
	resp := fleetOf(3, 3)
	for _, g := range resp.GetGuests() {
		resp.Cluster.Members = append(resp.Cluster.Members, &controllerv1.MemberStatus{Guest: g.GetName(), Member: &homelabv1.EtcdMember{Healthy: fact.Yes("")}})
	}
	if needsCheck(newReport(resp, nil)) {
		t.Error("a healthy fleet is checked all the time")
	}

	resp.Guests[1].Health = controllerv1.Health_HEALTH_UNWELL
	resp.Guests[1].Power = homelabv1.Power_POWER_STOPPED
	if !needsCheck(newReport(resp, nil)) {
		t.Error("a stopped server counts as a healthy voter")
	}
	if q := newQuorum(newReport(resp, nil)); q != nil {
		t.Errorf("the quorum is shown as before: %+v", q)
	}

	resp.Cluster.Members[1].Member.Healthy = fact.No("no answer")
	if needsCheck(newReport(resp, nil)) {
		t.Error("a stopped server is checked all the time")
	}

	resp.Hosts[2].State = homelabv1.HostState_HOST_STATE_SILENT
	if !needsCheck(newReport(resp, nil)) {
		t.Error("a server on a silent host counts as a healthy voter")
	}
}

// The page says what changed while it is open, without being asked again.
func TestOpenPageReceivesChanges(t *testing.T) {
	server := pagesOf(t, &fakeController{status: fleetOf(3, 3)}, false)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL+"/live/", nil)
	resp, err := server.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	missing := map[string]bool{"event: page": true, "event: summary": true}
	for lines := bufio.NewScanner(resp.Body); len(missing) > 0 && lines.Scan(); {
		delete(missing, lines.Text())
	}
	if len(missing) > 0 {
		t.Errorf("not sent: %v", missing)
	}
}

func TestAssetsAreSmall(t *testing.T) {
	total := 0
	for _, name := range []string{"style.css", "live.js", "idiomorph.js", "icon.svg"} {
		data, err := static.ReadFile("static/" + name)
		if err != nil {
			t.Fatal(err)
		}
		total += len(data)
	}
	if total > 250_000 {
		t.Errorf("%d bytes", total)
	}
}

func TestRefusedUndoHasNoButton(t *testing.T) {
	v := &guestView{Retained: []retainedDiskRow{{Fixes: []remediation.Fix{remediation.Manual("move it back first")}}}}
	if v.OffersUndo() {
		t.Error("the page offers an undo")
	}
}

func TestStreamsLeaveConnectionsForOtherTabs(t *testing.T) {
	server := pagesOf(t, &fakeController{status: fleetOf(3, 3)}, false)
	server.Client().Timeout = 10 * time.Second
	for range maxStreams {
		resp, err := server.Client().Get(server.URL + "/live/")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
	}
	wantTexts(t, getPage(t, server, "/live/", http.StatusOK), "retry: 500", "event: page id:", "event: summary", "event: pause")
}
