package engine

import (
	"context"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/internal/spec"
)

// ByHeal is the requester of healing runs.
const ByHeal = "heal"

// Heal starts a run in the background if the Spec says heal: auto and unhealthy guests need steps. The run has the same
// rules and the same lock as any other, so of several controllers only one heals.
func (e *Engine) Heal(ctx context.Context, sp *spec.Spec, w fleet.State) {
	if sp.Heal != spec.HealAuto || w.Paused != "" || e.healing.Load() || e.fleet.Now().UnixNano() < e.healAfter.Load() || !e.lockIsFree(ctx) {
		return
	}
	w.Request = fleet.Request{Heal: true}
	p := e.makePlan(sp, w)
	if len(p.GetSteps()) == 0 || len(p.GetByName()) > 0 {
		return
	}
	e.healing.Store(true)
	e.runs.Go(func() {
		defer e.healing.Store(false)
		if e.runUnattended(ctx, ByHeal, "heal", sp, p, w.Request) != nil {
			e.healAfter.Store(e.fleet.Now().Add(e.Timing.HealRetry).UnixNano())
		}
	})
}
