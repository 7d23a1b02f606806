package request

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s"
)

// WithCharts returns p, or plans again after it has read the cluster's HelmCharts. They decide whether k3s may be upgraded, and show the
// version to which a chart can be pinned.
func (pl *Planner) WithCharts(ctx context.Context, req Request, w *fleet.State, p *homelabv1.Plan) *homelabv1.Plan {
	if req.Spec.K3s == nil {
		return p
	}

	steps := slices.Concat(p.GetSteps(), p.GetNext().GetPreview().GetSteps())
	upgrades := slices.ContainsFunc(steps, func(s *homelabv1.Step) bool { return action.Upgrades(s.GetChanges()) })
	isRefused := slices.ContainsFunc(p.GetNotes(), func(n *homelabv1.Note) bool { return n.GetCause() == homelabv1.Cause_CAUSE_VERSION_REFUSED })
	needsPins := !req.Unattended && len(plan.Obstacles(p)) > 0 && slices.ContainsFunc(req.Spec.K3s.Charts(), k3s.Chart.IsUnpinned)
	if (upgrades || isRefused || needsPins) && pl.fleet.ReadCharts(ctx, req.Spec, w) {
		return pl.Make(req.Spec, *w)
	}
	return p
}
