package engine

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/queue"
)

// After maxStoredProgress events, a run stores only one progress event in each sparseProgress. It still streams all.
const (
	maxStoredProgress = 5000
	sparseProgress    = time.Minute
)

// journal streams the events of one run to its caller, and stores them in the background. Its writes do not use the
// run's context, because a cancelled run must be recorded too. The store has its own timeouts.
type journal struct {
	fleet   *fleet.Fleet
	run     int64
	by      string
	spec    string                 // the Spec that suggested fixes name, or empty; it does not change once steps run
	send    func(*homelabv1.Event) // must not block
	toStore *queue.Queue[*homelabv1.Event]
	// Only storeEvents uses these.
	written        int64
	storedEvidence int

	mu       sync.Mutex
	queued   int64
	queuedAt time.Time
	mutating int32
	evidence map[string][]*homelabv1.Evidence // of the last attempt, by step
}

func newJournal(f *fleet.Fleet, run int64, by string, send func(*homelabv1.Event)) *journal {
	j := &journal{fleet: f, run: run, by: by, send: send, evidence: map[string][]*homelabv1.Evidence{}}
	j.toStore = queue.Start(j.storeEvents)
	return j
}

func (j *journal) add(e *homelabv1.Event) {
	if e.GetTime() == nil {
		e.Time = timestamppb.New(j.fleet.Now())
	}
	e.Run = j.run
	e.Text, e.WaysOut = remediation.TextIn(e).ForSpec(j.spec).Fields()
	rpc.SanitizeText(e) // invalid text would make the store refuse the whole batch

	j.mu.Lock()
	defer j.mu.Unlock()
	if e.GetKind() == homelabv1.EventKind_EVENT_KIND_CALL && e.GetCall().GetMutating() {
		j.mutating++
	}
	j.send(e)

	if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS && j.queued >= maxStoredProgress && time.Since(j.queuedAt) < sparseProgress {
		return
	}
	j.queued++
	j.queuedAt = time.Now()
	j.toStore.Put(e)
}

// storeEvents stores a batch of events, and adds them to the event logs of their guests.
func (j *journal) storeEvents(events []*homelabv1.Event) {
	for _, e := range events {
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED {
			j.storeEvidence(e)
		}
	}

	if err := j.fleet.Store.Events.Append(context.Background(), j.run, j.written, j.by, events); err != nil {
		j.fleet.Log.Warn("events not stored", "run", j.run, "events", len(events), "error", err)
	}
	j.written += int64(len(events))

	byGuest := make(map[string][]*homelabv1.Event)
	for _, e := range events {
		if _, ok := guestEvent(e); ok {
			byGuest[e.GetGuest()] = append(byGuest[e.GetGuest()], e)
		}
	}

	writes := store.NewWrites()
	for guest, events := range byGuest {
		writes.Go(func() {
			for _, e := range events {
				// Each run repeats a note until something changes. The event log needs it only once.
				if entry, _ := guestEvent(e); entry.Kind != e.GetNote() || !j.lastEventIs(guest, entry) {
					j.appendGuestEvent(guest, entry)
				}
			}
		})
	}
	writes.Wait()
}

func (j *journal) appendGuestEvent(guest string, e store.GuestEvent) {
	if err := j.fleet.Store.GuestEvents.Append(context.Background(), guest, e); err != nil {
		j.fleet.Log.Warn("story not stored", "run", j.run, "guest", guest, "error", err)
	}
}

func (j *journal) lastEventIs(guest string, e store.GuestEvent) bool {
	last, err := j.fleet.Store.GuestEvents.Latest(context.Background(), guest, 1)
	return err == nil && len(last) == 1 && last[0].Kind == e.Kind && blocker.WithoutAges(last[0].Text) == blocker.WithoutAges(e.Text)
}

// guestEvent converts an event into an entry of its guest's event log. Only the end of a step, and a note that the guest was
// skipped or refused, belong there. For other events ok is false.
func guestEvent(e *homelabv1.Event) (entry store.GuestEvent, ok bool) {
	entry = store.GuestEvent{At: e.GetTime().AsTime(), Text: e.GetText(), Run: e.GetRun()}
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_DONE:
		entry.Kind = fleet.KindDone
	case homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
		entry.Kind = fleet.KindFailed
	case homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:
		entry.Kind = fleet.KindSkipped
	case homelabv1.EventKind_EVENT_KIND_NOTE:
		if e.GetNote() == fleet.KindSkipped || e.GetNote() == fleet.KindRefused {
			entry.Kind = e.GetNote()
		}
	default:
	}
	return entry, entry.Kind != "" && e.GetGuest() != "" && e.GetNote() != action.NotNeededNote
}

// close waits until all events are stored.
func (j *journal) close() { j.toStore.Close() }

func (j *journal) mutatingCalls() int32 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mutating
}
