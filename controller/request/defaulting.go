package request

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Defaulting says how the Spec of a request was completed.
type Defaulting struct {
	Choices *spec.Choices
	// BaseSpec is the Spec that the fleet followed when the values were assigned, or nil.
	BaseSpec *spec.Spec
	// New are the values that are assigned for the first time. Notes name the guests that could not be placed yet.
	New   []*homelabv1.Choice
	Notes []*homelabv1.Note
}

// addChoices adds the automatically assigned values of a short Spec to its plan. An operation stores none, and so shows none.
func (req Request) addChoices(p *homelabv1.Plan, first bool) {
	storesChoices := (req.Options.Op == nil && !req.PrecedesApply(p)) || p.GetForgetsCluster()
	if req.Defaulting == nil || !storesChoices {
		return
	}
	p.Notes = slices.Concat(p.GetNotes(), req.Defaulting.Notes)
	if first {
		p.Choices = req.Defaulting.New
	}
}

// withoutOldPlacementNotes returns the steps and notes of p, except the notes on a placement that the last written Spec has
// already asked for. A guest that did not fit before must not keep other changes from being stored. last may be nil.
func (req Request) withoutOldPlacementNotes(p *homelabv1.Plan, last *spec.Spec) *homelabv1.Plan {
	if req.Defaulting == nil || last == nil {
		return p
	}

	written := cmp.Or(req.Written, last)
	notes := xslices.Without(p.GetNotes(), func(n *homelabv1.Note) bool {
		guest := n.GetGuest()
		isOld := last.Guests[guest] != nil && slices.Equal(allowedHosts(last, guest), allowedHosts(written, guest))
		return isOld && slices.Contains(req.Defaulting.Notes, n)
	})
	return &homelabv1.Plan{Steps: p.GetSteps(), Notes: notes}
}

// allowedHosts returns the key hosts of a guest in a written Spec.
func allowedHosts(written *spec.Spec, guest string) []string {
	return cmp.Or(written.Open, &spec.Open{}).Guests[guest].Hosts
}

// FinalizeSpec replaces the tentative values of the stage before, if it had any.
func (req *Request) FinalizeSpec(ctx context.Context) error {
	if !req.Tentative || req.CompleteSpec == nil {
		return nil
	}

	final := *req
	final.Tentative = false
	if err := req.CompleteSpec(ctx, &final); err != nil {
		return fmt.Errorf("the guests are back, but the Spec is not applied yet: %w", err)
	}
	*req = final
	return nil
}
