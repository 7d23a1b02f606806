package controller

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// healedBy is who asks for runs that the controller begins by itself.
const healedBy = "heal"

// healer begins runs by itself where the Spec says heal: auto. They are runs as
// any other, under the same rules and the same lock, of what unhealthy guests need
// alone. There is one at a time; with several controllers it is that of whoever
// gets the lock.
type healer struct {
	c *Controller

	on      bool // the Spec says so
	healing atomic.Bool
	rest    atomic.Int64 // nothing is begun before, in Unix nanoseconds
}

// heal begins a run when something needs one.
func (h *healer) heal(ctx context.Context, sp *spec.Spec, w fleet.State) {
	c := h.c
	h.on = sp.Heal == spec.HealAuto
	if !h.on || w.Paused != "" || h.healing.Load() || c.Now().UnixNano() < h.rest.Load() {
		return
	}
	if _, held, err := c.Store.RunLock.Holder(ctx); err != nil || held {
		return
	}
	w.Request = fleet.Request{Heal: true}
	p := c.plan(sp, w)
	if len(p.GetSteps()) == 0 || len(p.GetByName()) > 0 {
		return
	}
	h.healing.Store(true)
	c.runs.Add(1)
	go func() {
		defer c.runs.Done()
		defer h.healing.Store(false)
		if why := c.runAlone(ctx, healedBy, sp, p, w.Request); why != "" {
			h.rest.Store(c.Now().Add(c.pace.heal).UnixNano())
		}
	}()
}

// runAlone carries out a plan that no person asked for. It returns why that did not end well,
// or nothing.
func (c *Controller) runAlone(ctx context.Context, by string, sp *spec.Spec, p *homelabv1.Plan, asked fleet.Request) (why string) {
	ctx, outcome := rpc.WithAuditNotes(context.WithoutCancel(ctx))
	end, err := c.act(ctx, c.creds.Identity().String(), by, "", aboutPlan(p))
	if err != nil {
		c.Log.Warn("run without a person", "by", by, "error", err)
		return err.Error()
	}
	state, failed := "", ""
	// Not the watch's context: a run ends its steps before the process does.
	err = c.apply(ctx, request{sp: sp, digest: p.GetDigest(), yes: true, by: by, what: "heal", asked: asked},
		func(part *controllerv1.ApplyResponse) error {
			if e := part.GetEvent(); e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED {
				failed = e.GetText()
			}
			if sum := part.GetSummary(); sum != nil {
				state = verdictOf(sum)
			}
			return nil
		})
	end(outcome(err))
	switch {
	case err != nil:
		c.Log.Warn("run without a person", "by", by, "error", err)
		return err.Error()
	case state != store.StateDone:
		return cmp.Or(failed, "the run ended "+cmp.Or(state, "before its first step"))
	}
	return ""
}
