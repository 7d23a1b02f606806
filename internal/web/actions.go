package web

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// maxForm is the largest size of a form, in bytes.
const maxForm = 64 << 10

// adminForm parses the form of a request. If that fails or the user is not an admin, it writes the error page and
// returns false.
func (s *site) adminForm(w http.ResponseWriter, r *http.Request) bool {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	err := r.ParseForm()
	if !s.Admin {
		err = errdefs.Errorf(errdefs.ErrDenied, "only admins can change something")
	}
	if err != nil {
		s.fail(w, r, err)
	}
	return err == nil
}

func (s *site) fail(w http.ResponseWriter, r *http.Request, err error) {
	s.write(w, r, frame{Title: "Nothing was done", Who: s.Who, Admin: s.Admin, Error: errorText(err)}, httpStatus(err))
}

// apply starts the run of a confirmed plan, and redirects to the run's page.
func (s *site) apply(w http.ResponseWriter, r *http.Request) {
	if !s.adminForm(w, r) {
		return
	}
	a, err := parseSelection(r.PostForm)
	if err != nil {
		s.fail(w, r, err)
		return
	}
	names := r.PostForm["confirm"]
	if typed := r.PostForm["typed"]; !slices.Equal(names, typed) {
		s.fail(w, r, errdefs.Errorf(errdefs.ErrRefused, "Nothing was done: the name that you typed is not %s.", abbreviate(names, 5)))
		return
	}
	if a.typed && !slices.Contains(names, a.Guest) {
		s.fail(w, r, errdefs.Errorf(errdefs.ErrRefused, "Nothing was done: the name of the guest was not typed."))
		return
	}
	specName, spec, err := s.spec(a.request())
	if err != nil {
		s.fail(w, r, err)
		return
	}
	req := &controllerv1.ApplyRequest{
		Spec: spec, SpecName: specName, Operation: a.request(), Digest: r.PostForm.Get("digest"), Destroy: names, NewSpec: r.PostForm.Get("newspec"),
		AllParts: true,
	}
	if r.PostForm.Has("goal") {
		req.GoalId = rand.Text()
	}
	run, changed, err := s.startRun(req)
	switch {
	case err != nil:
		s.fail(w, r, err)
	case changed != nil:
		v := newPlanView(a, changed)
		v.Changed = "Something changed since the plan was made, so nothing was done. This is the plan now."
		s.write(w, r, frame{Page: "plan", Title: v.Name, Who: s.Who, Admin: s.Admin, Content: v}, http.StatusConflict)
	case run == 0:
		http.Redirect(w, r, "/runs", http.StatusSeeOther)
	default:
		http.Redirect(w, r, fmt.Sprint("/runs/", run), http.StatusSeeOther)
	}
}

// startRun calls Apply and returns as soon as the run has a number. The run outlives the HTTP request.
func (s *site) startRun(req *controllerv1.ApplyRequest) (run int64, changed *homelabv1.Plan, err error) {
	ctx, stop := context.WithCancel(s.life)
	stream, err := s.Client.Apply(ctx, req)
	if err != nil {
		stop()
		return 0, nil, err
	}
	for {
		part, err := stream.Recv()
		if err != nil || part.GetChangedPlan() != nil || part.GetSummary() != nil {
			stop()
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return 0, part.GetChangedPlan(), err
		}
		switch run = part.GetEvent().GetRun(); {
		case run == 0:
		case req.GetGoalId() != "":
			stop() // a goal does not need the stream
			return run, nil, nil
		default:
			s.started.set(run, stop)
			go s.keepOpen(stream, run, stop)
			return run, nil, nil
		}
	}
}

// keepOpen keeps the stream of a run open until the run ends. Pages get the events from FollowRun.
func (s *site) keepOpen(stream controllerv1.ControllerService_ApplyClient, run int64, stop context.CancelFunc) {
	defer stop()
	defer s.started.set(run, nil)
	for {
		if _, err := stream.Recv(); err != nil {
			if !errors.Is(err, io.EOF) {
				s.Log.Warn("run not followed to its end", "run", run, "error", err)
			}
			return
		}
	}
}

// stopRun stops a goal, or a run that a page started: running steps finish, and no new step starts.
func (s *site) stopRun(w http.ResponseWriter, r *http.Request) {
	if !s.adminForm(w, r) {
		return
	}
	var run int64
	_, err := fmt.Sscan(r.PathValue("run"), &run)
	if goal := r.PostForm.Get("goal"); err == nil && goal != "" {
		err = s.stopGoal(r.Context(), goal, run)
	} else if err != nil || !s.started.stop(run) {
		err = errdefs.Errorf(errdefs.ErrNotFound, "Run %s was not started here, or has ended.", r.PathValue("run"))
	}
	if err != nil {
		s.fail(w, r, err)
		return
	}
	http.Redirect(w, r, fmt.Sprint("/runs/", run), http.StatusSeeOther)
}

func (s *site) stopGoal(ctx context.Context, id string, run int64) error {
	resp, err := s.Client.StopGoal(ctx, &controllerv1.StopGoalRequest{GoalId: id})
	if err == nil && !resp.GetWasRunning() {
		err = errdefs.Errorf(errdefs.ErrNotFound, "Run %d has ended, or runs at another controller. A pause stops the runs of all controllers.", run)
	}
	return err
}

func (s *site) pause(w http.ResponseWriter, r *http.Request) {
	if !s.adminForm(w, r) {
		return
	}
	_, err := s.Client.Pause(r.Context(), &controllerv1.PauseRequest{Reason: r.PostForm.Get("reason")})
	s.showResult(w, r, err, "/")
}

// resume ends a pause, or retries a parked guest.
func (s *site) resume(w http.ResponseWriter, r *http.Request) {
	if !s.adminForm(w, r) {
		return
	}
	guest := r.PostForm.Get("guest")
	_, err := s.Client.Resume(r.Context(), &controllerv1.ResumeRequest{Guest: guest})
	page := "/"
	if guest != "" {
		page = guestPage(guest)
	}
	s.showResult(w, r, err, page)
}

// showResult shows err, or redirects to the page that shows the change.
func (s *site) showResult(w http.ResponseWriter, r *http.Request, err error, page string) {
	if err != nil {
		s.fail(w, r, err)
		return
	}
	s.watch.expire()
	http.Redirect(w, r, page, http.StatusSeeOther)
}
