package controller

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// rememberDrain remembers before the first step which guests of a host stay off from now on, or
// that a person ended that.
func (r *run) rememberDrain(ctx context.Context, w fleet.State, drain *homelabv1.HostDrain) error {
	if drain != nil {
		return r.c.Store.Drains.Put(ctx, r.lock, drain.GetHost(), records.Drain{At: r.c.Now().UTC(), By: r.req.by, Guests: drain.GetGuests()})
	}
	op := r.req.asked.Op
	if op == nil || op.Kind != plan.OpUndrain {
		return nil
	}
	d, drained := w.Drained[op.Host]
	if !drained {
		return nil
	}
	d.Ended = true
	w.Drained[op.Host] = d
	return r.c.Store.Drains.Put(ctx, r.lock, op.Host, d)
}

// forgetDrains forgets the drains of hosts that are back, once a run has started their guests. If
// one did not start, the next apply tries again.
func (r *run) forgetDrains(w fleet.State) {
	op := r.req.asked.Op
	if op != nil && op.Kind != plan.OpUndrain {
		return
	}
	_, back := plan.Drained(r.c.Want(r.req.sp, w), fleet.Seen(r.req.sp, w), r.c.Now())
	for _, host := range back {
		if op != nil && op.Host != host {
			continue
		}
		if err := r.c.Store.Drains.Forget(r.c.life, r.lock, host); err != nil {
			r.c.Log.Warn("drain not forgotten", "host", host, "error", err)
		}
	}
}

// showDrains tells of the hosts that are drained.
func (c *Controller) showDrains(sp *spec.Spec, w fleet.State, hosts []*homelabv1.HostStatus) {
	off, back := plan.Drained(c.Want(sp, w), fleet.Seen(sp, w), c.Now())
	for _, h := range hosts {
		_, drained := off[h.GetName()]
		if is := slices.Contains(back, h.GetName()); drained || is {
			d := w.Drained[h.GetName()]
			h.Drained = &homelabv1.HostDrain{Host: h.GetName(), Since: timestamppb.New(d.At), By: d.By, Guests: d.Guests, Back: is}
		}
	}
}
