package spec

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/k3s"
)

var manifestPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,100}[a-z0-9])?$`)

// vipManifest is the name of the manifest that k3s.endpoint.vip adds.
const vipManifest = "kube-vip"

// readManifests reads the manifests that k3s deploys automatically. An entry is either a file or folder
// that hlctl has not inlined yet, or a mapping from names to manifest texts.
func readManifests(r *reader, n *yaml.Node, at string, c *K3s) {
	c.Manifests = map[string]string{}
	total := 0
	objectsLeft := math.MaxInt
	if r.origin == newText {
		objectsLeft = maxManifests
	}

	objects := map[k3s.ObjectID]firstObject{}
	for i, item := range r.readList(n, at) {
		here := indexPath(at, i)
		if item.Kind != yaml.MappingNode {
			if name, ok := r.readText(item, here); ok {
				c.ManifestFiles = append(c.ManifestFiles, name)
			}
			continue
		}

		m := r.readMapping(item, here)
		for _, name := range m.order {
			text, ok := r.readScalar(m.by[name].value, m.pathOf(name))
			_, twice := c.Manifests[name]
			manifest, err := k3s.ReadManifestUpTo(text, objectsLeft)
			total += manifest.Bytes
			objectsLeft -= len(manifest.Objects)

			switch {
			case !ok:
			case total > k3s.MaxManifestBytes || errors.Is(err, k3s.ErrManifestSize):
				r.addFault(m.by[name].key, m.pathOf(name), "%s", k3s.ErrManifestSize)
				return
			case errors.Is(err, k3s.ErrTooManyObjects):
				r.addFault(n, at, "%s", errManifestCount)
				return
			case twice:
				r.addFault(m.by[name].key, m.pathOf(name), "another manifest has the same name")
			case !manifestPattern.MatchString(name):
				r.addFault(m.by[name].key, m.pathOf(name), "is not a valid name for a manifest (e.g. cert-manager)")
			case name == vipManifest && c.VIP.IsValid():
				r.addFault(m.by[name].key, m.pathOf(name), "this name is reserved for the manifest of k3s.endpoint.vip")
			case manifest.Misindented != nil && r.origin == newText:
				m.addFault(name, "%s", manifest.Misindented)
			case err != nil || manifest.Incomplete != nil:
				m.addFault(name, "%s", cmp.Or(err, manifest.Incomplete))
			default:
				if doubt := cmp.Or(manifest.LikelyMistake, recordObjects(objects, name, manifest)); doubt != nil {
					r.warn(&yaml.Node{Line: m.by[name].key.Line, Column: n.Column}, m.pathOf(name), "%s", doubt) // inlining moves the key's column
				}
			}

			r.noteConflictingAddons(manifest)
			c.Manifests[name] = text
		}
	}
}

// firstObject is the first definition of an object in the manifests.
type firstObject struct {
	manifest string
	digest   uint64
}

// recordObjects adds a manifest's objects to seen. It names one that was seen with other content, or returns nil.
func recordObjects(seen map[k3s.ObjectID]firstObject, name string, m k3s.Manifest) (err error) {
	for _, o := range m.Objects {
		switch first, twice := seen[o.ID()]; {
		case !twice:
			seen[o.ID()] = firstObject{name, o.Digest()}
		case err == nil && first.digest != o.Digest():
			err = fmt.Errorf("%s is also in the manifest %s with different content; remove one, or they overwrite each other", o.ID(), first.manifest)
		}
	}
	return err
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

// uniqueName returns a name for a file whose own name is taken, too long, or has no Latin letters.
func (f manifestFile) uniqueName() string {
	name := f.fullName()
	sum := sha256.Sum256([]byte(f.path))
	return strings.TrimLeft(fmt.Sprintf("%s-%x", name[max(0, len(name)-80):], sum[:4]), "-")
}

// manifestEntry is an entry of k3s.manifests that names a file or a folder.
type manifestEntry struct {
	node      *yaml.Node
	at        Fault
	files     []manifestFile
	skipped   []string
	kustomize bool // it has a kustomization.yaml
}

// inlineManifests replaces the file and folder names in k3s.manifests with the files' contents.
func (in *inliner) inlineManifests(root *yaml.Node) {
	_, k := child(root, "k3s")
	if k == nil {
		return
	}
	_, list := child(k, "manifests")
	if list == nil || list.Kind != yaml.SequenceNode {
		return
	}

	var all []*manifestEntry
	taken := map[string]bool{vipManifest: true}
	for i, item := range list.Content {
		if item.Kind == yaml.MappingNode {
			for _, e := range entries(item) {
				taken[e.key.Value] = true
			}
		}
		if item.Kind != yaml.ScalarNode || item.Tag != "!!str" || in.done[item] {
			continue
		}

		in.done[item] = true
		e := &manifestEntry{node: item, at: Fault{File: in.name, Line: item.Line, Column: item.Column, Path: indexPath("k3s.manifests", i)}}
		switch err := in.readEntry(e); {
		case errors.Is(err, fs.ErrNotExist):
			in.missing = append(in.missing, e.newFault("%s does not exist", item.Value))
		case errors.Is(err, errManifestCount):
			in.faults = append(in.faults, e.newFault("%s", err))
			return
		case err != nil:
			in.faults = append(in.faults, e.newFault("%s", err))
		default:
			all = append(all, e)
		}
	}

	for _, e := range all {
		in.warnings = append(in.warnings, e.warnings()...)
	}
	in.nameManifests(all, taken)
}

// warnings says what k3s does not get from an entry.
func (e *manifestEntry) warnings() (all []Fault) {
	if len(e.skipped) > 0 {
		all = append(all, e.newFault("not deployed, because they are hidden or are not manifests: %s", strings.Join(e.skipped, ", ")))
	} else if len(e.files) == 0 {
		all = append(all, e.newFault("%s is empty", e.node.Value))
	}
	if e.kustomize {
		all = append(all, e.newFault("k3s does not run kustomize, so each file is deployed unchanged; to apply patches, use the output of: kubectl kustomize FOLDER"))
	}
	return all
}

func (e *manifestEntry) newFault(format string, args ...any) Fault {
	f := e.at
	f.Message = fmt.Sprintf(format, args...)
	return f
}

// nameManifests names each file and inlines it into its entry. A file outside any subfolder gets
// its short name, if that name is unique.
func (in *inliner) nameManifests(all []*manifestEntry, taken map[string]bool) {
	short := map[string]int{}
	for _, e := range all {
		for _, f := range e.files {
			if len(f.folders) == 0 {
				short[f.shortName()]++
			}
		}
	}

	named := map[string]bool{} // by path, because two entries may cover the same file
	for _, e := range all {
		var texts []string
		for _, f := range e.files {
			name := f.shortName()
			if len(f.folders) > 0 || short[name] > 1 || !manifestPattern.MatchString(name) {
				name = f.fullName()
			}
			if taken[name] || !manifestPattern.MatchString(name) {
				name = f.uniqueName()
			}

			if !named[path.Clean(f.path)] {
				named[path.Clean(f.path)] = true
				taken[name] = true
				texts = append(texts, strconv.Quote(name)+": "+strconv.QuoteToGraphic(f.text))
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
	return in.readFolder(e, names, nil)
}

// maxFolderDepth limits the recursion depth, to stop a symlink loop.
const maxFolderDepth = 16

func (in *inliner) readFolder(e *manifestEntry, names, folders []string) error {
	for _, name := range names {
		inner, err := in.list(name)
		switch {
		case strings.HasPrefix(path.Base(name), "."):
			e.skipped = append(e.skipped, name)
			err = nil
		case err == nil && len(folders) == maxFolderDepth:
			err = fmt.Errorf("%s: folders are nested more than %d levels deep; check for a symlink loop", name, maxFolderDepth)
		case err == nil:
			err = in.readFolder(e, inner, append(slices.Clone(folders), path.Base(name)))
		case errors.Is(err, fs.ErrPermission): // may be an unreadable folder, so report the error
		case slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(path.Ext(name))):
			err = in.readManifest(e, name, folders)
		default:
			e.skipped = append(e.skipped, name)
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// withLineFeeds converts all line endings to \n. They mean the same to YAML, and host agents refuse a carriage return.
var withLineFeeds = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace

// readManifest reads one file. It skips YAML without Kubernetes objects, such as a chart's values or a
// kustomization.yaml, unless the entry names that file and it looks like a mistake.
func (in *inliner) readManifest(e *manifestEntry, name string, folders []string) error {
	data, err := in.read(name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}

	text := withLineFeeds(string(data))
	m, err := k3s.ReadManifestUpTo(text, maxManifests-in.objectCount)
	if errors.Is(err, k3s.ErrTooManyObjects) {
		return errManifestCount
	}

	kustomize := strings.EqualFold(strings.TrimSuffix(path.Base(name), path.Ext(name)), "kustomization")
	template := err != nil && !errors.Is(err, k3s.ErrManifestSize) && strings.Contains(text, "{{")

	switch {
	case template && name != e.node.Value && !strings.Contains(text, "apiVersion"):
		e.skipped = append(e.skipped, name)
	case template:
		return fmt.Errorf("%s: %w; if this is a Helm template, use the output of: helm template", name, err)
	case err != nil:
		return fmt.Errorf("%s: %w", name, err)
	case m.Misindented != nil:
		return fmt.Errorf("%s: %w", name, m.Misindented)
	case len(m.Objects) == 0 && (name != e.node.Value || m.Incomplete == nil || kustomize), kustomize && isKustomize(m):
		e.skipped = append(e.skipped, name)
		if kustomize {
			e.kustomize = true
		}
	case m.Incomplete != nil:
		return fmt.Errorf("%s: %w", name, m.Incomplete)
	default:
		in.objectCount += len(m.Objects)
		e.files = append(e.files, manifestFile{path: name, folders: folders, text: text})
	}
	return nil
}

// isKustomize reports whether a file is input for kustomize. Flux's objects of the same kind are not.
func isKustomize(m k3s.Manifest) bool {
	return len(m.Objects) == 1 && strings.HasPrefix(m.Objects[0].APIVersion, "kustomize.config.k8s.io/")
}
