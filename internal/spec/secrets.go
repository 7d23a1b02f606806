package spec

import (
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/redact"
)

// warnOfSecrets warns of the secrets in the settings of k3s that are not refused. They cannot
// become errors, because releases have accepted them. Manifests and cloudInit may hold secrets.
func (c *clusterChecker) warnOfSecrets() {
	if _, k := child(c.spec.root, "k3s"); k != nil && k.Kind == yaml.MappingNode {
		for _, e := range entries(k) {
			if slices.Contains([]string{"config", "servers", "agents", "env", "registries", "source"}, e.key.Value) {
				warnOfSecretsIn(c.reader, e.value, e.key.Value, joinPath("k3s", e.key.Value))
			}
		}
	}
	seen := map[*yaml.Node]bool{} // the guests of a count share their YAML node
	for _, e := range c.guests {
		if n := valueAtPath(e.node, "k3s"); n != nil && !seen[n] {
			seen[n] = true
			warnOfSecretsIn(c.reader, n, "k3s", joinPath(e.path, "k3s"))
		}
	}
}

// warnOfSecretsIn searches the value of the key name.
func warnOfSecretsIn(r *reader, n *yaml.Node, name, path string) {
	switch {
	case name == "labels" || name == "taints": // every reader of the cluster sees them
	case n.Kind == yaml.MappingNode:
		for _, e := range entries(n) {
			warnOfSecretsIn(r, e.value, e.key.Value, joinPath(path, e.key.Value))
		}
	case n.Kind == yaml.SequenceNode:
		for i, item := range n.Content {
			warnOfSecretsIn(r, item, name, indexPath(path, i))
		}
	case name == "auth" && isValue(n), redact.Value(name, n.Value) != n.Value: // a registry's auth is user:password in Base64
		r.warn(n, path, "contains a secret, which the controller stores with the Spec; move it to a file on the hosts or guests")
	}
}
