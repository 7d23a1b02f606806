package cloudinit

import (
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
	"github.com/homeiac/homelab/internal/xslices"
)

// Packages separates the packages that a running guest can get from the rest of a configuration. Records store it as JSON.
type Packages struct {
	Names []string `json:"names,omitempty"`
	// Rest is the digest of the configuration without Names, and Sources that of its repositories.
	Rest    string `json:"rest,omitempty"`
	Sources string `json:"sources,omitempty"`
}

// packageName matches a name, with or without a version. apt takes a hyphen at the end as a request for removal.
var packageName = regexp.MustCompile(`^\w[\w.+:=~-]*[\w+]$`)

// Packages returns the entries of the key packages that are plain names.
func (c *Config) Packages() Packages {
	var p Packages
	others := yamlnode.NewList(c.root)
	for _, item := range yamlnode.Items(yamlnode.Get(c.root, "packages")) {
		if packageName.MatchString(item.Value) {
			p.Names = append(p.Names, item.Value)
		} else {
			others.Content = append(others.Content, item)
		}
	}

	rest := yamlnode.Without(c.root, func(key, _ *yaml.Node) bool { return key.Value == "packages" })
	if len(others.Content) > 0 {
		yamlnode.Set(rest, "packages", others)
	}
	p.Rest = digest(rest)
	p.Sources = digest(yamlnode.Without(c.root, func(key, _ *yaml.Node) bool { return key.Value != "apt" && key.Value != "yum_repos" }))
	return p
}

// Missing returns the wanted packages that can be added to p. Other repositories need a new system disk, and the packages may
// come from them.
func (p Packages) Missing(want Packages) []string {
	if p.Sources != want.Sources {
		return nil
	}
	return xslices.Without(want.Names, func(name string) bool { return slices.Contains(p.Names, name) })
}

// IsSubsetOf reports whether want differs from p at most by more packages.
func (p Packages) IsSubsetOf(want Packages) bool {
	return p.Rest == want.Rest && len(want.Missing(p)) == 0
}
