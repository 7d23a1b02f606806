package spec

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/human"
)

// reader collects faults while it reads the YAML tree. It never stops at a fault.
type reader struct {
	origin            origin
	conflictingAddons map[string]string // by packaged component: an object of the manifests that conflicts with it
	file              string
	faults            Faults
	warnings          Faults
	misread           Faults                // faults, except in a stored Spec
	nodes             map[string]*yaml.Node // YAML node by path, for the checks across items
	absent            map[string]Fault      // missing required keys, by path
	misspelt          []string              // the paths that unknown keys were probably meant to be
	asked             func(path string)     // test hook, called for each key that is looked up
}

// allFaults returns the faults, sorted by position. A misspelt key is one mistake, so the intended
// key is not also reported as missing.
func (r *reader) allFaults() Faults {
	all := r.faults
	for path, f := range r.absent {
		if !slices.Contains(r.misspelt, path) {
			all = append(all, f)
		}
	}
	all.sort()
	return slices.Compact(all)
}

// defines reports whether a section has an item of that name, valid or not.
func (r *reader) defines(section, name string) bool { return r.nodes[joinPath(section, name)] != nil }

func (r *reader) addFault(n *yaml.Node, path, format string, args ...any) {
	r.faults = append(r.faults, r.newFault(n, path, format, args...))
}

func (r *reader) warn(n *yaml.Node, path, format string, args ...any) {
	r.warnings = append(r.warnings, r.newFault(n, path, format, args...))
}

// newFault builds a Fault. It masks URL passwords in the path and in every argument, because the user
// may have written a URL anywhere.
func (r *reader) newFault(n *yaml.Node, path, format string, args ...any) Fault {
	for i, arg := range args {
		switch arg := arg.(type) {
		case string:
			args[i] = maskCredentials(arg)
		case error:
			args[i] = maskCredentials(arg.Error())
		}
	}
	return Fault{File: r.file, Line: n.Line, Column: n.Column, Path: maskCredentials(path), Message: fmt.Sprintf(format, args...)}
}

// mapping is one YAML mapping that is being read. Looking up a key marks it as known, and reportUnknownKeys
// reports all other keys.
type mapping struct {
	r     *reader
	node  *yaml.Node
	path  string
	by    map[string]entry
	order []string
	known []string
}

// readMapping reads n as a mapping. Any other node is reported and treated as an empty mapping, so the
// caller needs no error path.
func (r *reader) readMapping(n *yaml.Node, path string) *mapping {
	m := &mapping{r: r, node: n, path: path}
	if n.Kind != yaml.MappingNode {
		r.addFault(n, path, "must be keys and values, not %s%s", describeKind(n), exampleAt(path))
		return m
	}

	m.by = make(map[string]entry, len(n.Content)/2)
	merges := false
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Tag == "!!merge" {
			r.checkMerge(value, path)
			merges = true
			continue
		}
		if key.Kind != yaml.ScalarNode || key.Tag == "!!null" {
			r.addFault(key, path, "%s cannot be a key", describeKind(key))
			continue
		}
		if before := m.by[key.Value].key; before != nil {
			fix := "remove or rename one"
			if path == "" && value.Kind == yaml.MappingNode { // a section was pasted from an example
				fix = "move the keys of this section into the first one"
			}
			r.addFault(key, joinPath(path, key.Value), "duplicate key (first in line %d): %s", before.Line, fix)
			continue
		}
		m.by[key.Value] = entry{key, value}
		m.order = append(m.order, key.Value)
	}

	if !merges {
		return m
	}
	for _, e := range entries(n) {
		if _, have := m.by[e.key.Value]; have || e.key.Kind != yaml.ScalarNode || e.key.Tag == "!!null" {
			continue
		}
		m.by[e.key.Value] = e
		m.order = append(m.order, e.key.Value)
	}
	return m
}

func (r *reader) checkMerge(n *yaml.Node, path string) {
	list := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		list = n.Content
	}
	for _, one := range list {
		if one.Kind != yaml.MappingNode {
			r.addFault(one, joinPath(path, "<<"), "%s cannot be merged: only a mapping can", describeKind(one))
		}
	}
}

func joinPath(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

func indexPath(path string, i int) string { return path + "[" + strconv.Itoa(i) + "]" }

// has marks key as known, and reports whether the mapping contains it.
func (m *mapping) has(key string) bool {
	m.known = append(m.known, key)
	if m.r.asked != nil {
		m.r.asked(m.pathOf(key))
	}
	_, ok := m.by[key]
	return ok
}

// value returns the value of key, or nil if the key is absent. An empty value is reported, and also
// returns nil.
func (m *mapping) value(key string) *yaml.Node {
	if !m.has(key) {
		return nil
	}
	e := m.by[key]
	if isNull(e.value) {
		m.r.addFault(e.key, m.pathOf(key), "has no value%s", exampleAt(m.pathOf(key)))
		return nil
	}
	return e.value
}

func (m *mapping) pathOf(key string) string { return joinPath(m.path, key) }

// addFault reports a mistake in the value of a key.
func (m *mapping) addFault(key, format string, args ...any) {
	m.r.addFault(m.by[key].value, m.pathOf(key), format, args...)
}

// reportMissing reports a missing required key at the mapping's position.
func (m *mapping) reportMissing(keyNode *yaml.Node, key, why string) {
	if m.node.Kind != yaml.MappingNode {
		return // already reported as not a mapping
	}
	m.r.absent[m.pathOf(key)] = m.r.newFault(keyNode, m.path, "has no %s%s", key, cmp.Or(why, exampleAt(m.pathOf(key))))
}

// intendedKey returns the key that an unknown key was probably meant to be. It returns "" if there is
// none, or if key is known.
func (m *mapping) intendedKey(key string) string {
	if slices.Contains(m.known, key) {
		return ""
	}
	other, _, _ := strings.Cut(hintForKey(m.by[key], m.known).write, ":")
	return cmp.Or(other, nearestWord(key, m.known))
}

// reportUnknownKeys reports every key that was never looked up as unknown.
func (m *mapping) reportUnknownKeys() {
	for _, key := range m.order {
		if slices.Contains(m.known, key) {
			continue
		}
		m.r.misspelt = append(m.r.misspelt, m.pathOf(m.intendedKey(key)))
		meant := didYouMean(key, m.known)
		switch hint := hintForKey(m.by[key], m.known); {
		case hint.advice != "":
			meant = "; " + hint.advice
		case hint.write != "":
			meant = "; write " + hint.write
		}
		m.r.addFault(m.by[key].key, m.pathOf(key), "unknown key%s", cmp.Or(meant, validKeysHint(m.known)))
	}
}

// readScalar reads any scalar as a string. A list or mapping is a fault.
func (r *reader) readScalar(n *yaml.Node, path string) (string, bool) {
	if n.Kind != yaml.ScalarNode || n.Tag == "!!null" {
		r.addFault(n, path, "must be a single value, not %s%s", describeKind(n), exampleAt(path))
		return "", false
	}
	if n.Tag == "!!binary" || strings.ContainsRune(n.Value, 0) {
		r.addFault(n, path, "is not text")
		return "", false
	}
	return n.Value, true
}

// readText reads a scalar that is not empty as it is written, also if YAML would read true or 1.10 as another type.
func (r *reader) readText(n *yaml.Node, path string) (string, bool) {
	s, ok := r.readScalar(n, path)
	if ok && s == "" {
		r.addFault(n, path, "is empty")
	}
	return s, s != ""
}

func (m *mapping) readText(key string) (string, bool) {
	if n := m.value(key); n != nil {
		return m.r.readText(n, m.pathOf(key))
	}
	return "", false
}

func (m *mapping) readBool(key string) (value, ok bool) {
	n := m.value(key)
	if n == nil {
		return false, false
	}
	s, ok := m.r.readScalar(n, m.pathOf(key))
	if !ok {
		return false, false
	}
	if value, ok = parseBool(s); !ok {
		m.r.addFault(n, m.pathOf(key), "write true or false, not %s", showValue(s))
	}
	return value, ok
}

// readInt reads an integer, and checks it against the key's range.
func (m *mapping) readInt(key string) (int, bool) {
	n := m.value(key)
	if n == nil {
		return 0, false
	}

	r := m.r
	path := m.pathOf(key)
	form := m.form(key)
	s, ok := r.readScalar(n, path)
	if !ok {
		return 0, false
	}
	digits := wholeNumber.FindStringSubmatch(s)
	if digits == nil {
		r.addFault(n, path, "%s is not a whole number%s", showValue(s), exampleAt(path))
		return 0, false
	}

	v, err := strconv.Atoi(digits[1] + strings.ReplaceAll(digits[3], "_", ""))
	switch {
	case digits[2] != "" && v > 7: // YAML reads 010 as 8
		r.addFault(n, path, "%s could be read as octal; remove the leading zero", s)
	case err != nil || v < form.Min || v > form.Max:
		r.addFault(n, path, "%s is not between %d and %d", s, form.Min, form.Max)
	default:
		return v, true
	}
	return 0, false
}

// wholeNumber matches a sign, leading zeros and digits, as in 2, 02, 1_000 or 2.0.
var wholeNumber = regexp.MustCompile(`^([-+]?)(0*)(\d[\d_]*)(?:\.0+)?$`)

// form returns the key's Form from Keys.
func (m *mapping) form(key string) Form { return byPath[keyPath(m.pathOf(key))].Form }

// readEnum reads an enum value, which must stand for one of the key's Form.Words.
func readEnum[T ~string](m *mapping, key string) (T, bool) {
	n := m.value(key)
	if n == nil {
		return "", false
	}
	s, ok := m.r.readScalar(n, m.pathOf(key))
	if !ok {
		return "", false
	}
	names := m.form(key).Words
	if w := wordOf(s, names); w != "" {
		return T(w), true
	}
	m.r.addFault(n, m.pathOf(key), "%s is not %s%s", showValue(s), human.Either(names), didYouMean(s, names))
	return "", false
}

func (m *mapping) readSize(key string, parse func(string) (int64, error), least int64) (int64, bool) {
	n := m.value(key)
	if n == nil {
		return 0, false
	}
	s, ok := m.r.readScalar(n, m.pathOf(key))
	if !ok {
		return 0, false
	}

	bytes, err := parse(s)
	switch {
	case err != nil:
		m.r.addFault(n, m.pathOf(key), "%s", err)
	case bytes < least:
		m.r.addFault(n, m.pathOf(key), "%s is too small (at least %s)", showValue(s), FormatSize(least))
	default:
		return roundUpToMiB(bytes), true
	}
	return 0, false
}

func (m *mapping) readDuration(key string, into *time.Duration, zero bool) {
	n := m.value(key)
	if n == nil {
		return
	}
	if s, ok := m.r.readScalar(n, m.pathOf(key)); ok {
		d, err := parseTimeout(s, zero)
		if err != nil {
			m.r.addFault(n, m.pathOf(key), "%s", err)
			return
		}
		*into = d
	}
}

func (m *mapping) readAddress(key string) (netip.Addr, bool) {
	n := m.value(key)
	if n == nil {
		return netip.Addr{}, false
	}
	return m.r.readAddress(n, m.pathOf(key))
}

func (r *reader) readAddress(n *yaml.Node, path string) (netip.Addr, bool) {
	s, ok := r.readScalar(n, path)
	if !ok {
		return netip.Addr{}, false
	}
	a, err := netip.ParseAddr(s)
	if err != nil || a.Zone() != "" {
		r.addFault(n, path, "%s is not an IP address", showValue(s))
		return netip.Addr{}, false
	}
	if a.IsUnspecified() || a.IsMulticast() {
		r.addFault(n, path, "%s is not a unicast address", s)
		return netip.Addr{}, false
	}
	return a.Unmap(), true
}

// readList returns a list's entries. Any other node is a fault, and has no entries.
func (r *reader) readList(n *yaml.Node, path string) []*yaml.Node {
	if n.Kind != yaml.SequenceNode {
		r.addFault(n, path, "must be a list, not %s%s", describeKind(n), exampleAt(path))
		return nil
	}
	return n.Content
}

// readTexts reads a list of strings. It reports and skips entries of other types.
func (m *mapping) readTexts(key string) ([]string, []*yaml.Node) {
	n := m.value(key)
	if n == nil {
		return nil, nil
	}
	var all []string
	var nodes []*yaml.Node
	for i, item := range m.r.readList(n, m.pathOf(key)) {
		if s, ok := m.r.readText(item, indexPath(m.pathOf(key), i)); ok {
			all = append(all, s)
			nodes = append(nodes, item)
		}
	}
	return all, nodes
}
