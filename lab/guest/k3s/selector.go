package k3s

import "slices"

// selector is a label selector, or a term of a node affinity. The empty selector matches everything.
type selector struct {
	Labels      map[string]string `json:"matchLabels,omitempty"`
	Expressions []requirement     `json:"matchExpressions,omitempty"`
}

type requirement struct {
	Key      string   `json:"key"`
	Operator string   `json:"operator"`
	Values   []string `json:"values,omitempty"`
}

func (s selector) matches(labels map[string]string) bool {
	for key, want := range s.Labels {
		if got, found := labels[key]; !found || got != want {
			return false
		}
	}
	return !slices.ContainsFunc(s.Expressions, func(r requirement) bool { return !r.matches(labels) })
}

func (r requirement) matches(labels map[string]string) bool {
	value, found := labels[r.Key]
	listed := found && slices.Contains(r.Values, value)
	return map[string]bool{"In": listed, "NotIn": !listed, "Exists": found, "DoesNotExist": !found}[r.Operator]
}
