package engine

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// confirmedListMaxAge is how long a run relies on the list of archives from the plan that a person has seen.
const confirmedListMaxAge = 5 * time.Minute

// stagePlanner makes the plan of a stage, and compares it with what was confirmed.
type stagePlanner struct {
	fleet       *fleet.Fleet
	planner     *request.Planner
	timing      *Timing
	req         *request.Stage
	fleetLock   FleetLock
	pauseReason func() string
	recorder    *recorder

	// archivesOf is set for the plan that follows the long steps of the same run.
	archivesOf *fleet.Stored

	// planWhenIdle sets these from its first observation.
	awaited   map[string]bool // guests that the run waits for
	restoring string          // the snapshot, if the run is the second stage of a restore
}

// planWhenIdle observes and plans. Before it returns the plan, it waits for the steps of an earlier run, for Proxmox
// locks and tasks on our guests, for an unreachable cluster, and for symptoms that must persist before the planner
// acts on them. Each wait has a timeout, and a pause cancels it. Without the fleet's lock, it waits for nothing.
func (pl *stagePlanner) planWhenIdle(ctx context.Context) (fleet.State, *homelabv1.Plan, error) {
	if p, w := pl.planner.TakeIdlePlan(pl.req.Request); p != nil {
		pl.fleet.TrackGuests(ctx, pl.req.Spec, &w, true)
		return w, p, nil
	}

	flight := pl.fleet.Now().Add(pl.timing.StepsInFlight)
	busy := pl.fleet.Now().Add(pl.timing.GuestBusy)
	deadlines := make(map[string]time.Time)
	var answerBy time.Time
	reported := ""
	for {
		w, err := pl.fleet.Observe(ctx, pl.req.Spec, pl.req.Options, true)
		if err != nil {
			return fleet.State{}, nil, err
		}
		if ctx.Err() != nil {
			return fleet.State{}, nil, stopReason(ctx)
		}
		if err := pl.checkRequest(ctx, w); err != nil {
			return fleet.State{}, nil, err
		}

		w.Claims = xslices.Without(w.Claims, func(c records.GuestClaim) bool { return c.Run == pl.recorder.record.GetRun() })
		w.Request.Reserved = pl.req.FindReserved(w)
		if pl.archivesOf != nil {
			w.UseArchivesOf(*pl.archivesOf)
		}
		pl.planner.SearchFileLists(ctx, pl.req.Request, w)

		p := pl.planner.Make(pl.req.Spec, w)
		if pl.awaited == nil { // the first observation is closest to the plan that was confirmed
			pl.recordAwaitedGuests(p, w)
			if pl.req.Options.Op == nil && !pl.req.Options.Heal {
				pl.restoring = w.Cluster.GetRestoring()
			}
		}

		wait := pendingWait{interval: pl.timing.Poll}
		if steps := fleet.StepsInFlight(w.Hosts); len(steps) > 0 {
			wait.text = waitingText(steps[0])
			wait.until = flight
			wait.key = wait.text
		} else if note := busyNote(p); note != "" {
			wait.text = note
			wait.until = busy
			wait.key = wait.text
		} else if !pl.req.Options.Heal {
			wait = pl.evidenceWait(p, deadlines)
		}
		if why := pl.unreachableReason(p, w); why != "" && wait.text == "" {
			answerBy = cmp.Or(answerBy, pl.fleet.Now().Add(pl.timing.ResponseTimeout))
			wait = pendingWait{key: "silence", text: why, until: answerBy, interval: pl.timing.Poll}
		}

		left := wait.until.Sub(pl.fleet.Now())
		waitsUnlocked := pl.fleetLock.Held() == nil || (pl.req.IsLater() && findMoveObstacle(p) != "")
		if wait.text == "" || left <= 0 || waitsUnlocked || pl.pauseReason() != "" {
			p = pl.planner.WithWorkloadData(ctx, pl.req.Request, &w, p)
			p = pl.planner.WithCharts(ctx, pl.req.Request, &w, p)
			p = pl.planner.WithArchives(ctx, pl.req.Request, &w, p, confirmedListMaxAge)
			pl.planner.Complete(ctx, pl.req.Request, w, p, pl.req.Number == 1)
			if ctx.Err() != nil {
				return fleet.State{}, nil, stopReason(ctx)
			}
			return w, p, nil
		}

		if wait.key != reported {
			reported = wait.key
			if err := pl.recorder.beginRun(ctx, pl.restoring); err != nil {
				return fleet.State{}, nil, err
			}
			pl.recorder.journal.add(&homelabv1.Event{
				Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Guest: wait.guest, Host: wait.host, Text: wait.text, Limit: durationpb.New(left),
			})
		}
		if !sleep.For(ctx, min(wait.interval, left)) {
			return fleet.State{}, nil, stopReason(ctx)
		}
	}
}

// recordAwaitedGuests records the guests that the run waits for. A person who saw the plan expects that steps for them may
// follow, but not for a healthy guest that is only busy.
func (pl *stagePlanner) recordAwaitedGuests(p *homelabv1.Plan, w fleet.State) {
	pl.awaited = make(map[string]bool)
	unwell := make(map[string]bool)
	for _, g := range pl.fleet.Assess(pl.req.Spec, w).Guests {
		unwell[g.Name] = g.Condition.Health == assess.Unhealthy
	}

	for _, n := range p.GetNotes() {
		waits := n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WAITING
		busyAndUnwell := n.GetKind() == homelabv1.NoteKind_NOTE_KIND_BUSY && unwell[n.GetGuest()]
		if waits || busyAndUnwell {
			pl.awaited[n.GetGuest()] = true
		}
	}
	for _, s := range fleet.StepsInFlight(w.Hosts) {
		pl.awaited[s.GetGuest()] = true
	}
}

// pendingWait describes what a run waits for before it runs its plan.
type pendingWait struct {
	key         string // identifies the wait, so that it is reported only once
	text        string
	guest, host string
	until       time.Time
	interval    time.Duration
}

// evidenceWait returns the wait for symptoms that must persist before the planner acts on them. until keeps the
// first deadline of each guest, so that a symptom that comes and goes cannot delay the run for ever.
func (pl *stagePlanner) evidenceWait(p *homelabv1.Plan, until map[string]time.Time) pendingWait {
	wait := pendingWait{interval: pl.timing.EvidencePoll}
	var keys, texts []string
	for _, n := range p.GetNotes() {
		if n.GetKind() != homelabv1.NoteKind_NOTE_KIND_WAITING || n.GetUntil() == nil {
			continue
		}

		key := n.GetGuest() + "@" + n.GetHost()
		if _, known := until[key]; !known {
			until[key] = n.GetUntil().AsTime().Add(pl.timing.EvidenceSlack)
		}
		if !until[key].After(pl.fleet.Now()) {
			continue
		}

		if until[key].After(wait.until) {
			wait.until = until[key]
		}
		keys = append(keys, key)
		texts = append(texts, human.Join(": ", n.GetGuest(), n.GetText()))
		wait.guest = n.GetGuest()
		wait.host = n.GetHost()
	}

	if len(texts) == 0 {
		return wait
	}
	if len(texts) > 1 {
		wait.guest = ""
		wait.host = ""
	}
	wait.key = strings.Join(keys, " ")
	wait.text = strings.Join(texts, "; ")
	return wait
}

func busyNote(p *homelabv1.Plan) string {
	for _, n := range p.GetNotes() {
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_BUSY {
			return human.Join(": ", n.GetGuest(), n.GetText())
		}
	}
	return ""
}

// checkRequest refuses a request that another run has made outdated.
func (pl *stagePlanner) checkRequest(ctx context.Context, w fleet.State) error {
	return cmp.Or(pl.checkChoices(w), pl.checkUnattended(w), pl.checkWindow(ctx, w), pl.checkOwners(w), request.CheckNames(pl.req.Spec, w))
}

// checkChoices refuses automatically assigned values that are based on a Spec which another run has replaced since.
func (pl *stagePlanner) checkChoices(w fleet.State) error {
	if pl.req.Defaulting != nil && pl.req.Number == 1 && pl.req.Defaulting.BaseSpec != w.LastSpec {
		return errdefs.Errorf(errdefs.ErrBusy, "nothing was changed: another apply has just changed the Spec; run the same command again")
	}
	return nil
}

// checkUnattended refuses a run that no person waits for, if another run has changed its Spec since it was planned.
func (pl *stagePlanner) checkUnattended(w fleet.State) error {
	if !pl.req.Unattended {
		return nil
	}
	if w.LastSpec != pl.req.Spec || (pl.req.Options.Heal && !w.Specs.Own.MayHeal()) {
		return errdefs.Errorf(errdefs.ErrBusy, "nothing was changed: another run has just changed the Spec")
	}
	return nil
}

// checkWindow refuses a run in a window that another controller has used meanwhile.
func (pl *stagePlanner) checkWindow(ctx context.Context, w fleet.State) error {
	if !pl.req.Options.Op.InWindow() {
		return nil
	}
	last, err := pl.fleet.Store.Windows.Get(ctx, w.SpecID())
	if last.Closed.Equal(pl.req.Options.Op.Maintenance.WindowCloses) {
		return errdefs.Errorf(errdefs.ErrBusy, "nothing was changed: another run has used this maintenance window")
	}
	return err
}

// checkOwners refuses the names that another Spec has taken since the request was checked.
func (pl *stagePlanner) checkOwners(w fleet.State) error {
	if len(pl.req.Text) == 0 || w.Specs.Own.Name != pl.req.Spec.Name {
		return nil // a rename needs its own confirmation
	}
	return w.Specs.CheckTakeover(pl.req.Spec, true)
}

// isRollingRequest reports whether the request updates working nodes one at a time. Any other request may be the repair that an
// unreachable cluster needs.
func (pl *stagePlanner) isRollingRequest() bool {
	op := pl.req.Options.Op
	if op == nil || op.WithoutQuorum {
		return false
	}
	return op.Maintenance != nil || op.Is(assess.OpDrain, assess.OpUpgrade, assess.OpRecreateOutdated)
}

// unreachableReason says what is unreachable and may cause p to lack steps. It returns "" if the run does not wait for that.
func (pl *stagePlanner) unreachableReason(p *homelabv1.Plan, w fleet.State) string {
	op := pl.req.Options.Op
	changed := pl.req.Digest != "" && pl.req.Digest != p.GetDigest()
	lostItsSteps := changed && len(p.GetSteps()) == 0 && !pl.req.Unattended
	mayLackSteps := changed || (pl.req.IsLater() && len(goal.BlockedGuests(p)) > 0)
	switch stalled := w.WhyUnreachableSince(pl.req.WaitPolicy.Seen); {
	case w.Paused != "", pl.req.AnswerTimedOut:
		return ""
	case stalled != "" && mayLackSteps:
		return stalled
	case op.Is(assess.OpReturn) && op.Owner != "" && goal.Obstacle(p) != "":
		return cmp.Or(pl.fleet.Assess(pl.req.Spec, w).WhyAnyUnreachable(), stalled)
	case !pl.isRollingRequest() && !lostItsSteps:
		return ""
	case len(goal.BlockedGuests(p)) > 0:
		return pl.fleet.Assess(pl.req.Spec, w).WhyAnyUnreachable()
	}
	st := pl.fleet.Assess(pl.req.Spec, w)
	return cmp.Or(st.WhyClusterUnreachable(), st.WhyNodeUnreachable()) // a drain or an uncordon is skipped without a note
}
