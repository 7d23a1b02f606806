package fleet

import (
	"reflect"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestHistoryIsStoredOnChangeAndPeriodically(t *testing.T) {
	tr := newTracker()
	since := func(signal assess.Signal, last time.Time) assess.History {
		return assess.History{{Signal: signal, Since: fleettest.Noon, Last: last, UUID: "u"}}
	}
	observe := func(h assess.History, now time.Time) map[string]assess.History {
		_, changed := tr.updateHistories(func(map[string]assess.History) map[string]assess.History {
			return map[string]assess.History{"k3s-1": h}
		}, []string{"k3s-1"}, specs.Scope{}, now)
		return changed
	}

	for _, c := range []struct {
		name  string
		after time.Duration
		see   assess.History
		wrote bool
	}{
		{name: "well from the first", after: 0, see: nil, wrote: false},
		{name: "unwell", after: 10 * time.Second, see: since(assess.SignalStopped, fleettest.Noon.Add(10*time.Second)), wrote: true},
		{name: "still", after: 20 * time.Second, see: since(assess.SignalStopped, fleettest.Noon.Add(20*time.Second)), wrote: false},
		{
			name: "for a minute", after: 75 * time.Second,
			see: since(assess.SignalStopped, fleettest.Noon.Add(75*time.Second)), wrote: true,
		},
		{
			name: "otherwise unwell", after: 80 * time.Second,
			see: since(assess.SignalPaused, fleettest.Noon.Add(80*time.Second)), wrote: true,
		},
		{name: "well", after: 90 * time.Second, see: nil, wrote: true},
	} {
		if changed := observe(c.see, fleettest.Noon.Add(c.after)); (len(changed) == 1) != c.wrote {
			t.Errorf("%s: stored %v, want a write: %t", c.name, changed, c.wrote)
		}
		if now := tr.histories()["k3s-1"]; !reflect.DeepEqual(now, c.see) {
			t.Errorf("%s: history = %v, want %v", c.name, now, c.see)
		}
	}

	observe(since(assess.SignalUnreachable, fleettest.Noon), fleettest.Noon.Add(2*time.Minute))
	nothing := func(map[string]assess.History) map[string]assess.History { return nil }
	_, changed := tr.updateHistories(nothing, nil, specs.Scope{}, fleettest.Noon.Add(3*time.Minute))
	if len(changed) != 1 {
		t.Errorf("after the Spec dropped the guest: stored %v, want one write", changed)
	}
	if got := tr.histories(); len(got) != 0 {
		t.Errorf("after the Spec dropped the guest: histories = %v, want none", got)
	}

	observe(since(assess.SignalUnreachable, fleettest.Noon), fleettest.Noon.Add(4*time.Minute))
	tr.Forget("k3s-1")
	if len(tr.histories()) != 0 {
		t.Errorf("not forgotten: %v", tr.histories())
	}
}

func TestLastReportedStateInAnEventLog(t *testing.T) {
	seen := func(state string) store.GuestEvent { return store.GuestEvent{Kind: kindSeen, State: state} }
	suspended := store.GuestEvent{Kind: kindRepairSuspended, State: stateRepairSuspended}
	resumed := store.GuestEvent{Kind: KindDone, State: StateResumed}
	for _, c := range []struct {
		name  string
		story []store.GuestEvent
		want  reportedState
	}{
		{"nothing", nil, reportedState{}},
		{"seen", []store.GuestEvent{seen("healthy"), {Kind: KindDone, Text: "x"}, seen("unwell/stopped")}, reportedState{state: "unwell/stopped"}},
		{"parked", []store.GuestEvent{seen("unwell/stopped"), suspended}, reportedState{state: "unwell/stopped", repairSuspended: true}},
		{"parked and resumed", []store.GuestEvent{seen("unwell/stopped"), suspended, resumed}, reportedState{state: "unwell/stopped"}},
		{"parked and well again", []store.GuestEvent{suspended, seen("healthy")}, reportedState{state: "healthy"}},
	} {
		if got := lastReported(c.story); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestStartsAreForgottenUnlessARunHasChangedTheRecord(t *testing.T) {
	start := records.Attempt{Action: homelabv1.Action_ACTION_START}
	reset := records.Attempt{Action: homelabv1.Action_ACTION_RESET}
	for name, c := range map[string]struct {
		stored records.Guest
		want   []records.Attempt
	}{
		"the same record": {records.Guest{UUID: "u", Attempts: []records.Attempt{start, reset}}, []records.Attempt{reset}},
		"a further start": {records.Guest{UUID: "u", Attempts: []records.Attempt{start, reset, start}}, []records.Attempt{start, reset, start}},
		"another VM":      {records.Guest{UUID: "v", Attempts: []records.Attempt{start, reset}}, []records.Attempt{start, reset}},
	} {
		w := &State{}
		w.Guests = map[string]records.Guest{"worker": {UUID: "u", Attempts: []records.Attempt{start, reset}}}

		_ = forgetStarts(w, "worker")(&c.stored) // its error only saves a write

		expect.DeepEqual(t, name+": attempts in the state", w.Guests["worker"].Attempts, []records.Attempt{reset})
		expect.DeepEqual(t, name+": stored attempts", c.stored.Attempts, c.want)
	}
}
