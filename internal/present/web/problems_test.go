package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
)

var problemTags = regexp.MustCompile(`data-kind="([^"]+)" data-severity="([^"]+)"`)

// listedProblems returns the problems on a page as KIND SEVERITY.
func listedProblems(page string) []string {
	var all []string
	for _, m := range problemTags.FindAllStringSubmatch(page, -1) {
		all = append(all, m[1]+" "+m[2])
	}
	return all
}

func wantTexts(t *testing.T, page string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(page, text) {
			t.Errorf("the page does not say %q:\n%s", text, page)
		}
	}
}

func wantNoTexts(t *testing.T, page string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(page, text) {
			t.Errorf("the page says %q:\n%s", text, page)
		}
	}
}

func stopGuest(g *controllerv1.GuestStatus) {
	g.Health = controllerv1.Health_HEALTH_UNWELL
	g.Power = homelabv1.Power_POWER_STOPPED
	g.Signal = "stopped"
	g.Reason = "stopped: crashed"
}

func TestLostQuorumIsOneRedHeadline(t *testing.T) {
	resp := fleetOf(3, 3)
	stopGuest(resp.Guests[0])
	stopGuest(resp.Guests[1])
	resp.Guests[2].Health = controllerv1.Health_HEALTH_UNKNOWN
	resp.Guests[2].Reason = "nodes: was cut off"
	c := resp.GetCluster()
	c.Api = fact.No("was cut off")
	c.Etcd = fact.No("was cut off")
	c.Voters = 0
	c.HealthyVoters = 0
	setAdvice(resp, "cluster-down", remediation.Start.To("to start its servers", "k3s-1", "k3s-2"))
	server := pagesOf(t, &fakeController{status: resp}, true)

	page := getPage(t, server, "/", http.StatusOK)
	want := []string{"cluster-down critical", "guest-stopped critical", "guest-stopped critical", "guest-unknown warning"}
	if diff := cmp.Diff(want, listedProblems(page)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}

	_, content, _ := strings.Cut(page, "<main")
	if n := strings.Count(content, "Kubernetes is down"); n != 1 {
		t.Errorf("the headline is there %d times", n)
	}
	wantTexts(t, content, `<span class="state bad">Kubernetes is down`, `href="/plan?do=start&amp;guest=k3s-1&amp;guest=k3s-2">Start its servers`)

	for _, path := range []string{"/", "/cluster", "/guests/k3s-3", "/hosts/pve3", "/runs", "/audit"} {
		page := getPage(t, server, path, http.StatusOK)
		wantTexts(t, page, "<title>Kubernetes is down - ", "icon-critical.svg")
		wantNoTexts(t, page, "state warn", "was cut off")
	}
}

func TestHostPageShowsStoragesAndOtherVMs(t *testing.T) {
	resp := fleetOf(3, 3)
	resp.Guests[0].Uuid = "u1"
	const mac = ":0123456789abcdef0123456789abcdef"
	h := resp.Hosts[0]
	yes := fact.Yes("")
	h.StorageGrowth = map[string]int64{"tank": 10 << 30}
	o := h.GetObservation()
	o.NodeName = "pve1"
	o.Bridges = []*homelabv1.Bridge{{Name: "vmbr0", Up: yes, Mtu: 9000}}
	o.Storages = []*homelabv1.Storage{{Name: "tank", Active: yes, SpaceKnown: yes, TotalBytes: 100 << 30, FreeBytes: 50 << 30}}
	o.Health = &homelabv1.HostHealth{Pools: []*homelabv1.DiskPool{{Name: "tank"}, {Name: "usb", Unchecked: true}}, KernelLogRead: true}
	o.ClusterVmids = []*homelabv1.ClusterVmid{{Vmid: 105, Type: "lxc", Node: "pve1", Name: "pihole"}, {Vmid: 106, Type: "lxc", Node: "pve2", Name: "elsewhere"}}
	o.Vms = []*homelabv1.VirtualMachine{
		{Vmid: 100, Name: "photos"},
		{Vmid: 201, Name: "own-vm", Uuid: "u1", Mark: "hl1:home:k3s-1:1" + mac},
		{Vmid: 300, Name: "a-clone", Uuid: "u2", Mark: "hl1:home:k3s-1:1" + mac},
		{Vmid: 900, Name: "own-holder", Mark: "hl1:home:holder@k3s-1:1" + mac},
	}
	page := getPage(t, pagesOf(t, &fakeController{status: resp}, true), "/hosts/pve1", http.StatusOK)
	wantTexts(t, page, `data-kind="storage-filling"`, "50 of 100 GiB used", "full in about 5 days", `state warn">storage filling`, "MTU 9000", "5 of 16 GiB memory",
		`id="guest-k3s-1"`, "100 photos", "105 pihole", "300 a-clone", "/plan?do=drain&amp;host=pve1", "1 ZFS pool and 1 kernel log")
	wantNoTexts(t, page, "own-vm", "own-holder", "elsewhere", "k3s-2")
}

// failingController answers until it gets an error, or is told to hang.
type failingController struct {
	*fakeController
	dead, hangs atomic.Bool
}

func (f *failingController) Status(ctx context.Context, req *controllerv1.StatusRequest, _ ...grpc.CallOption) (*controllerv1.StatusResponse, error) {
	switch {
	case f.dead.Load():
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "connection refused")
	case f.hangs.Load():
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return f.fakeController.Status(ctx, req)
}

func TestOldDataAreNeverCalledHealthy(t *testing.T) {
	for name, fail := range map[string]func(*failingController){
		"dead":  func(f *failingController) { f.dead.Store(true) },
		"hangs": func(f *failingController) { f.hangs.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &failingController{fakeController: &fakeController{status: fleetOf(3, 3)}}
				pages := New(t.Context(), Options{Client: f, Admin: true})
				load := func(ctx context.Context, path string) string {
					w := httptest.NewRecorder()
					pages.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil))
					return w.Body.String()
				}

				wantTexts(t, load(t.Context(), "/"), "Everything is healthy", "control plane healthy")
				since := formatTime(time.Now(), time.Now())
				fail(f)

				open, cancel := context.WithTimeout(t.Context(), staleAfter+2*agesInterval)
				defer cancel()
				events := load(open, "/live/")
				wantTexts(t, events[strings.LastIndex(events, "event: summary"):], "data-old", "icon-old.svg")
				lastPage, _, _ := strings.Cut(events[strings.LastIndex(events, "event: page"):], "event: summary") // an older summary may follow it
				wantNoTexts(t, lastPage, "healthy", "state good")

				for _, path := range []string{"/", "/cluster", "/hosts/pve1", "/guests/k3s-1"} {
					page := load(t.Context(), path)
					wantTexts(t, page, "<title>The controller does not respond - ", "Last response: "+since, ` old" data-title`, "k3s-1")
					_, content, _ := strings.Cut(strings.ReplaceAll(page, "If unhealthy", ""), "<main")
					wantNoTexts(t, content, "healthy", "online", "state good")
					if got := listedProblems(page); !cmp.Equal(got, []string{"controller-silent critical"}) {
						t.Errorf("%s lists %v", path, got)
					}
				}
			})
		})
	}
}

func TestControllerWithAnotherVersionIsTheOnlyProblem(t *testing.T) {
	status := unhealthyFleet()
	status.Version = "185ad63"

	got := judgeStatus(status, status.GetAt().AsTime())
	if len(got.problems) != 1 || got.problems[0].Kind != problem.VersionsDiffer {
		t.Errorf("problems = %v, want only %s", got.problems, problem.VersionsDiffer)
	}
	if len(got.GetGuests()) > 0 || len(got.GetHosts()) != 3 {
		t.Errorf("the report has %d guests and %d hosts, want only the 3 hosts", len(got.GetGuests()), len(got.GetHosts()))
	}
}
