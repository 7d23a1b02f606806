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

// assignVersion assigns the version of an upgrade to a Spec that leaves the version open. It does so before the first
// step, so that any apply finishes an interrupted upgrade. An upgrade that is refused or skipped changes nothing.
func (sr *specRecords) assignVersion(ctx context.Context, w fleet.State, p *homelabv1.Plan) error {
	if !sr.req.Options.Op.Is(assess.OpUpgrade) || sr.req.Spec.K3s == nil {
		return nil
	}
	version := sr.req.Spec.K3s.Version
	if !w.Specs.Own.Written.Channel().Allows(version) || w.LastSpec.K3s.Version == version {
		return nil
	}
	if has, _ := sr.anyNodeHasVersion(w); !has && len(p.GetSteps()) == 0 {
		return nil
	}
	sr.versionBefore = w.LastSpec.K3s.Version
	return sr.storeVersion(ctx, version)
}

// rollBackVersion restores the previously assigned version after an upgrade that has not remained on any node. Otherwise no
// node could be recreated until a user notices.
func (sr *specRecords) rollBackVersion(w fleet.State) {
	if sr.versionBefore == "" || len(fleet.StepsInFlight(w.Hosts)) > 0 {
		return
	}
	if has, known := sr.anyNodeHasVersion(w); has || !known {
		return
	}
	if err := sr.storeVersion(sr.life, sr.versionBefore); err != nil {
		sr.fleet.Log.Warn("the earlier version of k3s is not stored", "error", err)
	}
}

// anyNodeHasVersion reports whether any node has the version of the run's Spec, and whether all nodes were seen.
func (sr *specRecords) anyNodeHasVersion(w fleet.State) (has, known bool) {
	all, unseen := sr.fleet.Assess(sr.req.Spec, w).NodeVersions()
	return slices.ContainsFunc(all, func(v k3s.Version) bool { return v.String() == sr.req.Spec.K3s.Version }), len(unseen) == 0
}

// storeVersion replaces the automatically assigned version of the stored Spec.
func (sr *specRecords) storeVersion(ctx context.Context, version string) error {
	var invalid error
	err := sr.changeSpec(ctx, func(record *store.Spec) bool {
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
