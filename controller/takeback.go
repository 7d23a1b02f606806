package controller

import (
	"context"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// takeBack undoes what a run had only prepared, after not all of it succeeded: the cordons of its drains, and the
// record of a drained host on which no guest was stopped. After a run that was interrupted, the next one does it
// or goes on.
func (r *run) takeBack(w fleet.State, p *homelabv1.Plan) {
	if drain := p.GetDrain(); drain != nil {
		_, before := w.Drained[drain.GetHost()]
		if before || r.did("", homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_MIGRATE) {
			return // the end of the drain lifts the cordons
		}
		if err := r.c.Store.Drains.Forget(r.c.life, r.lock, drain.GetHost()); err != nil {
			r.c.Log.Warn("drain not forgotten", "host", drain.GetHost(), "error", err)
		}
	}
	for _, drain := range p.GetSteps() {
		s := r.dispatch.Cordons.UncordonStep(drain)
		if s == nil || r.did(s.GetGuest(), homelabv1.Action_ACTION_UNCORDON, homelabv1.Action_ACTION_LEAVE) || r.paused() != "" {
			continue
		}
		r.uncordon(s)
	}
}

// forgetEndedCordons forgets the cordons that somebody else has lifted. The record of one that an older agent set
// would claim the next cordon of that Node, whoever sets it.
func (r *run) forgetEndedCordons(ctx context.Context, w fleet.State) error {
	for name, rec := range w.Guests {
		if !rec.Cordoned {
			continue
		}
		if node := plan.NodeOf(r.c.Want(r.req.sp, w), fleet.Seen(r.req.sp, w), name); node == nil || node.GetCordoned() {
			continue
		}
		kept, err := r.c.Store.Guests.Change(ctx, r.lock, name, func(g *records.Guest) error {
			g.Cordoned, g.CordonManaged = false, false
			return nil
		})
		if err != nil {
			return err
		}
		w.Guests[name] = kept
	}
	return nil
}

// did says whether one of the actions succeeded for a guest, or with the empty name for any.
func (r *run) did(guest string, actions ...homelabv1.Action) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.done, func(s *homelabv1.Step) bool {
		return (guest == "" || s.GetGuest() == guest) && slices.Contains(actions, s.GetAction())
	})
}

// uncordon sends a step that is not in the plan, once. It does not count in the summary.
func (r *run) uncordon(s *homelabv1.Step) {
	ctx := r.c.life
	req, err := r.dispatch.Request(ctx, s)
	if err != nil {
		r.stillCordoned(s, err)
		return
	}
	result, err := r.call(ctx, s, req, func(*homelabv1.Event) {})
	if err != nil {
		r.stillCordoned(s, err)
		return
	}
	if err := r.dispatch.Cordons.Forget(ctx, s.GetGuest()); err != nil {
		r.c.Log.Warn("cordon not forgotten", "guest", s.GetGuest(), "error", err)
	}
	if result.GetChanged() {
		r.noteOf(s.GetGuest(), homelabv1.NoteKind_NOTE_KIND_INFO, result.GetText())
	}
}

func (r *run) stillCordoned(s *homelabv1.Step, err error) {
	r.noteOf(s.GetGuest(), homelabv1.NoteKind_NOTE_KIND_WARNING, fmt.Sprintf("its Node may still be cordoned: %v\nto let pods onto it again: hlctl apply", err))
}

func (r *run) noteOf(guest string, kind homelabv1.NoteKind, text string) {
	r.journal.add(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Guest: guest, Text: text, Note: noteName(kind)})
}
