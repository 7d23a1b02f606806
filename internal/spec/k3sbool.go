package spec

import (
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/k3s"
)

// k3sBool reports whether a setting of k3s is a boolean. k3s reads its config.yaml as YAML 1.1,
// where no and on are booleans, and does not start if a switch gets them as text. Every value that
// works as text stays text, such as a region "no" or a switch "1": a change would restart k3s.
func k3sBool(key string, n *yaml.Node) (value, ok bool) {
	if _, err := strconv.ParseBool(n.Value); n.Tag != "!!bool" && (err == nil || !k3s.IsBoolean(key)) {
		return false, false
	}
	return parseBool(n.Value)
}
