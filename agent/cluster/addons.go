package cluster

import (
	"context"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
)

// CheckCluster reports the faults of k3s's components and of the manifests, the applications, and where workloads keep data.
// It reads only what is asked for.
func (s *Steps) CheckCluster(ctx context.Context, req *agentv1.CheckClusterRequest) (*agentv1.CheckClusterResponse, error) {
	sh, err := s.Guests.Open(ctx, req.GetThrough())
	if err != nil {
		return nil, err
	}
	defer sh.Close()

	api := openAPIReader(ctx, sh)
	resp := &agentv1.CheckClusterResponse{}
	if len(req.GetComponents()) > 0 || req.GetApplications() {
		err = addComponentsAndApplications(ctx, api, req.GetComponents(), resp)
	}
	if within := req.GetManifestErrorsWithin(); err == nil && within != nil {
		err = addManifestFaults(ctx, api, within.AsDuration(), resp)
	}
	if err == nil && req.GetManifestErrorsWithin() != nil {
		err = addReleaseFaults(ctx, api, resp)
	}
	if err == nil && req.GetCharts() {
		err = addCharts(ctx, api, resp)
	}
	if err == nil && req.GetHostPaths() {
		err = addWorkloadData(ctx, api, resp)
	}
	return resp, err
}

// addComponentsAndApplications adds the faults of the components, and the applications. Outside kube-system, it reads pods only in
// the namespaces where an application may have no Ready pod.
func addComponentsAndApplications(ctx context.Context, api *apiReader, components []string, resp *agentv1.CheckClusterResponse) error {
	c, err := readNodesAndPods(ctx, api, k3s.PodsIn(k3s.SystemNamespace))
	if err != nil {
		return err
	}
	if err := addOwners(ctx, api, c); err != nil {
		return err
	}

	for _, namespace := range c.NamespacesInDoubt() {
		if namespace == k3s.SystemNamespace {
			continue
		}
		if err := addPods(ctx, api, k3s.PodsIn(namespace), c); err != nil {
			return err
		}
	}

	var jobs []workload.Job
	if c.NeedsJobs(components) {
		if jobs, err = list[workload.Job](ctx, api, k3s.SystemJobs); err != nil {
			return err
		}
	}

	for _, name := range components {
		if fault := c.ComponentFault(name, jobs); fault != nil {
			resp.Faults = append(resp.Faults, fault)
		}
	}
	resp.Applications = c.Applications(components)
	return nil
}

// addOwners adds all Deployments and StatefulSets.
func addOwners(ctx context.Context, api *apiReader, c *workload.Cluster) error {
	for kind, collection := range map[string]k3s.Collection{workload.Deployment: k3s.AllDeployments, workload.StatefulSet: k3s.AllStatefulSets} {
		owners, err := list[workload.Owner](ctx, api, collection)
		if err != nil {
			return err
		}
		c.AddOwners(kind, owners)
	}
	return nil
}

// addManifestFaults adds the manifests that are pending or rejected. The log alone could be about an earlier version of a file.
func addManifestFaults(ctx context.Context, api *apiReader, within time.Duration, resp *agentv1.CheckClusterResponse) error {
	sums, err := api.sh.Run(ctx, k3s.ManifestSumsScript, nil)
	if err != nil {
		return err
	}
	addons, _ := list[k3s.Addon](ctx, api, k3s.Addons) // without the list, all manifests are pending
	pending := k3s.PendingManifests(sums.Stdout, addons)
	if len(pending) == 0 {
		return nil
	}

	log, err := api.sh.Run(ctx, k3s.ManifestErrorsScript(within), nil)
	if err != nil {
		return err
	}
	for _, name := range pending {
		if fault := k3s.FindRejection(log.Stdout, name); fault != nil {
			resp.Faults = append(resp.Faults, fault)
		} else {
			resp.PendingManifests = append(resp.PendingManifests, name)
		}
	}
	return nil
}

// addWorkloadData adds the hostPaths with data, and the replicated workloads.
func addWorkloadData(ctx context.Context, api *apiReader, resp *agentv1.CheckClusterResponse) error {
	c, err := readNodesAndPods(ctx, api, k3s.AllPods)
	if err != nil {
		return err
	}
	if err := addOwners(ctx, api, c); err != nil {
		return err
	}

	resp.HostPaths = c.HostPaths()
	resp.Replicated = c.Replicated()
	return nil
}
