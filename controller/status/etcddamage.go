package status

import (
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// explainDamagedEtcd returns the note about a cluster that only a restore brings back, or nil. Unlike the planner, the status
// knows the newest snapshot.
func explainDamagedEtcd(s Spec) *homelabv1.Note {
	reason := s.Assessed.Quorum.Damaged
	if !reason.Blocks() || s.Assessed.UnfinishedRestore() != "" {
		return nil
	}

	switch newest := s.Snapshots.Newest; {
	case newest.Snapshot != nil && newest.Unusable == "":
		age := human.Span(s.Assessed.Now.Sub(newest.Snapshot.GetAt().AsTime()))
		reason = blocker.Refused(reason.Headline()).With(remediation.Restore.To("to restore the newest snapshot, from "+age+" ago", newest.Snapshot.GetName()))
	case s.Snapshots.At.IsZero():
		reason = blocker.Refused(reason.Headline()).With(remediation.Snapshots.To("no snapshot is recorded; restore the VM from a Proxmox backup, or look for a snapshot"))
	}
	return reason.Note("", "")
}
