package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"google.golang.org/grpc"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/test/expect"
)

// The planner chooses most fixes, so each kind is tried with each pair of fixes.
func TestButtonsOfAllKindsOfProblemsSayWhatTheyDoAndBeginWithACure(t *testing.T) {
	const purpose = "fix the cause; to do the thing"
	fixes := []remediation.Fix{
		remediation.OnHost("pve1", purpose, "true"), remediation.Why.To(purpose, "k3s-1"), remediation.Update.To(purpose, "--no-restart"),
		remediation.Resume.To(purpose), remediation.Resume.To(purpose, "k3s-1"), remediation.Snapshots.To(purpose),
	}
	for _, op := range operations {
		if op.command != "" {
			fixes = append(fixes, op.command.To(purpose, "k3s-1"))
		}
	}
	r := newReport(fleetOf(3, 3), nil)

	for _, info := range problem.Kinds {
		onlyResumes := info.Kind == problem.Paused || info.Kind == problem.RepairSuspended
		for _, first := range fixes {
			for _, second := range fixes {
				p := problem.Problem{Kind: info.Kind, Subject: problem.Subject{Host: "pve1"}, Fix: first, Else: second}
				buttons := r.buttonsFor(p)
				for i, b := range buttons {
					command := p.Fixes()[i].Command
					dismisses := command == remediation.Resume && !onlyResumes
					discards := command == remediation.Recreate || command == remediation.Restore || command == remediation.Snapshots
					switch {
					case b == nil, b.IsExternal:
					case b.Text != "Do the thing":
						t.Fatalf("%s: the button for %s says %q, want its purpose", info.Kind, command, b.Text)
					case dismisses != (b.Question != ""):
						t.Fatalf("%s: the button for %s asks %q, want a question only before a dismissal", info.Kind, command, b.Question)
					case (dismisses || discards) && i > 0 && buttons[0] == nil:
						t.Fatalf("%s: the first button is %s, want a cure", info.Kind, command)
					}
				}
			}
		}
	}
}

func stopBackups(s *controllerv1.StatusResponse) {
	s.Guests[0].DataDisks = []*homelabv1.VolumeStatus{{Guest: "k3s-1", Path: "/srv", Stopped: true}}
}

func failGoal(fix remediation.Fix) func(*controllerv1.StatusResponse) {
	return func(s *controllerv1.StatusResponse) {
		s.SpecState = &controllerv1.SpecState{FailedGoal: &controllerv1.GoalStatus{What: "update", Run: 4, WaysOut: remediation.ToProtos([]remediation.Fix{fix})}}
	}
}

func TestButtonsOfProblemsThatResumeEnds(t *testing.T) {
	const finish, leave = "to finish the remaining work", "Leave it unfinished?"
	failUpdate := failGoal(remediation.Update.To(finish, "--hosts").ForSpec(remediation.AllSpecs))

	for name, c := range map[string]struct {
		cause func(*controllerv1.StatusResponse)
		want  string
	}{
		"stopped backups": {stopBackups, "Check the job in Proxmox https://192.0.2.1:8006/#v1:0:=node%2Fpve1:4, Dismiss the warning?"},
		"failed update":   {failUpdate, "Finish the remaining work /plan?do=update-hosts, " + leave},
		"failed update of named machines": {
			failGoal(remediation.Update.To(finish, "k3s-1", "pve1")), "Finish the remaining work /plan?do=update-named&machine=k3s-1&machine=pve1, " + leave,
		},
		"failed reboot":      {failGoal(remediation.RebootHost.To(finish, "pve1")), "Finish the remaining work /plan?do=reboot&machine=pve1, " + leave},
		"failed drain":       {failGoal(remediation.Drain.To(finish, "pve1")), "Finish the remaining work /plan?do=drain&host=pve1, " + leave},
		"a cure with a flag": {failGoal(remediation.Update.To(finish, "--no-restart")), ""},
		"failed update, pause": {
			func(s *controllerv1.StatusResponse) { failUpdate(s); s.Paused = "x" }, "Finish the remaining work /plan?do=update-hosts, Allow changes again",
		},
		"suspended repair": {func(s *controllerv1.StatusResponse) { stopGuest(s.Guests[0]); s.Guests[0].Parked = "x" }, "Allow another attempt"},
	} {
		status := fleetOf(3, 3)
		c.cause(status)
		r := judgeStatus(status, noon)

		var got []string
		for _, p := range r.problems {
			for _, b := range r.buttonsFor(p) {
				if b != nil && b.Question != "" {
					got = append(got, b.Text+"?")
				} else if b != nil {
					got = append(got, strings.TrimSpace(b.Text+" "+b.Href))
				}
			}
		}
		expect.Equal(t, name, strings.Join(got, ", "), c.want)
	}
}

func TestButtonsNeverContinueWithoutAWorkload(t *testing.T) {
	p := problem.Problem{Kind: problem.WorkloadNotBack, Fix: remediation.Apply.To("to repair it"), Else: workload.ToContinueWithout("home/shop")}
	if b := newReport(fleetOf(3, 3), nil).buttonsFor(p)[1]; b != nil {
		t.Errorf("button = %+v, want none", b)
	}
}

type resumingController struct {
	*fakeController
	resumed int
}

func (c *resumingController) Resume(context.Context, *controllerv1.ResumeRequest, ...grpc.CallOption) (*controllerv1.ResumeResponse, error) {
	c.resumed++
	return &controllerv1.ResumeResponse{}, nil
}

func TestButtonOfAnEndedPauseDismissesNothing(t *testing.T) {
	c := &resumingController{fakeController: &fakeController{status: fleetOf(3, 3)}}
	stopBackups(c.status)
	pages := New(t.Context(), Options{Client: c, Admin: true})
	post := func(id problem.ID, guest string) int {
		query := url.Values{"problem": {string(id)}}.Encode()
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/resume?"+query, strings.NewReader("guest="+guest))
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		response := httptest.NewRecorder()
		pages.ServeHTTP(response, request)
		return response.Code
	}

	expect.Equal(t, "status for the pause", post("paused", ""), http.StatusConflict)
	expect.Equal(t, "calls for the pause", c.resumed, 0)
	expect.Equal(t, "status for the backups", post("vm-backups-stopped:k3s-1", "k3s-1"), http.StatusSeeOther)
	expect.Equal(t, "calls for the backups", c.resumed, 1)
}
