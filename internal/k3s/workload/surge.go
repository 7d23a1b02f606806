package workload

import (
	"cmp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// SurgeAnnotation is "false" on a Deployment or a pod that must never run twice.
const SurgeAnnotation = "homelab/surge"

// MayRunTwice reports whether a pod, judged by itself, is safe and useful beside its replacement.
func (p *Pod) MayRunTwice() bool {
	id, _ := p.workload()
	if id.Kind != Deployment || p.Metadata.Annotations[SurgeAnnotation] == "false" {
		return false
	}

	sharesData := slices.ContainsFunc(p.Spec.Volumes, func(v podVolume) bool {
		return cmp.Or(v.ConfigMap, v.Secret, v.Projected, v.DownwardAPI, v.EmptyDir) == nil
	})
	containers := slices.Concat(p.Spec.InitContainers, p.Spec.Containers)
	usesHost := p.Spec.HostNetwork || len(p.Spec.ResourceClaims) > 0 || slices.ContainsFunc(containers, container.usesHost)
	hasProbe := slices.ContainsFunc(p.Spec.Containers, func(c container) bool { return c.ReadinessProbe != nil })
	return hasProbe && !sharesData && !usesHost
}

// usesHost reports whether a container has a port or a device of its Node. The resources of device plugins have a domain, and a
// privileged container has all devices.
func (c container) usesHost() bool {
	for resource := range c.Resources.Limits {
		if strings.Contains(resource, "/") {
			return true
		}
	}
	return c.hasHostPort() || c.SecurityContext.Privileged
}

func (c container) hasHostPort() bool {
	for _, port := range c.Ports {
		if port.HostPort != 0 {
			return true
		}
	}
	return false
}

// allowsSurge is false for a Deployment that was not read.
func (o Owner) allowsSurge() bool {
	strategy := o.Spec.Strategy
	maxSurge := strings.Trim(string(strategy.RollingUpdate.MaxSurge), `"%`)
	return strategy.Type == "RollingUpdate" && maxSurge != "0" && o.Metadata.Annotations[SurgeAnnotation] != "false"
}

// startsReplacementFirst reports whether an outage starts the replacement of a Ready pod first.
func (c *Cluster) startsReplacementFirst(p *Pod, o *homelabv1.Outage) bool {
	keepsServing := o.GetKeepsContainers() && c.node(p.Spec.NodeName).keepsPodsReady()
	return !keepsServing && c.canSurge(p, o) && !c.waitsForWorker(p, o)
}

// canSurge reports whether a Ready pod could leave the Nodes of an outage without a failed request.
func (c *Cluster) canSurge(p *Pod, o *homelabv1.Outage) bool {
	id, _ := p.workload()
	if !o.GetSurges() || !p.MayRunTwice() || !c.Owners[id].allowsSurge() || !c.canMove(p, o) {
		return false
	}

	budgets := c.blockingBudgets(p)
	canLeaveThen := len(budgets) == 0 || (len(budgets) == 1 && budgets[0].Status.CurrentHealthy >= budgets[0].Status.DesiredHealthy)
	release := p.renameLabel(HashLabel, ReleasedLabel)
	services := len(c.servicesOf(p, nil))
	staysInService := services > 0 && len(c.servicesOf(p, release)) == services
	return canLeaveThen && staysInService && !c.affectsPolicy(p, release)
}

// TaintChanges returns the changes that add and remove k3s.RollingTaint. The pending Nodes need it, and those with a released pod.
func (c *Cluster) TaintChanges(pending []string) (add, remove []Change) {
	wanted := slices.Concat(pending, nodesOf(c.releasedPods()))
	for _, n := range c.Nodes {
		name := n.Metadata.Name
		has := slices.ContainsFunc(n.Spec.Taints, func(t taint) bool { return t.Key == k3s.RollingKey })
		needs := slices.Contains(wanted, name)

		switch {
		case needs && !has:
			add = append(add, changeTaint(name, k3s.SettingChange{To: k3s.RollingTaint}))
		case has && !needs:
			remove = append(remove, changeTaint(name, k3s.SettingChange{From: k3s.RollingTaint}))
		}
	}
	return add, remove
}

// Findings returns the pods that need attention between runs.
func (c *Cluster) Findings() *homelabv1.PodFindings {
	_, untaint := c.TaintChanges(nil)
	canSettle := c.PlanMoves().ChangesPods() || len(untaint) > 0 || len(c.PlanReturn().Untaint) > 0
	return &homelabv1.PodFindings{Released: podPaths(c.releasedPods()), CanSettle: canSettle, Stuck: c.stuckPods()}
}
