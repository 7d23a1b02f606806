// Package schema checks the keys and types of a cloud-config against cloud-init's JSON schema
// (schema-cloud-config-v1.json, (C) Canonical Ltd., used under Apache-2.0). The agent does not
// import it, because the schema library costs memory in every process that links it.
package schema

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
	"github.com/homeiac/homelab/internal/text/human"
)

//go:embed schema-cloud-config-v1.json
var schemaText []byte

type schema struct {
	compiled *jsonschema.Schema
	keys     []string // the top-level keys
}

// loadSchema compiles the schema once, on first use. Compiling takes longer than checking most
// configurations.
var loadSchema = sync.OnceValue(func() schema {
	const name = "cloud-config"
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(schemaText))
	if err != nil {
		panic(err) // the schema is embedded, so this is a bug
	}
	c := jsonschema.NewCompiler()
	if err := c.AddResource(name, doc); err != nil {
		panic(err)
	}
	top, _ := doc.(map[string]any)
	keys, _ := top["properties"].(map[string]any)
	return schema{c.MustCompile(name), slices.Sorted(maps.Keys(keys))}
})

// Check validates a configuration against cloud-init's schema. It skips keys without a value, which
// only remove a default (see Config.MergeOver).
//
// cloud-init itself only logs what its schema finds. So Check returns errors for what its modules
// cannot read, and warnings for the rest. It corrects root where the schema's form means the same:
// it quotes a number that stands for text, and makes a list of a single value.
func Check(root *yaml.Node) cloudinit.Faults {
	converted := checkConverted(root)
	for {
		doc := map[string]any{}
		for key, v := range yamlnode.Pairs(root) {
			if !yamlnode.IsNull(v) {
				doc[key.Value] = yamlnode.Value(v)
			}
		}

		r := report{root: root, warned: map[*yaml.Node]bool{}}
		for _, f := range converted {
			r.warned[f.Node] = true
		}
		var invalid *jsonschema.ValidationError
		if err := loadSchema().compiled.Validate(doc); errors.As(err, &invalid) {
			r.add(invalid)
		}

		if len(r.corrections) == 0 {
			return append(converted, r.faults...)
		}
		for n, corrected := range r.corrections {
			*n = *corrected
		}
	}
}

// octal matches a mode that cloud-init reads alike as a number and as text.
var octal = regexp.MustCompile(`^0o?[0-7]*$`)

// checkConverted warns of the values that cloud-init accepts in any type, and that do not mean what
// they seem to. They reach the guest unchanged.
func checkConverted(root *yaml.Node) cloudinit.Faults {
	var f cloudinit.Faults
	for _, key := range []string{"bootcmd", "runcmd", "mounts", "packages"} {
		for i, words := range yamlnode.Items(yamlnode.Get(root, key)) {
			for j, word := range yamlnode.Items(words) {
				quotedByEncoder := words.Style&yaml.FlowStyle != 0 && strings.Contains(word.Value, ":")
				if yamlnode.ChangesAsText(word) && !quotedByEncoder {
					f.Warn(word, yamlnode.Index(yamlnode.Index(key, i), j), "cloud-init changes this value (0644 becomes 420, yes becomes True): write it in quotes")
				}
			}
		}
	}

	for i, file := range yamlnode.Items(yamlnode.Get(root, "write_files")) {
		if n := yamlnode.Get(file, "permissions"); n != nil && !octal.MatchString(n.Value) {
			if mode, isNumber := yamlnode.Value(n).(int64); isNumber {
				f.Warn(n, yamlnode.Index("write_files", i)+".permissions", "cloud-init reads %s as decimal, which is the mode %#o: write an octal mode in quotes", n.Value, mode)
			}
		}
	}
	return f
}

// report turns schema validation errors into readable faults.
type report struct {
	root        *yaml.Node
	faults      cloudinit.Faults
	warned      map[*yaml.Node]bool // by checkConverted
	corrections map[*yaml.Node]*yaml.Node
}

// fixOrReportType corrects or reports a node whose type is none of the wanted JSON types.
func (r *report) fixOrReportType(location []string, want []string) {
	n, path, key := r.findNode(location)
	_, isBool := yamlnode.Value(n).(bool)
	wants := func(name string) bool { return slices.Contains(want, name) }

	corrected := *n
	switch {
	case r.warned[n]:
		return
	case n.Kind != yaml.ScalarNode, len(want) == 1 && wants("object") && !yamlnode.IsNull(n):
		r.faults.Add(n, path, "%s", mustBe(n, want))
		return
	case yamlnode.IsNull(n):
		r.faults.Warn(key, path, "%s", mustBe(n, want))
		return
	case wants("string") && isBool && !argument.MatchString(path):
		r.faults.Add(n, path, "is text, but YAML reads it as true or false: write it in quotes")
		return
	case wants("string"):
		yamlnode.Quote(&corrected)
	case wants("array") && key != n && !isBool:
		item := *n
		corrected = *yamlnode.NewList(n, &item)
	default:
		r.faults.Warn(n, path, "%s", mustBe(n, want))
		return
	}

	if r.corrections == nil {
		r.corrections = map[*yaml.Node]*yaml.Node{}
	}
	if n.Style != corrected.Style || n.Kind != corrected.Kind {
		r.corrections[n] = &corrected
	}
}

// argument matches the path of a word of a command.
var argument = regexp.MustCompile(`^(run|boot)cmd\[\d+\]\[`)

func (r *report) add(e *jsonschema.ValidationError) {
	switch e.ErrorKind.(type) {
	case *kind.AnyOf, *kind.OneOf:
		r.reportAlternatives(e)
		return
	}
	if len(e.Causes) == 0 {
		r.addLeaf(e)
	}
	for _, cause := range e.Causes {
		r.add(cause)
	}
}

// reportAlternatives reports a value that matches none of the allowed forms. It assumes that the user
// meant the form that matches most deeply.
func (r *report) reportAlternatives(e *jsonschema.ValidationError) {
	var wanted []string
	var meant *jsonschema.ValidationError
	for _, cause := range e.Causes {
		if t, ok := innermostError(cause).ErrorKind.(*kind.Type); ok && errorDepth(cause) == len(e.InstanceLocation) {
			wanted = append(wanted, t.Want...)
		} else if meant == nil || errorDepth(cause) > errorDepth(meant) {
			meant = cause
		}
	}

	node, path, _ := r.findNode(e.InstanceLocation)
	switch {
	case meant != nil:
		r.add(meant)
	case len(wanted) > 0:
		r.fixOrReportType(e.InstanceLocation, wanted)
	default:
		r.faults.Warn(node, path, "does not have the form that cloud-init expects")
	}
}

// innermostError follows the first cause of each error down to the innermost error.
func innermostError(e *jsonschema.ValidationError) *jsonschema.ValidationError {
	for len(e.Causes) > 0 {
		e = e.Causes[0]
	}
	return e
}

// errorDepth returns the deepest nesting level that an error or its causes refer to.
func errorDepth(e *jsonschema.ValidationError) int {
	deepest := len(e.InstanceLocation)
	for _, cause := range e.Causes {
		deepest = max(deepest, errorDepth(cause))
	}
	return deepest
}

func (r *report) addLeaf(e *jsonschema.ValidationError) {
	node, path, _ := r.findNode(e.InstanceLocation)
	switch k := e.ErrorKind.(type) {
	case *kind.Type:
		r.fixOrReportType(e.InstanceLocation, k.Want)
	case *kind.AdditionalProperties:
		for _, name := range k.Properties {
			_, at, key := r.findNode(append(slices.Clone(e.InstanceLocation), name))
			r.faults.Warn(key, at, "is not a key that cloud-init knows here")
			if len(e.InstanceLocation) == 0 {
				r.faults[len(r.faults)-1].Known = loadSchema().keys
			}
		}
	case *kind.Required:
		r.faults.Add(node, path, "has no %s", strings.Join(k.Missing, " and no "))
	case *kind.Enum:
		words := make([]string, len(k.Want))
		for i, w := range k.Want {
			words[i] = fmt.Sprint(w)
		}
		r.faults.Warn(node, path, "is not %s", human.Either(words))
	case *kind.MinItems:
		if k.Got > 0 { // an empty list does nothing
			r.faults.Add(node, path, "has %d entries, and needs at least %d", k.Got, k.Want)
		}
	case *kind.UniqueItems, *kind.MinProperties: // harmless
	case *kind.MaxItems:
		r.faults.Warn(node, path, "has %d entries, and may have at most %d", k.Got, k.Want)
	case *kind.Pattern:
		r.faults.Warn(node, path, "does not match %s", k.Want)
	case *kind.Format:
		r.faults.Warn(node, path, "is not a valid %s", k.Want)
	default:
		r.faults.Warn(node, path, "does not have the form that cloud-init expects")
	}
}

// findNode returns the node at a validation error's location, the node's path, and its key if it is in
// a mapping.
func (r *report) findNode(location []string) (node *yaml.Node, path string, key *yaml.Node) {
	node = r.root
	key = r.root
	for _, part := range location {
		if i, err := strconv.Atoi(part); err == nil && i >= 0 && i < len(yamlnode.Items(node)) {
			node = yamlnode.Items(node)[i]
			path = yamlnode.Index(path, i)
			key = node
			continue
		}

		for k, v := range yamlnode.Pairs(node) {
			if k.Value == part {
				node = v
				key = k
				break
			}
		}
		path = yamlnode.Join(path, part)
	}
	return node, path, key
}

var typeNames = map[string]string{
	"object": "a mapping", "array": "a list", "string": "text", "integer": "a whole number", "number": "a number",
	"boolean": "true or false", "null": "nothing",
}

func mustBe(n *yaml.Node, want []string) string {
	var names []string
	for _, w := range want {
		if name := typeNames[w]; !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return fmt.Sprintf("must be %s, not %s", human.Either(names), yamlnode.KindOf(n))
}
