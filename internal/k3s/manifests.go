package k3s

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// k3s deploys each file of ManifestsDir by itself, in the order of their names, and deletes the objects that the
// file had before and has no longer. It does not ask whether another file has them now. An object that exists is
// taken over by the file that names it. So one that changes its file must have PruneLabel before.

// Manifests are the objects that files hold, by path.
type Manifests map[string][]ObjectID

// ManifestsOf are the manifests among the files of a server. Those that are not YAML hold nothing.
func ManifestsOf(files []File) Manifests {
	all := Manifests{}
	for _, f := range files {
		if !IsManifest(f.Path) {
			continue
		}
		objects, _ := ObjectsIn(f.Text)
		for _, o := range objects {
			all[f.Path] = append(all[f.Path], o.ID())
		}
	}
	return all
}

// IsManifest says whether k3s deploys a file.
func IsManifest(path string) bool { return strings.HasPrefix(path, ManifestsDir) }

// Losses are what happens to objects when manifests are replaced by others. All lists are sorted.
type Losses struct {
	Gone  []ObjectID // in no file any more
	Moved []ObjectID // they leave their file, and another one has them
	Files []string   // the paths that lose any of those
}

// Against compares the manifests that a server has with those that it is to get.
func (placed Manifests) Against(wanted Manifests) Losses {
	var l Losses
	in := map[ObjectID][]string{}
	for path, ids := range wanted {
		for _, id := range ids {
			in[id] = append(in[id], path)
		}
	}
	for path, ids := range placed {
		for _, id := range ids {
			switch {
			case slices.Contains(in[id], path):
				continue
			case len(in[id]) > 0:
				l.Moved = append(l.Moved, id)
			default:
				l.Gone = append(l.Gone, id)
			}
			l.Files = append(l.Files, path)
		}
	}
	slices.Sort(l.Gone)
	slices.Sort(l.Moved)
	slices.Sort(l.Files)
	return Losses{slices.Compact(l.Gone), slices.Compact(l.Moved), slices.Compact(l.Files)}
}

// ourManifests starts a script with the paths of the manifests that we wrote, in $files.
const ourManifests = kubectl + "files=$(grep '^" + ManifestsDir + "' " + filesList + " 2>/dev/null)\n"

// manifestMark stands before the path of a manifest. No line of YAML starts like that.
const manifestMark = "\n@@hl file "

// Scripts that read the manifests that we wrote. The output of ManifestSumsScript changes when that of
// ManifestsScript does, and is short; see ParsePlaced for the other one.
var (
	ManifestSumsScript = ourManifests + "[ -z \"$files\" ] || sha256sum $files 2>&1\nexit 0\n"
	ManifestsScript    = ourManifests + printManifestsSh
)

//go:embed scripts/print-manifests.sh
var printManifestsSh string

// Placed are the objects that k3s would delete if they left the manifests on a server, by path.
type Placed map[string][]Object

// ParsePlaced reads the output of ManifestsScript.
func ParsePlaced(out []byte) (Placed, error) {
	all := Placed{}
	for _, file := range strings.Split(string(out), manifestMark)[1:] {
		path, text, _ := strings.Cut(file, "\n")
		objects, err := ObjectsIn(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if objects = slices.DeleteFunc(objects, func(o Object) bool { return o.Stays }); len(objects) > 0 {
			all[path] = objects
		}
	}
	return all, nil
}

// Manifests are the names of the objects, sorted.
func (p Placed) Manifests() Manifests {
	all := Manifests{}
	for path, objects := range p {
		for _, o := range objects {
			all[path] = append(all[path], o.ID())
		}
		slices.Sort(all[path])
	}
	return all
}

// Scripts that label objects, and read what Placed.Names returns. Both fail when an object does not exist; see
// OnlyMissing.
const (
	ProtectScript   = kubectl + "timeout -k 1 100 k3s kubectl label -f - --overwrite " + PruneLabel + "=false\n"
	UnprotectScript = kubectl + "timeout -k 1 100 k3s kubectl label -f - " + PruneLabel + "-\n"
)

// Names names some of the objects for kubectl, one JSON document each.
func (p Placed) Names(ids []ObjectID) string {
	type metadata struct {
		Name      string `json:"name"`
		Namespace string `json:"namespace,omitempty"`
	}
	type name struct {
		APIVersion string   `json:"apiVersion"`
		Kind       string   `json:"kind"`
		Metadata   metadata `json:"metadata"`
	}
	var b strings.Builder
	for _, path := range slices.Sorted(maps.Keys(p)) {
		for _, o := range p[path] {
			if slices.Contains(ids, o.ID()) {
				_ = json.NewEncoder(&b).Encode(name{o.APIVersion, o.Kind, metadata{o.Name, o.Namespace}}) // texts always encode
			}
		}
	}
	return b.String()
}

// OnlyMissing says whether kubectl label failed only for objects or kinds that the cluster does not have. It has
// labelled all others then.
func OnlyMissing(exit int, stderr []byte) bool {
	missing := false
	for line := range strings.Lines(string(stderr)) {
		switch {
		case strings.Contains(line, "(NotFound)"), strings.Contains(line, "no matches for kind"):
			missing = true
		case strings.HasPrefix(line, "ensure CRDs are installed"), strings.HasPrefix(line, "Warning:"):
		case strings.Contains(line, "memcache.go"): // an extension of the API does not answer, such as metrics-server
		default:
			return false
		}
	}
	return missing && exit == 1
}
