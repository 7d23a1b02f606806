package web

import (
	"cmp"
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
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// maxForm is the largest size of a form, in bytes.
const maxForm = 64 << 10

// parseAdminForm parses the form of a request. If that fails or the user is not an admin, it writes the error page and
// returns false.
func (s *site) parseAdminForm(w http.ResponseWriter, r *http.Request) bool {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	err := r.ParseForm()
	if !s.Admin {
		err = errdefs.Errorf(errdefs.ErrDenied, "only admins can make changes")
	}
	if err != nil {
		s.showActionError(w, r, err)
	}
	return err == nil
}

func (s *site) showActionError(w http.ResponseWriter, r *http.Request, err error) {
	s.showError(w, r, "Nothing was done", err)
}

// handleApply starts the run of a confirmed plan, and redirects to the run's page.
func (s *site) handleApply(w http.ResponseWriter, r *http.Request) {
	if !s.parseAdminForm(w, r) {
		return
	}

	s.started.confirming.Lock()
	defer s.started.confirming.Unlock()
	id := r.PostForm.Get("confirmation")
	if run := s.started.runOf(id); run != 0 {
		http.Redirect(w, r, fmt.Sprint("/runs/", run), http.StatusSeeOther)
		return
	}

	a, err := parseSelection(r.Form)
	var current confirmation
	if err == nil {
		current, err = s.newConfirmation(r.Context())
	}
	var offer proposal
	if err == nil {
		// The form cannot be trusted to say which names the plan needs. The digest ties this plan to the one that runs.
		offer, err = s.requestPlan(r.Context(), a)
	}
	if err != nil {
		s.showActionError(w, r, err)
		return
	}

	isStale := id == "" || current.LatestRun != r.PostForm.Get("latest-run")
	if isStale || offer.plan.GetDigest() != r.PostForm.Get("digest") {
		s.showChangedPlan(w, r, a, offer, current)
		return
	}
	if names := namesToType(offer.plan); !slices.Equal(names, r.PostForm["typed"]) {
		s.showActionError(w, r, errdefs.Errorf(errdefs.ErrRefused, "To confirm this plan, type %s.", cmp.Or(human.Abbreviate(names, 5), "nothing")))
		return
	}

	// A confirmed name also lifts safeguards of the planner, so the controller gets only those that it asks for.
	q := offer.request
	req := &controllerv1.ApplyRequest{
		Spec: q.GetSpec(), SpecName: q.GetSpecName(), Operation: q.GetOperation(), NoRestart: q.GetNoRestart(), SshKeys: q.GetSshKeys(),
		Digest: offer.plan.GetDigest(), Destroy: namesForController(offer.plan), NewSpec: r.PostForm.Get("newspec"),
	}
	if a.goal || offer.plan.GetNext() != nil || words.RestoresCluster(offer.plan) {
		req.GoalId = rand.Text()
	} else {
		req.StopId = rand.Text()
	}

	run, changed, err := s.startRun(req, a.SpecName)
	s.watch.expire()
	switch {
	case err != nil:
		s.showActionError(w, r, err)
	case changed != nil:
		offer.plan = changed
		s.showChangedPlan(w, r, a, offer, current)
	case run == 0:
		http.Redirect(w, r, "/runs", http.StatusSeeOther)
	default:
		s.started.add(id, startedRun{run, req.GetStopId(), a.planPage()})
		http.Redirect(w, r, fmt.Sprint("/runs/", run), http.StatusSeeOther)
	}
}

// showChangedPlan shows a plan that is not the one that was confirmed.
func (s *site) showChangedPlan(w http.ResponseWriter, r *http.Request, a selection, offer proposal, c confirmation) {
	v := newPlanView(a, offer, s.Now())
	v.Changed = "Something changed since the plan was made, so nothing was done. Review the updated plan below."
	f := s.newFrame(s.watch.recentReport(r.Context()), "plan", v.Name)
	f.Content = v
	f.Confirmation = c
	s.writeFrame(w, r, f, http.StatusConflict)
}

// startRun calls Apply and returns as soon as the run has a number. The run outlives the HTTP request.
func (s *site) startRun(req *controllerv1.ApplyRequest, spec string) (run int64, changed *homelabv1.Plan, err error) {
	ctx, stop := context.WithCancel(rpc.WithSpec(s.life, spec))
	defer stop() // the run does not need the stream, and pages get its events from FollowRun
	stream, err := s.Client.Apply(ctx, req)
	if err != nil {
		return 0, nil, err
	}

	for run == 0 {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return 0, nil, nil
		}
		if err != nil || part.GetChangedPlan() != nil || part.GetSummary() != nil {
			return 0, part.GetChangedPlan(), err
		}
		run = part.GetEvent().GetRun()
	}
	return run, nil, nil
}

// stopRun stops a goal, or a run that a page started: running steps finish, and no new step starts.
func (s *site) stopRun(w http.ResponseWriter, r *http.Request) {
	if !s.parseAdminForm(w, r) {
		return
	}

	var run int64
	_, err := fmt.Sscan(r.PathValue("run"), &run)
	if id := cmp.Or(r.PostForm.Get("goal"), s.started.find(run).stopID); err == nil && id != "" {
		err = s.stopGoal(r.Context(), id, run)
	} else {
		err = errdefs.Errorf(errdefs.ErrNotFound, "Run %s was not started here, or has ended.", r.PathValue("run"))
	}
	if err != nil {
		s.showActionError(w, r, err)
		return
	}

	http.Redirect(w, r, fmt.Sprint("/runs/", run), http.StatusSeeOther)
}

func (s *site) stopGoal(ctx context.Context, id string, run int64) error {
	resp, err := s.Client.StopGoal(ctx, &controllerv1.StopGoalRequest{GoalId: id})
	if err == nil && !resp.GetWasRunning() {
		err = errdefs.Errorf(errdefs.ErrNotFound, "Run %d has ended, or is running on another controller. To stop runs on all controllers, pause changes.", run)
	}
	return err
}

// handleResume ends a pause, allows another repair, or dismisses a problem.
func (s *site) handleResume(w http.ResponseWriter, r *http.Request) {
	if !s.parseAdminForm(w, r) {
		return
	}
	guest := r.PostForm.Get("guest")
	err := s.checkResumeOffered(r.Context(), problem.ID(r.Form.Get("problem")), guest)
	if err == nil {
		_, err = s.Client.Resume(r.Context(), &controllerv1.ResumeRequest{Guest: guest})
	}

	page := "/"
	if guest != "" {
		page = guestPage(guest)
	}
	s.showResult(w, r, err, page)
}

// checkResumeOffered fails unless the problem still has that button. The call Resume acts on whatever it finds, so the button of an old
// page could dismiss another problem without a question.
func (s *site) checkResumeOffered(ctx context.Context, id problem.ID, guest string) error {
	status, err := s.Client.Status(ctx, &controllerv1.StatusRequest{})
	if err != nil {
		return err
	}

	fleet := judgeStatus(status, s.Now())
	resumes := func(b *button) bool { return b != nil && b.Post != "" && b.Guest == guest }
	for _, p := range fleet.problems {
		if p.ID() == id && slices.ContainsFunc(fleet.buttonsFor(p), resumes) {
			return nil
		}
	}
	return errdefs.Errorf(errdefs.ErrRefused, "This problem has ended or changed since the page was loaded.")
}

// showResult shows err, or redirects to the page that shows the change.
func (s *site) showResult(w http.ResponseWriter, r *http.Request, err error, page string) {
	if err != nil {
		s.showActionError(w, r, err)
		return
	}
	s.watch.expire()
	http.Redirect(w, r, page, http.StatusSeeOther)
}
