package image

import (
	"cmp"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
)

var (
	// gnuLine matches "DIGEST  NAME" or "DIGEST *NAME", as sha256sum prints it, or a bare digest.
	gnuLine = regexp.MustCompile(`^(?:[Ss][Hh][Aa](?:256|512):)?([0-9A-Fa-f]{32,128})(?:\s+\*?(.*))?$`)
	// bsdLine matches "SHA256 (NAME) = DIGEST", the BSD format that Fedora and Rocky use. openssl
	// omits the spaces and may write SHA2-256.
	bsdLine = regexp.MustCompile(`^([A-Za-z0-9/-]+) ?\((.+)\) ?= ?([0-9A-Fa-f]{32,128})$`)
	sha2    = regexp.MustCompile(`^(?i:sha(?:2-)?(?:256|512))$`)
)

// checksum is one line of a checksum list. For an algorithm other than SHA-256 or SHA-512, only
// name is set.
type checksum struct{ name, sha256, sha512 string }

// digestsConflict reports whether two digests are both known, and differ.
func digestsConflict(a, b string) bool { return a != "" && b != "" && a != b }

// digestsFromList returns the digests that a checksum list has for file, a path on the same server. If the
// list has only one file, its name is ignored: the URL often says "latest", while the list names
// the exact build. At worst the digest belongs to another file, and the image is refused.
func digestsFromList(r io.Reader, file string) (Digests, error) {
	text, err := io.ReadAll(r)
	if err != nil {
		return Digests{}, err
	}
	if strings.HasPrefix(strings.TrimSpace(string(text)), "<") {
		return Digests{}, errdefs.Errorf(errdefs.ErrRefused, "it is a web page, not a list of checksums")
	}

	var list []checksum
	var names []string
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		c, ok := readChecksum(strings.TrimSpace(line))
		if !ok {
			continue
		}
		list = append(list, c)
		if !slices.Contains(names, c.name) {
			names = append(names, c.name)
		}
	}
	if len(names) == 0 {
		return Digests{}, errdefs.Errorf(errdefs.ErrRefused, "the file contains no checksum")
	}

	name, ok := chooseName(names, file)
	if !ok {
		return Digests{}, errdefs.Errorf(errdefs.ErrRefused, "the list has %d files, but no unique entry for %s; set the image's sha256 instead", len(names), path.Base(file))
	}

	var d Digests
	for _, c := range list {
		if c.name != name {
			continue
		}
		if digestsConflict(d.SHA256, c.sha256) || digestsConflict(d.SHA512, c.sha512) {
			return Digests{}, errdefs.Errorf(errdefs.ErrRefused, "the list has several checksums for one file; set the image's sha256 instead")
		}
		d = Digests{SHA256: cmp.Or(d.SHA256, c.sha256), SHA512: cmp.Or(d.SHA512, c.sha512)}
	}
	if !d.Known() {
		return Digests{}, errdefs.Errorf(errdefs.ErrRefused, "the list has no SHA-256 or SHA-512 for the file; set the image's sha256 instead")
	}
	return d, nil
}

// readChecksum parses one line of a list. ok is false for other lines, such as comments and
// signatures.
func readChecksum(line string) (c checksum, ok bool) {
	digest := ""
	known := true
	if m := bsdLine.FindStringSubmatch(line); m != nil {
		c.name = m[2]
		digest = m[3]
		known = sha2.MatchString(m[1])
	} else if m := gnuLine.FindStringSubmatch(line); m != nil {
		c.name = m[2]
		digest = m[1]
	}
	c.name = strings.TrimPrefix(c.name, "./")

	switch {
	case known && len(digest) == 64:
		c.sha256 = strings.ToLower(digest)
	case known && len(digest) == 128:
		c.sha512 = strings.ToLower(digest)
	}
	return c, digest != ""
}

// chooseName picks the name in a checksum list that refers to file: the only name, or the longest
// match of the path's end. A list for a whole tree can have several files with the same base name.
func chooseName(names []string, file string) (string, bool) {
	if len(names) == 1 {
		return names[0], true
	}

	best := ""
	same := []string(nil)
	for _, name := range names {
		if path.Base(name) != path.Base(file) {
			continue
		}
		same = append(same, name)
		if strings.HasSuffix("/"+file, "/"+name) && len(name) > len(best) {
			best = name
		}
	}

	if best == "" && len(same) == 1 {
		best = same[0]
	}
	return best, best != ""
}
