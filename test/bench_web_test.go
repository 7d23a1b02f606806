//go:build bench

package test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/plantest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/web"
)

// largeFleet answers for a controller with 50 hosts and 1,000 guests.
type largeFleet struct {
	controllerv1.ControllerServiceClient
}

func (largeFleet) Status(context.Context, *controllerv1.StatusRequest, ...grpc.CallOption) (*controllerv1.StatusResponse, error) {
	resp := &controllerv1.StatusResponse{Fleet: "large"}
	for h := range 50 {
		host := fmt.Sprintf("pve%d", h)
		resp.Hosts = append(resp.Hosts, &homelabv1.HostStatus{Name: host, State: homelabv1.HostState_HOST_STATE_ONLINE})
		for g := range 20 {
			s := &controllerv1.GuestStatus{Name: fmt.Sprintf("guest-%d-%d", h, g), Host: host, Health: controllerv1.Health_HEALTH_HEALTHY}
			if g == 0 {
				s.Health = controllerv1.Health_HEALTH_UNWELL
				s.Reason = "stopped"
			}
			resp.Guests = append(resp.Guests, s)
		}
	}
	return resp, nil
}

// ListRuns returns one run in progress.
func (largeFleet) ListRuns(context.Context, *controllerv1.ListRunsRequest, ...grpc.CallOption) (*controllerv1.ListRunsResponse, error) {
	return &controllerv1.ListRunsResponse{Runs: []*controllerv1.RunRecord{{Run: 1, State: "running"}}}, nil
}

// FollowRun has 100 events a second, for five seconds.
func (largeFleet) FollowRun(_ context.Context, req *controllerv1.FollowRunRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[controllerv1.FollowRunResponse], error) {
	return &busyRun{follow: req.GetFollow()}, nil
}

type busyRun struct {
	grpc.ClientStream
	follow bool
	n      int
}

func (b *busyRun) Recv() (*controllerv1.FollowRunResponse, error) {
	if !b.follow || b.n == 500 {
		b.n++
		if b.n > 501 || !b.follow && b.n > 1 {
			return nil, io.EOF
		}
		return &controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Record{Record: &controllerv1.RunRecord{Run: 1, State: "running"}}}, nil
	}
	time.Sleep(10 * time.Millisecond)
	b.n++
	return &controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Event{Event: &homelabv1.Event{
		Run: 1, Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Step: fmt.Sprintf("create/pve1/guest-%d", b.n%50), Guest: fmt.Sprintf("guest-%d", b.n%50),
		Time: timestamppb.Now(), Text: fmt.Sprintf("said at %d.", time.Now().UnixMilli()),
	}}}, nil
}

// TestBenchLivePage follows the page of a run with 100 events a second, and measures each event's delay until it reaches the page.
func TestBenchLivePage(t *testing.T) {
	server := httptest.NewServer(web.New(t.Context(), web.Options{Client: largeFleet{}}))
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, server.URL+"/live/runs/1", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := server.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	said := regexp.MustCompile(`said at (\d+)\.`)
	var latest, updates int64
	var late time.Duration
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		for _, m := range said.FindAllStringSubmatch(lines.Text(), -1) {
			at, err := strconv.ParseInt(m[1], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			if at > latest {
				latest = at
				updates++
				late = max(late, time.Since(time.UnixMilli(at)))
			}
		}
	}

	if updates < 5 {
		t.Fatalf("only %d updates", updates)
	}
	plantest.Report("dashboard: with 100 events a second, an open page is at most %s late", late.Round(time.Millisecond))
}

func TestBenchHomePage(t *testing.T) {
	pages := web.New(t.Context(), web.Options{Client: largeFleet{}})
	for _, c := range []struct{ name, path string }{{"the home page", "/"}, {"a list", "/?state=healthy"}} {
		began := time.Now()
		w := httptest.NewRecorder()
		pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.path, nil))
		took := time.Since(began)
		if w.Code != http.StatusOK {
			t.Fatalf("GET %s: status %d, want 200:\n%s", c.path, w.Code, w.Body)
		}
		plantest.Report("dashboard: %s of 1,000 guests takes %s on the server, %d kB", c.name, took.Round(time.Millisecond), w.Body.Len()/1000)
	}
}
