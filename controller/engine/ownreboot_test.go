package engine

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestOnlyTheRunThatAwaitsARebootEndsWithIt(t *testing.T) {
	now := time.Unix(10000, 0)
	reboot := records.Maintenance{Run: 5, HostUpdateID: "old"}
	for _, c := range []struct {
		name, state, boot string
		run, uptime       int64
		want              bool
	}{
		{"it has sent the reboot", store.StateInterrupted, "new", 5, 60, true},
		{"it waits for the host", store.StateInterrupted, "new", 6, 60, true},
		{"it has failed", store.StateFailed, "new", 5, 60, false},
		{"a later run", store.StateInterrupted, "new", 7, 60, false},
		{"the host has not booted", store.StateInterrupted, "old", 5, 60, false},
		{"it began after the boot", store.StateInterrupted, "new", 6, 3600, false},
	} {
		run := &controllerv1.RunRecord{Run: c.run, State: c.state, Started: timestamppb.New(now.Add(-5 * time.Minute))}
		runs := []*controllerv1.RunRecord{run, {Run: c.run - 1}}
		host := &homelabv1.Observation{BootId: c.boot, UptimeSeconds: c.uptime}
		expect.Equal(t, c.name, endedWithReboot(runs, reboot, host, now), c.want)
	}
}
