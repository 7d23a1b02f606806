package blocker

import (
	"testing"

	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/test/expect"
)

func TestFixNamesItsObstacle(t *testing.T) {
	fix := remediation.Manual("free some space")
	full := Refused("the disk is full")
	for name, tc := range map[string]struct {
		reason Reason
		want   string
	}{
		"with details":   {Refused("the disk is full\nE: a line of a log"), "the disk is full"},
		"with context":   {full.Below("the guest is stopped"), "the disk is full"},
		"with a prefix":  {full.WithPrefix("not started: "), "not started: the disk is full"},
		"a second fix":   {full.With(fix), "the disk is full"},
		"a later reason": {full.With(fix).And(Refused("the bridge is down")), "the bridge is down"},
	} {
		fixes := tc.reason.With(fix).Fixes()
		expect.Equal(t, name, fixes[len(fixes)-1].Because, tc.want)
	}
}
