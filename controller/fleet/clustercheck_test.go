package fleet

import (
	"errors"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/test/expect"
)

func TestApplicationsAreReadAgainAfterAChange(t *testing.T) {
	now := fleettest.Noon
	crashing := &homelabv1.Application{Wanted: 1}
	down := records.Application{Seen: crashing, Down: workload.ReadyGrace}
	for name, c := range map[string]struct {
		asked, changed time.Duration // ago
		application    records.Application
		due            bool
	}{
		"a quiet cluster":                  {asked: 50 * time.Second, changed: time.Hour},
		"a quiet cluster after a minute":   {asked: time.Minute, changed: time.Hour, due: true},
		"a change after the last check":    {asked: time.Second, due: true},
		"just read after a change":         {asked: time.Second, changed: 2 * time.Second},
		"pods may still follow the change": {asked: 10 * time.Second, changed: 30 * time.Second, due: true},
		"an application may be starting":   {asked: 10 * time.Second, changed: time.Hour, application: records.Application{Seen: crashing}, due: true},
		"an application stays down":        {asked: 10 * time.Second, changed: time.Hour, application: down},
	} {
		check := trackedCheck{addOnsAsked: now.Add(-c.asked), changed: now.Add(-c.changed)}
		check.Applications = []records.Application{c.application}
		expect.Equal(t, name, check.isAddOnsCheckDue(now, time.Minute), c.due)
	}
}

func TestGuestsAreUncheckedUntilAProbeIsAnswered(t *testing.T) {
	var s HostState
	for _, step := range []struct {
		name      string
		answer    answer
		unchecked bool
	}{
		{"observed", answer{obs: healthyObservation()}, true},
		{"probed without a result", answer{obs: healthyObservation(), probesRequested: true}, false},
		{"observed again", answer{obs: healthyObservation()}, false},
		{"unreachable", answer{err: errors.New("no route"), probesRequested: true}, true},
		{"back", answer{obs: healthyObservation()}, true},
	} {
		s = nextState(s, step.answer, fleettest.Noon)
		expect.Equal(t, step.name, s.Status("pve1").GetGuestsUnchecked(), step.unchecked)
	}
}
