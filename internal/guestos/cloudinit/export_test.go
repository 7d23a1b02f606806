package cloudinit

import (
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
)

// For the tests that need package schema, which imports this one.
const (
	WhyNoHostname   = hostnameReason
	ReformatWarning = reformatWarning
)

var Encode = func(n *yaml.Node) ([]byte, error) { return yamlnode.Encode(n, 2) }
