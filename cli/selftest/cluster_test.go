package selftest

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestSecondRunFailsIfItChangesAnything(t *testing.T) {
	var test Test
	repeats := &homelabv1.Plan{Steps: []*homelabv1.Step{{Guest: "server-1", Reason: "onBoot"}}}

	expect.NoError(t, "a run without work", test.checkNothingChanged(outcome{}))
	expect.ErrorText(t, "a run with a step", test.checkNothingChanged(outcome{plan: repeats}), "changed server-1 again: onBoot")
	expect.ErrorText(t, "a run with a call", test.checkNothingChanged(outcome{calls: 2}), "2 mutating calls")
}
