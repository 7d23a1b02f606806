package dispatch

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestPresentStatusesAreTheMostAdvancedOfTheLastHalt(t *testing.T) {
	snapshotAt := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	data := func(revision int64, afterSnapshot time.Duration) *agentv1.SavedStatuses {
		return &agentv1.SavedStatuses{Revision: revision, Written: timestamppb.New(snapshotAt.Add(afterSnapshot))}
	}

	for name, c := range map[string]struct {
		all  []*agentv1.SavedStatuses
		want int64
	}{
		"a server that was behind stopped last": {[]*agentv1.SavedStatuses{data(5, time.Hour+time.Minute), data(9, time.Hour)}, 9},
		"a server has data of an earlier halt":  {[]*agentv1.SavedStatuses{data(900, time.Hour), data(9, 2*time.Hour)}, 9},
		"the data is older than the snapshot":   {[]*agentv1.SavedStatuses{data(9, -time.Hour)}, 0},
	} {
		expect.Equal(t, name, choosePresentStatuses(c.all, snapshotAt).GetRevision(), c.want)
	}
}
