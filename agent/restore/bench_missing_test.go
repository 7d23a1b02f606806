//go:build bench

package restore

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/archive"
	"github.com/homeiac/homelab/agent/filelist"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

const (
	newerArchives = 6
	photoBytes    = 4<<20 + 1
)

// newTestedLibrary returns a library with 250 small thumbnails for each photo, whose guest has all files. Its archive has been tested.
func newTestedLibrary(t *testing.T, photos int) *library {
	l := newLibrary(t, photos, 250, 4000)
	l.sh(fmt.Sprintf(`cd %s; umount "$disk"; cp --sparse=always saved live; mount -o loop live "$disk"
find "$claim" -printf '%s' >list`, l.dir, filelist.RecordFormat))
	l.measure(archive.Options{Verify: true}, func(savedDisk) error { return nil })
	return l
}

// countWritten returns the bytes that were written to the guest's disk.
func (l *library) countWritten() int64 {
	fields := strings.Fields(l.sh(`sync -f "$disk"; cat /sys/dev/block/$(mountpoint -d "$disk")/stat`))
	sectors, err := strconv.ParseInt(fields[6], 10, 64)
	expect.NoError(l.t, "ParseInt", err)
	return sectors * 512
}

// measureAddition restores the claim's top folder. The tested archive is the oldest of seven with the same files. As in a plan, it is
// read only if the lists prove that it has the newest versions. Otherwise the newest archive is read, which has no index.
func (l *library) measureAddition() (read, written int64) {
	guest := &listCounter{Shell: l}
	saved := slices.Repeat([]filelist.Listing{filelist.FileListing(guest.run, l.dir+"/list", claim)}, newerArchives+1)
	comparison, err := filelist.Compare(l.t.Context(), l.runner, filelist.Folder{Volume: claim}, saved, true)
	expect.NoError(l.t, "Compare", err)
	found, err := comparison.Describe(l.t.Context())
	expect.NoError(l.t, "Describe", err)
	expect.Equal(l.t, "sets of backups", len(found.GetMissing()), 1)

	t := l.target(claim, "")
	t.Addition = &homelabv1.FileAddition{Read: []int32{newerArchives}}
	if !slices.Contains(found.GetMissing()[0].GetBackups(), newerArchives) {
		t.Addition.Read = []int32{0}
		l.at.Volid = "nas:backup/newest.vma.zst"
	}

	before := l.countWritten()
	guest.bytes = 0
	read, _ = l.measure(archive.Options{}, func(disk savedDisk) error { return copyMissing(l.t.Context(), guest, t, disk, saved) })
	l.must(t, verbSwap, verbDiscard)
	return read - guest.bytes, l.countWritten() - before
}

// listCounter counts the bytes of the lists that the host reads from a guest, which are not from an archive.
type listCounter struct {
	Shell
	bytes int64
}

func (c *listCounter) run(ctx context.Context, argv []string, stdout io.Writer) (int, error) {
	return c.RunCommand(ctx, argv, nil, stdout, io.Discard)
}

func (c *listCounter) RunCommand(ctx context.Context, argv []string, stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	if stdin != nil {
		return c.Shell.RunCommand(ctx, argv, stdin, stdout, stderr)
	}

	var list bytes.Buffer
	exit, err := c.Shell.RunCommand(ctx, argv, nil, &list, stderr)
	c.bytes += int64(list.Len())
	_, writeErr := list.WriteTo(stdout)
	return exit, cmp.Or(err, writeErr)
}

func TestBenchMissingFiles(t *testing.T) {
	if !inNamespaces(t, "^"+t.Name()+"$") {
		return
	}

	for _, photos := range []int{40, 400} {
		t.Run(fmt.Sprint(photos, " photos"), func(t *testing.T) {
			l := newTestedLibrary(t, photos)
			l.sh(`rm "$claim"/photos/*/7.jpg`)
			read, _ := l.measureAddition()
			l.sh(`ls "$claim"/photos/*/7.jpg`)
			plantest.Figure(t, read <= 128<<20, "one missing photo, with seven archives of %d MiB, reads %d MiB (bound 128)", l.size>>20, read>>20)
			if photos < 400 {
				return
			}

			const size = 100 * photoBytes
			l.sh(`for photo in $(seq 0 4 399); do rm "$claim"/photos/*/$photo.jpg; done`)
			read, written := l.measureAddition()
			expect.Equal(t, "photos", l.sh(`find "$claim/photos" -type f | wc -l`), "400\n")
			plantest.Figure(t, read <= 3*size+128<<20, "100 missing photos among 100,000 files read %d MiB (bound %d)", read>>20, (3*size)>>20+128)
			plantest.Figure(t, written <= size*11/10, "they write %.3f times their size (bound 1.1)", float64(written)/size)
		})
	}
}
