package k3s

import (
	"encoding/json"
	"slices"
)

// BudgetsScript lists the PodDisruptionBudgets.
const BudgetsScript = scriptEnv + "timeout -k 1 10 k3s kubectl get poddisruptionbudgets -A -o json\n"

// PodsScript lists the pods on a Node.
func PodsScript(node string) string {
	return scriptEnv + "timeout -k 1 10 k3s kubectl get pods -A -o json --field-selector=spec.nodeName=" + quote(node) + "\n"
}

// pod holds the parts of a Pod that we need.
type pod struct {
	Metadata struct {
		Namespace, Name, DeletionTimestamp string
		Labels                             map[string]string
		OwnerReferences                    []struct{ Kind string }
	}
}

// awaitsEviction reports whether a drain still has to evict the pod. DaemonSet pods and static pods
// are never evicted.
func (p pod) awaitsEviction() bool {
	return p.Metadata.DeletionTimestamp == "" &&
		!slices.ContainsFunc(p.Metadata.OwnerReferences, func(o struct{ Kind string }) bool { return o.Kind == "DaemonSet" || o.Kind == "Node" })
}

// budget holds the parts of a PodDisruptionBudget that we need.
type budget struct {
	Metadata struct{ Namespace, Name string }
	Spec     struct {
		Selector *struct {
			MatchLabels      map[string]string
			MatchExpressions []requirement
		}
	}
	Status struct{ DisruptionsAllowed int }
}

// blocksEviction reports whether the budget selects the pod and allows no disruptions.
func (b budget) blocksEviction(p pod) bool {
	if b.Spec.Selector == nil || b.Metadata.Namespace != p.Metadata.Namespace || b.Status.DisruptionsAllowed > 0 {
		return false
	}
	all := slices.Clone(b.Spec.Selector.MatchExpressions)
	for key, value := range b.Spec.Selector.MatchLabels {
		all = append(all, requirement{Key: key, Operator: "In", Values: []string{value}})
	}
	return !slices.ContainsFunc(all, func(r requirement) bool { return !r.holdsFor(p.Metadata.Labels) })
}

func (r requirement) holdsFor(labels map[string]string) bool {
	value, has := labels[r.Key]
	switch r.Operator {
	case "In":
		return has && slices.Contains(r.Values, value)
	case "NotIn":
		return !has || !slices.Contains(r.Values, value)
	}
	return has == (r.Operator == "Exists")
}

// BlockedPods returns the pods on a Node whose eviction a PodDisruptionBudget blocks, and those
// budgets, each as NAMESPACE/NAME. It parses the output of PodsScript and BudgetsScript. kubectl
// drain never names the budget, and does not even name the pod while the API server tells it to
// retry.
func BlockedPods(podList, budgetList []byte) (pods, by []string) {
	var onNode struct{ Items []pod }
	var budgets struct{ Items []budget }
	if json.Unmarshal(podList, &onNode) != nil || json.Unmarshal(budgetList, &budgets) != nil {
		return nil, nil
	}
	for _, p := range onNode.Items {
		for _, b := range budgets.Items {
			if p.awaitsEviction() && b.blocksEviction(p) {
				pods, by = append(pods, p.Metadata.Namespace+"/"+p.Metadata.Name), append(by, b.Metadata.Namespace+"/"+b.Metadata.Name)
			}
		}
	}
	slices.Sort(pods)
	slices.Sort(by)
	return slices.Compact(pods), slices.Compact(by)
}
