package workload

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/k3s"
)

// Service holds the parts of a Service that we need.
type Service struct {
	Metadata metadata
	Spec     struct{ Selector map[string]string }
}

// EndpointSlice holds the parts of an EndpointSlice that we need.
type EndpointSlice struct {
	Endpoints []struct{ TargetRef k3s.ObjectRef }
}

// Policy is a network policy of any kind.
type Policy struct {
	APIVersion  string
	Metadata    metadata
	Spec, Specs json.RawMessage
}

type policyPeer struct{ PodSelector, NamespaceSelector *selector }

// servicesOf returns the Services that select a pod after a change of its labels.
func (c *Cluster) servicesOf(p *Pod, patch k3s.Patch) (all []Service) {
	labels := p.labelsAfter(patch)
	for _, s := range c.Services {
		if s.Metadata.Namespace == p.Metadata.Namespace && len(s.Spec.Selector) > 0 && hasLabels(labels, s.Spec.Selector) {
			all = append(all, s)
		}
	}
	return all
}

func (c *Cluster) isEndpoint(p *Pod) bool {
	for _, slice := range c.Slices {
		for _, e := range slice.Endpoints {
			if e.TargetRef == p.Metadata.ObjectRef {
				return true
			}
		}
	}
	return false
}

// findIsolation returns the removal of labels that takes a pod out of all its Services. It is empty if a policy could notice it.
func (c *Cluster) findIsolation(p *Pod) k3s.Patch {
	patch := k3s.Patch{}
	for _, key := range slices.Sorted(maps.Keys(p.Metadata.Labels)) {
		before := len(c.servicesOf(p, patch))
		patch[key] = nil
		if len(c.servicesOf(p, patch)) == before || c.affectsPolicy(p, patch) {
			delete(patch, key)
		}
	}

	if len(c.servicesOf(p, patch)) > 0 {
		return nil
	}
	return patch
}

// affectsPolicy reports whether a change of a pod's labels could change what a network policy allows.
func (c *Cluster) affectsPolicy(p *Pod, patch k3s.Patch) bool {
	return slices.ContainsFunc(c.Policies, func(policy Policy) bool { return policy.dependsOn(p, patch) })
}

func (policy Policy) dependsOn(p *Pod, patch k3s.Patch) bool {
	var spec struct {
		policyPeer
		Ingress, Egress []struct{ From, To []policyPeer }
	}
	if policy.APIVersion != "networking.k8s.io/v1" || json.Unmarshal(policy.Spec, &spec) != nil {
		return policy.mentions(patch)
	}

	peers := []policyPeer{spec.policyPeer}
	for _, rule := range slices.Concat(spec.Ingress, spec.Egress) {
		peers = slices.Concat(peers, rule.From, rule.To)
	}
	return slices.ContainsFunc(peers, func(peer policyPeer) bool {
		inReach := peer.NamespaceSelector != nil || policy.Metadata.Namespace == p.Metadata.Namespace
		return inReach && peer.PodSelector.matches(p.Metadata.Labels) != peer.PodSelector.matches(p.labelsAfter(patch))
	})
}

// servicePeer matches the rules of Cilium and Calico that name a Service in place of its pods.
var servicePeer = regexp.MustCompile(`"(toServices|services)"`)

// mentions judges the policy of a network plugin, whose selectors have a syntax of their own.
func (policy Policy) mentions(patch k3s.Patch) bool {
	text := string(policy.Spec) + string(policy.Specs)
	for key := range patch {
		if strings.Contains(text, key) {
			return true
		}
	}
	leavesServices := patch[ReleasedLabel] == nil
	return leavesServices && servicePeer.MatchString(text)
}
