package restore

import (
	"context"
	_ "embed"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

//go:embed databases.py
var databasesScript string

const (
	// maxEntries and maxDatabases are also the limits of databases.py, but a guest is not trusted to keep them.
	maxEntries     = 20
	maxDatabases   = 100
	maxEntryLength = 1000
)

// scanVolume counts the files of a target on a saved disk, and checks its databases.
func scanVolume(ctx context.Context, shell Shell, t target, disk savedDisk) (*homelabv1.VolumeContent, error) {
	res, err := runWithDisk(ctx, shell, disk, scanLocked+ownMounts+t.buildScript(verbScan, databasesScript))
	if err != nil {
		return nil, err
	}

	refusal, _, _ := strings.Cut(string(res.Stdout), "\n")
	if res.Exit == exitRefused && (refusal == "missing" || refusal == "link") {
		return &homelabv1.VolumeContent{Missing: true}, nil
	}
	err = t.checkResult(verbScan, res)
	if res.Exit == exitRefused && (refusal == "file-system" || refusal == "no-fuse") {
		return &homelabv1.VolumeContent{Unsupported: strings.TrimPrefix(err.Error(), t.GetName()+": ")}, nil
	}
	if err != nil {
		return nil, err
	}

	content, ok := parseScan(string(res.Stdout))
	if !ok {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%s: the scan has an unexpected output: %.100q", t.GetName(), res.Stdout)
	}
	return content, nil
}

// parseScan reads a line with the number of files and their KiB, and then the output of databases.py.
func parseScan(out string) (_ *homelabv1.VolumeContent, ok bool) {
	counts, databases, _ := strings.Cut(out, "\n")
	var files, kib int64
	if _, err := fmt.Sscan(counts, &files, &kib); err != nil || files < 0 || kib < 0 {
		return nil, false
	}
	found := &homelabv1.VolumeContent{}
	if protojson.Unmarshal([]byte(databases), found) != nil {
		return nil, false
	}

	return &homelabv1.VolumeContent{
		Files:           files,
		Bytes:           kib << 10,
		IntactDatabases: found.GetIntactDatabases(),
		Damaged:         escapeEntries(found.GetDamaged(), maxEntries),
		Unchecked:       escapeEntries(found.GetUnchecked(), maxEntries),
		Databases:       escapeEntries(found.GetDatabases(), maxDatabases),
	}, true
}

// escapeEntries limits a list from a guest, and makes each entry safe for one line of a terminal.
func escapeEntries(entries []string, limit int) (safe []string) {
	for _, entry := range entries[:min(len(entries), limit)] {
		var line strings.Builder
		for _, r := range fmt.Sprintf("%.*s", maxEntryLength, entry) {
			if strconv.IsPrint(r) {
				line.WriteRune(r)
			} else {
				line.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
			}
		}
		safe = append(safe, line.String())
	}
	return safe
}
