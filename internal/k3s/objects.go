package k3s

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Labels of the objects in manifests.
const (
	// PruneLabel, set to false, keeps k3s from deleting an object that was removed from its
	// manifest.
	PruneLabel = "objectset.rio.cattle.io/prune"
	// guardLabel marks a PruneLabel that we added. A PruneLabel without it means that the user
	// wants to keep the object permanently.
	guardLabel = "homelab/guarded"
)

// Object is a Kubernetes object in a manifest.
type Object struct {
	APIVersion, Kind, Namespace, Name string
	// Stays is true if the manifest's author set PruneLabel, so that k3s never deletes the object.
	Stays bool

	metadata *yaml.Node
}

// ObjectID identifies an object across API versions: KIND[.GROUP]/[NAMESPACE/]NAME, in lower case.
// The namespace "default" is omitted, because only the cluster knows which kinds are namespaced.
type ObjectID string

// ID returns the object's id, as plans show it.
func (o Object) ID() ObjectID {
	kind := strings.ToLower(o.Kind)
	if group, _, ok := strings.Cut(o.APIVersion, "/"); ok {
		kind += "." + group
	}
	if namespaced, known := dataKinds[kind]; o.Namespace == "" || o.Namespace == "default" || known && !namespaced {
		return ObjectID(kind + "/" + o.Name)
	}
	return ObjectID(kind + "/" + o.Namespace + "/" + o.Name)
}

// dataKinds lists the kinds whose deletion also deletes user data, and whether each is namespaced.
// Deleting a CRD deletes all its objects, and deleting a HelmChart deletes its claims.
var dataKinds = map[string]bool{
	"namespace": false, "persistentvolume": false, "customresourcedefinition.apiextensions.k8s.io": false,
	"persistentvolumeclaim": true, "helmchart.helm.cattle.io": true,
}

// HoldsData reports whether deleting the object can delete user data.
func (id ObjectID) HoldsData() bool {
	kind, _, _ := strings.Cut(string(id), "/")
	_, is := dataKinds[kind]
	return is
}

// ObjectsIn returns the objects in a manifest, including the items of lists. It skips documents
// without a kind or a name.
func ObjectsIn(text string) ([]Object, error) {
	var all []Object
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, errors.New("it is not YAML") // the parser's error could quote a Secret
		}
		for _, root := range doc.Content {
			nodes := []*yaml.Node{root}
			if items := valueOf(root, "items"); items != nil && items.Kind == yaml.SequenceNode {
				nodes = items.Content
			}
			for _, n := range nodes {
				if o := objectOf(n); o.Kind != "" && o.Name != "" {
					all = append(all, o)
				}
			}
		}
	}
}

func objectOf(n *yaml.Node) Object {
	var doc struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Metadata   struct {
			Namespace, Name string
			Labels          map[string]string
		}
	}
	_ = n.Decode(&doc) // a mistyped field stays empty; k3s refuses such an object anyway
	m := doc.Metadata
	return Object{
		APIVersion: doc.APIVersion, Kind: doc.Kind, Namespace: m.Namespace, Name: m.Name,
		Stays: m.Labels[PruneLabel] == "false" && m.Labels[guardLabel] == "", metadata: valueOf(n, "metadata"),
	}
}

// valueOf returns the value of a key in a mapping, or nil. It does not follow merge keys.
func valueOf(n *yaml.Node, key string) *yaml.Node {
	for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

// insertion is text to insert before the character at line and column, both counted from 1.
type insertion struct {
	line, column int
	text         string
}

// Guarded returns the manifest with PruneLabel added to each object that holds data. k3s then never
// deletes such an object, even if a server that was off deploys its older copy of the file. The
// rest of the text is unchanged. Guarded skips objects whose labels are shared through an anchor,
// or are not a mapping.
func Guarded(text string) string {
	objects, err := ObjectsIn(text)
	if err != nil {
		return text
	}
	var edits []insertion
	for _, o := range objects {
		if edit, ok := guard(o); ok {
			edits = append(edits, edit)
		}
	}
	slices.SortFunc(edits, func(a, b insertion) int { return cmp.Or(b.line-a.line, b.column-a.column) })
	lines := bytes.SplitAfter([]byte(text), []byte("\n"))
	for _, e := range edits {
		if e.line > len(lines) || e.column > len(bytes.Runes(lines[e.line-1])) {
			return text // the text has line breaks other than \n, so positions differ
		}
		line := bytes.Runes(lines[e.line-1])
		lines[e.line-1] = []byte(string(line[:e.column-1]) + e.text + string(line[e.column-1:]))
	}
	guarded := string(bytes.Join(lines, nil))
	after, err := ObjectsIn(guarded)
	if err != nil || !slices.EqualFunc(objects, after, func(a, b Object) bool { return a.ID() == b.ID() && a.Stays == b.Stays }) {
		return text
	}
	return guarded
}

// guard returns the insertion that adds PruneLabel and guardLabel to an object. It writes them as
// JSON, which is valid in both block and flow YAML.
func guard(o Object) (edit insertion, ok bool) {
	if !o.ID().HoldsData() || o.metadata == nil || o.metadata.Anchor != "" || valueOf(o.metadata, "<<") != nil {
		return edit, false
	}
	entries := []string{`"` + PruneLabel + `": "false"`, `"` + guardLabel + `": "true"`}
	into := valueOf(o.metadata, "labels")
	if into == nil {
		into, entries = o.metadata, []string{`"labels": {` + strings.Join(entries, ", ") + `}`}
	}
	switch {
	case into.Kind != yaml.MappingNode || into.Anchor != "" || valueOf(into, PruneLabel) != nil:
		return edit, false
	case len(into.Content) == 0:
		return insertion{into.Line, into.Column + 1, strings.Join(entries, ", ")}, true
	}
	first, between := into.Content[0], ", "
	if into.Style&yaml.FlowStyle == 0 {
		between = "\n" + strings.Repeat(" ", first.Column-1)
	}
	return insertion{first.Line, first.Column, strings.Join(entries, between) + between}, true
}
