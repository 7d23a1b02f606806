package k3s

import (
	"strings"
	"testing"
)

func TestObjectsAreFoundWhereK3sFindsThem(t *testing.T) {
	for name, text := range map[string]string{
		"empty documents":    "---\n# Source: a.yaml\n---\napiVersion: v1\nkind: Namespace\nmetadata: {name: db}\n---\n",
		"a List":             "apiVersion: v1\nkind: List\nitems:\n- {apiVersion: v1, kind: Namespace, metadata: {name: db}}\n",
		"a list of a kind":   "apiVersion: v1\nkind: NamespaceList\nitems:\n- metadata: {name: db}\n",
		"a key twice":        "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: db\n  labels: {a: b}\n  labels: {c: d}\n",
		"a merge key":        "x: &x {apiVersion: v1, kind: Namespace}\n<<: *x\nmetadata: {name: db}\n",
		"JSON with an emoji": "{\n\t\"apiVersion\": \"v1\", \"x\": \"\\ud83d\\ude00 \\/ ä\", \"kind\": \"Namespace\",\n\t\"metadata\": {\"name\": \"db\"}\n}",
	} {
		m, err := ReadManifest(text)
		if err != nil {
			t.Fatalf("%s: ReadManifest: %v", name, err)
		}
		if m.Incomplete != nil {
			t.Errorf("%s: Incomplete = %v, want nil", name, m.Incomplete)
		}
		if len(m.Objects) != 1 || m.Objects[0].ID() != "namespace/db" {
			t.Errorf("%s: objects = %v, want only namespace/db", name, m.Objects)
		}
		if !strings.Contains(GuardDataObjects(text), PruneLabel) {
			t.Errorf("%s: it is not guarded", name)
		}
	}
}
