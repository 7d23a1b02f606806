package reconcile

import (
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// requestOutput passes the responses of a request to its caller. The return that follows an early end appears as a part of the last run,
// because scripts read only the last summary.
type requestOutput struct {
	put         func(*controllerv1.ApplyResponse)
	isReturning bool

	last          *homelabv1.Summary // held back until flush
	planNotesLeft int                // a run begins with the notes of its plan
}

func (o *requestOutput) send(resp *controllerv1.ApplyResponse) {
	sum := resp.GetSummary()
	switch {
	case !o.isReturning && sum != nil && !sum.GetContinues():
		o.last = sum
	case !o.isReturning:
		o.put(resp)
	case sum != nil && o.last != nil:
		o.last.MutatingCalls += sum.GetMutatingCalls()
		o.last.SomethingHealthy = sum.GetSomethingHealthy()
		o.last.ApiSilent = sum.GetApiSilent()
	case resp.GetPlan() != nil:
		o.planNotesLeft = len(resp.GetPlan().GetNotes())
	default:
		if e := o.describeReturn(resp.GetEvent()); e != nil {
			o.put(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: e}})
		}
	}
}

// describeReturn returns what the caller learns of an event of the return, or nil.
func (o *requestOutput) describeReturn(e *homelabv1.Event) *homelabv1.Event {
	shown := &homelabv1.Event{Run: e.GetRun(), Time: e.GetTime(), Guest: e.GetGuest(), Host: e.GetHost()}
	switch kind := e.GetKind(); {
	case kind == homelabv1.EventKind_EVENT_KIND_NOTE && o.planNotesLeft > 0:
		o.planNotesLeft--
	case kind == homelabv1.EventKind_EVENT_KIND_NOTE, kind == homelabv1.EventKind_EVENT_KIND_CALL, kind == homelabv1.EventKind_EVENT_KIND_WAITING:
		return e
	case kind == homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		shown.Kind = homelabv1.EventKind_EVENT_KIND_WAITING
		shown.Text = "rolling back: " + e.GetText()
		return shown
	case kind == homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
		shown.Kind = homelabv1.EventKind_EVENT_KIND_NOTE
		shown.Note = "warning"
		shown.Text = "the rollback failed: " + remediation.TextIn(e).WithoutFixes()
		return shown
	}
	return nil
}

// flush sends the last summary.
func (o *requestOutput) flush() {
	if o.last != nil {
		o.put(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Summary{Summary: o.last}})
	}
}
