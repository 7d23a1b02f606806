package assess

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

func TestGuestThatHasRunSinceItsStopIsNotOffSinceOutage(t *testing.T) {
	stop := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	for name, tc := range map[string]struct {
		stoppedAt, started time.Time
		failure            string
		want               bool
	}{
		"started before the stop": {stop, stop.Add(-time.Hour), "", true},
		"started after the stop":  {stop, stop.Add(time.Hour), "", false},
		"a later start failed":    {stop, stop.Add(time.Hour), "no memory", true},
		"only cordoned":           {time.Time{}, stop, "", false},
	} {
		g := &Guest{
			Record: &records.Guest{Outage: records.Outage{Owner: "request", StoppedAt: tc.stoppedAt}, StartFailure: tc.failure},
			VM:     &homelabv1.VirtualMachine{LastStart: fmt.Sprintf("UPID:pve1:00000001:00000001:%08X:qmstart:201:root@pam:", tc.started.Unix())},
		}
		if got := g.isOffSinceOutage(); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}

func TestOwnerIsDeadOnlyOnceNothingWorksForIt(t *testing.T) {
	for name, tc := range map[string]struct {
		owner   string
		desired Desired
		want    bool
	}{
		"the request has ended":    {"request", Desired{}, true},
		"there is no owner":        {"", Desired{}, false},
		"the request is open":      {"request", Desired{OpenRequests: []string{"request"}}, false},
		"a run claims the guest":   {"request", Desired{Claims: []records.GuestClaim{{Guest: "photos"}}}, false},
		"a run claims another":     {"request", Desired{Claims: []records.GuestClaim{{Guest: "files"}}}, true},
		"only a routine claims it": {"request", Desired{Claims: []records.GuestClaim{{Guest: "photos", Routine: true}}}, true},
	} {
		g := &Guest{Name: "photos", Record: &records.Guest{Outage: records.Outage{Owner: tc.owner}}}
		if got := (&State{Desired: tc.desired}).HasDeadOwner(g); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}

func TestNoReturnIsOwedIf(t *testing.T) {
	failedStart := records.Attempt{Action: homelabv1.Action_ACTION_START}
	for name, happen := range map[string]func(*State, *Guest){
		"the guest is a standby":   func(_ *State, g *Guest) { g.Want.State = spec.StateStopped },
		"the Spec lacks its host":  func(_ *State, g *Guest) { g.Host = nil },
		"its host was removed":     func(_ *State, g *Guest) { g.Lost = &LostVM{} },
		"its host is drained":      func(_ *State, g *Guest) { g.Host.Drained = true },
		"the cluster is discarded": func(st *State, _ *Guest) { st.Desired.DiscardedFor = "snapshot" },
		"three starts have failed": func(_ *State, g *Guest) {
			g.Record.Attempts = slices.Repeat([]records.Attempt{failedStart}, MaxAttempts)
		},
		"it was only cordoned": func(_ *State, g *Guest) { g.Record.Outage.StoppedAt = time.Time{} },
		"a disk has moved": func(_ *State, g *Guest) {
			g.Record.Outage.MayLackDisks = true
			g.Placeholders = []inventory.Place{{VM: &homelabv1.VirtualMachine{Disks: []*homelabv1.Disk{{Slot: "scsi1"}}}}}
		},
	} {
		st := &State{}
		g := &Guest{
			Want: &spec.Guest{}, Host: &inventory.Host{}, Situation: Stopped,
			Record: &records.Guest{Outage: records.Outage{Owner: "request", StoppedAt: time.Unix(1, 0)}},
		}
		if !st.OwesReturn(g) {
			t.Fatal("no return is owed to a stopped guest")
		}

		happen(st, g)
		if st.OwesReturn(g) {
			t.Errorf("%s: a return is owed, want none", name)
		}
	}
}
