package records

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// recordPendingCommands records, before a step interrupts a guest, which commands the plan or a later phase runs afterwards.
// If the run does not get that far, the next run executes them.
func (r *Run) recordPendingCommands(s *homelabv1.Step, known Lookup) []Write {
	guest := s.GetGuest()
	a := s.GetAction()
	interrupts := action.Of(a).Disruptive || a == homelabv1.Action_ACTION_MIGRATE || a == homelabv1.Action_ACTION_CREATE
	own := r.hasLaterStep(s, homelabv1.Action_ACTION_VERIFY) || r.verifiesAfterReboot(s, known)
	cluster := r.hasLaterStep(s, homelabv1.Action_ACTION_VERIFY_CLUSTER)
	if !interrupts || (!own && !cluster) {
		return nil
	}

	return []Write{Update(guest, func(rec *Guest) {
		if own {
			rec.Unverified = true
		}
		if cluster {
			rec.ClusterUnverified = true
		}
	})}
}

// verifiesAfterReboot reports whether a step stops a guest for its host's reboot, and the guest is then expected to pass its commands.
func (r *Run) verifiesAfterReboot(s *homelabv1.Step, known Lookup) bool {
	g := r.sp.Guests[s.GetGuest()]
	if !r.purpose.Reboots || g == nil || s.GetAction() != homelabv1.Action_ACTION_STOP {
		return false
	}
	rec, _ := known(g.Name)
	atWork := !rec.ReadyAt.IsZero() && (rec.Lifecycle().InCluster() || !g.IsK3sNode())
	return atWork && len(g.Verify) > 0
}

// hasLaterStep reports whether the guest of s has a step with an action after s.
func (r *Run) hasLaterStep(s *homelabv1.Step, a homelabv1.Action) bool {
	passed := false
	for _, other := range r.byGuest[s.GetGuest()] {
		if passed && other.GetAction() == a {
			return true
		}
		passed = passed || other.GetId() == s.GetId()
	}
	return false
}

// RecordStepFailure records why a start or verify commands have failed. It keeps the first line, which has no command and no
// output of the guest. It returns nil for any other step.
func RecordStepFailure(s *homelabv1.Step, why string) []Write {
	why = human.FirstLine(why)
	switch s.GetAction() {
	case homelabv1.Action_ACTION_VERIFY:
		return []Write{Update(s.GetGuest(), func(rec *Guest) {
			rec.Unverified = true
			rec.VerifyFailure = why
		})}
	case homelabv1.Action_ACTION_START:
		return []Write{Update(s.GetGuest(), func(rec *Guest) { rec.StartFailure = why })}
	case homelabv1.Action_ACTION_VERIFY_CLUSTER:
		return []Write{Update(s.GetGuest(), func(rec *Guest) { rec.ClusterVerifyFailure = why })}
	default:
		return nil
	}
}

// AwaitsVerify reports whether the guest's own verify commands are pending. Those of a standby never are.
func (r Guest) AwaitsVerify(g *spec.Guest) bool {
	return r.Unverified && len(g.Verify) > 0 && !g.IsStandby()
}

// HasFailedVerify reports whether the guest's verify commands are pending because they have failed.
func (r Guest) HasFailedVerify(g *spec.Guest) bool { return r.VerifyFailure != "" && r.AwaitsVerify(g) }

// AwaitsClusterVerify reports whether the commands of k3s.verify are due for the guest.
func (r Guest) AwaitsClusterVerify(sp *spec.Spec, g *spec.Guest) bool {
	due := r.ClusterUnverified || r.ClusterVerifyFailure != ""
	return due && g.IsK3sNode() && sp.K3s != nil && len(sp.K3s.Verify) > 0
}

// HealthCheckFailure says why commands that the Spec still has for the guest have failed, or returns "".
func (r Guest) HealthCheckFailure(sp *spec.Spec, g *spec.Guest) string {
	switch {
	case r.HasFailedVerify(g):
		return r.VerifyFailure
	case r.ClusterVerifyFailure != "" && r.AwaitsClusterVerify(sp, g):
		return r.ClusterVerifyFailure
	}
	return ""
}
