package plan

import (
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
)

// RecheckStep returns whether a disruptive step may run now: yes, no or unknown. The controller calls it with a fresh
// observation just before sending the step.
func RecheckStep(want assess.Desired, seen assess.Observed, s *homelabv1.Step, now time.Time) *homelabv1.Fact {
	return reasonToFact(recheck(want, seen, s, now))
}

// RecheckRetriedStep is RecheckStep for a step that was sent before and did not finish. A busy VM does not block the step,
// because the step itself may have started that work. Repeating a stop that has taken effect only confirms the stop.
func RecheckRetriedStep(want assess.Desired, seen assess.Observed, s *homelabv1.Step, now time.Time) *homelabv1.Fact {
	vm := records.Guest{VMID: s.GetVmid(), UUID: s.GetUuid()}.VMIn(seen.Hosts[s.GetHost()].Observation)
	if action.Of(s.GetAction()).StopsVM && vm.GetPower() == homelabv1.Power_POWER_STOPPED {
		return fact.Yes("")
	}
	if reason := recheck(want, seen, s, now); reason.Kind != homelabv1.NoteKind_NOTE_KIND_BUSY {
		return reasonToFact(reason)
	}
	return fact.Yes("")
}

func recheck(want assess.Desired, seen assess.Observed, s *homelabv1.Step, now time.Time) blocker.Reason {
	if action.Of(s.GetAction()).Check == action.NoCheck {
		return blocker.Reason{}
	}
	return decide.Recheck(assess.Of(want, seen, now), s)
}

// reasonToFact returns yes for the zero Reason, unknown for one that lasts while information is missing, and else no. A fact has
// no fixes; the next plan shows them.
func reasonToFact(reason blocker.Reason) *homelabv1.Fact {
	why := reason.TextWithFixes().WithoutFixes()
	switch {
	case !reason.Blocks():
		return fact.Yes("")
	case reason.Kind == homelabv1.NoteKind_NOTE_KIND_SKIPPED:
		return fact.Unknown(why)
	}
	return fact.No(why)
}

// KeepsQuorum says whether the cluster keeps its quorum while a guest is off, by the observation alone.
func KeepsQuorum(st *assess.State, guest string) *homelabv1.Fact {
	return reasonToFact(decide.RecheckQuorum(st, guest))
}

// WhyInitBlocked says why no cluster may be created now, or returns "". The controller asks just before it sends an init
// step. created are the guests whose VMs this run has created.
func WhyInitBlocked(want assess.Desired, seen assess.Observed, created map[string]bool, now time.Time) string {
	return decide.RecheckInit(assess.Of(want, seen, now), created)
}

// RecheckLoss says whether a guest's VM holds no more than the list in its destroy step. The controller asks
// before each step that interrupts the guest. moved are the slots of the disks that go to the placeholder VM.
func RecheckLoss(want assess.Desired, seen assess.Observed, destroy *homelabv1.Step, moved []string, now time.Time) *homelabv1.Fact {
	return reasonToFact(decide.RecheckLoss(assess.Of(want, seen, now), destroy, moved))
}

// RecheckWindowUpdate says whether the controller may begin a guest's update by itself now. With the empty name, only a cordon counts.
func RecheckWindowUpdate(want assess.Desired, seen assess.Observed, guest string, now time.Time) *homelabv1.Fact {
	st := assess.Of(want, seen, now)
	if g := st.Guest(guest); g != nil && st.InCluster(g) && !fact.IsYes(st.Cluster.API) {
		return fact.Unknown("the k3s API does not respond" + blocker.ReasonSuffix(st.Cluster.API))
	}
	return reasonToFact(decide.CheckForeignCordons(st).As(blocker.Refused))
}
