package engine

import (
	"context"
	"errors"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// A plan only announces a reboot. The result of the installation decides whether it happens, and may make later steps unneeded.

// maySkipReboot reports whether a plan begins the update of a host. If the host's guests have stopped already, the update
// is finished as announced.
func maySkipReboot(w fleet.State, p *homelabv1.Plan) bool {
	_, drained := w.Drained[p.GetDrain().GetHost()]
	return p.GetDrain() != nil && !drained
}

// recordRebootNeed records what the result of a step says about a reboot. The caller holds mu.
func (pr *progress) recordRebootNeed(s *homelabv1.Step, result *agentv1.StepResult) {
	switch {
	case result.GetLearned().GetRebootNeeded() != "":
		pr.reboots[s.GetGuest()] = true
	case s.GetAction() == homelabv1.Action_ACTION_HOST_INSTALL && pr.maySkipReboot:
		pr.rebootSkippedBy = s
	}
}

// skipIfUnneeded reports whether a step belongs to a restart or a reboot that the updates have not made necessary, or that is
// deferred. The Node of a deferred restart may have been cordoned.
func (pr *progress) skipIfUnneeded(s *homelabv1.Step) bool {
	why := ""
	pr.updateSummary(func(*homelabv1.Summary) {
		switch {
		case pr.rebootSkippedBy != nil:
			why = "the host needs no reboot"
		case !s.GetIfRebootNeeded():
		case !pr.reboots[s.GetGuest()]:
			why = "no reboot is needed"
		case pr.deferred[s.GetGuest()] != "" && s.GetAction() != homelabv1.Action_ACTION_UNCORDON:
			why = "the restart is postponed"
		}
		if why != "" {
			pr.unneeded++
		}
	})

	if why != "" {
		pr.reportStepEvent(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Note: action.NotNeededNote, Text: action.Describe(s) + ": " + why})
	}
	return why != ""
}

func removesKernels(s *homelabv1.Step) bool {
	return s.GetAction() == homelabv1.Action_ACTION_REMOVE_KERNELS || s.GetAction() == homelabv1.Action_ACTION_HOST_REMOVE_KERNELS
}

// tolerateKernelRemovalFailure turns a failed removal of kernels into a warning, and reports whether it did. The update is
// complete without that removal.
func (pr *progress) tolerateKernelRemovalFailure(s *homelabv1.Step, failure error) bool {
	interrupted := errors.Is(failure, context.Canceled) || errors.Is(failure, store.ErrLockLost)
	if failure == nil || interrupted || !removesKernels(s) {
		return false
	}
	pr.updateSummary(func(*homelabv1.Summary) { pr.unneeded++ })
	pr.reportStepEvent(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Note: action.NotNeededNote, Text: action.Describe(s) + ": left for the next update"})
	why := human.FirstLine(remediation.TextOf(failure).WithoutFixes())
	pr.warn(s, "the old kernels of "+records.MachineOf(s).Name()+" were not removed: "+why+"; to remove them, run on that machine: apt autoremove")
	return true
}
