package web

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/phases"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// recentRuns is how many runs each poll lists beside those since the oldest open request.
const recentRuns = 20

// follower reads the events of one run.
type follower struct {
	record *controllerv1.RunRecord // as it was listed when the follower began
	// hasEnded is set after hasFailed.
	hasEnded, hasFailed atomic.Bool
}

// covers reports whether the snapshot has, or will get, what a newly listed record of the run says.
func (f *follower) covers(r *controllerv1.RunRecord) bool {
	return f != nil && (!f.hasEnded.Load() || (!f.hasFailed.Load() && proto.Equal(f.record, r)))
}

// watchRuns follows the open requests, and the latest one.
func (w *watcher) watchRuns(ctx context.Context) {
	followers := map[int64]*follower{}
	limit := int32(phases.AllRuns)
	for {
		resp, err := w.client.ListRuns(ctx, &controllerv1.ListRunsRequest{Limit: limit})
		if runs := resp.GetRuns(); len(runs) > 0 {
			shown := chooseRequests(runs, w.clock())
			w.followRequests(ctx, shown, followers)
			limit = recentRuns + int32(slices.Index(runs, shown[len(shown)-1].Last()))
		}

		if err != nil && ctx.Err() == nil {
			w.log.Debug("runs not listed", "error", err)
		}
		if !sleep.For(ctx, runsInterval) {
			return
		}
	}
}

// chooseRequests returns the latest request and all open ones, newest first.
func chooseRequests(runs []*controllerv1.RunRecord, now time.Time) (shown []phases.Phases) {
	for i, p := range phases.Group(runs) {
		if i == 0 || p.State(now) == stateRunning {
			shown = append(shown, p)
		}
	}
	return shown
}

// followRequests starts the followers that some requests lack, and takes all other requests out of the snapshot.
func (w *watcher) followRequests(ctx context.Context, shown []phases.Phases, followers map[int64]*follower) {
	for _, p := range shown {
		if r := p.Last(); !followers[r.GetRun()].covers(r) {
			followers[r.GetRun()] = w.startFollower(ctx, r)
		}
	}

	isShown := func(run int64) bool {
		return slices.ContainsFunc(shown, func(p phases.Phases) bool { return p.Has(run) })
	}
	maps.DeleteFunc(followers, func(run int64, _ *follower) bool { return !isShown(run) })

	isOver := func(logs phaseLogs) bool { return !isShown(logs.last().record.GetRun()) }
	if now, _ := w.current(); slices.ContainsFunc(now.requests, isOver) {
		w.set(func(now *snapshot) { now.requests = slices.DeleteFunc(slices.Clone(now.requests), isOver) })
	}
}

func (w *watcher) startFollower(ctx context.Context, r *controllerv1.RunRecord) *follower {
	f := &follower{record: r}
	go func() {
		defer f.hasEnded.Store(true)
		err := w.followRun(ctx, r.GetRun())
		f.hasFailed.Store(err != nil)
		if err != nil && ctx.Err() == nil {
			w.log.Debug("run not followed", "run", r.GetRun(), "error", err)
		}
	}()
	return f
}

// followRun keeps the logs of a run and its earlier phases up to date until the run ends.
func (w *watcher) followRun(ctx context.Context, run int64) error {
	before, _ := w.current()
	logs, err := readPhases(ctx, w.client, run, slices.Concat(before.requests...))
	if err != nil {
		return err
	}

	earlier := logs[:len(logs)-1]
	log := logs.last()
	known := log.events
	tell := func() {
		shown := append(slices.Clone(earlier), log.clone())
		w.set(func(now *snapshot) {
			now.requests = now.requests.with(shown)
			now.isFollowing = w.viewers > 0
		})
	}
	tell()
	if log.record.GetState() != stateRunning {
		return nil
	}

	return forEachEvent(ctx, w.client, log.record.GetRun(), true, func(part *controllerv1.FollowRunResponse) {
		if part.GetEvent() != nil && known > 0 {
			known-- // it is in the log already
			return
		}
		log.add(part)
		tell()
	})
}
