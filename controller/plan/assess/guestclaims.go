package assess

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// No plan waits for the long step of another run. It leaves the guest or the host out, and names that run.

// CheckUnclaimed returns why a guest is not changed while another run has a long step for it. That step gives way to a repair.
func (st *State) CheckUnclaimed(g *Guest) blocker.Reason {
	if g.Condition.Health == Unhealthy {
		return blocker.Reason{}
	}
	return st.checkClaims(func(c records.GuestClaim) bool { return c.Guest == g.Name && c.IsLong() })
}

// CheckHostUnclaimed returns why a host must stay up. The restore of a VM goes on after its run has been interrupted.
func (st *State) CheckHostUnclaimed(h *inventory.Host) blocker.Reason {
	if i := slices.IndexFunc(h.Obs.GetSteps(), (*homelabv1.StepInFlight).GetLong); i >= 0 {
		return explainLongStep(h, h.Obs.GetSteps()[i])
	}
	return st.checkClaims(func(c records.GuestClaim) bool { return c.Host == h.Name && c.IsLong() })
}

// CheckMayClaim returns why a long step for a guest cannot begin.
func (st *State) CheckMayClaim(g *Guest, do homelabv1.Action) blocker.Reason {
	return st.checkClaims(records.GuestClaim{Guest: g.Name, Action: do}.IsExcludedBy)
}

// checkNotBeingRestored returns why nothing at all is done to a guest: a run restores its VM or moves the guest, or another request owns it.
func checkNotBeingRestored(st *State, g *Guest) blocker.Reason {
	h := g.Host
	isMoving := g.Target != nil && g.Record.IsStoppedForMove() && st.Desired.Operation == nil // a person may still start the guest
	if isMoving {
		h = g.Target
	}

	for _, s := range h.Obs.GetSteps() {
		if s.GetLong() && s.GetGuest() == g.Name {
			return explainLongStep(h, s)
		}
	}
	claimed := st.checkClaims(func(c records.GuestClaim) bool {
		return c.Guest == g.Name && (c.Action == homelabv1.Action_ACTION_RESTORE_VM || (isMoving && c.IsLong()))
	})
	if owner := st.Desired.Reserved[g.Name]; owner != "" && !claimed.Blocks() {
		return blocker.Skipped("the guest is out of service for the unfinished " + owner).With(remediation.Status.To("to see what that command waits for"))
	}
	if slices.Contains(st.Desired.Unconfirmed, g.Name) && !claimed.Blocks() {
		return blocker.Skipped("the guest's changes were not in the confirmed plan").With(remediation.Apply.To("to see and confirm them"))
	}
	return claimed
}

func (st *State) checkClaims(blocks func(records.GuestClaim) bool) blocker.Reason {
	for _, c := range st.Desired.Claims {
		if !c.Routine && blocks(c) {
			return blocker.Skipped(c.String()).With(followFix(c.Run))
		}
	}
	return blocker.Reason{}
}

func explainLongStep(h *inventory.Host, s *homelabv1.StepInFlight) blocker.Reason {
	return blocker.Skipped(fmt.Sprintf("step %s of run %d is still running on %s", s.GetStep(), s.GetRun(), h.Name)).With(followFix(s.GetRun()))
}

func followFix(run int64) remediation.Fix {
	return remediation.FollowRun.To("try again afterwards; to watch that run", fmt.Sprint(run))
}

// withoutClaimedBackups hides the lock and the task of each backup that a run makes. They would prevent the repair to which that run gives way.
func withoutClaimedBackups(hosts map[string]inventory.Observed, want Desired) map[string]inventory.Observed {
	for _, c := range want.Claims {
		seen, ok := hosts[c.Host]
		if c.Action != homelabv1.Action_ACTION_BACK_UP || !ok {
			continue
		}

		seen.Observation = proto.CloneOf(seen.Observation)
		if vm := want.Guests[c.Guest].VMIn(seen.Observation); vm.GetLock() == "backup" {
			vm.Lock = ""
			vm.Tasks = xslices.Without(vm.GetTasks(), func(task string) bool { return strings.Contains(task, ":vzdump:") })
		}
		hosts = maps.Clone(hosts)
		hosts[c.Host] = seen
	}
	return hosts
}
