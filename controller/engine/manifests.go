package engine

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// manifestWait covers one of k3s's attempts, which are 15 seconds apart.
const manifestWait = 20 * time.Second

// reportRejectedManifests waits until k3s has tried the manifests that this run has changed in a running cluster, and shows
// Kubernetes' errors. The result of the run does not depend on them.
func (sr *stageRun) reportRejectedManifests(ctx context.Context, w fleet.State) {
	changed := changedManifests(sr.progress.succeeded)
	if len(changed) == 0 || sr.req.Unattended {
		return
	}

	sp := sr.req.Spec
	servers := sr.fleet.HealthyServers(sp, w)
	began := time.Now()
	waiting, cancel := context.WithTimeout(ctx, manifestWait)
	defer cancel()

	var faults []*homelabv1.AddOnFault
	wait.Until(waiting, sr.timing.Poll, manifestWait, func() bool {
		resp, err := sr.fleet.CheckCluster(waiting, sp, servers, &agentv1.CheckClusterRequest{ManifestErrorsWithin: durationpb.New(time.Since(began))})
		if err != nil {
			return true // the periodic check reports a rejection
		}
		faults = resp.GetFaults()
		return !slices.ContainsFunc(resp.GetPendingManifests(), func(name string) bool { return changed[name] })
	})

	for _, fault := range faults {
		if changed[fault.GetName()] { // viewers get only the first line
			sr.progress.warnf("", "Kubernetes has rejected the manifest %s, and k3s keeps trying\n%s", fault.GetName(), fault.GetReason())
		}
	}
	sr.fleet.CheckAddOns(ctx, sp, &w, 0)
}

func changedManifests(steps []*homelabv1.Step) map[string]bool {
	names := map[string]bool{}
	for _, s := range steps {
		for _, c := range s.GetChanges() {
			if change := setting.Parse(c); change.Is(setting.K3sManifest) {
				names[change.Option] = true
			}
		}
	}
	return names
}
