package spec

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// schema is a JSON Schema, or a part of one.
type schema = map[string]any

// JSONSchema returns the Spec's JSON Schema, which editors use for completion and validation. It is
// generated from Keys, and accepts every valid Spec. It does not catch errors that span several
// items, such as two guests with one VMID.
func JSONSchema() []byte {
	s := objectSchema("", false)
	s["$schema"] = "http://json-schema.org/draft-07/schema#"
	s["title"] = "Spec of a homelab"
	s["patternProperties"].(schema)["^x-"] = schema{"description": "free for your own use, such as YAML anchors"}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	_ = e.Encode(s) // cannot fail for strings and numbers
	return b.Bytes()
}

// isPerGuestKey reports whether a key is not allowed in defaults.
func isPerGuestKey(path string) bool {
	return slices.Contains(perGuestKeys, strings.TrimPrefix(path, "guests.*.")) || path == "guests.*.networks[].ip" || path == "guests.*.networks[].mac"
}

// objectSchema returns the schema of the keys below a path, or nil if there are none. With defaults
// set, it omits the keys that belong to a single guest.
func objectSchema(above string, defaults bool) schema {
	keys := schema{}
	var required []schema
	var names []string
	for _, k := range Keys {
		key := k.Path
		if above != "" {
			var below bool
			key, below = strings.CutPrefix(k.Path, above+".")
			if !below {
				continue
			}
		}
		if strings.ContainsAny(key, ".[*") || (defaults && isPerGuestKey(k.Path)) {
			continue
		}

		keys[key] = k.schema(defaults)
		names = append(append(names, key), keyAliases[k.Path]...)
		if other := k.Form.Instead; other != "" {
			required = append(required, schema{"anyOf": []schema{requiredKeySchema(k.Path, key), requiredKeySchema(joinPath(above, other), other)}})
		} else if k.Form.Required {
			required = append(required, requiredKeySchema(k.Path, key))
		}
	}

	if len(keys) == 0 {
		return nil
	}
	s := schema{"type": "object", "properties": keys, "patternProperties": schema{anySpelling(names...): true}, "additionalProperties": false}
	if len(required) > 0 {
		s["allOf"] = required
	}
	return s
}

// requiredKeySchema returns the schema of a mapping that has a key in any of its spellings.
func requiredKeySchema(path, key string) schema {
	spelled := schema{"pattern": anySpelling(append([]string{key}, keyAliases[path]...)...)}
	return schema{"anyOf": []schema{{"required": []string{key}}, {"not": schema{"propertyNames": schema{"not": spelled}}}}}
}

func (k Key) schema(defaults bool) schema {
	s := k.Form.schema()
	below := k.Path + k.Form.Each
	if k.Path == "defaults" {
		below = "guests.*"
		defaults = true
	}
	if object := objectSchema(below, defaults); object != nil && s == nil {
		s = object
	} else if object != nil {
		s = schema{"anyOf": []schema{s, object}}
	}

	switch k.Form.Each {
	case "[]":
		s = schema{"anyOf": []schema{{"type": "array", "items": s}, s}}
	case ".*":
		all := schema{"type": "object", "additionalProperties": s}
		if s["properties"] != nil {
			all["propertyNames"] = schema{"pattern": labelPattern.String()}
			if k.Path == "images" {
				all["propertyNames"] = schema{"pattern": imageNamePattern.String()}
			}
			if s["allOf"] == nil {
				s["type"] = []string{"object", "null"}
			}
		}
		if strings.HasSuffix(k.Path, ".labels") {
			all["type"] = []string{"object", "array"}
			all["items"] = schema{"type": "string", "pattern": "="}
		}
		s = all
	}

	about := k.Description
	if form := k.Form.String(); form != "" {
		about += "\n" + form
	}
	if change := k.OnChange(); change != "" {
		about += "\non change: " + change
	}
	s["description"] = strings.ReplaceAll(about, "`", "")
	if k.Form.Default != "" {
		var value any
		_ = yaml.Unmarshal([]byte(k.Form.Default), &value) // the defaults in Keys are valid YAML
		s["default"] = value
	}
	return s
}

// schema returns the schema of a single value, or nil if the key only has subkeys.
func (f Form) schema() schema {
	if f.Types == nil {
		return nil
	}
	if f.Words != nil {
		return enumSchema(f.Words)
	}

	s := schema{"type": f.Types}
	if f.Pattern != "" {
		s["pattern"] = f.Pattern
	}
	if f.Max > 0 {
		s["minimum"] = f.Min
		s["maximum"] = f.Max
	}
	return s
}

// enumSchema returns a schema that proposes the words, and accepts their other spellings too.
func enumSchema(words []string) schema {
	all := slices.Clone(words)
	types := []string{"string"}
	for _, w := range words {
		all = append(all, valueAliases[w]...)
	}
	if slices.Contains(all, "true") {
		types = yesNo.Types
	}
	return schema{"anyOf": []schema{{"enum": words}, {"type": types, "pattern": anySpelling(all...)}}}
}
