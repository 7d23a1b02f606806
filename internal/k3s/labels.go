package k3s

import (
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// NodeLabel is the config.yaml key for Node labels. k3s reapplies these labels at each start
// (updateMutableLabels in pkg/agent), so a changed label must be changed in config.yaml too.
const NodeLabel = "node-label"

// The labels by which the scheduler, Longhorn and the Proxmox CSI plugin know where a Node is.
const (
	RegionLabel = "topology.kubernetes.io/region"
	ZoneLabel   = "topology.kubernetes.io/zone"
)

// IsStartupTaint reports whether a taint keeps pods off a new Node until another program removes it, as
// Cilium, a CSI driver or a cloud controller does. Set again later, it would evict those pods.
func IsStartupTaint(taint string) bool {
	key, _, _ := strings.Cut(withoutValue(taint), ":")
	return strings.HasSuffix(key, "/agent-not-ready") || key == "cni.istio.io/not-ready" || key == "node.cloudprovider.kubernetes.io/uninitialized"
}

// LabelsIn returns the labels of a config.yaml, as key=value.
func LabelsIn(config string) []string {
	var c struct {
		Labels []string `yaml:"node-label"`
	}
	_ = yaml.Unmarshal([]byte(config), &c) // we always write a list
	return c.Labels
}

// Relabel replaces the label from with the label to in a config.yaml. If to is empty, it removes
// the label.
func Relabel(config []byte, from, to string) ([]byte, error) {
	labels := LabelsIn(string(config))
	i := slices.Index(labels, from)
	if i < 0 {
		return config, nil
	}

	var all map[string]any
	if err := yaml.Unmarshal(config, &all); err != nil {
		return nil, errors.New("its config.yaml is not YAML") // the parser's error could quote the file
	}

	labels[i] = to
	if to == "" {
		labels = slices.Delete(labels, i, i+1)
	}
	all[NodeLabel] = labels
	if len(labels) == 0 {
		delete(all, NodeLabel)
	}

	text, err := yaml.Marshal(all)
	return append([]byte(header), text...), err
}

// withoutValue returns the part that identifies a label or taint in Kubernetes: a label's key, or a
// taint's key and effect. A Node can have the same taint key with several effects.
func withoutValue(s string) string {
	rest, effect, taint := strings.Cut(s, ":")
	key, _, _ := strings.Cut(rest, "=")
	if taint {
		return key + ":" + effect
	}
	return key
}
