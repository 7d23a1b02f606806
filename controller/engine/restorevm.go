package engine

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// restoreVM sends the step that restores a VM. If its archive proves damaged, it goes on to the earlier one that the plan has named.
func (r *run) restoreVM(ctx context.Context, s *homelabv1.Step) (*agentv1.StepResult, stepOutcome) {
	archive := s.GetVmRestore().GetArchive()
	began := r.fleet.Now()
	result, v := r.sendWithRetries(ctx, s)
	if v.err == nil && !action.IsOfMove(s) {
		r.fleet.RecordRestoreOfLostVM(ctx, s.GetUuid(), began)
	}
	if !errors.Is(v.err, errdefs.ErrDamaged) {
		return result, v
	}

	r.fleet.RecordDamage(ctx, archive)
	if s.GetEarlierVmRestore() == nil {
		v.err = remediation.Errorf("%s: %w\n%v", archive, v.err, remediation.Apply.To("to go on without that archive"))
		return nil, v
	}

	earlier := proto.CloneOf(s)
	earlier.VmRestore = s.GetEarlierVmRestore()
	earlier.EarlierVmRestore = nil
	r.progress.reportStepEvent(s, &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "warning", Text: archive + " is damaged, so " + earlier.GetVmRestore().GetArchive() + " is restored",
	})
	return r.restoreVM(ctx, earlier)
}
