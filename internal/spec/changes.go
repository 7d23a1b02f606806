package spec

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Change is a key whose written value differs between two versions of a Spec.
type Change struct {
	// Path is that of its Key, with defaults in place of guests.* for a key in that section.
	Path string
	// Item is the name that * stands for. For a section of names, it is the one that is added or removed.
	Item string
	// How is safe for viewers. It has the values only if their form cannot hold a secret or a command.
	How string
	// Removed is true if the later version lacks the key.
	Removed bool
	// Effect is for the caller, who may know what follows from the change.
	Effect string
}

// Changes returns all keys that differ between two Specs as they were written. An item that is added or removed is one change.
func Changes(last, next *Spec) []Change {
	d := differ{next: next}
	before := last.counts()
	after := next.counts()
	for _, name := range namesIn(before, after) {
		d.compare("guests.*.count", name, countNode(before, name), countNode(after, name)) // the document has only the guests of a count
	}
	d.compare("", "", last.root, next.root)
	return d.changes
}

// HasAssigned reports whether a complete Spec has an automatically assigned value for a key that was removed from the written one.
func (s *Spec) HasAssigned(written *Spec, c Change) bool {
	if key, ok := strings.CutPrefix(c.Path, "defaults."); ok {
		return slices.ContainsFunc(s.GuestNames(), func(name string) bool { return s.choices[name].has(key) })
	}
	if key, ok := strings.CutPrefix(c.Path, "guests.*."); ok {
		return key == "vmid" || s.choices[c.Item].has(key)
	}
	path := strings.Replace(c.Path, "*", c.Item, 1)
	return valueAtPath(s.root, path) != nil && valueAtPath(written.root, path) == nil
}

// has reports whether a key of the guest was assigned automatically.
func (c GuestChoice) has(key string) bool {
	return map[string]bool{
		"host": c.Host != "", "image": c.Image != "", "user": c.User != "", "sshKeys": len(c.SSHKeys) > 0, "cpus": c.CPUs > 0, "memory": c.Memory != "",
		"disk": c.Disk != "", "networks": len(c.Networks) > 0, "networks[].ip": len(c.IPs) > 0, "dataDisks[].slot": len(c.Slots) > 0,
	}[key]
}

func countNode(counts map[string]int, name string) *yaml.Node {
	if count, ok := counts[name]; ok {
		return &yaml.Node{Kind: yaml.ScalarNode, Value: strconv.Itoa(count)}
	}
	return nil
}

// differ walks two documents along Keys. A missing key is a nil node.
type differ struct {
	next    *Spec
	changes []Change
}

func (d *differ) compare(path, item string, was, is *yaml.Node) {
	switch {
	case sameNode(was, is):
	case slices.Contains(namedItems, path):
		d.compareItems(path, valuesOf(was), valuesOf(is))
	case len(subkeysOf(path+"[]")) > 0 && areListsOfOneLength(was, is):
		for i := range is.Content {
			d.compare(path+"[]", item, was.Content[i], is.Content[i])
		}
	case len(subkeysOf(path)) > 0 && mayHaveKeys(was) && mayHaveKeys(is):
		before := valuesOf(was)
		after := valuesOf(is)
		for _, key := range subkeysOf(path) {
			d.compare(joinPath(path, key), item, before[key], after[key])
		}
		if len(before)+len(after) == 0 && !strings.HasSuffix(path, "*") { // an empty key overrides that of defaults
			d.add(path, item, was, is)
		}
	default:
		d.add(strings.TrimSuffix(path, "[]"), item, was, is)
	}
}

func (d *differ) compareItems(section string, before, after map[string]*yaml.Node) {
	for name, g := range d.next.Guests {
		if renamed := before[name] == nil && before[g.Was] != nil; renamed && section == "guests" {
			before[name] = before[g.Was]
			delete(before, g.Was)
		}
	}
	for _, name := range namesIn(before, after) {
		if before[name] == nil || after[name] == nil {
			d.add(section, name, before[name], after[name])
		} else {
			d.compare(section+".*", name, before[name], after[name])
		}
	}
}

func (d *differ) add(path, item string, was, is *yaml.Node) {
	form := byPath[keyPath(path)].Form
	from := form.publicValue(was)
	to := form.publicValue(is)

	how := "changed"
	switch {
	case from != "" && from == to:
		return
	case from != "" && to != "":
		how = from + " -> " + to
	case was == nil:
		how = "added"
	case is == nil:
		how = "removed"
	}
	d.changes = append(d.changes, Change{Path: path, Item: item, How: how, Removed: is == nil})
}

// publicForms are the texts that the parser checks so strictly that they hold no secret.
var publicForms = []string{
	sizeForm("").Description, durationForm("").Description, ipAddress.Description, vmidRange.Description, GuestKey("memory").Form.Description, GuestKey("host").Form.Description,
	byPath["k3s.version"].Form.Description, byPath["networks.*.range"].Form.Description, byPath["networks.*.subnet"].Form.Description,
}

// publicValue returns a value of the form as viewers may see it, or "".
func (f Form) publicValue(n *yaml.Node) string {
	isNumberOrSwitch := f.Max > 0 || f.Pattern == yesNo.Pattern
	switch public := isNumberOrSwitch || len(f.Words) > 0 || slices.Contains(publicForms, f.Description); {
	case !public:
		return ""
	case n == nil:
		return "not set"
	case n.Kind == yaml.ScalarNode:
		return cmp.Or(n.Value, "empty")
	}
	return ""
}

// subkeys has the names of the keys directly below each Key.Path.
var subkeys = func() map[string][]string {
	below := map[string][]string{}
	for _, k := range Keys {
		parent, name := splitKeyPath(k.Path)
		below[parent] = append(below[parent], name)
	}
	return below
}()

// splitKeyPath splits a Key.Path into the path of its parent and its own name. A top-level key has the parent "".
func splitKeyPath(path string) (parent, name string) {
	if parent, name, ok := strings.CutLast(path, "."); ok {
		return parent, name
	}
	return "", path
}

func subkeysOf(path string) []string {
	if rest, ok := strings.CutPrefix(path, "defaults"); ok {
		path = "guests.*" + rest
	}
	return subkeys[path]
}

func mayHaveKeys(n *yaml.Node) bool { return n == nil || n.Kind == yaml.MappingNode || isNull(n) }

func areListsOfOneLength(a, b *yaml.Node) bool {
	isList := func(n *yaml.Node) bool { return n != nil && n.Kind == yaml.SequenceNode }
	return isList(a) && isList(b) && len(a.Content) == len(b.Content)
}

func valuesOf(n *yaml.Node) map[string]*yaml.Node {
	values := map[string]*yaml.Node{}
	if n != nil && n.Kind == yaml.MappingNode {
		for _, e := range entries(n) {
			values[e.key.Value] = e.value
		}
	}
	return values
}

func namesIn[V any](a, b map[string]V) []string {
	names := slices.Concat(sortedKeys(a), sortedKeys(b))
	slices.Sort(names)
	return slices.Compact(names)
}

// sameNode ignores comments, styles and the order of keys.
func sameNode(a, b *yaml.Node) bool {
	switch {
	case a == b:
		return true
	case a == nil || b == nil || a.Kind != b.Kind:
		return false
	case a.Kind == yaml.MappingNode:
		return maps.EqualFunc(valuesOf(a), valuesOf(b), sameNode)
	}
	return a.Value == b.Value && a.ShortTag() == b.ShortTag() && slices.EqualFunc(a.Content, b.Content, sameNode)
}
