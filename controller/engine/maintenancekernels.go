package engine

import (
	"context"
	"errors"
	"strings"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
)

func removesKernels(s *homelabv1.Step) bool {
	return s.GetAction() == homelabv1.Action_ACTION_REMOVE_KERNELS || s.GetAction() == homelabv1.Action_ACTION_HOST_REMOVE_KERNELS
}

// keepKernels turns the failure of a removal of kernels into a warning, and reports whether it did. The update is done without it.
func (r *run) keepKernels(s *homelabv1.Step, failure error) bool {
	interrupted := errors.Is(failure, context.Canceled) || errors.Is(failure, store.ErrLockLost)
	if failure == nil || interrupted || !removesKernels(s) {
		return false
	}
	r.count(func(*homelabv1.Summary) { r.needless++ })
	r.report(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Note: action.Needless, Text: action.Describe(s) + ": left for the next update"})
	why, _, _ := strings.Cut(remediation.TextOf(failure).Fact(), "\n")
	r.warn(s, "the old kernels of "+records.MachineOf(s).Name()+" are not removed: "+why+"; to remove them, run there: apt autoremove")
	return true
}
