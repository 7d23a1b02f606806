package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"google.golang.org/grpc"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// confirm posts the form of a plan with the digest d1, and returns the status code.
func confirm(t *testing.T, server *httptest.Server, query string, typed ...string) int {
	t.Helper()
	resp, err := server.Client().PostForm(server.URL+"/apply?"+query, confirmationForm(typed...))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// The controller asks for no name here, because the guest's policy is recreate.
func TestApplyThatRecreatesOffersStartAndNeedsName(t *testing.T) {
	f := &fakeController{status: fleetOf(3, 3), plan: recreationPlan()}
	f.plan.ByName = nil
	f.plan.Decisions = []*homelabv1.Decision{{
		Guest: "k3s-2", Kind: homelabv1.DecisionKind_DECISION_KIND_RECREATE, Instead: remediation.ToProtos([]remediation.Fix{remediation.Start.To("", "k3s-2")}),
	}}
	stopGuest(f.status.Guests[1])
	server := pagesOf(t, f, true)

	wantTexts(t, getPage(t, server, "/plan?do=apply", http.StatusOK), "type <strong>k3s-2</strong>", `href="/plan?do=start&amp;guest=k3s-2">Start k3s-2 instead`)
	f.wantRefused(t, confirm(t, server, "do=apply"), http.StatusConflict)

	f.plan.Digest = "d2"
	f.wantRefused(t, confirm(t, server, "do=apply", "k3s-2"), http.StatusConflict)

	f.plan.Digest = "d1"
	if got := confirm(t, server, "do=apply", "k3s-2"); got != http.StatusOK {
		t.Errorf("status with the name = %v, want %v", got, http.StatusOK)
	}
	if f.applied == nil {
		t.Fatal("the confirmed plan was not applied")
	}
	if got := f.applied.GetDestroy(); len(got) > 0 {
		t.Errorf("Destroy = %q, want none: the name must lift no safeguard", got)
	}
}

func (*fakeController) ListSnapshots(context.Context, *controllerv1.ListSnapshotsRequest, ...grpc.CallOption) (*controllerv1.ListSnapshotsResponse, error) {
	return &controllerv1.ListSnapshotsResponse{Snapshots: []*homelabv1.Snapshot{{Name: "monday", Host: "pve1"}, {Name: "monday", Host: "pve2"}}}, nil
}

func TestRestoreIsAGoalAndNeedsSpecName(t *testing.T) {
	f := &fakeController{status: fleetOf(3, 3), plan: &homelabv1.Plan{Digest: "d1", ByName: []string{"home"}, ForgetsCluster: true, Next: &homelabv1.NextPart{}}}
	server := pagesOf(t, f, true)
	wantTexts(t, getPage(t, server, "/snapshots", http.StatusOK), "pve1, pve2", "/plan?do=restore&amp;snapshot=monday")
	wantNoTexts(t, getPage(t, pagesOf(t, f, false), "/snapshots", http.StatusOK), "do=restore")

	const query = "do=restore&snapshot=monday"
	wantTexts(t, getPage(t, server, "/plan?"+query, http.StatusOK), "Phase 1 of 2", "restore snapshot monday, and join", "type <strong>home</strong>")
	f.wantRefused(t, confirm(t, server, query), http.StatusConflict)

	confirm(t, server, query, "home")
	f.wantGoal(t)
	if got, want := f.applied.GetOperation().GetSnapshot(), "monday"; got != want {
		t.Errorf("snapshot = %q, want %q", got, want)
	}
	if !f.applied.GetNoRestart() {
		t.Error("the restore lacks NoRestart")
	}
	if got, want := f.applied.GetDestroy(), []string{"home"}; !slices.Equal(got, want) {
		t.Errorf("Destroy = %q, want %q", got, want)
	}

	f.plan = &homelabv1.Plan{Digest: "d1", Steps: []*homelabv1.Step{{Action: homelabv1.Action_ACTION_JOIN, Guest: "k3s-2"}}}
	confirm(t, server, query)
	f.wantGoal(t)
	if op := f.applied.GetOperation(); op != nil {
		t.Errorf("an interrupted restore continues with %v, want a plain apply", op)
	}
	if !f.applied.GetNoRestart() {
		t.Error("the continued restore lacks NoRestart")
	}
}

func TestHostWithoutGuestsCanBeDrained(t *testing.T) {
	f := &fakeController{status: fleetOf(4, 3), plan: &homelabv1.Plan{Digest: "d1", Drain: &homelabv1.HostDrain{Host: "pve4"}}}
	server := pagesOf(t, f, true)
	wantTexts(t, getPage(t, server, "/plan?do=drain&host=pve4&migrate=on", http.StatusOK), `action="/apply?do=drain&amp;host=pve4&amp;migrate=on"`)

	confirm(t, server, "do=drain&host=pve4&migrate=on")
	f.wantGoal(t)
	op := f.applied.GetOperation()
	if got, want := op.GetHost(), "pve4"; got != want {
		t.Errorf("host = %q, want %q", got, want)
	}
	if !op.GetMigrate() || op.GetWithoutQuorum() {
		t.Errorf("operation = %v, want migrate as its only option", op)
	}

	getPage(t, server, "/plan?do=drain", http.StatusBadRequest)
}

func (f *fakeController) Exec(_ context.Context, req *controllerv1.ExecRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[controllerv1.ExecResponse], error) {
	f.ran = req.GetArgv()
	const journal = "2026-05-04T11:00:00.000000+0000 k3s[7]: panic: <b>\n main.go:1\n2026-05-04T11:00:01.000000+0000 k3s[8]: again\n"
	return &fakeStream[controllerv1.ExecResponse]{left: []*controllerv1.ExecResponse{
		{Part: &controllerv1.ExecResponse_Stdout{Stdout: []byte(journal)}}, {Part: &controllerv1.ExecResponse_Exit{}},
	}}, nil
}

func TestLogsAreReadOnlyByAdminsOnRequest(t *testing.T) {
	f := &fakeController{status: fleetOf(3, 3)}
	admin := pagesOf(t, f, true)
	viewer := pagesOf(t, f, false)
	wantTexts(t, getPage(t, admin, "/guests/k3s-1", http.StatusOK), "/guests/k3s-1/logs")
	wantNoTexts(t, getPage(t, viewer, "/guests/k3s-1", http.StatusOK), "/logs")
	getPage(t, viewer, "/guests/k3s-1/logs", http.StatusForbidden)
	if f.ran != nil {
		t.Errorf("ran %v", f.ran)
	}
	page := getPage(t, admin, "/guests/k3s-1/logs?k3s", http.StatusOK)
	wantTexts(t, page, "k3s[8]: again</pre></li><li>", "panic: &lt;b&gt; main.go:1</pre>")
	wantNoTexts(t, page, "data-live")
	if !slices.Contains(f.ran, "--unit=k3s") {
		t.Errorf("ran %v", f.ran)
	}
}
