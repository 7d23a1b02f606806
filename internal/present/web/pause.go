package web

import (
	"fmt"
	"net/http"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/phases"
)

// handlePause pauses changes. If that would stop a request which the user has not seen named, it asks first.
func (s *site) handlePause(w http.ResponseWriter, r *http.Request) {
	if !s.parseAdminForm(w, r) {
		return
	}
	resp, err := s.Client.ListRuns(r.Context(), &controllerv1.ListRunsRequest{Limit: phases.AllRuns})
	if err != nil {
		s.showActionError(w, r, err)
		return
	}

	var stopped []runRow
	for _, p := range phases.Group(resp.GetRuns()) {
		if p.State(s.Now()) == stateRunning && !p[0].GetRoutine() { // routine work begins again by itself
			stopped = append(stopped, newRunRow(p, s.Now()))
		}
	}
	isUnconfirmed := func(row runRow) bool { return !slices.Contains(r.PostForm["stops"], fmt.Sprint(row.Run)) }
	if slices.ContainsFunc(stopped, isUnconfirmed) {
		f := s.newFrame(s.watch.recentReport(r.Context()), "pause", "Pause changes")
		f.Content = stopped
		s.writeFrame(w, r, f, http.StatusOK)
		return
	}

	_, err = s.Client.Pause(r.Context(), &controllerv1.PauseRequest{Reason: r.PostForm.Get("reason")})
	s.showResult(w, r, err, "/")
}
