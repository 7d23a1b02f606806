package engine

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// nextCluster returns the record that replaces a forgotten cluster. For a restore, it names the snapshot that the next
// cluster starts with. Otherwise it is nil.
func nextCluster(req Request) *homelabv1.ClusterRecord {
	if !req.is(assess.OpRestore) {
		return nil
	}
	op := req.Options.Op
	return &homelabv1.ClusterRecord{
		Restoration: &homelabv1.Restoration{Id: rand.Text(), Snapshot: op.Snapshot, Hosts: op.SnapshotOn}, Restoring: op.Snapshot.GetName(),
		Id: op.NextCluster,
	}
}

// onceOnly returns the options with which an interrupted goal goes on. The recreation of the only server is a goal, and must
// not replace the VM that it has created.
func onceOnly(o fleet.Request, g *store.Goal, w fleet.State) fleet.Request {
	stillThere := func(s *homelabv1.Step) bool {
		return s.GetAction() == homelabv1.Action_ACTION_DESTROY && s.GetGeneration() == w.Guests[s.GetGuest()].Generation
	}
	if !o.Op.Is(assess.OpRecreate) || slices.ContainsFunc(g.Confirmed.GetPreview().GetSteps(), stillThere) {
		return o
	}
	postponed := slices.Contains(g.Confirmed.GetRecreates(), o.Op.Guest)
	if postponed && w.Guests[o.Op.Guest].Began.Before(g.Since) {
		return o
	}
	o.Op, o.Destroy = new(*o.Op), nil
	o.Op.Finishes = true
	return o
}

// ownGuests returns the recorded guests, except those of other Specs, which have their own clusters.
func (e *Engine) ownGuests(sp *spec.Spec, w fleet.State) []string {
	others := w.OfOthers(sp)
	return slices.DeleteFunc(slices.Collect(maps.Keys(w.Guests)), func(name string) bool { return others[name] })
}

// recordGivingUp stores that a restore takes the cluster apart, before the first step that does. From then on nothing heals the
// cluster, and the same command finishes the restore although the cluster could still come back.
func (r *run) recordGivingUp(ctx context.Context, s *homelabv1.Step) error {
	if !r.req.is(assess.OpRestore) || !needsConfirmation(s) {
		return nil
	}
	r.givesUp.Lock()
	defer r.givesUp.Unlock()
	return r.setGivenUpFor(ctx, r.req.Options.Op.Snapshot.GetName())
}

func (r *run) setGivenUpFor(ctx context.Context, snapshot string) error {
	return r.changeSpec(ctx, func(record *store.Spec) bool {
		was := record.GivenUpFor
		record.GivenUpFor = snapshot
		return was != snapshot
	})
}

// forgetCluster replaces the record of the cluster with nextCluster, and reports whether that was stored. A failure
// counts as a failure of the run.
func (r *run) forgetCluster(w fleet.State) bool {
	err := r.fleet.Store.Cluster.Forget(r.life, r.lock, r.specID, r.ownGuests(r.req.Spec, w), nextCluster(r.req))
	if err == nil {
		err = r.setGivenUpFor(r.life, "")
	}
	if err != nil {
		r.fleet.Log.Warn("cluster not forgotten", "error", err)
		r.count(func(sum *homelabv1.Summary) { sum.Failed++ })
		r.reportNote("", homelabv1.NoteKind_NOTE_KIND_WARNING, "the end of the old cluster is not stored: "+err.Error()+"\nrun the same command again")
	}
	return err == nil
}

// endRestore records that the second part of a restore has ended, with or without success. After that, a restore of
// the same snapshot starts from the beginning.
func (r *run) endRestore() {
	if r.restoring == "" {
		return
	}
	record, err := r.fleet.Store.Cluster.Get(r.life, r.specID)
	if record != nil {
		record.Restoring = ""
		err = r.fleet.Store.Cluster.Put(r.life, r.lock, r.specID, record)
	}
	if err != nil {
		r.fleet.Log.Warn("end of the restore not stored", "error", err)
	}
}
