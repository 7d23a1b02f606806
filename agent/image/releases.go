package image

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Releases is the folder in which a host keeps k3s releases, each in a Folder that is named after its version. It is
// on no storage, so no list or prune of images sees these files.
type Releases string

// Folder returns the folder of a version.
func (r Releases) Folder(version string) Folder {
	dir := filepath.Join(string(r), version)
	return Folder{Storage: version, Host: dir, Local: dir}
}

// Folders returns the folders of all versions.
func (r Releases) Folders() []Folder {
	entries, _ := os.ReadDir(string(r)) // it is missing until the first fetch
	var out []Folder
	for _, e := range entries {
		out = append(out, r.Folder(e.Name()))
	}
	return out
}

// Open opens the file of a version that has the given SHA-256, after it has hashed the file. It returns ErrNotFound if
// the file is missing or damaged.
func (r Releases) Open(version, sha256 string) (f *os.File, size int64, err error) {
	img, ok := findDigest(Digests{SHA256: sha256}, []Folder{r.Folder(version)})
	if !ok {
		return nil, 0, errdefs.Errorf(errdefs.ErrNotFound, "the host's copy is missing or damaged")
	}
	f, err = os.Open(img.local)
	return f, img.Record.Bytes, err
}

// MarkUsedAndPrune records that a version is in use, and removes all others except the one that was used last. A rollback needs that
// version, and so do the nodes that an upgrade has not reached.
func (r Releases) MarkUsedAndPrune(version string) error {
	now := time.Now()
	err := os.Chtimes(r.Folder(version).Local, now, now)
	others := slices.DeleteFunc(r.Folders(), func(f Folder) bool { return f.Storage == version })
	slices.SortFunc(others, func(a, b Folder) int { return lastUse(b).Compare(lastUse(a)) })
	for _, f := range others[min(1, len(others)):] {
		err = errors.Join(err, os.RemoveAll(f.Local))
	}
	return err
}

// lastUse returns when a release was last used, or zero if it has no complete file.
func lastUse(f Folder) time.Time {
	st, err := os.Stat(f.Local)
	if err != nil || len(readRecords(f)) == 0 {
		return time.Time{}
	}
	return st.ModTime()
}

// IsK3s reports whether src is a file of a k3s release.
func IsK3s(src *homelabv1.ImageSource) bool {
	return src.GetType() == homelabv1.ImageType_IMAGE_TYPE_K3S
}

// formatK3s is the format of every file of a release. Such a file is used as it is published.
const formatK3s = "file"

// readK3sHead checks the first bytes of a file of a release. Only the install script has no published checksum.
func readK3sHead(head []byte, want Digests) (Head, error) {
	switch {
	case isHTML(head):
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is an HTML page")
	case !want.Known() && !bytes.HasPrefix(head, []byte("#!")):
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is not a script")
	}
	return Head{Format: formatK3s}, nil
}
