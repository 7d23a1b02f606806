package qemu

import (
	"testing"
	"testing/synctest"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestProbeWithoutAnAnswerExpiresAfterASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unanswered := Probe{at: time.Now()}
		running := Probe{at: time.Now(), State: State{Power: homelabv1.Power_POWER_RUNNING}}
		expect.Equal(t, "a new probe is recent", unanswered.isRecent(false), true)

		time.Sleep(time.Second)
		expect.Equal(t, "a probe without QEMU's answer is recent", unanswered.isRecent(false), false)
		expect.Equal(t, "the probe of a VM that boots is recent", running.isRecent(true), false)
		expect.Equal(t, "the probe of a running VM is recent", running.isRecent(false), true)
	})
}

func TestFreshProbeReliesOnAFullWaitForOnlyTwoSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		last := Probe{waited: time.Now()}
		expect.Equal(t, "a fresh probe relies on no wait", Probe{}.hasWaitedRecently(true), false)
		expect.Equal(t, "a fresh probe relies on a new wait", last.hasWaitedRecently(true), true)

		time.Sleep(2 * time.Second)
		expect.Equal(t, "a fresh probe relies on an older wait", last.hasWaitedRecently(true), false)
		expect.Equal(t, "another probe relies on an older wait", last.hasWaitedRecently(false), true)
	})
}
