package plan_test

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"golang.org/x/tools/txtar"
)

// sections returns the sections of a story by name, merged over those of the story that its section "like" names.
func sections(t *testing.T, archive *txtar.Archive) map[string][]byte {
	t.Helper()
	own := map[string][]byte{}
	for _, f := range archive.Files {
		own[f.Name] = f.Data
	}
	if own["like"] == nil {
		return own
	}

	base, err := txtar.ParseFile("testdata/" + strings.TrimSpace(string(own["like"])) + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	all := sections(t, base)
	for name, text := range own {
		if all[name] == nil || name == "asked.yaml" || !strings.HasSuffix(name, ".yaml") {
			all[name] = text
			continue
		}

		var below, above any
		unmarshalYAML(t, all[name], &below)
		unmarshalYAML(t, text, &above)
		if all[name], err = yaml.Marshal(overlay(below, above)); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// overlay merges mappings, in which null removes a key. Any other value replaces the one below it.
func overlay(below, above any) any {
	old, wasMapping := below.(map[string]any)
	changes, isMapping := above.(map[string]any)
	if !wasMapping || !isMapping {
		return above
	}
	for key, value := range changes {
		old[key] = overlay(old[key], value)
		if value == nil {
			delete(old, key)
		}
	}
	return old
}
