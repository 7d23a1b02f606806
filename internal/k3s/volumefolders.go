package k3s

import (
	_ "embed"
	"path"
	"regexp"
	"strings"
	"unicode"

	"github.com/homeiac/homelab/internal/sys/sh"
)

//go:embed scripts/volumefolders.sh
var volumeFoldersSh string

// WithVolumeFolders extends a script of checks, so that it also describes the folders in StorageDir and the given ones.
// They come last, because a folder can be on a share that hangs.
func WithVolumeFolders(script string, folders []string) string {
	command := append([]string{"sh", "-c", volumeFoldersSh, "sh", StorageDir}, folders...)
	return strings.TrimSuffix(script, "exit 0\n") + "section volume-folders 3 " + sh.Line(command) + "\nexit 0\n"
}

// VolumeFolders groups the folders of volumes by their content.
type VolumeFolders struct {
	WithFiles, Empty, Missing []string
	// Disks has those folders of WithFiles and Empty whose disk is proven.
	Disks map[string]FolderDisk
}

// readVolumeFolders returns nil unless the list is complete.
func readVolumeFolders(sections map[string]Section) *VolumeFolders {
	_, reason := readSection(sections, "volume-folders", 0)
	text, evidence, listed := strings.Cut(sections["volume-folders"].Text, blockSeparator)
	if reason != "" && !listed {
		return nil
	}

	found := &VolumeFolders{}
	var existing []string
	for line := range strings.SplitSeq(text, "\n") {
		switch state, folder, _ := strings.Cut(strings.Map(printableOrMark, line), " "); state {
		case "files":
			found.WithFiles = append(found.WithFiles, folder)
			existing = append(existing, folder)
		case "empty":
			found.Empty = append(found.Empty, folder)
			existing = append(existing, folder)
		case "missing":
			found.Missing = append(found.Missing, folder)
		}
	}

	if reason == "" {
		found.Disks = readFolderDisks(existing, evidence)
	}
	return found
}

func printableOrMark(r rune) rune {
	if r == unicode.ReplacementChar || !unicode.IsPrint(r) {
		return '?'
	}
	return r
}

// InStorageDir reports whether a folder is among those that a guest lists by itself: directly in StorageDir, and not hidden.
func InStorageDir(folder string) bool {
	return path.Dir(folder) == StorageDir && !strings.HasPrefix(path.Base(folder), ".")
}

// maxPathLength is Linux's PATH_MAX.
const maxPathLength = 4096

// CanCheckFolder reports whether VolumeFolders would have the folder under that same name.
func CanCheckFolder(folder string) bool {
	return path.IsAbs(folder) && len(folder) < maxPathLength && strings.TrimSpace(strings.Map(printableOrMark, folder)) == folder
}

var provisionedFolder = regexp.MustCompile(`^(pvc-[a-z0-9-]+)_([a-z0-9-]+)_([a-z0-9.-]+)$`)

// VolumeOfFolder returns the names that the local-path provisioner has put into a folder's name, or empty ones.
func VolumeOfFolder(folder string) (volume, claim string) {
	m := provisionedFolder.FindStringSubmatch(path.Base(folder))
	if m == nil {
		return "", ""
	}
	return m[1], m[2] + "/" + m[3]
}

// IsProvisionedFolder reports whether local-path has created a folder.
func IsProvisionedFolder(folder string) bool {
	return InStorageDir(folder) && provisionedFolder.MatchString(path.Base(folder))
}
