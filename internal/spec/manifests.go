package spec

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/k3s"
)

var manifestPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,100}[a-z0-9])?$`)

// manifests reads the manifests that k3s deploys automatically. An entry is either a file or folder
// that hlctl has not inlined yet, or a mapping from names to manifest texts.
func (p *parser) manifests(n *yaml.Node, at string, c *K3s) {
	c.Manifests = map[string]string{}
	for i, item := range p.list(n, at) {
		here := index(at, i)
		if item.Kind != yaml.MappingNode {
			if name, ok := p.text(item, here); ok {
				c.ManifestFiles = append(c.ManifestFiles, name)
			}
			continue
		}
		m := p.mapping(item, here)
		for _, name := range m.order {
			text, ok := p.scalar(m.by[name].value, m.at(name))
			_, twice := c.Manifests[name]
			switch err := checkManifest(text); {
			case !ok:
			case twice:
				p.fault(m.by[name].key, m.at(name), "there are two manifests of that name")
			case !manifestPattern.MatchString(name) || name == "kube-vip":
				p.fault(m.by[name].key, m.at(name), "is not a valid name for a manifest (e.g. cert-manager)")
			case err != nil:
				p.fault(m.by[name].value, m.at(name), "%s", err)
			}
			c.Manifests[name] = text
		}
	}
}

// maxManifest bounds a manifest, in bytes.
const maxManifest = 1 << 20

// checkManifest validates a manifest as far as possible without a cluster.
func checkManifest(text string) error {
	if len(text) > maxManifest {
		return fmt.Errorf("%d bytes are too much for a manifest (at most %d)", len(text), maxManifest)
	}
	objects := 0
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("is not YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
		}
		if len(doc.Content) == 0 || doc.Content[0].Tag == "!!null" {
			continue
		}
		for _, key := range []string{"apiVersion", "kind"} {
			if _, v := child(doc.Content[0], key); v == nil || v.Value == "" {
				return fmt.Errorf("line %d: the object has no %s", doc.Content[0].Line, key)
			}
		}
		objects++
	}
	if objects == 0 {
		return errors.New("holds no object")
	}
	return nil
}

// manifestFile is one file that an entry of k3s.manifests refers to.
type manifestFile struct {
	path    string
	folders []string // the subfolders from the entry down to the file
	text    string
}

// shortName returns the file's name up to its first dot.
func (f manifestFile) shortName() string {
	name, _, _ := strings.Cut(path.Base(f.path), ".")
	return name
}

var notInManifestNames = regexp.MustCompile(`[^a-z0-9-]+`)

// fullName returns a name built from the file's folders and base name. It has no dots, because k3s
// identifies a manifest by the part of its name before the first dot.
func (f manifestFile) fullName() string {
	base := path.Base(f.path)
	name := strings.Join(append(slices.Clone(f.folders), strings.TrimSuffix(base, path.Ext(base))), "--")
	return strings.Trim(notInManifestNames.ReplaceAllString(strings.ToLower(name), "-"), "-")
}

// manifestEntry is an entry of k3s.manifests that names a file or a folder.
type manifestEntry struct {
	node    *yaml.Node
	at      Fault
	files   []manifestFile
	leftOut []string
}

// manifests replaces the file and folder names in k3s.manifests with the files' contents.
func (in *inliner) manifests(root *yaml.Node) {
	_, k := child(root, "k3s")
	if k == nil {
		return
	}
	_, list := child(k, "manifests")
	if list == nil || list.Kind != yaml.SequenceNode {
		return
	}
	var all []*manifestEntry
	for i, item := range list.Content {
		if item.Kind != yaml.ScalarNode || item.Tag != "!!str" || in.done[item] {
			continue
		}
		in.done[item] = true
		e := &manifestEntry{node: item, at: Fault{File: in.name, Line: item.Line, Column: item.Column, Path: index("k3s.manifests", i)}}
		switch err := in.readEntry(e); {
		case errors.Is(err, fs.ErrNotExist):
			in.missing = append(in.missing, e.newFault("%s does not exist", item.Value))
		case err != nil:
			in.faults = append(in.faults, e.newFault("%s", err))
		default:
			all = append(all, e)
		}
		if len(e.leftOut) > 0 {
			in.warnings = append(in.warnings, e.newFault("not deployed, because they are hidden or no manifests: %s", strings.Join(e.leftOut, ", ")))
		}
	}
	in.nameManifests(all)
}

func (e *manifestEntry) newFault(format string, args ...any) Fault {
	f := e.at
	f.Message = fmt.Sprintf(format, args...)
	return f
}

// nameManifests names each file and inlines it into its entry. A file outside any subfolder gets
// its short name, if that name is unique.
func (in *inliner) nameManifests(all []*manifestEntry) {
	short := map[string]int{}
	for _, e := range all {
		for _, f := range e.files {
			if len(f.folders) == 0 {
				short[f.shortName()]++
			}
		}
	}
	taken := map[string]string{}
	for _, e := range all {
		var texts []string
		for _, f := range e.files {
			name := f.shortName()
			if len(f.folders) > 0 || short[name] > 1 || !manifestPattern.MatchString(name) {
				name = f.fullName()
			}
			switch {
			case !manifestPattern.MatchString(name):
				in.faults = append(in.faults, e.newFault("%s: its name and its folders need between 1 and 102 letters and digits", f.path))
			case taken[name] != "":
				in.faults = append(in.faults, e.newFault("%s and %s would both be the manifest %s: rename one of them", taken[name], f.path, name))
			default:
				taken[name], texts = f.path, append(texts, name+": "+strconv.QuoteToGraphic(f.text))
			}
		}
		in.edits = append(in.edits, edit{node: e.node, path: e.at.Path, text: "{" + strings.Join(texts, ", ") + "}"})
	}
}

// readEntry reads a file, or a folder recursively.
func (in *inliner) readEntry(e *manifestEntry) error {
	names, err := in.list(e.node.Value)
	if err != nil {
		return in.readManifest(e, e.node.Value, nil)
	}
	if err := in.readFolder(e, names, nil); err != nil {
		return err
	}
	if len(e.files) == 0 {
		return fmt.Errorf("%s holds no .yaml file", e.node.Value)
	}
	return nil
}

// deepestFolder limits the recursion depth, to stop a symlink loop.
const deepestFolder = 16

func (in *inliner) readFolder(e *manifestEntry, names, folders []string) error {
	for _, name := range names {
		inner, err := in.list(name)
		switch {
		case strings.HasPrefix(path.Base(name), "."):
			e.leftOut, err = append(e.leftOut, name), nil
		case err == nil && len(folders) == deepestFolder:
			err = fmt.Errorf("%s: there are more than %d folders in each other; is one a link to another?", name, deepestFolder)
		case err == nil:
			err = in.readFolder(e, inner, append(slices.Clone(folders), path.Base(name)))
		case errors.Is(err, fs.ErrPermission): // may be an unreadable folder, so report the error
		case slices.Contains([]string{".yaml", ".yml", ".json"}, path.Ext(name)):
			err = in.readManifest(e, name, folders)
		default:
			e.leftOut, err = append(e.leftOut, name), nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readManifest reads one file. In a subfolder it skips YAML without Kubernetes objects, such as a
// chart's values.
func (in *inliner) readManifest(e *manifestEntry, name string, folders []string) error {
	data, err := in.read(name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if len(folders) > 0 {
		if objects, err := k3s.ObjectsIn(string(data)); err == nil && len(objects) == 0 {
			e.leftOut = append(e.leftOut, name)
			return nil
		}
	}
	if err := checkManifest(string(data)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	e.files = append(e.files, manifestFile{path: name, folders: folders, text: string(data)})
	return nil
}
