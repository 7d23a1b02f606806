package agent

import (
	"path/filepath"
	"testing"
	"time"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

func TestStoppedGuestBootsDuringItsBackup(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	l.mustRun(1, fetchStep)
	l.mustRun(1, createStep)
	h, err := pve.Open(filepath.Join(l.dir, "hosts/pve1"))
	expect.NoError(t, "Open", err)
	pauseAt := func(point string) {
		expect.NoError(t, "Update", h.Update(func(c *node.Config) { c.Faults.Pause = point }))
	}

	d := l.agents[0].driver
	pauseAt("backup writing")
	ended := make(chan error, 1)
	go func() {
		_, err := d.BackUp(t.Context(), &driverv1.BackUpRequest{Identity: l.guest(1).GetIdentity(), Storage: "local"}, func(*homelabv1.Event) {})
		ended <- err
	}()
	isPrelaunch := func() bool {
		seen, _ := d.Inspect(t.Context(), 201)
		return seen.GetVm().GetQemuStatus() == parse.Prelaunch
	}
	if !wait.Until(t.Context(), 20*time.Millisecond, time.Minute, isPrelaunch) {
		t.Fatal("the backup has not started QEMU")
	}

	l.mustRun(1, startStep)
	l.mustRun(1, bootStep)
	pauseAt("")
	expect.NoError(t, "BackUp", <-ended)
	expect.Equal(t, "a start after the backup changes something", l.mustRun(1, startStep).result.GetChanged(), false)
}
