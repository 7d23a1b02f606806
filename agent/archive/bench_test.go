//go:build bench

package archive

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/internal/pve/vma/vmatest"
	"github.com/homeiac/homelab/test/expect"
)

// benchDisks generate each cluster from its offset, so a large disk needs no memory.
var benchDisks = []struct {
	name string
	data readerAtFunc
}{
	{"photos", fillWithPhotos},
	{"text", fillWithText},
}

// fillWithPhotos gives noise, with the same header every 2 MiB or so.
func fillWithPhotos(p []byte, offset int64) error {
	random := newNoise(uint64(offset))
	_, err := random.Read(p)
	if random.Uint64()%32 == 0 {
		copy(p, noise(1, 2000))
	}
	return err
}

var benchWords = bytes.Fields(bytes.Map(func(r rune) rune { return rune("    etaoinshrdlucmfwypvbgk"[r%26]) }, bytes.ToValidUTF8(noise(2, 80_000), nil)))

// fillWithText gives words, which zstd compresses to about a third. Each piece then depends on its history.
func fillWithText(p []byte, offset int64) error {
	random := rand.New(rand.NewPCG(uint64(offset), 0))
	for len(p) > 0 {
		p = p[copy(p, benchWords[random.IntN(1+random.IntN(len(benchWords)))]):]
		p = p[copy(p, " "):]
	}
	return nil
}

func (s *site) putLarge(data io.ReaderAt, size int64) (Location, int64) {
	at := s.put(fmt.Sprintf("%d.vma.zst", size), nil)
	zstd := exec.Command("zstd", "--threads=1", "--force", "-o", at.Path)
	in, err := zstd.StdinPipe()
	expect.NoError(s.t, "pipe", err)
	expect.NoError(s.t, "start zstd", zstd.Start())
	expect.NoError(s.t, "write", vmatest.Write(in, vmatest.Archive{Disks: []vmatest.Disk{{Name: "drive-scsi0", Data: data, Size: size}}}))
	in.Close()
	expect.NoError(s.t, "zstd", zstd.Wait())
	return at, fileSize(s.t, at.Path)
}

func cpuTime(t *testing.T, who int, work func()) time.Duration {
	now := func() time.Duration {
		var usage syscall.Rusage
		expect.NoError(t, "getrusage", syscall.Getrusage(who, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := now()
	work()
	return now() - before
}

// countRead returns the bytes that this process reads from any file during work.
func countRead(t *testing.T, work func()) int64 {
	now := func() (bytes int64) {
		text, err := os.ReadFile("/proc/self/io")
		expect.NoError(t, "read the counters", err)
		_, err = fmt.Sscanf(string(text), "rchar: %d", &bytes)
		expect.NoError(t, "parse the counters", err)
		return bytes
	}
	before := now()
	work()
	return now() - before
}

func TestBenchIndexOfAnArchive(t *testing.T) {
	for _, disk := range benchDisks {
		t.Run(disk.name, func(t *testing.T) {
			s := newSite(t)
			small, _ := s.putLarge(disk.data, 100<<20)
			s.measureSmallRead(disk.name, small)

			at, size := s.putLarge(disk.data, 1000<<20)
			s.measureIndexing(disk.name, at, size)
			s.measureSmallRead(disk.name, at)
		})
	}
}

func (s *site) measureIndexing(name string, at Location, size int64) {
	t := s.t
	verify := func() { s.open(at, Options{Verify: true}).Close() }
	plantest.Comparison{
		What: "the CPU time of indexing " + name + ", against zstd -t", Bound: 4, Lead: 3,
		Subject: func() time.Duration { return cpuTime(t, syscall.RUSAGE_SELF, verify) },
		Reference: func() time.Duration {
			return cpuTime(t, syscall.RUSAGE_CHILDREN, func() { filter(t, nil, "zstd", "-t", at.Path) })
		},
	}.Run(t)

	var indexing, reading float64
	megabytes := plantest.PeakMegabytes(t, func() {
		var a *Archive
		indexing = float64(countRead(t, func() { a = s.open(at, Options{Verify: true}) })) / float64(size)
		defer a.Close()
		reading = float64(countRead(t, func() {
			_, err := io.Copy(io.Discard, io.NewSectionReader(openDisk(t, a, "scsi0"), 0, 1<<40))
			expect.NoError(t, "read the disk", err)
		})) / float64(size)
	})
	plantest.Figure(t, indexing <= 1.01, "indexing %s reads %.3f times the archive (bound 1.01)", name, indexing)
	plantest.Figure(t, reading <= 1.2, "reading all %s in disk order reads %.3f times the archive (bound 1.2)", name, reading)
	plantest.Figure(t, megabytes <= 200, "indexing and reading %s takes %d MB of memory (bound 200)", name, megabytes)

	percent := 100 * float64(fileSize(t, s.indexPath(at))) / float64(size)
	plantest.Figure(t, percent <= 1, "the index of %s has %.2f %% of the archive's size (bound 1)", name, percent)
}

func (s *site) measureSmallRead(name string, at Location) {
	t := s.t
	first := s.open(at, Options{})
	size := openDisk(t, first, "scsi0").Size()
	first.Close()

	var most int64
	photo := make([]byte, 4<<20)
	random := rand.New(newNoise(1))
	for range 15 {
		most = max(most, countRead(t, func() {
			a := s.open(at, Options{})
			defer a.Close()
			_, err := openDisk(t, a, "scsi0").ReadAt(photo, random.Int64N(size-int64(len(photo))))
			expect.NoError(t, "ReadAt", err)
		}))
	}
	plantest.Figure(t, most <= 128<<20, "4 MiB from %d MiB of %s read at most %d MiB (bound 128)", size>>20, name, most>>20)
}

func TestBenchIndexOfAnEmptyArchive(t *testing.T) {
	s := newSite(t)
	at, size := s.putLarge(nil, 2<<40)
	megabytes := plantest.PeakMegabytes(t, func() { s.open(at, Options{}) })
	plantest.Figure(t, megabytes <= 200, "indexing an empty disk of 2 TiB takes %d MB of memory (bound 200)", megabytes)

	percent := 100 * float64(fileSize(t, s.indexPath(at))) / float64(size)
	plantest.Figure(t, percent <= 1, "its index has %.2f %% of the archive's size (bound 1)", percent)
}
