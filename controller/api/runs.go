package api

import (
	"context"
	"errors"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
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
	return &controllerv1.ListRunsResponse{Runs: runs}, nil
}

// FollowRun streams the events of a run, and then its record. If it follows the latest run, it continues with the
// later phases of that run's goal.
func (s *Service) FollowRun(req *controllerv1.FollowRunRequest, stream controllerv1.ControllerService_FollowRunServer) error {
	ctx := stream.Context()
	run := req.GetRun()
	if run == 0 {
		latest, err := s.Fleet.Store.Runs.Latest(ctx, 1)
		if err != nil {
			return err
		}
		if len(latest) == 0 {
			return errdefs.Errorf(errdefs.ErrNotFound, "there are no runs yet; %v", remediation.Apply.To("start with", "-f", "homelab.yaml"))
		}
		run = latest[0].GetRun()
	}

	ctx, end := context.WithCancel(ctx)
	defer end()
	defer context.AfterFunc(s.Life, end)() // a follower must not delay the shutdown

	for {
		record, err := s.sendRun(ctx, run, req.GetFollow(), stream)
		if err != nil && s.Life.Err() != nil {
			return errdefs.Errorf(errdefs.ErrUnavailable, "%w", engine.ErrShutdown)
		}

		run = record.GetNextRun()
		followsGoal := req.GetRun() == 0 && req.GetFollow()
		if err != nil || run == 0 || !followsGoal {
			return err
		}
		if begun, err := s.awaitRun(ctx, run); !begun {
			return err
		}
	}
}

// sendRun sends the events of a run, and then its record.
func (s *Service) sendRun(ctx context.Context, run int64, follow bool, stream controllerv1.ControllerService_FollowRunServer) (*controllerv1.RunRecord, error) {
	record, err := s.Fleet.Store.Events.Follow(ctx, run, follow, func(e *homelabv1.Event) error {
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED {
			e.Evidence, _ = s.Fleet.Store.Events.Evidence(ctx, e) // the event is useful without it
		}
		return stream.Send(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Event{Event: e}})
	})
	if err != nil {
		return nil, err
	}
	return record, stream.Send(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Record{Record: record}})
}

// nextPhasePoll is how often a follower checks whether the next phase of a goal has begun.
const nextPhasePoll = 50 * time.Millisecond

// awaitRun waits until the next phase of a goal has a record. It gives up when the run lock is free, because the
// controller has then stopped between the phases.
func (s *Service) awaitRun(ctx context.Context, run int64) (begun bool, err error) {
	wait.Until(ctx, nextPhasePoll, wait.Forever, func() bool {
		var held bool
		if _, held, err = s.Fleet.Store.RunLock.Holder(ctx); err != nil {
			return true
		}
		_, err = s.Fleet.Store.Runs.Get(ctx, run)
		return !held || !errors.Is(err, errdefs.ErrNotFound)
	})

	if errors.Is(err, errdefs.ErrNotFound) {
		return false, ctx.Err()
	}
	return err == nil, err
}
