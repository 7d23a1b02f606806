package k3s

import (
	"slices"
	"strings"
)

// ManagedFields records which manager set each field of a Node.
type ManagedFields []struct {
	Manager string `json:"manager"`
	Fields  struct {
		Metadata struct {
			Labels      fieldSet `json:"f:labels"`
			Annotations fieldSet `json:"f:annotations"`
		} `json:"f:metadata"`
		Spec struct {
			Unschedulable *struct{} `json:"f:unschedulable"`
		} `json:"f:spec"`
	} `json:"fieldsV1"`
}

type fieldSet map[string]struct{}

func (s fieldSet) keys() (keys []string) {
	for field := range s {
		if key, ok := strings.CutPrefix(field, "f:"); ok {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// keysSetByKubectl returns the keys that somebody has set with kubectl.
func (m ManagedFields) keysSetByKubectl() (labels, annotations []string) {
	for _, entry := range m {
		if strings.HasPrefix(entry.Manager, "kubectl") {
			labels = append(labels, entry.Fields.Metadata.Labels.keys()...)
			annotations = append(annotations, entry.Fields.Metadata.Annotations.keys()...)
		}
	}
	return labels, annotations
}

// CordonManager returns the field manager of the cordon, or "" if there is none. If there are several,
// it prefers a manager other than ours.
func (m ManagedFields) CordonManager() (manager string) {
	for _, entry := range m {
		if entry.Fields.Spec.Unschedulable != nil && (manager == "" || manager == FieldManager) {
			manager = entry.Manager
		}
	}
	return manager
}
