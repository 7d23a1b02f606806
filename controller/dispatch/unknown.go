package dispatch

import (
	"github.com/homeiac/homelab/controller/fleet"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
)

// RequireYes returns ErrRefused for no, and an error of errdefs.Unknownf for unknown.
func RequireYes(allowed *homelabv1.Fact) error {
	switch {
	case fact.IsYes(allowed):
		return nil
	case fact.IsNo(allowed):
		return errdefs.Errorf(errdefs.ErrRefused, "%s", allowed.GetReason())
	}
	return errdefs.Unknownf("%s", allowed.GetReason())
}

// unknownIfUnreachable returns a refusal that rests on the state w, or unknown if w lacks an answer that the plan had.
func (r *run) unknownIfUnreachable(w fleet.State, refusal error) error {
	if unreachableReason := w.WhyUnreachableSince(r.state.Hosts); unreachableReason != "" {
		return errdefs.Unknownf("%s\n%v", unreachableReason, refusal)
	}
	return refusal
}
