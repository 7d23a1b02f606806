package spec

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/redact"
	"github.com/homeiac/homelab/internal/xslices"
)

// A plan shows whether a value differs from the applied one, and so would confirm a guess at a secret. A viewer's Spec is
// therefore planned with the stored Spec's secrets in place of its own.

// Uncompared is a key or a manifest whose values a viewer's plan does not compare.
type Uncompared struct {
	// Name is a key, or k3s.manifests.NAME.
	Name string
	// Added and Removed are the objects that come and go in a manifest.
	Added, Removed []string
}

// ParseForViewer parses a valid Spec, and takes each value that may be secret from the stored text instead. That text may be empty.
// ok is false if the result is invalid. There are no faults, because they could quote the stored text.
func ParseForViewer(name string, data, stored []byte) (s *Spec, uncompared []Uncompared, ok bool) {
	root, _, faults := parseDocument(name, data, newText)
	if len(faults) > 0 {
		return nil, nil, false
	}
	storedRoot, _, _ := parseDocument(name, stored, storedText) // without it, placeholders replace the secrets

	var swap secretSwap
	p := newParser(name, swap.replace(nil, root, storedRoot))
	p.origin = storedText
	s, faults = p.parse()
	return s, swap.uncompared, len(faults) == 0
}

// secretSwap copies a document with the secrets of another.
type secretSwap struct{ uncompared []Uncompared }

// replace returns a node with the secrets of stored, which is the node under the same keys, or nil. A guest's key can move to
// defaults or to another guest and mean the same, so a secret that stored lacks gets a placeholder.
func (w *secretSwap) replace(keys []string, n, stored *yaml.Node) *yaml.Node {
	switch at := path.Join(keys...); {
	case isNull(n):
		return n
	case at == "k3s/manifests":
		return w.replaceManifests(n, stored)
	case matchesAny(at, "k3s/env/*", "k3s/registries/configs") && stored != nil:
		w.note(Uncompared{Name: "k3s." + keys[1]})
		return stored
	case matchesAny(at, "defaults/cloudInit", "guests/*/cloudInit"):
		return w.replaceValue(keys, stored, scalarAt(n, "#cloud-config\nfinal_message: not compared\n"))
	case matchesAny(at, "k3s/verify", "defaults/verify", "guests/*/verify"):
		return w.replaceValue(keys, stored, listAt(n, scalarAt(n, "true")))
	case n.Kind == yaml.MappingNode:
		out := withoutKeys(n)
		storedValues := valuesOf(stored)
		for _, e := range entries(n) {
			key := strings.ReplaceAll(e.key.Value, "/", "|")
			putValue(out, e.key.Value, w.replace(append(slices.Clip(keys), key), e.value, storedValues[e.key.Value]))
		}
		return out
	case n.Kind == yaml.SequenceNode:
		out := listAt(n)
		for i, item := range n.Content {
			out.Content = append(out.Content, w.replace(keys, item, itemAt(stored, i)))
		}
		return out
	}
	return w.replaceScalar(keys, n, stored)
}

func matchesAny(at string, patterns ...string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := path.Match(pattern, at) // the patterns are valid
		return matches
	})
}

// itemAt returns an item of a list, or nil. n may be nil.
func itemAt(n *yaml.Node, i int) *yaml.Node {
	if n == nil {
		return nil
	}
	_, item := child(n, strconv.Itoa(i))
	return item
}

// replaceScalar replaces a value with a login or another part that looks secret, such as a setting of k3s or a URL.
func (w *secretSwap) replaceScalar(keys []string, n, stored *yaml.Node) *yaml.Node {
	name := ""
	if slices.Contains(keys, "config") || slices.Contains(keys, "options") { // elsewhere, the user has named the key
		name = keys[len(keys)-1]
	}

	public := redact.Value(name, n.Value)
	if public == n.Value {
		return n
	}
	if stored != nil && redact.Value(name, stored.Value) != public {
		stored = nil
	}
	return w.replaceValue(keys, stored, scalarAt(n, public))
}

func (w *secretSwap) replaceValue(keys []string, stored, placeholder *yaml.Node) *yaml.Node {
	w.note(Uncompared{Name: strings.Join(keys, ".")})
	if stored == nil {
		return placeholder
	}
	return stored
}

// replaceManifests replaces each manifest that has the same objects as its stored version. Any kind of object can hold a password.
func (w *secretSwap) replaceManifests(list, storedList *yaml.Node) *yaml.Node {
	stored := map[string]string{}
	for i := 0; itemAt(storedList, i) != nil; i++ {
		for name, text := range valuesOf(itemAt(storedList, i)) {
			stored[name] = text.Value
		}
	}

	out := listAt(list)
	for _, item := range list.Content {
		texts := mappingAt(item)
		for _, e := range entries(item) {
			texts.Content = append(texts.Content, e.key, scalarAt(e.value, w.replaceManifest(e.key.Value, e.value.Value, stored[e.key.Value])))
		}
		out.Content = append(out.Content, texts)
	}
	return out
}

func (w *secretSwap) replaceManifest(name, text, stored string) string {
	before := objectIDsIn(stored)
	after := objectIDsIn(text)
	change := Uncompared{Name: "k3s.manifests." + name, Added: idsMissingFrom(before, after), Removed: idsMissingFrom(after, before)}
	w.note(change)

	if len(change.Added)+len(change.Removed) == 0 {
		return stored
	}
	return text + "\n# not compared\n" // a server that missed the last apply may have exactly this text
}

func objectIDsIn(manifest string) (ids []string) {
	objects, _ := k3s.ObjectsIn(manifest) // the parser has checked it
	for _, o := range objects {
		ids = append(ids, string(o.ID()))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// idsMissingFrom returns the ids that a sorted list lacks.
func idsMissingFrom(sorted, ids []string) []string {
	return xslices.Without(ids, func(id string) bool {
		_, found := slices.BinarySearch(sorted, id)
		return found
	})
}

func (w *secretSwap) note(u Uncompared) {
	if !slices.ContainsFunc(w.uncompared, func(noted Uncompared) bool { return noted.Name == u.Name }) {
		w.uncompared = append(w.uncompared, u)
	}
}
