package agent

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/cluster"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

// After a power cut, k3s waits for the other servers and cloud-init waits for k3s. The run that would start those servers must
// therefore not wait for cloud-init.
func TestServerCountsAsBootedWithoutQuorum(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	for n := 1; n <= 2; n++ {
		for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
			l.mustRun(n, a)
		}
	}
	l.mustRun(1, initStep)
	l.mustRun(2, joinStep, l.joinThroughFirstServer())

	for n := 1; n <= 2; n++ {
		if _, err := l.agents[n-1].driver.Stop(t.Context(), &driverv1.StopRequest{Identity: l.guest(n).GetIdentity(), Force: true}, func(*homelabv1.Event) {}); err != nil {
			t.Fatal(err)
		}
	}

	l.mustRun(1, startStep)
	l.mustRun(1, bootStep)
	// An agent that started after the power cut has no cached results.
	l.agents[0].cluster.Inspector = &cluster.Inspector{Guests: l.agents[0].guests, Now: time.Now}
	guestProbe := l.probeGuest(1)
	if got := guestProbe.GetBooted(); !fact.IsYes(got) {
		t.Fatalf("booted = %v, want yes", got)
	}
	if got := guestProbe.GetK3S().GetServerActive(); fact.IsYes(got) {
		t.Fatalf("k3s server active = %v, want other than yes", got)
	}
	text := guestProbe.GetCloudInit().GetReason()
	if got := guestProbe.GetCloudInit(); !fact.IsYes(got) {
		t.Errorf("cloud init = %v, want yes", got)
	}
	expect.Contains(t, text, "running")

	l.mustRun(2, startStep)
	l.mustRun(2, bootStep)
	for n := 1; n <= 2; n++ {
		for !fact.IsYes(l.probeGuest(n).GetK3S().GetServerActive()) {
			if t.Context().Err() != nil {
				t.Fatal("k3s did not come back")
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}
