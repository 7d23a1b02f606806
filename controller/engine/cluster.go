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
func (sr *specRecords) markRestoreStarted(ctx context.Context, s *homelabv1.Step) error {
	if !sr.req.Is(assess.OpRestore) || !goal.NeedsApproval(s) {
		return nil
	}
	sr.discardMu.Lock()
	defer sr.discardMu.Unlock()
	return sr.setDiscardedFor(ctx, sr.req.Options.Op.Snapshot.GetName())
}

func (sr *specRecords) setDiscardedFor(ctx context.Context, snapshot string) error {
	return sr.changeSpec(ctx, func(record *store.Spec) bool {
		was := record.DiscardedFor
		record.DiscardedFor = snapshot
		return was != snapshot
	})
}

// forgetCluster replaces the record of the cluster with nextCluster, and reports whether that was stored. A failure
// counts as a failure of the run.
func (sr *specRecords) forgetCluster(w fleet.State) bool {
	err := sr.fleet.Store.Cluster.Delete(sr.life, sr.lock, sr.specID, w.OwnGuests(sr.req.Spec), sr.req.NextCluster())
	if err == nil {
		err = sr.setDiscardedFor(sr.life, "")
	}
	if err != nil {
		sr.fleet.Log.Warn("cluster not forgotten", "error", err)
		sr.progress.updateSummary(func(sum *homelabv1.Summary) { sum.Failed++ })
		sr.progress.reportNote("", homelabv1.NoteKind_NOTE_KIND_WARNING, "the removal of the old cluster could not be recorded: "+err.Error()+"\nrun the same command again")
	}
	return err == nil
}

// endRestore records that the second stage of a restore has ended, with or without success. After that, a restore of
// the same snapshot starts from the beginning.
func (sr *specRecords) endRestore() {
	record, err := sr.fleet.Store.Cluster.Get(sr.life, sr.specID)
	if record != nil {
		record.Restoring = ""
		err = sr.fleet.Store.Cluster.Put(sr.life, sr.lock, sr.specID, record)
	}
	if err != nil {
		sr.fleet.Log.Warn("end of the restore not stored", "error", err)
	}
}
