package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// chooseVersion makes the version of an upgrade the choice of a Spec that leaves it open. It does so before the first
// step, so that any apply finishes an interrupted upgrade. An upgrade that is refused or skipped changes nothing.
func (r *run) chooseVersion(ctx context.Context, w fleet.State, p *homelabv1.Plan) error {
	if !r.req.Options.Op.Is(assess.OpUpgrade) || r.req.Spec.K3s == nil {
		return nil
	}
	version := r.req.Spec.K3s.Version
	if !w.Specs.Own.Written.Channel().Allows(version) || w.LastSpec.K3s.Version == version {
		return nil
	}
	if has, _ := r.membersHaveVersion(w); !has && len(p.GetSteps()) == 0 {
		return nil
	}
	r.versionBefore = w.LastSpec.K3s.Version
	return r.storeVersion(ctx, version)
}

// unchooseVersion takes the earlier choice back after an upgrade that no member has kept. Otherwise no member could be
// recreated until a person notices.
func (r *run) unchooseVersion(w fleet.State) {
	if r.versionBefore == "" || len(fleet.StepsInFlight(w.Hosts)) > 0 {
		return
	}
	if has, known := r.membersHaveVersion(w); has || !known {
		return
	}
	if err := r.storeVersion(r.life, r.versionBefore); err != nil {
		r.fleet.Log.Warn("the earlier version of k3s is not stored", "error", err)
	}
}

// membersHaveVersion reports whether any member has the version of the run's Spec, and whether all members were seen.
func (r *run) membersHaveVersion(w fleet.State) (has, known bool) {
	all, unseen := r.fleet.Assess(r.req.Spec, w).MemberVersions()
	return slices.ContainsFunc(all, func(v k3s.Version) bool { return v.String() == r.req.Spec.K3s.Version }), len(unseen) == 0
}

// storeVersion replaces the version in the choices of the stored Spec.
func (r *run) storeVersion(ctx context.Context, version string) error {
	var invalid error
	err := r.changeSpec(ctx, func(record *store.Spec) bool {
		var choices spec.Choices
		invalid = json.Unmarshal(record.Choices, &choices)
		if invalid == nil {
			choices.K3sVersion = version
			record.Choices, invalid = json.Marshal(choices)
		}
		return invalid == nil
	})
	return cmp.Or(err, invalid)
}
