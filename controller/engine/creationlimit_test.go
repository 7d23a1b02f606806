package engine

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// No more new guests are created or boot on a host at once than its limits allow. Existing guests and other hosts do not
// wait, and a failure frees a slot.
func TestCreationLimiterLimitsNewGuestsPerHost(t *testing.T) {
	for _, limits := range []creationLimits{{created: 2, busy: 2}, {created: 1, busy: 3}} {
		checkCreationLimits(t, limits)
	}
}

func checkCreationLimits(t *testing.T, limits creationLimits) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var steps []*homelabv1.Step
		chain := func(host, guest string, actions ...homelabv1.Action) {
			var after []string
			for _, a := range actions {
				id := fmt.Sprintf("%s/%s/%s", strings.ToLower(strings.TrimPrefix(a.String(), "ACTION_")), host, guest)
				steps = append(steps, &homelabv1.Step{Id: id, Action: a, Host: host, Guest: guest, After: after})
				after = []string{id}
			}
		}
		for i := range 5 {
			chain("pve1", fmt.Sprintf("new-%d", i), homelabv1.Action_ACTION_CREATE, homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT)
		}
		chain("pve1", "old", homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT)
		chain("pve2", "other", homelabv1.Action_ACTION_CREATE)

		d := newStepRecorder()
		d.fails["create/pve1/new-0"] = stepOutcome{err: errors.New("no space")}
		q := &scheduler{
			do: d.do, skip: func(s *homelabv1.Step, reason string) { d.skipped[s.GetId()] = reason },
			limiter: newCreationLimiter(steps, func(string) creationLimits { return limits }),
		}
		q.run(t.Context(), steps)

		begun := map[string]int{}
		for _, e := range d.entries {
			var id string
			var at int
			if _, err := fmt.Sscanf(e, "%s +%d", &id, &at); err != nil {
				t.Fatal(err)
			}
			begun[id] = at
		}
		if len(begun) != 16 {
			t.Errorf("begun = %v, want 16 steps", begun)
		}
		if len(d.skipped) != 2 {
			t.Errorf("skipped = %v, want 2 steps", d.skipped)
		}
		for _, id := range []string{"start/pve1/old", "create/pve2/other"} {
			if begun[id] != 0 {
				t.Errorf("%s began after %d s, want no delay", id, begun[id])
			}
		}

		var most creationLimits
		for second := range 12 {
			busy := 0
			created := 0
			for i := range 5 {
				guest := fmt.Sprintf("/pve1/new-%d", i)
				if second == begun["create"+guest] {
					created++
				}
				from, starts := begun["start"+guest]
				if second == begun["create"+guest] || starts && second >= from && second <= begun["boot"+guest] {
					busy++
				}
			}
			most = creationLimits{max(most.created, created), max(most.busy, busy)}
		}
		if most != limits {
			t.Errorf("at once %+v, want %+v: %v", most, limits, begun)
		}
	})
}
