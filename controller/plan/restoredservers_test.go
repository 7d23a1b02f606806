package plan_test

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/test/expect"
)

func TestRestoreCountsUntilAllServersWereHealthy(t *testing.T) {
	s := readStory(t, "restored-majority")
	st := assess.Of(s.want, s.seen, s.now)
	expect.Equal(t, "settled beside a failing server", !st.Quorum.RestoreToSettle(st.Guest("k3s-1")).IsZero(), false)

	st.Guest("k3s-3").Condition.Health = assess.Healthy
	rec := s.want.Guests["k3s-1"]
	rec.SettledRestore = st.Quorum.RestoreToSettle(st.Guest("k3s-1"))
	s.want.Guests["k3s-1"] = rec
	expect.Contains(t, renderGraph(plan.Make(s.want, s.seen, s.now)), "join/pve3/k3s-3")
}
