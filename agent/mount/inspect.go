package mount

import (
	"context"
	_ "embed"
	"encoding/json"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/sys/sh"
)

//go:embed probe.sh
var inspectFoldersScript string

// recordsDir is the guest's folder for the records of moves, one for each slot.
const recordsDir = "/var/lib/hl/moves"

// record is what a guest stores about a move of files from its beginning to its end. Each field is stored before the
// work that it stands for.
type record struct {
	Slot   string `json:"slot"`
	Folder string `json:"folder"`
	// Stopped are the services that must be started again.
	Stopped []string `json:"stopped,omitempty"`
	// Copying is true while the disk may have a copy that no mount has shown yet.
	Copying bool `json:"copying,omitempty"`
	// Listing is the digest of the files that were verified; see move.sh.
	Listing string `json:"listing,omitempty"`
	// Removing is true once the originals were seen to be unchanged below the mounted disk.
	Removing bool `json:"removing,omitempty"`
}

// Inspection is what Inspect found.
type Inspection struct {
	// WithFiles are the folders that have files, and are no mount points.
	WithFiles []string
	// Moving has the folder of each slot whose move has begun and not ended.
	Moving map[string]string
}

// Inspect checks folders at which disks are to be mounted. It changes nothing.
func Inspect(ctx context.Context, shell Shell, folders []string) (Inspection, error) {
	records, withFiles, err := (&job{shell: shell}).inspectFolders(ctx, folders)
	seen := Inspection{WithFiles: withFiles, Moving: map[string]string{}}
	for slot, r := range records {
		seen.Moving[slot] = r.Folder
	}
	return seen, err
}

func (j *job) inspectFolders(ctx context.Context, folders []string) (records map[string]record, withFiles []string, err error) {
	out, err := j.run(ctx, "inspect the folders", sh.WithArgs(inspectFoldersScript, append([]string{recordsDir}, folders...)...), nil)
	if err != nil {
		return nil, nil, err
	}

	records = map[string]record{}
	for line := range strings.SplitSeq(out, "\n") {
		var r record
		switch {
		case slices.Contains(folders, line):
			withFiles = append(withFiles, line)
		case json.Unmarshal([]byte(line), &r) == nil && diskslot.IsData(r.Slot) && diskslot.MountPath.MatchString(r.Folder):
			records[r.Slot] = r
		}
	}
	return records, withFiles, nil
}

func recordPath(slot string) string { return recordsDir + "/" + slot + ".json" }

// saveRecord stores a record, so that it survives a power cut.
func (j *job) saveRecord(ctx context.Context, r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	const script = `mkdir -p "$1" && printf '%s\n' "$3" >"$2.new" && sync && mv "$2.new" "$2" && sync`
	_, err = j.run(ctx, "write "+recordPath(r.Slot), sh.WithArgs(script, recordsDir, recordPath(r.Slot), string(text)), nil)
	return err
}

func (j *job) removeRecord(ctx context.Context, r record) error {
	_, err := j.run(ctx, "remove "+recordPath(r.Slot), "rm -f "+recordPath(r.Slot), nil)
	return err
}
