package show

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
)

// The effects of single actions that the report of a run refers to.
var (
	rollback   = words.OfAction(homelabv1.Action_ACTION_ROLLBACK)
	creation   = words.OfAction(homelabv1.Action_ACTION_CREATE)
	newCluster = words.OfAction(homelabv1.Action_ACTION_INIT)
	installing = words.OfAction(homelabv1.Action_ACTION_INSTALL)
	joining    = words.OfAction(homelabv1.Action_ACTION_JOIN)
	changing   = words.OfAction(homelabv1.Action_ACTION_CHANGE)
	updating   = words.OfAction(homelabv1.Action_ACTION_UPDATE)
)

func actionList(actions ...homelabv1.Action) []homelabv1.Action { return actions }

// actionInfo returns the row of a step's action, with the words that a run shows for this step.
func actionInfo(s *homelabv1.Step) action.Info {
	i := action.Of(s.GetAction())
	if action.VariantOf(s).Renames() {
		i.Phase = "renaming"
		i.Done = words.Rename.PastTense
	}
	if action.VariantOf(s) == action.ReclaimVM && !action.IsOfMove(s) {
		i.Phase = "repairing"
		i.Done = words.Reclaim.PastTense
	}
	if outline.IsImageStep(s) { // the name of the image or template follows
		i.Phase = i.ColumnPhase()
	}
	return i
}

// BeginsReboot reports whether an event is the start of a step of p that reboots a host.
func BeginsReboot(p *homelabv1.Plan, e *homelabv1.Event) bool {
	reboot := outline.FirstStepWith(p.GetSteps(), homelabv1.Action_ACTION_REBOOT)
	return reboot != nil && e.GetStep() == reboot.GetId() && e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_STARTED
}

// isDetach reports whether a step moves a guest's disks to another VM.
func isDetach(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_DETACH }

// KubectlAdvice returns how to update kubectl after a plan, or "" if nothing changes for it.
func KubectlAdvice(p *homelabv1.Plan) string {
	merge := func(purpose string) string {
		return remediation.Command("kubeconfig").To(purpose, "--merge").ForSpec(p.GetSpec()).String()
	}

	for _, s := range p.GetSteps() {
		if newCluster.In(actionList(s.GetAction())) {
			return merge("To use the new cluster with kubectl")
		}
		for _, c := range s.GetChanges() {
			switch change := setting.Parse(c); {
			case !change.Is(setting.K3sEndpoint):
			case change.Op == setting.Modify: // the values are digests of kube-vip's manifest, which holds more than the address
				return merge("If the address of the API has changed, update kubectl")
			default:
				return merge("The address of the API has changed. To update kubectl")
			}
		}
	}
	return ""
}

// RenamesGuest reports whether a plan renames a guest.
func RenamesGuest(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return action.VariantOf(s).Renames() })
}

// ReclaimsGuest reports whether a plan reclaims a guest's VM.
func ReclaimsGuest(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return action.VariantOf(s) == action.ReclaimVM })
}

// CreatesVM reports whether a plan creates a VM.
func CreatesVM(p *homelabv1.Plan) bool {
	return outline.FirstStepWith(p.GetSteps(), creation.Needs[0]) != nil
}

// ChangesManifests reports whether a plan changes the manifests of the servers.
func ChangesManifests(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool {
		return setting.Contains(s.GetChanges(), setting.K3sManifest)
	})
}
