package api

import (
	"context"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// onlyForAdmins replaces a text that can name files.
const onlyForAdmins = "only admins see the details, which can name files"

// hidesTextsOf reports whether the caller is a viewer, and the texts of a run can name files. So can those of a run that is unknown.
func (s *Service) hidesTextsOf(ctx context.Context, run int64) bool {
	if !rpc.IsViewer(ctx) {
		return false
	}
	record, err := s.Fleet.Store.Runs.Get(ctx, run)
	return err != nil || rpc.IsAboutFiles(record)
}

// hideFileNames takes the texts out of an event that can name files. ofFiles is the result of hidesTextsOf. Another run can finish an
// interrupted restore, so the steps on files count everywhere.
func hideFileNames(ctx context.Context, e *homelabv1.Event, ofFiles bool) *homelabv1.Event {
	verb, _, _ := strings.Cut(e.GetStep(), "/")
	if !ofFiles && !(rpc.IsViewer(ctx) && isStepOnFiles(verb)) {
		return e
	}

	visible := &homelabv1.Event{
		Time: e.GetTime(), Run: e.GetRun(), Kind: e.GetKind(), Step: e.GetStep(), Guest: e.GetGuest(), Host: e.GetHost(), Phase: e.GetPhase(),
		Took: e.GetTook(), Limit: e.GetLimit(), Note: e.GetNote(), Expected: e.GetExpected(), Steps: e.GetSteps(), Text: e.GetPhase(),
		Percent: e.GetPercent(),
	}
	if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED || e.GetKind() == homelabv1.EventKind_EVENT_KIND_NOTE {
		visible.Text = onlyForAdmins
	}
	return visible
}

func isStepOnFiles(verb string) bool {
	return slices.ContainsFunc(stepsOnFiles, func(a homelabv1.Action) bool { return action.Verb(a) == verb })
}

var stepsOnFiles = []homelabv1.Action{
	homelabv1.Action_ACTION_COPY_FILES, homelabv1.Action_ACTION_TEST, homelabv1.Action_ACTION_SWAP_FILES, homelabv1.Action_ACTION_REPLACE_PODS,
}
