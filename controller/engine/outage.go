package engine

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// outage is a guest that a run has taken out of service on the way to something else, and has not finished with.
type outage struct {
	guest string
	stop  *homelabv1.Step
	// irreversible is true once the guest may have lost a disk, its k3s or its membership.
	irreversible bool
	// mayHaveLeft is true if a removal from the cluster has begun, and its result is not known.
	mayHaveLeft bool
	// lacksRemoval is true if the run has not finished its planned removals. An apply would not finish them.
	lacksRemoval bool
}

// findOutages returns the outages that the steps of p have left. It omits a guest that was started and has failed to come up,
// because that failure has its own advice. restores is true if an earlier stage has stopped all nodes.
func (pr *progress) findOutages(p *homelabv1.Plan, restores bool) (all []outage) {
	byGuest := map[string][]*homelabv1.Step{}
	for _, s := range p.GetSteps() {
		byGuest[s.GetGuest()] = append(byGuest[s.GetGuest()], s)
	}

	for _, guest := range slices.Sorted(maps.Keys(byGuest)) {
		o := outage{guest: guest, irreversible: restores || p.GetForgetsCluster()}
		stopped := restores
		unfinished := p.GetForgetsCluster() && p.GetNext() != nil
		for _, s := range byGuest[guest] {
			ran := pr.mayHaveRun[s]
			done := ran && slices.Contains(pr.succeeded, s)
			switch a := s.GetAction(); {
			case a == homelabv1.Action_ACTION_STOP, a == homelabv1.Action_ACTION_HALT:
				stopped = stopped || ran
				o.stop = s
				o.irreversible = o.irreversible || s.GetKeepsData()
				o.mayHaveLeft = o.mayHaveLeft || s.GetLeavesFirst()
			case a == homelabv1.Action_ACTION_LEAVE && !done:
				o.mayHaveLeft = o.mayHaveLeft || ran
				o.lacksRemoval = true
			case records.IsRemovalStep(s):
				o.irreversible = o.irreversible || ran
				o.lacksRemoval = o.lacksRemoval || !done
			case a == homelabv1.Action_ACTION_START, a == homelabv1.Action_ACTION_RESTORE:
				unfinished = unfinished || !done
			case a == homelabv1.Action_ACTION_BOOT, a == homelabv1.Action_ACTION_JOIN:
				unfinished = unfinished || !done
				stopped = stopped && !slices.Contains(pr.failed, s)
			}
		}

		if stopped && (unfinished || o.lacksRemoval) {
			all = append(all, o)
		}
	}
	return all
}

// reportOutage says what is down when a command ends, and which command finishes the work.
func (sr *stageRun) reportOutage(w fleet.State) {
	op := sr.req.Options.Op
	finish := remediation.Apply.To("to finish the work")
	var guests []string
	for _, o := range sr.down {
		guests = append(guests, o.guest)
		if op != nil && (o.lacksRemoval || op.Is(assess.OpUpdate, assess.OpRestore, assess.OpForgetCluster)) {
			finish = remediation.Manual("to finish the work, run the same command again")
		}
	}

	if rec := w.Guests[sr.moving]; sr.moving != "" && fleet.VMOf(w.Hosts[rec.Host], rec).GetPower() != homelabv1.Power_POWER_RUNNING {
		guests = append(guests, sr.moving)
	}

	if op.Reboot() != nil {
		finish = remediation.Undrain.To("when "+op.Host+" is running, to start its guests", op.Host)
		host := w.Hosts[op.Host]
		guests = xslices.Without(w.Drained[op.Host].Guests, func(guest string) bool {
			return fleet.IsReachable(host) && fleet.VMOf(host, w.Guests[guest]).GetPower() == homelabv1.Power_POWER_RUNNING
		})
	}

	if w.Paused != "" {
		finish = remediation.Resume.To("first").FollowedBy(finish)
	}
	if len(guests) > 0 {
		sr.progress.warnf("", "out of service: %s\n%v", human.Abbreviate(guests, assess.MaxNamed), finish)
	}
}
