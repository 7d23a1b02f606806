package spec

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

// This file warns of k3s settings that will have no effect. Releases have accepted them, and correcting one
// would change a running cluster.

var k3sFlags = k3s.Flags()

// warnOfFlag warns of a key in config that k3s does not know.
func warnOfFlag(r *reader, e entry, at string) {
	name := strings.TrimSuffix(e.key.Value, "+")
	if slices.Contains(k3sFlags, name) {
		return
	}

	name = strings.ReplaceAll(strings.TrimLeft(name, "-"), "_", "-")
	longFlags := xslices.Without(k3sFlags, func(flag string) bool { return len(flag) == 1 })
	advice := didYouMean(name, longFlags)
	if component := strings.TrimPrefix(name, "disable-"); slices.Contains(packagedComponents, component) {
		advice = " (did you mean disable: [" + component + "]?)"
		if aNo.MatchString(e.value.Value) {
			advice = " (remove this key: " + component + " runs unless disable lists it)"
		}
	} else if name == "no-deploy" {
		advice = " (did you mean disable?)"
	}
	r.warn(e.key, at, "is not a known k3s setting, and k3s ignores unknown settings%s", advice)
}

func warnOfPlaceholder(r *reader, value *yaml.Node, at string) {
	if n := yamlnode.FindPlaceholder(value); n != nil {
		r.warn(n, at, yamlnode.PlaceholderWarning)
	}
}

// warnOfOverwritten warns of the files in a node's cloudInit that a key of k3s writes too.
func (c *guestChecker) warnOfOverwritten(e guestEntry) {
	data := e.cloudInit
	if data.config == nil || e.guest.K3s == nil || c.spec.K3s == nil {
		return
	}
	paths := data.config.Files()
	for _, f := range c.spec.K3s.FilesOf(e.guest.K3s) {
		if slices.Contains(paths, f.Path) {
			key := strings.Replace(f.Setting, "images.", "source.images.", 1)
			if key == "kernel" {
				key = "config.protect-kernel-defaults"
			}
			c.warn(data.node, data.path, "write_files: %s is overwritten by k3s.%s: keep one of them", f.Path, key)
		}
	}
}
