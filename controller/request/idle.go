package request

import (
	"bytes"
	"reflect"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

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
func (pl *Planner) cacheIdlePlan(req Request, w fleet.State, p *homelabv1.Plan) {
	stores := len(w.CorrectedGuests)+len(w.CorrectedImages)+len(w.Drained) > 0 || w.Cluster.GetRestoring() != "" || p.GetSpecChange() != nil
	waits := len(fleet.StepsInFlight(w.Hosts)) > 0 || slices.ContainsFunc(p.GetNotes(), func(n *homelabv1.Note) bool {
		return n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WAITING || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_BUSY
	})
	acts := len(p.GetSteps()) > 0 || w.Request.Op != nil
	if acts || stores || waits || w.Specs.Own.HasUnfinishedWork() {
		pl.idle.Store(nil)
		return
	}
	idle := &idlePlan{specText: req.Text, state: w, plan: p}
	pl.idle.Store(idle)
	time.AfterFunc(idlePlanMaxAge, func() { pl.idle.CompareAndSwap(idle, nil) })
}

// TakeIdlePlan clears the cache. It returns the cached plan if req confirms exactly that plan, and otherwise nil.
func (pl *Planner) TakeIdlePlan(req Request) (*homelabv1.Plan, fleet.State) {
	idle := pl.idle.Swap(nil)
	if idle == nil || req.Digest != idle.plan.GetDigest() || !bytes.Equal(req.Text, idle.specText) || !reflect.DeepEqual(req.Options, idle.state.Request) {
		return nil, fleet.State{}
	}
	return idle.plan, idle.state
}
