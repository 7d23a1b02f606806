package engine

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// addNextPart sets p.Next if another part follows p, and extends the digest to cover it. The preview is planned on the
// state that p is expected to leave. A wrong preview does no harm: no step of it runs, and the real part stops before it
// destroys or interrupts anything that the preview did not show.
func (e *Engine) addNextPart(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan) {
	next, ok := nextRequest(req, p)
	if len(req.Agenda) > 0 {
		if !req.continues {
			e.previewAgenda(ctx, req, w, p)
		} else if ok {
			p.Next = &homelabv1.NextPart{}
		}
		return
	}
	if !ok {
		if p.GetNext() != nil { // the planner has announced further repairs
			p.Digest = digestWithNextPart(p)
		}
		return
	}
	p.Next = &homelabv1.NextPart{}
	switch {
	case p.GetForgetsCluster():
		after := e.assumeClusterForgotten(ctx, req, w, p)
		after.Request = next.Options
		p.Next.Preview = clusterPreview(req.Spec, p, e.makePlan(req.Spec, after))
	case len(req.Then) > 0:
		e.previewOtherSpecs(ctx, req, p)
	case req.Options.Op == nil:
		after := e.assumeRenamed(ctx, req.Spec, w, p)
		p.Next.Preview = renamePreview(p, e.makePlan(req.Spec, after))
		e.addImpacts(ctx, req.Spec, after, p.GetNext().GetPreview())
	default:
		p.Next.Recreates = postponedGuests(p)
	}
	p.Digest = digestWithNextPart(p)
}

// assumeRenamed returns the state as if the renames of p were done.
func (e *Engine) assumeRenamed(ctx context.Context, sp *spec.Spec, w fleet.State, p *homelabv1.Plan) fleet.State {
	renames := slices.DeleteFunc(slices.Clone(p.GetSteps()), func(s *homelabv1.Step) bool { return !isRename(s) })
	if len(renames) == 0 {
		return w
	}
	// An agent checks a guest from inside only under the name in its mark, and w has no checks under the old names.
	old := *sp
	old.Guests = maps.Clone(sp.Guests)
	for _, s := range renames {
		if s.GetHolderVmid() == 0 {
			g := *sp.Guests[s.GetGuest()]
			g.Name, g.Was = s.GetWas(), ""
			old.Guests[g.Name] = &g
			delete(old.Guests, s.GetGuest())
		}
	}
	w = e.fleet.Survey(ctx, &old, w.Stored, nil, false)
	for _, s := range renames {
		if rec, ok := w.Guests[s.GetWas()]; ok && (s.GetHolderVmid() == 0 || w.Guests[s.GetGuest()].UUID == "") {
			w.Guests[s.GetGuest()] = rec.Renamed(s.GetGuest())
		}
		delete(w.Guests, s.GetWas())
		w.Hosts[s.GetHost()] = e.hostAfterRename(w.Hosts[s.GetHost()], s, w.Guests[s.GetGuest()])
	}
	e.fleet.TrackGuests(ctx, sp, &w, false)
	return w
}

// hostAfterRename returns the state of a host as if a step had renamed its VM. rec is the guest's new record.
func (e *Engine) hostAfterRename(host fleet.HostState, s *homelabv1.Step, rec records.Guest) fleet.HostState {
	host.Observation, host.Looks = proto.CloneOf(host.Observation), maps.Clone(host.Looks)
	vm := fleet.VMOf(host, records.Guest{VMID: s.GetVmid(), UUID: s.GetUuid()})
	if vm == nil {
		return host
	}
	if s.GetHolderVmid() != 0 {
		_, id := e.fleet.Signer.Renamed(vm, s.GetWas(), s.GetGuest())
		vm.Mark = id.GetMark()
		return host
	}
	id := e.fleet.Signer.Identity(rec)
	vm.Name, vm.Mark = rec.Name, id.GetMark()
	if look := proto.CloneOf(host.Looks[s.GetWas()]); look != nil {
		look.Identity, host.Looks[rec.Name] = id, look
		delete(host.Looks, s.GetWas())
	}
	return host
}

// renamePreview returns the steps of whole that the first part does not run, and the notes about the renamed guests.
func renamePreview(first, whole *homelabv1.Plan) *homelabv1.Plan {
	done, renamed := map[string]bool{}, map[string]bool{}
	for _, s := range first.GetSteps() {
		done[s.GetId()], renamed[s.GetGuest()] = true, renamed[s.GetGuest()] || isRename(s)
	}
	return &homelabv1.Plan{
		ByName: whole.GetByName(),
		Steps: slices.DeleteFunc(whole.GetSteps(), func(s *homelabv1.Step) bool {
			waitsForAnother := action.Of(s.GetAction()).OnlyWaits && !renamed[s.GetGuest()]
			return done[s.GetId()] || waitsForAnother
		}),
		Notes: slices.DeleteFunc(whole.GetNotes(), func(n *homelabv1.Note) bool {
			return !renamed[n.GetGuest()] || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_UNCHANGED
		}),
	}
}

// assumeClusterForgotten returns the state as if p had removed k3s from the running members, and the cluster were forgotten.
func (e *Engine) assumeClusterForgotten(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan) fleet.State {
	w.Cluster, w.Guests, w.Hosts = nextCluster(req), maps.Clone(w.Guests), maps.Clone(w.Hosts)
	for _, name := range e.ownGuests(req.Spec, w) {
		rec := w.Guests[name]
		rec.Joined = false
		w.Guests[name] = rec
	}
	for _, s := range p.GetSteps() {
		host := w.Hosts[s.GetHost()]
		if s.GetAction() != homelabv1.Action_ACTION_CLEAN || host.Looks[s.GetGuest()] == nil {
			continue
		}
		look, no := proto.CloneOf(host.Looks[s.GetGuest()]), fact.No("")
		look.K3S = &homelabv1.K3SLook{Looked: fact.Yes(""), ServerActive: no, ServerData: no, AgentActive: no, AgentData: no}
		host.Looks = maps.Clone(host.Looks)
		host.Looks[s.GetGuest()] = look
		w.Hosts[s.GetHost()] = host
	}
	e.fleet.TrackGuests(ctx, req.Spec, &w, false)
	return w
}

// clusterPreview returns what whole does besides building the cluster. It omits the guests that the first part starts
// or destroys, because whole was planned on their state before that.
func clusterPreview(sp *spec.Spec, first, whole *homelabv1.Plan) *homelabv1.Plan {
	outdated, shown := map[string]bool{}, map[string]bool{}
	for _, s := range first.GetSteps() {
		if action.Of(s.GetAction()).Starts || s.GetAction() == homelabv1.Action_ACTION_DESTROY {
			outdated[s.GetGuest()] = true
		}
	}
	for _, s := range whole.GetSteps() {
		g := sp.Guests[s.GetGuest()]
		if g == nil || outdated[g.Name] {
			continue
		}
		if !g.IsMember() || needsConfirmation(s) || len(s.GetChanges()) > 0 || isRename(s) {
			shown[g.Name] = true
		}
	}
	return &homelabv1.Plan{
		ByName: slices.DeleteFunc(whole.GetByName(), func(name string) bool { return outdated[name] }),
		Steps: slices.DeleteFunc(whole.GetSteps(), func(s *homelabv1.Step) bool {
			return !shown[s.GetGuest()] && (outdated[s.GetGuest()] || !needsConfirmation(s))
		}),
	}
}
