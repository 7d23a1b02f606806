package engine

import (
	"context"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// completeRunBeforeReboot corrects the record of the run that ended when its goal rebooted a host. A controller cannot know
// why it is stopped, so that run counts as interrupted until the resumed goal has seen the new boot.
func (rc *recorder) completeRunBeforeReboot(ctx context.Context, w fleet.State) error {
	op := rc.req.Options.Op
	if !rc.req.Resumed || op.Reboot() == nil {
		return nil
	}

	runs, err := rc.fleet.Store.Runs.LatestOfGoal(ctx, rc.record.GetGoalId())
	if err != nil || len(runs) < 2 {
		return err
	}

	before := runs[1] // the first is this run
	reboot := w.Maintenance[records.HostMachine(op.Host)]
	isOurs := reboot.HostUpdateID == op.Reboot().BootID
	if !isOurs || !endedWithReboot(runs[1:], reboot, w.Hosts[op.Host].Observation, rc.fleet.Now()) {
		return nil
	}

	before.State = store.StateDone
	before.NextRun = rc.record.GetRun()
	if before.Summary == nil {
		before.Summary = &homelabv1.Summary{}
	}
	before.Summary.Continues = true
	return rc.fleet.Store.Runs.Put(ctx, rc.active.key, before)
}

// endedWithReboot reports whether a host's reboot, and no failure, has ended the newest of a goal's runs. That is the run which has sent
// the reboot, or the next one, which waits for the host.
func endedWithReboot(runs []*controllerv1.RunRecord, reboot records.Maintenance, host *homelabv1.Observation, now time.Time) bool {
	r := runs[0]
	wasCutOff := r.GetState() == store.StateInterrupted && r.GetSummary().GetFailed() == 0
	awaitedReboot := r.GetRun() == reboot.Run || (len(runs) > 1 && runs[1].GetRun() == reboot.Run)
	hasNewBoot := host.GetBootId() != "" && host.GetBootId() != reboot.HostUpdateID
	bootedSince := time.Duration(host.GetUptimeSeconds())*time.Second <= now.Sub(r.GetStarted().AsTime())
	return wasCutOff && awaitedReboot && hasNewBoot && bootedSince
}
