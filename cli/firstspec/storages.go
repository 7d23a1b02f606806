package firstspec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/pveparse"
)

// storageNote describes a storage's type and free space.
func storageNote(s discover.Storage) string {
	return fmt.Sprintf("%s, %s free", s.Type, human.Size(s.Free))
}

func forDisks(s discover.Storage) int {
	switch {
	case !s.Holds("images") || !pveparse.CreatesDisks(s.Type):
		return -1
	case s.Folder:
		return 0
	}
	return 1
}

func forImages(s discover.Storage) int {
	rank := -1
	for _, content := range []string{"iso", "import", "snippets", "vztmpl"} {
		if s.Folder && s.Holds(content) {
			rank++
		}
	}
	return rank
}

func forSnippets(s discover.Storage) int {
	if !s.Folder || !s.Holds("snippets") {
		return -1
	}
	return 0
}

// Storages chooses a storage for each kind that the Spec needs on a host. It omits a kind without a suitable
// storage.
func Storages(all []discover.Storage) map[string]string {
	h, kinds := &Host{Host: &discover.Host{Storages: all}}, map[string]string{}
	for kind, rank := range map[string]func(discover.Storage) int{"disks": forDisks, "images": forImages, "snippets": forSnippets} {
		if name, _ := h.choose(nil, nil, "", rank); name != "" {
			kinds[kind] = name
		}
	}
	if kinds["snippets"] == "" && kinds["images"] != "" { // the first plan adds that content
		kinds["snippets"] = kinds["images"]
	}
	if h.poolsAreOff() {
		delete(kinds, "disks")
	}
	return kinds
}

// poolsAreOff reports whether the host has pools for disks, and none is active. A directory is no substitute for them.
func (h *Host) poolsAreOff() bool {
	isPool := func(s discover.Storage) bool { return forDisks(s) > 0 }
	return slices.ContainsFunc(h.Storages, isPool) && !slices.ContainsFunc(h.suitable(forDisks), isPool)
}

// unclearStorages returns the storages that the .env file names, and a choice for each kind with several candidates.
// The controller prefers a block storage for disks and local for files, and asks if that leaves several.
func (h *Host) unclearStorages(d *Dotenv, e *EnvHost) (keys []hostKey) {
	if h.Hidden.Storages {
		return nil
	}
	for _, kind := range []struct {
		name, env string
		rank      func(discover.Storage) int
		preferred func(discover.Storage) bool
	}{
		{"disks", "IMG_STORAGE", forDisks, func(s discover.Storage) bool { return !s.Folder }},
		{"images", "STORAGE", forImages, isLocal},
	} {
		name, note := h.choose(d, e, kind.env, kind.rank)
		candidates := h.suitable(kind.rank)
		if slices.ContainsFunc(candidates, kind.preferred) {
			candidates = slices.DeleteFunc(candidates, func(s discover.Storage) bool { return !kind.preferred(s) })
		}
		named := e != nil && name != "" && d.Values[e.key(kind.env)] == name
		if kind.name == "disks" && h.poolsAreOff() && !named {
			continue
		}
		if len(candidates) > 1 || named && candidates[0].Name != name {
			keys = append(keys, hostKey{name: kind.name, value: name, note: note})
		}
	}
	return keys
}

func isLocal(s discover.Storage) bool { return s.Name == "local" }

// storageRemarks names the storages that a host lacks.
func (h *Host) storageRemarks() (remarks []string) {
	kinds := Storages(h.Storages)
	if h.Hidden.Storages {
		return nil
	}
	if h.poolsAreOff() {
		remarks = append(remarks, "its pool for disks is not active; activate it, or write storage: {disks: NAME}")
	} else if kinds["disks"] == "" {
		remarks = append(remarks, "it has no active storage with the content images")
	}
	if kinds["images"] == "" {
		remarks = append(remarks, "it has no active directory storage")
	}
	return remarks
}

// suitable returns the active storages with a rank.
func (h *Host) suitable(rank func(discover.Storage) int) []discover.Storage {
	return slices.DeleteFunc(slices.Clone(h.Storages), func(s discover.Storage) bool { return !s.Active || rank(s) < 0 })
}

// OwnKind returns the Spec's name for an additional storage of a host.
func OwnKind(name string) string {
	kind := strings.ReplaceAll(name, ".", "-")
	if slices.Contains([]string{"disks", "images", "iso", "snippets"}, kind) {
		kind += "-storage"
	}
	return kind
}

// choose returns the storage that the .env file names, if it is suitable. Otherwise it returns the active storage
// with the highest rank, and among equals the one with the most free space. A rank of -1 means unsuitable.
func (h *Host) choose(d *Dotenv, e *EnvHost, key string, rank func(discover.Storage) int) (name, note string) {
	suitable := h.suitable(rank)
	if len(suitable) == 0 {
		return "", ""
	}
	for _, s := range suitable {
		if e != nil && d.Values[e.key(key)] == s.Name {
			d.use(e.key(key), true)
			return s.Name, e.key(key) + ": " + storageNote(s)
		}
	}
	best := slices.MaxFunc(suitable, func(a, b discover.Storage) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Free, b.Free))
	})
	// Storages on one file system differ by what was written between two readings. Within 5 %, the first one wins,
	// so that the choice does not change from run to run.
	first := suitable[slices.IndexFunc(suitable, func(s discover.Storage) bool {
		return rank(s) == rank(best) && s.Free >= best.Free-max(0, best.Free/20)
	})]
	return first.Name, storageNote(first)
}

// envStorages returns a host's storages in the .env file. The predecessor imported disks into IMG_STORAGE_n, and kept
// the image's file in STORAGE_n.
func envStorages(d *Dotenv, h EnvHost) (keys []hostKey) {
	disks, disksNote := d.get(h.key("IMG_STORAGE"), envStorage, "")
	images, imagesNote := d.get(h.key("STORAGE"), envStorage, "")
	if disks == "" {
		disks, disksNote = images, imagesNote
	}
	if disks != "" {
		keys = append(keys, hostKey{name: "disks", value: disks, note: disksNote})
	}
	if images != "" && (images != disks || images == "local") {
		keys = append(keys, hostKey{name: "images", value: images, note: imagesNote})
	}
	return keys
}
