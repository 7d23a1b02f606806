package plan_test

import (
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
)

func TestRehearsalDoesNotWaitForAHostThatHasJustBooted(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/op-restore.txtar")
	if err != nil {
		t.Fatal(err)
	}
	s := tell(t, archive)
	s.seen.Hosts["pve1"].Observation.UptimeSeconds = 30

	if got := plan.RehearseRestore(assess.Of(s.want, s.seen, s.now), s.seen, s.want.Operation.Snapshot); len(got) > 0 {
		t.Errorf("obstacles = %v, want none", got)
	}
}
