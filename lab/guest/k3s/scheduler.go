package k3s

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

type toleration struct {
	Key      string `json:"key,omitempty"`
	Operator string `json:"operator,omitempty"`
	Value    string `json:"value,omitempty"`
	Effect   string `json:"effect,omitempty"`
	Seconds  *int   `json:"tolerationSeconds,omitempty"`
}

func (t taint) isToleratedBy(o toleration) bool {
	key := o.Key == "" || o.Key == t.Key
	value := o.Operator == "Exists" || o.Value == t.Value
	effect := o.Effect == "" || o.Effect == t.Effect
	return key && value && effect
}

// schedule binds each unbound pod of one Deployment to the open Node with the fewest of those pods. As in kube-scheduler, the
// effect PreferNoSchedule weighs more than that.
func schedule(pods []*pod, c cluster) {
	load := map[string]int{}
	for _, p := range pods {
		load[p.Spec.Node]++
	}

	for _, p := range pods {
		if p.Spec.Node != "" {
			continue
		}
		open := filter(c.nodes, func(n node) bool { return c.whyUnschedulable(p, n) == "" })
		if len(open) == 0 {
			p.Status.Conditions = []podCondition{c.unschedulableCondition(p)}
			continue
		}

		best := slices.MinFunc(open, func(a, b node) int {
			return cmp.Or(p.countUntoleratedTaints(a)-p.countUntoleratedTaints(b), load[a.Meta.Name]-load[b.Meta.Name])
		})
		p.Spec.Node = best.Meta.Name
		load[p.Spec.Node]++
	}
}

func (p *pod) countUntoleratedTaints(n node) int {
	return len(filter(n.Spec.Taints, func(t taint) bool { return !slices.ContainsFunc(p.Spec.Tolerations, t.isToleratedBy) }))
}

// whyUnschedulable says in kube-scheduler's words why a Node does not take a pod, or returns "".
func (c cluster) whyUnschedulable(p *pod, n node) string {
	if n.Spec.Unschedulable {
		return "were unschedulable"
	}
	for _, t := range n.Spec.Taints {
		if t.Effect != "PreferNoSchedule" && !slices.ContainsFunc(p.Spec.Tolerations, t.isToleratedBy) {
			return fmt.Sprintf("had untolerated taint {%s: %s}", t.Key, t.Value)
		}
	}

	switch {
	case !n.isReady():
		return "were not ready"
	case !selector{Labels: p.Spec.NodeSelector}.matches(n.Meta.Labels):
		return "didn't match Pod's node affinity/selector"
	case slices.ContainsFunc(c.volumes, func(v localVolume) bool { return v.isClaimedBy(p) && !v.availableOn(n) }):
		return "had volume node affinity conflict"
	}
	return ""
}

func (c cluster) unschedulableCondition(p *pod) podCondition {
	counts := map[string]int{}
	for _, n := range c.nodes {
		counts[c.whyUnschedulable(p, n)]++
	}
	var reasons []string
	for obstacle, count := range counts {
		reasons = append(reasons, fmt.Sprintf("%d node(s) %s", count, obstacle))
	}
	slices.Sort(reasons)
	message := fmt.Sprintf("0/%d nodes are available: %s.", len(c.nodes), strings.Join(reasons, ", "))
	return podCondition{Type: podScheduled.Type, Status: "False", Reason: "Unschedulable", Message: message}
}

func (v localVolume) isClaimedBy(p *pod) bool {
	type podVolume struct {
		PersistentVolumeClaim struct{ ClaimName string }
	}
	return slices.ContainsFunc(p.Spec.Volumes, func(text json.RawMessage) bool {
		used, err := decode[podVolume](text)
		return err == nil && v.Spec.ClaimRef.key() == p.Meta.Namespace+"/"+used.PersistentVolumeClaim.ClaimName
	})
}

func (v localVolume) availableOn(n node) bool {
	terms := v.Spec.NodeAffinity.Required.NodeSelectorTerms
	return len(terms) == 0 || slices.ContainsFunc(terms, func(s selector) bool { return s.matches(n.Meta.Labels) })
}
