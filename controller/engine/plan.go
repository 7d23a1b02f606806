package engine

import (
	"bytes"
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/wayout"
)

// Plan observes all hosts, and returns the plan and the state that it is based on. It changes nothing on a host. It
// records the health of guests only for a stored Spec.
func (e *Engine) Plan(ctx context.Context, req Request) (*homelabv1.Plan, fleet.State, error) {
	w, err := e.fleet.Observe(ctx, req.Spec, req.Options, len(req.Text) == 0)
	if err != nil {
		return nil, w, err
	}
	if err := checkNames(req.Spec, w); ctx.Err() == nil && err != nil {
		return nil, w, err
	}
	p := e.makePlan(req.Spec, w)
	e.completePlan(ctx, req, w, p, true)
	if err := ctx.Err(); err != nil {
		return nil, w, err
	}
	e.cacheIdlePlan(req, w, p)
	return p, w, nil
}

func (e *Engine) makePlan(sp *spec.Spec, w fleet.State) *homelabv1.Plan {
	want, seen := e.plannerInput(sp, w)
	return e.MakePlan(want, seen, e.fleet.Now())
}

// completePlan adds what the planner does not know: what its drains cost, the part that follows, how the Spec changes, and its new choices.
func (e *Engine) completePlan(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan, first bool) {
	e.addImpacts(ctx, req.Spec, w, p)
	e.addNextPart(ctx, req, w, p)
	if req.storesSpec(p) {
		p.SpecChange = e.specChange(req, w, p)
	}
	req.addChoices(p, first)
	if len(w.Others) == 0 {
		return
	}
	p.Spec = req.Spec.Name
	if !w.Specs.Own.Stored() {
		return // --spec would not find it yet
	}
	for _, n := range p.GetNotes() {
		wayout.NameSpecInNote(n, p.GetSpec())
	}
}

func (e *Engine) plannerInput(sp *spec.Spec, w fleet.State) (assess.Want, assess.Seen) {
	return e.fleet.Want(sp, w), fleet.Seen(sp, w)
}

// idlePlanMaxAge is how long an idlePlan stays valid.
const idlePlanMaxAge = time.Second

// idlePlan is a plan with nothing to do. hlctl applies such a plan at once. That run changes nothing, so it need not
// observe again.
type idlePlan struct {
	specText []byte
	state    fleet.State
	plan     *homelabv1.Plan
}

// cacheIdlePlan caches p if its run would have nothing to change, to store or to wait for. Otherwise it clears the cache.
func (e *Engine) cacheIdlePlan(req Request, w fleet.State, p *homelabv1.Plan) {
	stores := len(w.CorrectedGuests)+len(w.CorrectedImages)+len(w.Drained) > 0 || w.Cluster.GetRestoring() != "" || p.GetSpecChange() != nil
	waits := len(fleet.StepsInFlight(w.Hosts)) > 0 || slices.ContainsFunc(p.GetNotes(), func(n *homelabv1.Note) bool {
		return n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WAITING || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_BUSY
	})
	acts := len(p.GetSteps()) > 0 || w.Request.Op != nil
	if acts || stores || waits || w.Specs.Own.Unsettled() {
		e.idle.Store(nil)
		return
	}
	idle := &idlePlan{specText: req.Text, state: w, plan: p}
	e.idle.Store(idle)
	time.AfterFunc(idlePlanMaxAge, func() { e.idle.CompareAndSwap(idle, nil) })
}

// takeIdlePlan clears the cache. It returns the cached plan if req confirms exactly that plan, and otherwise nil.
func (e *Engine) takeIdlePlan(req Request) *idlePlan {
	idle := e.idle.Swap(nil)
	if idle == nil || req.Digest != idle.plan.GetDigest() || !bytes.Equal(req.Text, idle.specText) || !reflect.DeepEqual(req.Options, idle.state.Request) {
		return nil
	}
	return idle
}
