package archive

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func readTestdata(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile("testdata/" + name)
	expect.NoError(t, "read the test data", err)
	return data
}

func TestDisksOfRealArchivesEqualThoseOfVMAExtract(t *testing.T) {
	for _, c := range []struct {
		source, repacked string
		isIndexed        bool
	}{
		{"running.vma.zst", "", true},
		{"stopped.vma.zst", "", true},
		{"level9.vma.zst", "", false},
		{"stopped.vma.zst", ".vma", true},
		{"stopped.vma.zst", ".vma.gz", false},
		{"stopped.vma.zst", ".vma.lzo", false},
	} {
		t.Run(c.source+c.repacked, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			data := readTestdata(t, c.source)
			if c.repacked != "" {
				data = filter(t, filter(t, data, "zstd", "-dc"), compressors[c.repacked]...)
			}
			at := s.put(c.source+c.repacked, data)
			a := s.open(at, Options{})

			disks := 0
			for line := range strings.Lines(string(readTestdata(t, "disks.txt"))) {
				want := strings.Fields(line)
				if want[2] != c.source {
					continue
				}
				d := openDisk(t, a, strings.TrimPrefix(want[3], "drive-"))
				sum := sha256.New()
				_, err := io.Copy(sum, io.NewSectionReader(d, 0, 1<<40))
				expect.NoError(t, "read "+want[3], err)
				expect.Equal(t, want[3], fmt.Sprintf("%x %d", sum.Sum(nil), d.Size()), want[0]+" "+want[1])
				disks++
			}
			expect.Equal(t, "at least two disks were compared", disks >= 2, true)

			_, err := a.OpenDisk(t.Context(), "scsi9")
			expect.Error(t, err, errdefs.ErrNotFound, "drive-scsi9")
			expect.Equal(t, "IsIndexed", s.IsIndexed(at.Volid), c.isIndexed)
			files, _ := os.ReadDir(s.nas)
			expect.Equal(t, "files on the storage", len(files), 1)
		})
	}
}
