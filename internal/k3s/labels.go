package k3s

import (
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// NodeLabel is the key of config.yaml with labels. k3s gives them to its Node again at each start
// (updateMutableLabels in pkg/agent), so a label that changes must change there too.
const NodeLabel = "node-label"

// LabelsIn returns the labels of a config.yaml, as key=value.
func LabelsIn(config string) []string {
	var c struct {
		Labels []string `yaml:"node-label"`
	}
	_ = yaml.Unmarshal([]byte(config), &c) // what we wrote is a list
	return c.Labels
}

// Relabel replaces a label in a config.yaml. An empty to removes it.
func Relabel(config []byte, from, to string) ([]byte, error) {
	labels := LabelsIn(string(config))
	i := slices.Index(labels, from)
	if i < 0 {
		return config, nil
	}
	var all map[string]any
	if err := yaml.Unmarshal(config, &all); err != nil {
		return nil, errors.New("its config.yaml is not YAML") // the cause would quote it
	}
	if labels[i] = to; to == "" {
		labels = slices.Delete(labels, i, i+1)
	}
	if all[NodeLabel] = labels; len(labels) == 0 {
		delete(all, NodeLabel)
	}
	text, err := yaml.Marshal(all)
	return append([]byte(header), text...), err
}

// withoutValue is what Kubernetes knows a label or a taint by: a label by its key, a taint by its key and its
// effect. A Node can have one key with several effects.
func withoutValue(s string) string {
	rest, effect, taint := strings.Cut(s, ":")
	key, _, _ := strings.Cut(rest, "=")
	if taint {
		return key + ":" + effect
	}
	return key
}
