package spec

import (
	"bytes"
	"fmt"

	"go.yaml.in/yaml/v3"
)

// The limits of a new Spec. They bound the memory of hlctl and the controller. A stored Spec may exceed them, and must still open.
const (
	maxGuests    = 10_000
	maxManifests = 10_000 // files or entries, and the objects in all of them
)

// errManifestCount means that a Spec has more than maxManifests.
var errManifestCount = fmt.Errorf("there are more manifests or objects than the limit of %d; install large applications with a HelmChart", maxManifests)

// checkBlockLimits is checkItemLimits before parsing, because the YAML parser needs about 1 KiB for each item. It counts only
// items in block style, which is how long lists are written.
func checkBlockLimits(name string, data []byte) Faults {
	if n := countBlockItems(data, "guests"); n > maxGuests {
		return Faults{{File: name, Path: "guests", Message: tooManyGuests(n)}}
	}
	if countBlockItems(data, "k3s", "manifests") > maxManifests {
		return Faults{{File: name, Path: "k3s.manifests", Message: errManifestCount.Error()}}
	}
	return nil
}

// countBlockItems counts the lines that are indented one level below a path of keys.
func countBlockItems(data []byte, path ...string) (n int) {
	keyIndent := -1  // of the last key that was found
	itemIndent := -1 // of the first line below that key
	for line := range bytes.Lines(data) {
		text := bytes.TrimSpace(line)
		if len(text) == 0 || text[0] == '#' {
			continue
		}

		indent := len(line) - len(bytes.TrimLeft(line, " "))
		if itemIndent < 0 {
			itemIndent = indent
		}

		isSibling := indent == keyIndent && text[0] != '-' // a list may be indented like its key
		switch {
		case indent < keyIndent || isSibling:
			return n
		case indent != itemIndent:
		case len(path) == 0:
			n++
		case string(text) == path[0]+":":
			path = path[1:]
			keyIndent = indent
			itemIndent = -1
		}
	}
	return n
}

// checkItemLimits counts the guests and manifests that are written out, before any of them is read.
func checkItemLimits(name string, root *yaml.Node) Faults {
	if key, guests := child(root, "guests"); guests != nil && guests.Kind == yaml.MappingNode {
		if n := len(entries(guests)); n > maxGuests {
			return Faults{{File: name, Line: key.Line, Column: key.Column, Path: "guests", Message: tooManyGuests(n)}}
		}
	}

	list := valueAtPath(root, "k3s.manifests")
	if list == nil {
		return nil
	}

	manifests := 0
	for _, item := range list.Content {
		manifests += max(1, len(entries(item)))
		if manifests > maxManifests {
			return Faults{{File: name, Line: list.Line, Column: list.Column, Path: "k3s.manifests", Message: errManifestCount.Error()}}
		}
	}
	return nil
}

func tooManyGuests(n int) string {
	return fmt.Sprintf("there are %d guests, more than the limit of %d; move some to another Spec", n, maxGuests)
}
