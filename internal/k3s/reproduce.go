package k3s

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// The functions here compare a foreign installation with what a Spec can say.

// SpecConfig returns the settings that belong in a key config of the Spec. Labels, taints, certificate names and the
// settings that homelab writes by itself do not.
func (v Values) SpecConfig(r Role) map[string]any {
	config := SettingsForRole(r, v.Config())
	maps.DeleteFunc(config, func(key string, _ any) bool {
		_, owned := OwnedKey(key)
		return owned || perNodeKeys[key]
	})
	return config
}

// UnknownFlags returns the settings that a Spec cannot give to a node of the role, because we do not know them.
func (v Values) UnknownFlags(r Role) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v)), func(key string) bool { return r == Server || flagTable[key].kind != "" })
}

// OnNode returns the labels and taints of the settings that the Node still has. k3s sets a taint only when the Node
// registers, so somebody may have removed it since.
func (v Values) OnNode(n *homelabv1.Node) (labels, taints []string) {
	among := func(configured, present []string) []string {
		return xslices.Filter(configured, func(one string) bool { return slices.Contains(present, one) })
	}
	return among(v[NodeLabel], n.GetLabels()), among(v["node-taint"], n.GetTaints())
}

// LabelMap returns labels (key=value) as a Spec has them.
func LabelMap(labels []string) map[string]string {
	byKey := map[string]string{}
	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		byKey[key] = value
	}
	return byKey
}

// FlowYAML returns the value of a setting as people write it on one line of a Spec.
func FlowYAML(value any) string {
	var n yaml.Node
	_ = n.Encode(value) // strings, booleans and lists always encode
	n.Style |= yaml.FlowStyle
	text, _ := yaml.Marshal(&n)
	return strings.TrimSpace(string(text))
}

// EffectiveSums returns the digests of a Spec's files as if homelab had written the installation's own. Other registries than
// those of the Spec get a digest that no file has.
func EffectiveSums(in *homelabv1.K3SInstallation, files []File) map[string]string {
	sums := map[string]string{}
	for _, f := range files {
		switch {
		case hasFile(in, f):
			sums[f.Setting] = f.Sum()
		case f.Path == RegistriesPath && HasRegistries(in):
			sums[f.Setting] = "foreign"
		}
	}
	return sums
}

// HasRegistries reports whether an installation has a registries.yaml with any content.
func HasRegistries(in *homelabv1.K3SInstallation) bool {
	return in.GetRegistriesYaml() != "" || in.GetRegistryCredentials()
}

func hasFile(in *homelabv1.K3SInstallation, f File) bool {
	switch f.Setting {
	case "env":
		return hasVariables(in.GetEnv(), parseEnv(f.originalText))
	case kernelSetting:
		return protectsKernel(ParseValues(in.GetSettingsYaml()).Config())
	case "registries":
		return f.From == "" && sortedYAML(f.Text) == in.GetRegistriesYaml()
	}
	return false
}

func hasVariables(env, wanted map[string]string) bool {
	for name, value := range wanted {
		if env[name] != value {
			return false
		}
	}
	return true
}

// RoleOf converts a role of the protocol. It returns "" if none is set.
func RoleOf(r homelabv1.Role) Role {
	switch r {
	case homelabv1.Role_ROLE_SERVER:
		return Server
	case homelabv1.Role_ROLE_AGENT:
		return Agent
	}
	return ""
}
