package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/xslices"
)

// listCharts returns the cluster's HelmCharts and HelmChartConfigs.
func listCharts(ctx context.Context, api *apiReader) (all k3s.Charts, err error) {
	for _, collection := range []k3s.Collection{k3s.AllCharts, k3s.AllChartConfigs} {
		charts, err := list[k3s.Chart](ctx, api, collection)
		if err != nil && !strings.Contains(err.Error(), "(NotFound)") { // with disable-helm-controller, the kinds do not exist
			return nil, err
		}
		for _, c := range charts {
			c.IsConfig = collection == k3s.AllChartConfigs
			all = append(all, c)
		}
	}
	return all, nil
}

// addCharts describes the charts that come from a repository.
func addCharts(ctx context.Context, api *apiReader, resp *agentv1.CheckClusterResponse) error {
	all, err := listCharts(ctx, api)
	charts := xslices.Filter(all, k3s.Chart.IsFromRepository)
	if len(charts) == 0 {
		return err
	}
	claims, err := list[k3s.Claim](ctx, api, k3s.AllClaims)
	if err != nil {
		return err
	}

	for _, c := range charts {
		seen := &homelabv1.HelmChart{
			Namespace: c.Metadata.Namespace, Name: c.Metadata.Name, Pinned: !c.IsUnpinned(), Uninstalls: all.PolicyOf(c) == k3s.Reinstall,
			HasClaims: slices.ContainsFunc(claims, func(claim k3s.Claim) bool { return claim.BelongsTo(c) }),
		}
		if c.IsUnpinned() {
			revisions, _ := list[k3s.Revision](ctx, api, k3s.CurrentRevisionsOf(c)) // the version only completes a fix
			seen.InstalledVersion = k3s.InstalledVersion(revisions)
		}
		resp.Charts = append(resp.Charts, seen)
	}
	return nil
}

// addReleaseFaults adds the failed releases of the charts that our manifests have or configure.
func addReleaseFaults(ctx context.Context, api *apiReader, resp *agentv1.CheckClusterResponse) error {
	all, err := listCharts(ctx, api)
	if err != nil {
		return err
	}

	for _, c := range all.Among(xslices.Filter(all, k3s.Chart.IsOurs)) {
		revisions, err := list[k3s.Revision](ctx, api, k3s.CurrentRevisionsOf(c))
		if err != nil {
			return err
		}
		if fault := k3s.ReleaseFault(c, all.PolicyOf(c), revisions); fault != nil {
			resp.Faults = append(resp.Faults, fault)
		}
	}
	return nil
}

// holdManifests takes the Spec's manifests out of an update that must not make Helm run, and notes those that the server keeps.
func (u *k3sUpdate) holdManifests(ctx context.Context) error {
	sums, err := readOutput(ctx, u.sh, k3s.ManifestSumsScript, "the manifests")
	u.heldManifests = k3s.SpecManifestsIn(sums)
	u.k3s.Files = xslices.Without(u.k3s.GetFiles(), func(f *homelabv1.K3SFile) bool { return k3s.IsSpecManifest(f.GetPath()) })
	return err
}

// keepClaims annotates the claims of the Spec's charts, so that an upgrade of a chart that renames its claim leaves the old one with its
// files. It returns those of the charts that are unpinned in the cluster.
func (u *k3sUpdate) keepClaims(ctx context.Context, wanted k3s.Charts) (unpinned k3s.Charts, err error) {
	api := openAPIReader(ctx, u.sh)
	all, err := listCharts(ctx, api)
	if err != nil {
		return nil, fmt.Errorf("nothing was changed, because the Helm charts cannot be read: %w", err)
	}
	claims, err := list[k3s.Claim](ctx, api, k3s.AllClaims)
	if err != nil {
		return nil, fmt.Errorf("nothing was changed, because the claims of the Helm charts cannot be read: %w", err)
	}

	// A chart that is new in the Spec can take over a release that exists.
	charts := slices.Concat(all.Among(wanted), wanted.Among(wanted))
	if err := changeObjects(ctx, u.session, "protect", "the claims of the Helm charts", k3s.KeepClaimsScript, k3s.ClaimsToKeep(claims, charts)); err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	return unpinnedOf(all, wanted), nil
}

// unpinnedOf returns the charts of the Spec that are still unpinned in the cluster.
func unpinnedOf(live, wanted k3s.Charts) k3s.Charts {
	return xslices.Filter(live, func(c k3s.Chart) bool {
		_, isWanted := wanted.Find(c.Path(), false)
		return isWanted && c.IsUnpinned()
	})
}

// deployTimeout is how long k3s may need for a changed manifest. It looks every 15 seconds.
const deployTimeout = time.Minute

// deployPins writes the manifests before an upgrade, and waits until their versions have arrived. The new k3s could otherwise run Helm first.
func (u *k3sUpdate) deployPins(ctx context.Context, wanted k3s.Charts) error {
	u.progress("pinning the Helm charts")
	if err := u.installer.writeExtraFiles(ctx, copiedPaths(u.k3s)); err != nil {
		return err
	}

	api := openAPIReader(ctx, u.sh)
	arrived := false
	wait.Until(ctx, time.Second, deployTimeout, func() bool {
		live, err := listCharts(ctx, api)
		arrived = err == nil && len(unpinnedOf(live, wanted)) == 0
		return arrived
	})
	if !arrived {
		return errdefs.Errorf(errdefs.ErrUnavailable, "k3s was not upgraded, because it has not deployed the charts' versions; %v", remediation.K3sLogs.See())
	}
	return nil
}

// prepareCharts makes the manifests of an update safe for Helm. It must run before any file is written.
func (u *k3sUpdate) prepareCharts(ctx context.Context, req *agentv1.RunRequest) error {
	changes := req.GetStep().GetChanges()
	wanted := k3s.ChartsOf(u.k3s.GetFiles())
	var unpinned k3s.Charts
	var err error
	switch {
	case wanted.KeepManifests(changes):
		err = u.holdManifests(ctx)
	case len(wanted) > 0 && !u.wasInterrupted(ctx):
		unpinned, err = u.keepClaims(ctx, wanted)
	}
	if err != nil {
		return err
	}

	if err := prepareManifests(ctx, u.k3sUnit, req, u.heldManifests...); err != nil || len(unpinned) == 0 || !action.Upgrades(changes) {
		return err
	}
	return u.deployPins(ctx, wanted)
}

// wasInterrupted reports whether an earlier attempt has got past prepareCharts. k3s may be down since then.
func (u *k3sUpdate) wasInterrupted(ctx context.Context) bool {
	res, err := u.sh.Run(ctx, k3s.HasRollbackScript, nil)
	return err == nil && res.Exit == 0
}
