package importer

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/spec"
)

// check validates the new entries with the Spec's own parser. It removes from a guest's entry each optional setting
// that the parser refuses, and adds a note.
func (im *Import) check() {
	for changed := true; changed; {
		changed = false
		text, err := yaml.Marshal(merged(im.file.root, im.adds))
		if err != nil {
			return // cannot happen: all parts are valid YAML nodes
		}
		sp, faults := spec.Parse(im.file.Name, text)
		for _, f := range faults {
			for _, g := range im.Guests {
				if rest, ok := strings.CutPrefix(f.Path, "guests."+g.Name); ok && (rest == "" || rest[0] == '.') {
					changed = g.refuse(strings.TrimPrefix(rest, "."), f.Message) || changed
				} else if f.Path == "hosts."+g.VM.Host.GetName()+".storage" {
					g.note("to do: %s %s", f.Path, f.Message)
				}
			}
		}
		im.open = len(faults) > 0
		if !im.open {
			for _, g := range im.Guests {
				changed = g.blockDefaults(sp.Guests[g.Name]) || changed
			}
		}
	}
}

// optional matches the paths of the settings that a guest can do without.
var optional = regexp.MustCompile(`^(firmware|machine|pci|usb|hookscript|startup|tags|options|k3s)\b|\.(ip|mac|options\.[^.]+)$`)

var otherLine = regexp.MustCompile(` \(line \d+\)`)

// refuse removes a refused setting if it is optional, and reports whether it did. It adds a note in both cases.
func (g *Guest) refuse(path, why string) bool {
	why = otherLine.ReplaceAllString(why, "")
	if path == "" {
		g.note("to do: %s", why)
		return false
	}
	if !optional.MatchString(path) {
		g.note("to do: %s: %s", path, why)
		return false
	}
	value := remove(g.entry, strings.FieldsFunc(path, func(r rune) bool { return strings.ContainsRune(".[]", r) }))
	if value == "" {
		return false
	}
	g.note("left out: %s: %s: %s", path, value, why)
	return true
}

// remove deletes the value at a path, and the mappings that become empty. It returns the value as one line.
func remove(n *yaml.Node, path []string) string {
	if n.Kind == yaml.SequenceNode {
		if i, err := strconv.Atoi(path[0]); err == nil && i < len(n.Content) && len(path) > 1 {
			return remove(n.Content[i], path[1:])
		}
		return ""
	}
	i := keyIndex(n, path[0])
	if i < 0 {
		return ""
	}
	value := n.Content[i+1]
	if len(path) > 1 && value.Kind != yaml.ScalarNode {
		gone := remove(value, path[1:])
		if len(value.Content) == 0 {
			n.Content = slices.Delete(n.Content, i, i+2)
		}
		return gone
	}
	n.Content = slices.Delete(n.Content, i, i+2)
	text, _ := yaml.Marshal(value) // cannot fail for nodes that this package built
	return strings.TrimSpace(string(text))
}

// blockDefaults keeps the Spec's defaults from adding settings to the VM. Where it cannot, it notes that apply will
// add them. It reports whether it changed the entry.
func (g *Guest) blockDefaults(want *spec.Guest) bool {
	hw := g.VM.GetHardware()
	for name, value := range want.Options {
		if _, has := hw.GetOptions()[name]; !has && get(g.entry, "options") != nil {
			g.note("apply gives it options.%s: %s, which is under defaults", name, value)
		}
	}
	slices.Sort(g.Notes)
	disk := get(g.entry, "disk")
	if len(want.DiskOptions) == 0 || disk.Kind != yaml.ScalarNode {
		return false
	}
	alone := flow(block()) // a disk that is written as a mapping inherits no options
	put(alone, "size", disk)
	g.put("disk", alone)
	return true
}
