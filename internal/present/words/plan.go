package words

import (
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/text/human"
)

// Cost says what a change interrupts. stops is whether the same plan stops the guest's VM.
func Cost(c *homelabv1.Change, stops bool) string {
	switch {
	case c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_K3S:
		return "restarts k3s"
	case c.GetCost() != homelabv1.ChangeCost_CHANGE_COST_RESTART:
		return "live"
	case stops:
		return "restarts the VM"
	}
	return "at the next start"
}

// StopsVM reports whether one of the steps stops a guest's VM.
func StopsVM(steps []*homelabv1.Step, guest string) bool {
	return slices.ContainsFunc(steps, func(s *homelabv1.Step) bool {
		return s.GetGuest() == guest && s.GetAction() == homelabv1.Action_ACTION_STOP
	})
}

// StepName returns the verb for a step.
func StepName(s *homelabv1.Step) string {
	if action.VariantOf(s).Renames() {
		return Rename.Word
	}
	return action.Name(s.GetAction())
}

// NextPhase introduces the steps that the controller runs after p under the same confirmation.
func NextPhase(p *homelabv1.Plan) string {
	switch next := p.GetNext(); {
	case p.GetForgetsCluster():
		return "Phase 2 also makes these changes"
	case len(next.GetSpecs()) > 0:
		return "Then the same for Spec " + human.Enumerate(next.GetSpecs())
	case len(next.GetRepairs()) > 0:
		return "If no other repair helps, and if it is safe, apply continues with"
	case action.AdoptsRestoredVM(p):
		return "After the adoption, the guest is put into service"
	case slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return action.VariantOf(s) == action.ReclaimVM }):
		return "After restoring access, apply continues with"
	}
	return "After the rename, apply continues with"
}

// LaterMoves announces the moves that follow p, or returns "".
func LaterMoves(p *homelabv1.Plan) string {
	guests := p.GetNext().GetMoves()
	if moving := p.GetNext().GetMoving(); moving != "" && !slices.Contains(guests, moving) {
		guests = append([]string{moving}, guests...)
	}
	if len(guests) == 0 {
		return ""
	}
	return "After that, apply moves " + strings.Join(guests, ", then ") + "."
}

// LaterRecreations announces the guests that are recreated after p, or returns "".
func LaterRecreations(p *homelabv1.Plan) string {
	guests := p.GetNext().GetRecreates()
	if len(guests) == 0 {
		return ""
	}

	verb := "are"
	if len(guests) == 1 {
		verb = "is"
	}
	return fmt.Sprintf("After that, %s %s recreated with a new system disk, one guest at a time. Data disks are kept. "+
		"A guest that needs --destroy is skipped.", human.Enumerate(guests), verb)
}

// AllHealthy begins the summary of a plan that leaves all n guests unchanged.
func AllHealthy(n int) string {
	switch n {
	case 0:
		return "No guest is running"
	case 1:
		return "The only guest is healthy"
	}
	return fmt.Sprintf("All %d guests healthy", n)
}
