package k3s

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/redact"
)

// Values holds settings of k3s by the name of their flag. Only a flag that can be repeated has several values.
type Values map[string][]string

// add appends to a repeatable flag, and replaces the value of any other.
func (v Values) add(key string, values ...string) {
	for _, value := range values {
		switch {
		case splitsAtCommas(key):
			for part := range strings.SplitSeq(value, ",") {
				if part = strings.TrimSpace(part); part != "" && !slices.Contains(v[key], part) {
					v[key] = append(v[key], part)
				}
			}
		case isRepeatable(key):
			v[key] = append(v[key], value)
		default:
			v[key] = []string{value}
		}
	}
}

// Get returns the values of a flag, separated by commas.
func (v Values) Get(key string) string { return strings.Join(v[key], ",") }

// parseFlags reads the arguments that follow "k3s server" or "k3s agent". k3s stops at the first word that is no flag, such as the
// true in "--etcd-expose-metrics true" (k3s issue 6207). ignored has the flags after that word.
func parseFlags(args []string) (flags, ignored Values) {
	flags = Values{}
	ignored = Values{}
	into := flags
	for i := 0; i < len(args); i++ {
		key, value, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if !strings.HasPrefix(args[i], "-") || key == "" {
			into = ignored
			continue
		}

		key = cmp.Or(flagAliases["-"+key], key)
		needsValue := flagTable[key].kind != "" || isSecretKey(key)
		switch {
		case hasValue:
		case !IsBoolean(key) && i+1 < len(args) && (needsValue || !strings.HasPrefix(args[i+1], "-")):
			i++
			value = args[i]
		default:
			value = "true"
		}
		into.add(key, value)
	}
	return flags, ignored
}

// oldBooleans are the further booleans of YAML 1.1, which k3s reads.
var oldBooleans = map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}

// addFile adds the settings of a configuration file. A key replaces that of an earlier file, unless it ends in a plus sign.
func (v Values) addFile(text string) error {
	var file map[string]any
	if yaml.Unmarshal([]byte(text), &file) != nil {
		return errors.New("is not valid YAML") // the parser's error could quote the file
	}

	for _, written := range slices.Sorted(maps.Keys(file)) {
		key, appends := strings.CutSuffix(written, "+")
		if !appends {
			delete(v, key)
		}
		switch value := file[written].(type) {
		case nil:
		case []any:
			v.add(key, SettingValues(value)...)
		default:
			text := fmt.Sprint(value)
			v.add(key, cmp.Or(oldBooleans[text], text))
		}
	}
	return nil
}

// ParseValues is the inverse of Values.YAML.
func ParseValues(text string) Values {
	v := Values{}
	_ = v.addFile(text) // we wrote the text
	return v
}

// Config returns the settings with the types of a Spec's k3s.config.
func (v Values) Config() map[string]any {
	config := map[string]any{}
	for key, values := range v {
		kind := flagTable[key].kind
		switch text := v.Get(key); {
		case kind == listFlag, kind == setFlag, kind == "" && len(values) > 1:
			config[key] = values
		case text == "true" || text == "false":
			config[key] = text == "true"
		default:
			config[key] = text
		}
	}
	return config
}

// YAML returns the settings in the syntax of config.yaml. It is never empty.
func (v Values) YAML() string {
	text, _ := yaml.Marshal(v.Config()) // strings and booleans always encode
	return string(text)
}

// withoutSecrets returns the settings that may be stored and shown, and the names of the others except the join tokens.
func (v Values) withoutSecrets() (public Values, secrets []string) {
	public = Values{}
	for key, values := range v {
		switch text := strings.Join(values, " "); {
		case slices.Contains([]string{"token", "token-file", "agent-token", "agent-token-file"}, key):
		case key == "datastore-endpoint" || redact.Value(key, text) != text:
			secrets = append(secrets, key)
		default:
			public[key] = values
		}
	}
	return public, secrets
}

// splitBoolean matches a --flag=true that the annotation has split into two words.
var splitBoolean = regexp.MustCompile(`("--[\w-]+)", *"(?i:(true|false|[01tf]))"`)

// settingsOfNode returns the settings in the annotation k3s.io/node-args without their secrets, or "" if it cannot be read.
func settingsOfNode(annotation string) string {
	var args []string
	annotation = splitBoolean.ReplaceAllString(annotation, `$1=$2"`)
	if json.Unmarshal([]byte(annotation), &args) != nil || len(args) == 0 {
		return ""
	}

	v, _ := parseFlags(args[1:])
	public, _ := v.withoutSecrets()
	return public.YAML()
}

// NodeArgsAnnotation has the command line with which a Node's k3s last started, including the settings of its files.
const NodeArgsAnnotation = "k3s.io/node-args"

// ImmutableSettingsOf returns as YAML the settings in that annotation that no cluster can change. ok is false unless the annotation is
// that of a server.
func ImmutableSettingsOf(annotation string) (settings string, ok bool) {
	all := settingsOfNode(annotation)
	if all == "" || !strings.HasPrefix(annotation, `["`+string(Server)+`"`) {
		return "", false
	}

	values := ParseValues(all)
	maps.DeleteFunc(values, func(key string, _ []string) bool { return WhyImmutable(key) == "" })
	return values.YAML(), true
}
