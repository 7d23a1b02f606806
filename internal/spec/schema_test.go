package spec

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

func compiledSchema(t *testing.T) *jsonschema.Schema {
	t.Helper()
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(JSONSchema()))
	if err != nil {
		t.Fatal(err)
	}
	c := jsonschema.NewCompiler()
	if err := c.AddResource("homelab.schema.json", doc); err != nil {
		t.Fatal(err)
	}
	s, err := c.Compile("homelab.schema.json")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// asWritten returns a valid Spec as editors see it: not respelled.
func asWritten(data []byte) any {
	root, _, _ := yamlsyntax.Document(data)
	(&resolver{size: map[*yaml.Node]int{}}).resolve(root)
	return plain(root)
}

func plain(n *yaml.Node) any {
	switch n.Kind {
	case yaml.MappingNode:
		m := map[string]any{}
		for _, e := range entries(n) {
			m[e.key.Value] = plain(e.value)
		}
		return m
	case yaml.SequenceNode:
		list := []any{}
		for _, item := range n.Content {
			list = append(list, plain(item))
		}
		return list
	}
	var v any
	if n.Tag == "!!timestamp" || n.Decode(&v) != nil {
		return n.Value
	}
	return v
}

// The schema must accept every valid Spec in the test data.
func TestSchemaAcceptsEveryValidSpec(t *testing.T) {
	s := compiledSchema(t)
	valid := 0
	check := func(name string, data []byte) {
		if !bytes.Contains(data, []byte("apiVersion: "+APIVersion)) {
			return
		}
		if _, faults := Parse(name, data); len(faults) > 0 {
			return
		}
		valid++
		if err := s.Validate(asWritten(data)); err != nil {
			t.Errorf("the schema refuses the valid Spec %s: %v", name, err)
		}
	}

	check("odd", []byte(strings.Replace(exampleOdd, ", existing: 1", "", 1)))
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && slices.Contains([]string{".git", "bin", "dist"}, d.Name()) {
			return fs.SkipDir
		}
		switch filepath.Ext(path) {
		case ".yaml":
			data, err := os.ReadFile(path)
			check(path, data)
			return err
		case ".txtar":
			archive, err := txtar.ParseFile(path)
			if err != nil {
				return err
			}
			for _, f := range archive.Files {
				check(path+" "+f.Name, f.Data)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatalf("WalkDir: %v", err)
	}
	if valid < 30 {
		t.Errorf("found %d valid Specs, want at least 30", valid)
	}
}

// beyondASchema are the broken Specs whose faults lie between several items, or in YAML itself.
var beyondASchema = []string{"agents-alone", "aliases", "clashes", "duplicate-keys", "keys", "missing", "mounts", "references", "too-few-vmids"}

func TestSchemaRefusesBrokenSpecs(t *testing.T) {
	s := compiledSchema(t)
	files, err := filepath.Glob("testdata/broken/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	var accepted []string
	for _, file := range files {
		archive, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}
		root, _, faults := parseDocument(file, archive.Files[0].Data, newText)
		if len(faults) > 0 {
			continue // no YAML, or no mapping
		}
		if s.Validate(plain(root)) == nil {
			accepted = append(accepted, strings.TrimSuffix(filepath.Base(file), ".txtar"))
		}
	}
	if diff := cmp.Diff(beyondASchema, accepted); diff != "" {
		t.Errorf("only the parser refuses (-want +got):\n%s", diff)
	}
}

var hasNo = regexp.MustCompile(`^has no (\w+)`)

// The required keys are those that the parser reports as missing in empty mappings.
func TestRequiredKeysMatchTheParser(t *testing.T) {
	text := strings.Replace(specWithAllKeys, "images:\n  noble: {url: file:///x.img}\n", "images: {noble: {}}\n", 1)
	text = strings.Replace(text, "protect: [100]", "vmids: 200-299", 1)
	text = strings.Replace(text, "lan: {subnet: 192.0.2.0/24}", "lan: {}", 1)
	text = strings.Replace(text, "    disk: {size: 8GiB}\n", "    disk: {}\n", 1)

	var missed []string
	for _, of := range []string{text, "{}", "{vmids: 200-299, guests: {db: {}}}"} {
		_, faults := Parse("x", []byte(of))
		for _, f := range faults {
			if m := hasNo.FindStringSubmatch(f.Message); m != nil && m[1] != "value" {
				missed = append(missed, keyPath(joinPath(f.Path, m[1])))
			}
		}
	}
	slices.Sort(missed)

	var required []string
	for _, k := range Keys {
		if k.Form.Required {
			required = append(required, k.Path)
		}
	}
	slices.Sort(required)
	if diff := cmp.Diff(slices.Compact(missed), required); diff != "" {
		t.Errorf("the parser misses (-), the table requires (+):\n%s", diff)
	}
}
