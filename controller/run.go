package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/gossip"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/pki"
	"github.com/homeiac/homelab/internal/rpc"
	"github.com/homeiac/homelab/internal/sleep"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/tracing"
)

var (
	errLockLost = store.ErrLockLost
	errGivenUp  = errors.New("cancelled, because the run was interrupted")
)

// request is what was asked of a run.
type request struct {
	sp     *spec.Spec
	name   string // of the Spec's file
	text   []byte
	digest string // of the plan that was shown
	yes    bool   // another plan may be carried out as well
	// newSpec is the name of the Spec, if it was confirmed that it replaces one with another name.
	newSpec string
	by      string
	what    string // for people
	asked   fleet.Request
}

// run is one carrying-out of a plan.
type run struct {
	c        *Controller
	req      request
	lock     *store.Lock
	send     func(*controllerv1.ApplyResponse) error
	began    time.Time
	span     tracing.Span
	record   *controllerv1.RunRecord // nil before it was begun
	journal  *journal
	times    stepTimes
	dispatch *dispatch.Dispatcher
	stopped  <-chan struct{} // closed when the run must start nothing new
	// announced are guests that were said to be waited for.
	announced map[string]bool

	mu   sync.Mutex
	sum  homelabv1.Summary
	left []string          // what goes on without the run
	done []*homelabv1.Step // that succeeded
}

// apply carries out what makes seen equal wanted, when it is what was shown.
// call ends when the caller goes away: nothing new begins then, and apply
// returns when the running steps are over.
func (c *Controller) apply(call context.Context, req request, send func(*controllerv1.ApplyResponse) error) error {
	lock, err := c.takeLock(call, req.by)
	if err != nil {
		return err
	}
	defer lock.Unlock()
	ctx, stop := context.WithCancelCause(call)
	defer stop(nil)
	defer context.AfterFunc(c.life, func() { stop(errEnding) })()
	go func() {
		select {
		case <-lock.Lost():
			stop(errLockLost)
		case <-ctx.Done():
		}
	}()
	r := &run{c: c, req: req, lock: lock, send: send, began: c.Now(), span: tracing.From(call).Child("run", "by", req.by)}
	err = r.carryOut(ctx)
	r.span.End(err)
	return err
}

// takeLock takes the run lock. One that a dead controller left ends by itself
// within seconds and is waited for, and so is that of an automatic snapshot. Any other is ErrBusy at once.
func (c *Controller) takeLock(ctx context.Context, by string) (*store.Lock, error) {
	until := c.Now().Add(c.pace.lock)
	for {
		lock, err := c.Store.RunLock.Acquire(ctx, by, c.Now())
		if !errors.Is(err, errdefs.ErrBusy) {
			return lock, err
		}
		holder, held, heldErr := c.Store.RunLock.Holder(ctx)
		if heldErr != nil {
			return nil, heldErr
		}
		brief := holder.By == backedUpBy && by != backedUpBy
		if held && !brief && c.lives(ctx, holder.Controller) || c.Now().After(until) || !sleep.For(ctx, c.pace.poll) {
			return nil, err
		}
	}
}

// lives says whether a controller is there: this one, or another that the gossip
// has not lost and that can be connected to; the gossip alone is seconds late.
func (c *Controller) lives(ctx context.Context, name string) bool {
	return name == c.cfg.Name || slices.ContainsFunc(c.gossip.Peers(), func(p gossip.Peer) bool {
		return p.Role == pki.RoleController && p.Name == name && p.Alive && fleet.CheckReachable(ctx, p.Address) == nil
	})
}

// why is what ended a run's context: its caller, when nothing else did.
func why(ctx context.Context) error {
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) && !errors.Is(cause, context.DeadlineExceeded) {
		return cause
	}
	return dispatch.ErrCancelled
}

func (r *run) carryOut(ctx context.Context) error {
	w, p, err := r.settle(ctx)
	if err != nil {
		return r.abandon(err)
	}
	if err := checkNewSpec(p.GetSpecChange(), r.req.newSpec); err != nil {
		return r.abandon(err)
	}
	// Yes stands for what was shown, and not for whatever else would be destroyed:
	// whoever confirmed compares, and asks again. Without a digest nothing was shown.
	if p.GetDigest() != r.req.digest && (!r.req.yes || r.req.digest != "" && r.surprising(p) != "") {
		if err := r.abandon(nil); err != nil {
			return err
		}
		rpc.SetAuditResult(ctx, "", "nothing was done: the plan has changed since it was shown")
		return r.send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_ChangedPlan{ChangedPlan: p}})
	}
	if names := unconfirmed(p, r.req.asked.Destroy); len(names) > 0 {
		return r.abandon(errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: %s would be destroyed, and --yes does not confirm that; add --destroy %s",
			strings.Join(names, ", "), strings.Join(names, " --destroy ")))
	}
	if r.req.asked.Heal && len(p.GetSteps()) == 0 {
		return r.abandon(nil) // it got well by itself
	}
	if err := r.begin(ctx); err != nil {
		return err
	}
	if err := r.prepare(ctx, w, p); err != nil {
		return r.abandon(err)
	}
	if err := r.send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Plan{Plan: p}}); err != nil {
		r.c.Log.Debug("plan not sent: the caller disconnected", "error", err)
	}
	rpc.AddAuditTargets(ctx, aboutPlan(p)...)
	r.tellPlan(p)
	r.c.SetBusy(guestsOf(p))
	q := &schedule{do: r.step, skip: r.skipped, stop: r.paused, crowd: newCrowd(p.GetSteps(), func(host string) crowdLimits { return newAtOnce(r.req.sp.Hosts[host], w.Hosts[host]) })}
	if len(p.GetSteps()) > 0 {
		r.timed(func() { q.carryOut(ctx, p.GetSteps()) })
	}
	if ctx.Err() == nil && !r.clean() {
		r.takeBack(w, p)
	}
	r.c.SetBusy(nil)
	if p.GetForgetsCluster() && r.clean() {
		w.Cluster = r.forgetCluster(w)
	}
	// A guest that still boots is slow to look into, and would hold up the next command.
	if len(p.GetSteps()) > 0 && len(r.left) == 0 && r.c.life.Err() == nil {
		w = r.lookBack(w)
	}
	r.forgetDeleted(w)
	if ctx.Err() == nil {
		r.forgetDrains(w)
		r.endRestore(w)
	}
	return r.end(ctx, w)
}

// unconfirmed are the guests that the plan destroys and that a person must name.
func unconfirmed(p *homelabv1.Plan, named map[string]bool) []string {
	return slices.DeleteFunc(slices.Clone(p.GetByName()), func(name string) bool { return named[name] })
}

func guestsOf(p *homelabv1.Plan) map[string]bool {
	guests := make(map[string]bool)
	for _, s := range p.GetSteps() {
		guests[s.GetGuest()] = true
	}
	return guests
}

// paused is why no further step is begun; empty when one may be. A pause that
// cannot be asked for may be on.
func (r *run) paused() string {
	reason, err := r.c.PauseReason(r.c.life)
	switch {
	case err != nil:
		return "whether changes are paused cannot be read: " + err.Error()
	case reason != "":
		return "all changes are paused: " + reason
	}
	return ""
}

// forgetCluster forgets the cluster. It returns what is remembered instead: the snapshot with which the next
// one starts, if it is to be restored.
func (r *run) forgetCluster(w fleet.State) *homelabv1.ClusterRecord {
	others := r.c.Want(r.req.sp, w).OfOthers
	members := slices.DeleteFunc(slices.Collect(maps.Keys(w.Guests)), func(name string) bool { return others[name] })
	var next *homelabv1.ClusterRecord
	if op := r.req.asked.Op; op != nil && op.Kind == plan.OpRestore {
		next = &homelabv1.ClusterRecord{Restoration: &homelabv1.Restoration{Id: rand.Text(), Snapshot: op.Snapshot, Hosts: op.SnapshotOn}}
		next.Restoring = op.Snapshot.GetName()
	}
	if err := r.c.Store.Cluster.Forget(r.c.life, r.lock, members, next); err != nil {
		r.c.Log.Warn("cluster not forgotten", "error", err)
	}
	return next
}

// finishesRestore says whether the run is the apply that follows the first part of a restore.
func (r *run) finishesRestore(w fleet.State) bool {
	return w.Cluster.GetRestoring() != "" && r.req.asked.Op == nil && !r.req.asked.Heal
}

// endRestore notes that an apply came to its end, well or not. From now on, the same snapshot is restored
// from the beginning.
func (r *run) endRestore(w fleet.State) {
	if !r.finishesRestore(w) {
		return
	}
	record, err := r.c.Store.Cluster.Get(r.c.life)
	if record != nil {
		record.Restoring = ""
		err = r.c.Store.Cluster.Put(r.c.life, r.lock, record)
	}
	if err != nil {
		r.c.Log.Warn("end of the restore not stored", "error", err)
	}
}

// clean says whether all that was planned was done.
func (r *run) clean() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sum.GetFailed()+r.sum.GetSkipped()+r.sum.GetRefused() == 0
}

// forgetDeleted drops the record of a guest that was deleted and is seen to be
// gone, also when its VM was gone before.
func (r *run) forgetDeleted(w fleet.State) {
	op := r.req.asked.Op
	if op == nil || op.Kind != plan.OpDelete || r.req.sp.Guests[op.Guest] != nil || !r.clean() {
		return
	}
	rec, ok := w.Guests[op.Guest]
	host := w.Hosts[rec.Host]
	if !ok || rec.Keeper.UUID != "" || !fleet.Answers(host) || !fact.IsYes(host.Observation.GetVmsKnown()) || fleet.VMOf(host, rec) != nil {
		return
	}
	if err := r.c.Store.Guests.Forget(r.c.life, r.lock, op.Guest); err != nil {
		r.c.Log.Warn("deleted guest not forgotten", "guest", op.Guest, "error", err)
	}
}

// begin gives the run its number and its journal; once.
func (r *run) begin(ctx context.Context) error {
	if r.record != nil {
		return nil
	}
	record, err := r.c.Store.Runs.Begin(ctx, r.lock, r.req.by, r.req.what, r.began)
	if err != nil {
		return err
	}
	r.record = record
	r.journal = newJournal(r.c.Store, r.c.Log, r.c.Now, record.GetRun(), r.req.by, func(e *homelabv1.Event) error {
		return r.send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: e}})
	})
	r.c.Log.Info("run", "run", record.GetRun(), "by", r.req.by)
	return nil
}

// prepare remembers what the run stands on, before its first step.
func (r *run) prepare(ctx context.Context, w fleet.State, p *homelabv1.Plan) error {
	c := r.c
	fence, err := c.Fence(ctx, r.record.GetRun(), w.Hosts)
	if err != nil {
		return err
	}
	if err := r.rememberSpec(ctx, w, p); err != nil {
		return err
	}
	for _, name := range w.CorrectedGuests {
		rec := w.Guests[name]
		kept, err := c.Store.Guests.Change(ctx, r.lock, name, func(g *records.Guest) error {
			if rec.UUID == "" { // a holder was found of a guest that is not there
				rec.Generation = g.Generation
			}
			*g = rec
			return nil
		})
		if err != nil {
			return err
		}
		w.Guests[name] = kept
	}
	for _, name := range w.CorrectedImages {
		if err := c.Store.Images.Put(ctx, r.lock, w.Images[name]); err != nil {
			return err
		}
	}
	if err := r.forgetEndedCordons(ctx, w); err != nil {
		return err
	}
	if err := r.rememberDrain(ctx, w, p.GetDrain()); err != nil {
		return err
	}
	r.stopped = ctx.Done()
	r.dispatch = dispatch.New(dispatch.Config{
		Fleet: c.Fleet, Spec: r.req.sp, State: w, Plan: p, Lock: r.lock, Fence: fence,
		Emit: r.pass, Stopped: r.stopped, Poll: c.pace.poll, HostTimeout: c.pace.gone,
	})
	return nil
}

// rememberSpec stores the Spec of an apply, unless the plan refuses it. Then the plan gets a note that says so.
func (r *run) rememberSpec(ctx context.Context, w fleet.State, p *homelabv1.Plan) error {
	c, sp := r.c, r.req.sp
	if len(r.req.text) == 0 || r.req.asked.Op != nil { // it is the one that was applied last
		return nil
	}
	if p.GetSpecChange() != nil && plan.RefusesSpec(p, c.Want(sp, w), fleet.Seen(sp, w), c.Now()) {
		p.Notes = append(p.Notes, &homelabv1.Note{
			Kind: homelabv1.NoteKind_NOTE_KIND_WARNING, Cause: homelabv1.Cause_CAUSE_OTHER,
			Text: "this Spec is not stored, because it is refused: homelab still follows the one that was applied last",
		})
		return nil
	}
	text := store.Spec{Name: r.req.name, Text: r.req.text, By: r.req.by, At: c.Now().UTC()}
	if last := w.ReplacedSpec(sp); last != nil {
		return c.Store.Specs.Switch(ctx, r.lock, text, last.Name, sp.Name, last.GuestNames())
	}
	return c.Store.Specs.Put(ctx, r.lock, text)
}

func (r *run) tellPlan(p *homelabv1.Plan) {
	r.journal.add(&homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_RUN_STARTED, Text: fmt.Sprintf("run %d by %s: %d steps", r.record.GetRun(), r.req.by, len(p.GetSteps())),
	})
	r.tellPlanned(p)
	for _, n := range p.GetNotes() {
		r.count(func(sum *homelabv1.Summary) {
			switch n.GetKind() {
			case homelabv1.NoteKind_NOTE_KIND_UNCHANGED:
				sum.Unchanged++
			case homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_BUSY, homelabv1.NoteKind_NOTE_KIND_WAITING:
				sum.Skipped++
			case homelabv1.NoteKind_NOTE_KIND_REFUSED:
				sum.Refused++
			default:
			}
		})
		r.journal.add(&homelabv1.Event{
			Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Guest: n.GetGuest(), Host: n.GetHost(), Text: n.GetText(), Note: noteName(n.GetKind()),
		})
	}
}

// tellPlanned writes into the story of each guest what is planned with it, and why.
func (r *run) tellPlanned(p *homelabv1.Plan) {
	reasons, words := make(map[string]string), make(map[string][]string)
	for _, s := range p.GetSteps() {
		if s.GetGuest() == "" {
			continue
		}
		words[s.GetGuest()] = append(words[s.GetGuest()], verbOf(s))
		// What is saved or checked first says less than why the VM or its k3s is stopped.
		if reasons[s.GetGuest()] == "" || action.Of(s.GetAction()).StopsK3s {
			reasons[s.GetGuest()] = s.GetReason()
		}
	}
	for _, guest := range slices.Sorted(maps.Keys(words)) {
		text := fmt.Sprintf("run %d by %s: %s", r.record.GetRun(), r.req.by, strings.Join(words[guest], ", "))
		if reasons[guest] != "" {
			text += ": " + reasons[guest]
		}
		r.journal.story(guest, store.StoryEntry{At: r.c.Now(), Kind: fleet.KindPlanned, Text: text, Run: r.record.GetRun()})
	}
}

// verbOf is a step's verb as its id has it.
func verbOf(s *homelabv1.Step) string {
	verb, _, _ := strings.Cut(s.GetId(), "/")
	return verb
}

// noteName is a note's kind in lower case: skipped, refused...
func noteName(k homelabv1.NoteKind) string {
	return human.Word(k, "NOTE_KIND_")
}

func (r *run) skipped(s *homelabv1.Step, reason string) {
	r.count(func(sum *homelabv1.Summary) { sum.Skipped++ })
	r.tell(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Phase: action.Of(s.GetAction()).Phase, Text: action.Describe(s) + " was not started: " + reason})
}

// tell adds an event about a step.
func (r *run) tell(s *homelabv1.Step, e *homelabv1.Event) {
	e.Step, e.Guest, e.Host = s.GetId(), s.GetGuest(), s.GetHost()
	r.journal.add(e)
}

func (r *run) count(change func(*homelabv1.Summary)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.sum)
}

func (r *run) target(host string) fleet.Target {
	if h := r.req.sp.Hosts[host]; h != nil {
		return fleet.TargetOf(h)
	}
	return fleet.Target{Name: host}
}

// lookBack observes once more, so that the summary tells what is and not what
// was hoped for.
func (r *run) lookBack(w fleet.State) fleet.State {
	mem, err := r.c.Stored(r.c.life)
	if err != nil {
		r.c.Log.Warn("memory not read after the run", "error", err)
		mem = w.Stored
	}
	mem.Request = r.req.asked
	return r.c.Survey(r.c.life, r.req.sp, mem, nil, true)
}

// end sums up, writes the record and tells the end.
func (r *run) end(ctx context.Context, w fleet.State) error {
	c := r.c
	guests := c.guestStatuses(r.req.sp, w)
	r.mu.Lock()
	sum, left := proto.CloneOf(&r.sum), r.left
	r.mu.Unlock()
	sum.MutatingCalls = r.journal.mutatingCalls()
	sum.SomethingHealthy = slices.ContainsFunc(guests, func(g *controllerv1.GuestStatus) bool { return g.GetHealth() == controllerv1.Health_HEALTH_HEALTHY })
	sum.ApiSilent = c.apiSilent(r.req.sp, w)
	sum.Took = durationpb.New(c.Now().Sub(r.began))
	state := verdictOf(sum)
	text := fmt.Sprintf("%d done, %d unchanged, %d failed, %d skipped, %d refused", sum.GetDone(), sum.GetUnchanged(), sum.GetFailed(), sum.GetSkipped(), sum.GetRefused())
	if ctx.Err() != nil {
		state, text = store.StateInterrupted, strings.Join(append([]string{text}, append(left, why(ctx).Error())...), "; ")
	}
	result := state
	if state == store.StateDone {
		result = store.ResultOK
	}
	rpc.SetAuditResult(ctx, result, sumOf(r.record.GetRun(), sum))
	r.finish(state, text, sum)
	if err := r.send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Summary{Summary: sum}}); err != nil {
		c.Log.Debug("summary not sent: the caller disconnected", "error", err)
	}
	if err := c.rememberHosts(context.WithoutCancel(c.life)); err != nil {
		c.Log.Warn("hosts not stored", "error", err)
	}
	return nil
}

// verdictOf is the state of a run that came to its end. A silent k3s API is never
// done: who is a member is not known then (hlctl exits with 3 for the same reason).
func verdictOf(sum *homelabv1.Summary) string {
	switch {
	case sum.GetApiSilent():
		return store.StatePartial
	case sum.GetFailed() == 0 && sum.GetSkipped() == 0 && sum.GetRefused() == 0:
		return store.StateDone
	case sum.GetDone() > 0 || sum.GetSomethingHealthy():
		return store.StatePartial
	}
	return store.StateFailed
}

func (r *run) finish(state, text string, sum *homelabv1.Summary) {
	now := r.c.Now()
	r.journal.add(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_RUN_ENDED, Text: text, Took: durationpb.New(now.Sub(r.began))})
	r.journal.close()
	r.record.State, r.record.Ended, r.record.Summary = state, timestamppb.New(now), sum
	// Without the lock's condition when it is lost: the number is this run's own.
	if err := r.c.Store.Runs.Put(context.Background(), nil, r.record); err != nil {
		r.c.Log.Warn("end of the run not stored", "run", r.record.GetRun(), "error", err)
	}
	r.c.Log.Info("run ended", "run", r.record.GetRun(), "state", state, "text", text)
	r.c.notifier.RunEnded(context.WithoutCancel(r.c.life), r.c.Store.Notices, r.record)
}

// abandon ends a run that had begun to wait and does not come to carry anything
// out. It returns err.
func (r *run) abandon(err error) error {
	if r.record == nil {
		return err
	}
	text := "the plan changed while it waited; nothing was done"
	state := store.StateFailed
	if err != nil {
		text = "nothing was done: " + err.Error()
		if errors.Is(err, dispatch.ErrCancelled) || errors.Is(err, errEnding) {
			state = store.StateInterrupted
		}
	}
	r.finish(state, text, &homelabv1.Summary{Took: durationpb.New(r.c.Now().Sub(r.began))})
	return err
}

// apiSilent says whether the k3s API should have answered and did not: a
// cluster is remembered, and a server guest runs on a host that answers.
func (c *Controller) apiSilent(sp *spec.Spec, w fleet.State) bool {
	if sp.K3s == nil || w.Cluster == nil {
		return false
	}
	if fact.IsYes(plan.ClusterOf(c.Want(sp, w), fleet.Seen(sp, w)).API) {
		return false
	}
	for _, name := range sp.GuestNames() {
		g, rec := sp.Guests[name], w.Guests[name]
		if !g.IsServer() || !g.IsMember() || !rec.Joined || !fleet.Answers(w.Hosts[rec.Host]) {
			continue
		}
		if slices.ContainsFunc(w.Hosts[rec.Host].Observation.GetVms(), func(vm *homelabv1.VirtualMachine) bool {
			return vm.GetUuid() == rec.UUID && vm.GetPower() == homelabv1.Power_POWER_RUNNING
		}) {
			return true
		}
	}
	return false
}
