// Package cloudinit merges the user's cloud-init configuration into a guest's user-data.
//
// Users write cloud-init's own format (#cloud-config): packages, write_files, runcmd, mounts, users
// and so on. homelab sets some of these keys itself, because the agent needs them: a login user
// with the agent's SSH key, the host key that identifies the guest, the hostname, and the QEMU
// guest agent. The merge follows these rules:
//
//   - A guest's configuration overrides the one in defaults. A top-level key of the guest replaces
//     the same key in defaults, and a key without a value removes it.
//   - users, ssh_authorized_keys, ssh_import_id, write_files, bootcmd and runcmd are appended to homelab's
//     entries. In users, "default" means the login user. Any other key replaces homelab's value.
//   - A setting that repeats homelab's own is dropped.
//   - A setting that locks the agent out of the guest is refused, with the reason and an
//     alternative. A setting that would reformat a data disk is refused too, because cloud-init
//     runs again when the guest is recreated.
//
// Commands in runcmd and bootcmd are not checked.
//
// Package schema checks keys and types.
//
// A guest's record holds the Digest of its configuration. So only what no release accepted may be
// rewritten: another digest would ask users to recreate their guests.
package cloudinit

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
	"github.com/homeiac/homelab/internal/text/yamlsyntax"
	"github.com/homeiac/homelab/internal/xslices"
)

// MaxBytes is the maximum size of a configuration. Proxmox reads snippets of at most 1 MiB, and
// homelab's own settings share the file.
const MaxBytes = 512 << 10

// maxDepth limits the nesting of a configuration after its aliases are expanded.
const maxDepth = 100

var errTooLarge = fmt.Errorf("is larger than the limit of %d KiB", MaxBytes>>10)

// A Config is a cloud-config: a mapping without aliases, anchors and merge keys.
type Config struct {
	root *yaml.Node
	text string
}

// Severity is what follows from a Fault.
type Severity int

// The severities.
const (
	Error   Severity = iota // the configuration is refused
	Warning                 // cloud-init accepts it, but may not do what was meant
)

// A Fault is one finding in a configuration.
type Fault struct {
	Severity Severity
	Node     *yaml.Node // gives the line and column
	Path     string     // such as runcmd[0]; "" for the whole configuration
	Message  string     // never quotes values, which may be secret
	Known    []string   // the valid keys, if the fault is an unknown key
}

// Faults collects the findings in a configuration.
type Faults []Fault

// Add adds an error at a node.
func (f *Faults) Add(n *yaml.Node, path, format string, args ...any) {
	*f = append(*f, Fault{Node: n, Path: path, Message: fmt.Sprintf(format, args...)})
}

// Warn adds a warning at a node.
func (f *Faults) Warn(n *yaml.Node, path, format string, args ...any) {
	*f = append(*f, Fault{Severity: Warning, Node: n, Path: path, Message: fmt.Sprintf(format, args...)})
}

// WithSeverity returns the faults of one severity.
func (f *Faults) WithSeverity(s Severity) Faults {
	return xslices.Filter(*f, func(one Fault) bool { return one.Severity == s })
}

// Read checks a configuration. It returns all faults at once, and a Config only if none is an
// error. checkSchema is schema.Check.
func Read(n *yaml.Node, checkSchema func(*yaml.Node) Faults) (*Config, Faults) {
	c := copier{left: MaxBytes}
	root := c.copy(n, "")
	switch {
	case c.left < 0:
		c.faults = nil
		c.faults.Add(n, "", "%v once its aliases are expanded, or contains a recursive alias", errTooLarge)
	case len(c.faults.WithSeverity(Error)) > 0:
	case root.Kind != yaml.MappingNode:
		c.faults.Add(n, "", "must be cloud-init keys, not %s (e.g. packages: [git])", yamlnode.KindOf(n))
	default:
		flattenUsers(root)
		c.faults = slices.Concat(c.faults, checkSchema(root), checkRules(root))
	}
	if len(c.faults.WithSeverity(Error)) > 0 {
		return nil, c.faults
	}

	config, err := newConfig(root)
	if err != nil {
		c.faults.Add(n, "", "%v", err)
		return nil, c.faults
	}
	return config, c.faults
}

// otherFormats matches the start of user-data that is not a cloud-config.
var otherFormats = regexp.MustCompile(`^(#!|#include|#cloud-config-|#cloud-boothook|#part-handler|#upstart-job|## template:|(?i:Content-Type:|MIME-Version:))`)

// ParseFromController parses a configuration that a controller sent, and refuses settings that could lock the
// agent out of the guest. It skips the schema check: the controller has done that, possibly with a
// newer schema.
func ParseFromController(text, login string) (*Config, error) {
	c, found := ReadText(text, func(*yaml.Node) Faults { return nil })
	if c != nil {
		c, found = c.ForLoginUser(login)
	}
	if errs := found.WithSeverity(Error); len(errs) > 0 {
		return nil, fmt.Errorf("cloudInit: %s: %s", errs[0].Path, errs[0].Message)
	}
	return c, nil
}

// ReadText is like Read, but parses a file's content. Faults refer to the lines of that text.
func ReadText(text string, checkSchema func(*yaml.Node) Faults) (*Config, Faults) {
	at := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: 1, Column: 1}
	var f Faults
	text = strings.TrimPrefix(text, "\ufeff")
	if len(text) > MaxBytes {
		f.Add(at, "", "%v", errTooLarge)
		return nil, f
	}
	if otherFormats.MatchString(text) {
		f.Add(at, "", "is not a #cloud-config, the only supported format; put scripts under runcmd")
		return nil, f
	}

	switch root, second, err := yamlsyntax.Document([]byte(text)); {
	case err != nil:
		f.Add(at, "", "is not YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
	case second != nil:
		f.Add(second, "", "has a second YAML document, but cloud-init reads only one")
	case root == nil:
		f.Warn(at, "", "is empty")
		return &Config{root: at}, f
	default:
		return Read(root, checkSchema)
	}
	return nil, f
}

func newConfig(root *yaml.Node) (*Config, error) {
	c := &Config{root: root}
	if len(root.Content) == 0 {
		return c, nil
	}
	text, err := yamlnode.Encode(encodableCopy(root), 2)
	if err == nil && len(text) > MaxBytes {
		err = errTooLarge
	}
	c.text = string(text)
	return c, err
}

// encodableCopy returns a copy of a tree that the encoder writes without changing its values. The
// encoder adds empty lines to a folded text (>) with indented lines, and writes {a: } as {a: ”}.
func encodableCopy(n *yaml.Node) *yaml.Node {
	out := *n
	if n.Style&yaml.FoldedStyle != 0 {
		out.Style = n.Style&^yaml.FoldedStyle | yaml.LiteralStyle
	}
	out.Content = nil
	for _, child := range n.Content {
		child = encodableCopy(child)
		if n.Style&yaml.FlowStyle != 0 && yamlnode.IsNull(child) {
			child.Value = "null"
		}
		out.Content = append(out.Content, child)
	}
	return &out
}

// Digest identifies the configuration in a guest's record. It is "" for an empty one.
func (c *Config) Digest() string { return digest(c.root) }

func digest(root *yaml.Node) string {
	if len(root.Content) == 0 {
		return ""
	}
	text, _ := yamlnode.Encode(root, 2) // not encodable: records hold digests of this text; newConfig has seen any error
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// Text returns the configuration as YAML, or "" if it is empty.
func (c *Config) Text() string { return c.text }

// MergeOver returns the guest's configuration merged over defaults, as the package comment describes.
func (c *Config) MergeOver(defaults *Config) (*Config, error) {
	root := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"}
	for key, value := range yamlnode.Pairs(c.root) {
		if !yamlnode.IsNull(value) {
			root.Content = append(root.Content, key, value)
		}
	}
	if defaults != nil {
		for key, value := range yamlnode.Pairs(defaults.root) {
			if yamlnode.Get(c.root, key.Value) == nil && !yamlnode.IsNull(value) {
				root.Content = append(root.Content, key, value)
			}
		}
	}
	return newConfig(root)
}

// copier copies a YAML tree and expands its aliases and merge keys, so that no other code has to
// handle them.
type copier struct {
	left   int // remaining bytes; negative once exceeded
	depth  int
	faults Faults
}

// enter counts a node, and reports whether the tree is now too deep or too large.
func (c *copier) enter(n *yaml.Node) (tooMany bool) {
	c.left -= 1 + len(n.Value)
	c.depth++
	if c.depth > maxDepth {
		c.left = -1
	}
	return c.left < 0
}

func (c *copier) leave() { c.depth-- }

func (c *copier) copy(n *yaml.Node, path string) *yaml.Node {
	n = unalias(n)
	out := &yaml.Node{Kind: n.Kind, Tag: n.Tag, Value: n.Value, Style: n.Style, Line: n.Line, Column: n.Column}
	defer c.leave()
	if c.enter(n) {
		return out
	}

	switch n.Kind {
	case yaml.SequenceNode:
		for i, item := range n.Content {
			out.Content = append(out.Content, c.copy(item, yamlnode.Index(path, i)))
		}
	case yaml.MappingNode:
		c.copyEntries(out, n, path, map[string]bool{})
	default:
	}
	return out
}

// copyEntries adds the entries of n to out, and skips keys that out already has. A mapping's own keys
// therefore override merged keys.
func (c *copier) copyEntries(out, n *yaml.Node, path string, have map[string]bool) {
	defer c.leave()
	if c.enter(n) {
		return
	}

	var merged []*yaml.Node
	own := map[string]bool{}
	added := map[string]bool{}
	for key, value := range yamlnode.Pairs(n) {
		key = unalias(key)
		value = unalias(value)

		at := yamlnode.Join(path, key.Value)
		switch {
		case key.ShortTag() == "!!merge" && value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		case key.ShortTag() == "!!merge":
			merged = append(merged, value)
		case key.Kind != yaml.ScalarNode || yamlnode.IsNull(key):
			c.faults.Add(key, path, "%s cannot be a key", yamlnode.KindOf(key))
		case own[key.Value]:
			c.faults.Warn(key, at, "duplicate key; cloud-init uses only this value")
			if added[key.Value] {
				yamlnode.Set(out, key.Value, c.copy(value, at))
			}
		case !have[key.Value]:
			have[key.Value] = true
			added[key.Value] = true
			out.Content = append(out.Content, c.copy(key, at), c.copy(value, at))
		}
		own[key.Value] = true
	}

	for _, m := range merged {
		m = unalias(m)
		if m.Kind != yaml.MappingNode {
			c.faults.Add(m, yamlnode.Join(path, "<<"), "%s cannot be merged: only a mapping can", yamlnode.KindOf(m))
			continue
		}
		c.copyEntries(out, m, path, have)
	}
}

// unalias returns the node that an alias refers to, and any other node as it is.
func unalias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
