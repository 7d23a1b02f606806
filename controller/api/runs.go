package api

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/phases"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// ListRuns returns the latest runs.
func (s *Service) ListRuns(ctx context.Context, req *controllerv1.ListRunsRequest) (*controllerv1.ListRunsResponse, error) {
	limit := int(req.GetLimit())
	if limit <= 0 {
		limit = 20
	}
	runs, err := s.Fleet.Store.Runs.Latest(ctx, limit)
	if err != nil {
		return nil, err
	}

	for _, r := range runs {
		if r.GetState() == store.StateRunning {
			last, _ := s.Fleet.Store.Events.Last(ctx, r.GetRun()) // the list is useful without it
			last = hideFileNames(ctx, last, rpc.IsViewer(ctx) && rpc.IsAboutFiles(r))
			r.Progress = human.Join(": ", last.GetGuest(), human.FirstLine(cmp.Or(last.GetText(), last.GetPhase())))
		}
	}
	s.markUnfinishedGoals(ctx, runs...)
	return &controllerv1.ListRunsResponse{Runs: runs}, nil
}

// markUnfinishedGoals sets GoalContinues in the records of runs.
func (s *Service) markUnfinishedGoals(ctx context.Context, runs ...*controllerv1.RunRecord) {
	isUnfinished := s.unfinishedGoals(ctx)
	for _, r := range runs {
		r.GoalContinues = (r.GetState() == store.StateInterrupted || r.GetNextRun() != 0) && isUnfinished(r.GetGoalId())
	}
}

// unfinishedGoals returns a function that reports whether a goal still runs, or waits to be resumed. It reads the store at most once.
// If that fails, no goal counts as unfinished.
func (s *Service) unfinishedGoals(ctx context.Context) func(id string) bool {
	read := sync.OnceValues(func() (*specs.Set, error) { return s.Fleet.Specs(ctx) })
	return func(id string) bool {
		if id == "" {
			return false
		}
		set, err := read()
		return err == nil && slices.ContainsFunc(set.All, func(one *specs.Spec) bool { return one.Goal(id) != nil })
	}
}

// chooseRun returns the latest run. To follow, it prefers a person's active run, and then any active run.
func (s *Service) chooseRun(ctx context.Context, follow bool) (int64, error) {
	active, err := s.Fleet.Store.Runs.Active(ctx)
	if err != nil {
		return 0, err
	}
	if ofPeople := xslices.Without(active, func(a store.ActiveRun) bool { return a.Unattended }); len(ofPeople) > 0 {
		active = ofPeople
	}
	if follow && len(active) > 0 {
		return active[len(active)-1].Run, nil
	}

	latest, err := s.Fleet.Store.Runs.Latest(ctx, 1)
	if err != nil {
		return 0, err
	}
	if len(latest) == 0 {
		return 0, errdefs.Errorf(errdefs.ErrNotFound, "there are no runs yet; %v", remediation.Apply.To("start with", "-f", "homelab.yaml"))
	}
	return latest[0].GetRun(), nil
}

// FollowRun streams the events of a run, and then its record. With AllPhases, it does so for each phase of that run's request.
func (s *Service) FollowRun(req *controllerv1.FollowRunRequest, stream controllerv1.ControllerService_FollowRunServer) (err error) {
	ctx := stream.Context()
	run := req.GetRun()
	if run == 0 {
		if run, err = s.chooseRun(ctx, req.GetFollow()); err != nil {
			return err
		}
	}

	ctx, end := context.WithCancel(ctx)
	defer end()
	defer context.AfterFunc(s.Life, end)() // a follower must not delay the shutdown

	runs := []int64{run}
	if req.GetAllPhases() {
		if runs, err = s.listPhases(ctx, run); err != nil {
			return err
		}
	}

	for ; len(runs) > 0; runs = runs[1:] {
		record, err := s.sendRun(ctx, runs[0], req.GetFollow(), stream)
		if err != nil && s.Life.Err() != nil {
			return errdefs.Errorf(errdefs.ErrUnavailable, "%w", engine.ErrShutdown)
		}
		if err != nil {
			return err
		}

		if next := record.GetNextRun(); len(runs) == 1 && next != 0 && req.GetAllPhases() && req.GetFollow() {
			if begun, err := s.awaitRun(ctx, next); !begun {
				return err
			}
			runs = append(runs, next)
		}
	}
	return nil
}

// listPhases returns the runs so far of the request that has a run.
func (s *Service) listPhases(ctx context.Context, run int64) (numbers []int64, err error) {
	all, err := s.Fleet.Store.Runs.Latest(ctx, phases.AllRuns)
	for _, r := range phases.Find(all, run) {
		numbers = append(numbers, r.GetRun())
	}
	if len(numbers) == 0 { // the store says why
		return []int64{run}, err
	}
	return numbers, err
}

// sendRun sends the events of a run, and then its record.
func (s *Service) sendRun(ctx context.Context, run int64, follow bool, stream controllerv1.ControllerService_FollowRunServer) (*controllerv1.RunRecord, error) {
	ofFiles := s.hidesTextsOf(ctx, run)
	record, err := s.Fleet.Store.Events.Follow(ctx, run, follow, func(e *homelabv1.Event) error {
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED {
			e.Evidence, _ = s.Fleet.Store.Events.Evidence(ctx, e) // the event is useful without it
		}
		return stream.Send(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Event{Event: hideFileNames(ctx, e, ofFiles)}})
	})
	if err != nil {
		return nil, err
	}
	s.markUnfinishedGoals(ctx, record)
	return record, stream.Send(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Record{Record: record}})
}

// nextPhasePoll is how often a follower checks whether the next phase of a goal has begun.
const nextPhasePoll = 50 * time.Millisecond

// awaitRun waits until the next phase of a goal has a record.
func (s *Service) awaitRun(ctx context.Context, run int64) (begun bool, err error) {
	wait.Until(ctx, nextPhasePoll, phases.NextTimeout, func() bool {
		_, err = s.Fleet.Store.Runs.Get(ctx, run)
		return !errors.Is(err, errdefs.ErrNotFound)
	})

	if errors.Is(err, errdefs.ErrNotFound) {
		return false, ctx.Err()
	}
	return err == nil, err
}
