package k3s

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// stateKeys are the settings that tie a node to one cluster. Each join sets them anew.
var stateKeys = []string{"server", "cluster-init", "token", "token-file", "agent-token", "agent-token-file"}

// stateEntry matches one of those settings in a configuration file, with its continuation lines.
var stateEntry = regexp.MustCompile(`(?m)^["']?(` + strings.Join(stateKeys, "|") + `)\+?["']? *:.*\n( +[^#\s].*\n)*`)

func isStateVariable(name string) bool { return slices.Contains(stateKeys, flagAliases[name]) }

// HasSettingsInUnit reports whether the unit itself has flags, or variables that are state, and a takeover can move them to
// config.yaml. They would override that file, and a reset would lack the flags.
func (in *Installation) HasSettingsInUnit() bool {
	variables := slices.Collect(maps.Keys(in.unit.environment(in.Unit, nil)))
	return len(in.obstacles) == 0 && (len(in.flags) > 0 || slices.ContainsFunc(variables, isStateVariable))
}

// FileEdit is a file with its present and its new content.
type FileEdit struct {
	Path     string
	Old, New Secret
}

// StateEdits returns the edits that remove the cluster's state from the unit's environment files and from config.yaml.d.
func (in *Installation) StateEdits() (edits []FileEdit) {
	edit := func(file, text string) {
		if text != in.files[file] {
			edits = append(edits, FileEdit{Path: file, Old: NewSecret(in.files[file]), New: NewSecret(text)})
		}
	}

	for _, file := range in.unit.values(in.Unit, "EnvironmentFile") {
		file = strings.TrimPrefix(file, "-")
		edit(file, in.withoutStateVariables(file))
	}
	for _, file := range slices.Sorted(maps.Keys(in.files)) {
		if isDropIn(ConfigPath, file) && file != AgentTokenConfigPath {
			edit(file, withoutStateKeys(in.files[file]))
		}
	}
	return edits
}

// withoutStateVariables returns the new content of an environment file. The install script's file also loses its copy of the
// Spec's proxy, which would override a new one.
func (in *Installation) withoutStateVariables(file string) string {
	ofSpec := map[string]bool{}
	specFile := "/etc/default/" + in.Unit
	if file == unitDir+in.Unit+".service.env" && strings.Contains(in.files[filesList], specFile+"\n") {
		for name := range parseEnv(in.files[specFile]) {
			ofSpec[strings.ToUpper(name)] = true
		}
	}

	var text strings.Builder
	for line := range strings.Lines(in.files[file]) {
		name, _, _ := strings.Cut(line, "=")
		name = strings.TrimSpace(name)
		if !isStateVariable(name) && !ofSpec[strings.ToUpper(name)] {
			text.WriteString(line)
		}
	}
	return text.String()
}

// withoutStateKeys returns the new content of a configuration file. The other lines stay as they are, unless the file is in an
// unusual style, such as JSON.
func withoutStateKeys(text string) string {
	text = stateEntry.ReplaceAllString(text, "")

	var settings map[string]yaml.Node
	_ = yaml.Unmarshal([]byte(text), &settings) // k3s reports an invalid file
	count := len(settings)
	for _, key := range stateKeys {
		delete(settings, key)
	}
	if len(settings) == count {
		return text
	}

	rest, _ := yaml.Marshal(settings) // it was just decoded
	return string(rest)
}

// ExportedEnv returns the variables of the unit as commands for a shell.
func (in *Installation) ExportedEnv() Secret {
	var script strings.Builder
	for name, value := range in.unit.environment(in.Unit, in.files) {
		script.WriteString("export " + quote(name+"="+value) + "\n")
	}
	return NewSecret(script.String())
}

// OwnSettings returns the settings in a node's config.yaml that are no state, and did not come from a Spec.
func OwnSettings(config string, want *homelabv1.K3SWant) Values {
	own := ParseValues(config)
	for _, key := range slices.Concat(stateKeys, want.GetAppliedKeys()) {
		delete(own, strings.TrimSuffix(key, "+"))
	}

	// The Node has its taints, and the cluster gives those back. Somebody may have removed the ones in the file.
	delete(own, "node-taint")
	own[NodeLabel] = Except(own[NodeLabel], want.GetAppliedLabels())
	if len(own[NodeLabel]) == 0 {
		delete(own, NodeLabel)
	}
	return own
}

// KeepsRegistries reports whether a node's registries.yaml stays in place of the Spec's text: it means the same, or it has a
// login that the Spec lacks.
func KeepsRegistries(own, ofSpec string) bool {
	return sortedYAML(own) == sortedYAML(ofSpec) || (hasLogin(sortedYAML(own)) && !hasLogin(ofSpec))
}
