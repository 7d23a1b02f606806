package vm

import (
	"context"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// setBackupJob creates, changes or removes the Spec's backup job.
func (s *site) setBackupJob(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	if err := s.checkHostReady(); err != nil {
		return nil, err
	}

	// The archives of a converted job get its tag first. After a failure, the job is unchanged, so the next apply tries again.
	if pruning := req.GetStep().GetPruning(); pruning != nil {
		if _, err := s.carryOutPruning(ctx, pruning, e); err != nil {
			return nil, err
		}
	}

	job := req.GetStep().GetBackupJob()
	changed := false
	err := s.driver.SetBackupJob(ctx, &driverv1.SetBackupJobRequest{Job: job}, func(event *homelabv1.Event) {
		changed = changed || event.GetCall().GetMutating()
		e(event)
	})
	if err != nil {
		return nil, err
	}
	return step.Done(changed, "the backup job %s is as planned", job.GetId()), nil
}
