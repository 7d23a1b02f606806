package engine

import (
	"context"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// markRestoreStarted stores that a restore takes the cluster apart, before the first step that does. From then on nothing heals the
// cluster, and the same command finishes the restore although the cluster could still come back.
func (r *run) markRestoreStarted(ctx context.Context, s *homelabv1.Step) error {
	if !r.req.Is(assess.OpRestore) || !goal.NeedsApproval(s) {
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
	err := r.fleet.Store.Cluster.Delete(r.life, r.lock, r.specID, w.OwnGuests(r.req.Spec), r.req.NextCluster())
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

// endRestore records that the second stage of a restore has ended, with or without success. After that, a restore of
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
