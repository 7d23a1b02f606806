package k3s

import (
	"cmp"
	"errors"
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
	// NeverPruned is true if the manifest's author set PruneLabel, so that k3s never deletes the object.
	NeverPruned bool

	node, metadata *yaml.Node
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
	if o.Namespace == "" || o.Namespace == "default" || slices.Contains(clusterWideDataKinds, kind) {
		return ObjectID(kind + "/" + o.Name)
	}
	return ObjectID(kind + "/" + o.Namespace + "/" + o.Name)
}

// ObjectsIn returns the objects in a manifest, including the items of lists. It skips documents
// without a kind or a name. Its error quotes nothing, because a manifest may hold a Secret.
func ObjectsIn(text string) ([]Object, error) {
	m, err := ReadManifest(text)
	if err != nil {
		return nil, errors.New("it is not YAML")
	}
	return m.Objects, nil
}

// objectsOf returns a document's object, or its items. The items of a ConfigMapList and the like may
// omit their apiVersion and kind. An object may lack its name.
func objectsOf(root *yaml.Node) (all []Object) {
	list := objectOf(root)
	nodes := []*yaml.Node{root}
	if items := valueOf(root, "items"); items != nil && items.Kind == yaml.SequenceNode {
		nodes = items.Content
	}

	for _, n := range nodes {
		o := objectOf(n)
		if o.Kind == "" && o.APIVersion == "" {
			o.Kind = strings.TrimSuffix(list.Kind, "List")
			o.APIVersion = list.APIVersion
		}
		if o.Kind != "" {
			all = append(all, o)
		}
	}
	return all
}

func objectOf(n *yaml.Node) Object {
	metadata := valueOf(n, "metadata")
	labels := valueOf(metadata, "labels")
	return Object{
		APIVersion: textOf(n, "apiVersion"), Kind: textOf(n, "kind"), Namespace: textOf(metadata, "namespace"), Name: textOf(metadata, "name"),
		NeverPruned: textOf(labels, PruneLabel) == "false" && textOf(labels, guardLabel) == "", node: n, metadata: metadata,
	}
}

// insertion is text to insert before the character at line and column, both counted from 1.
type insertion struct {
	line, column int
	text         string
	replaces     int // the bytes at that position that are removed
}

// GuardDataObjects returns the manifest with PruneLabel added to each object that holds data. k3s then never
// deletes such an object, even if a server that was off deploys its older copy of the file. The
// rest of the text is unchanged. The function skips objects whose labels are shared through an anchor,
// or are neither a mapping nor empty.
func GuardDataObjects(text string) string {
	if isJSON(text) {
		text = plainSlashes(text) // the positions of the objects refer to this text
	}
	objects, err := ObjectsIn(text)
	if err != nil {
		return text
	}

	var edits []insertion
	for _, o := range objects {
		if edit, ok := guardInsertion(o); ok {
			edits = append(edits, edit)
		}
	}
	if len(edits) == 0 {
		return text
	}

	guarded := applyInsertions(text, edits)
	after, err := ObjectsIn(guarded)
	same := func(a, b Object) bool { return a.ID() == b.ID() && a.NeverPruned == b.NeverPruned }
	if err != nil || !slices.EqualFunc(objects, after, same) {
		return text
	}
	return guarded
}

// applyInsertions makes the edits in one pass. It returns text unchanged if a position does not exist, as
// with line breaks other than \n.
func applyInsertions(text string, edits []insertion) string {
	slices.SortFunc(edits, func(a, b insertion) int { return cmp.Or(a.line-b.line, a.column-b.column) })
	edits = slices.Compact(edits) // an alias repeats an object

	var b strings.Builder
	line := 1
	column := 1
	copied := 0
	for at, r := range text + "\n" { // an edit may be at the very end
		if len(edits) > 0 && edits[0].line == line && edits[0].column == column {
			b.WriteString(text[copied:at])
			b.WriteString(edits[0].text)
			copied = min(at+edits[0].replaces, len(text))
			edits = edits[1:]
		}
		column++
		if r == '\n' {
			line++
			column = 1
		}
	}

	if len(edits) > 0 {
		return text
	}
	return b.String() + text[copied:]
}

// guardInsertion returns the insertion that adds PruneLabel and guardLabel to an object. It writes them as
// JSON, which is valid in both block and flow YAML.
func guardInsertion(o Object) (edit insertion, ok bool) {
	if !o.ID().StoresData() || o.metadata == nil || o.metadata.Anchor != "" || valueOf(o.metadata, "<<") != nil {
		return edit, false
	}

	entries := []string{`"` + PruneLabel + `": "false"`, `"` + guardLabel + `": "true"`}
	into := valueOf(o.metadata, "labels")
	if into == nil {
		into = o.metadata
		entries = []string{`"labels": {` + strings.Join(entries, ", ") + `}`}
	}

	switch {
	case into.Tag == "!!null" && into.Anchor == "" && into.Style == 0:
		return insertion{into.Line, into.Column, " {" + strings.Join(entries, ", ") + "}", len(into.Value)}, true
	case into.Kind != yaml.MappingNode || into.Anchor != "" || valueOf(into, PruneLabel) != nil:
		return edit, false
	}
	return entriesInsertion(into, entries...), true
}

// entriesInsertion returns the insertion that adds entries at the beginning of a mapping.
func entriesInsertion(into *yaml.Node, entries ...string) insertion {
	if len(into.Content) == 0 {
		return insertion{into.Line, into.Column + 1, strings.Join(entries, ", "), 0}
	}

	first := into.Content[0]
	between := ", "
	if into.Style&yaml.FlowStyle == 0 {
		between = "\n" + strings.Repeat(" ", first.Column-1)
	}
	return insertion{first.Line, first.Column, strings.Join(entries, between) + between, 0}
}
