package archive

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

var smallDisk = noise(1, 100_000)

func (s *site) putSmall(name string) Location { return s.put(name, pack(s.t, 0, smallDisk)) }

func (s *site) wantIndexes(want ...string) {
	s.t.Helper()
	files, _ := os.ReadDir(s.Dir)
	var got []string
	for _, f := range files {
		got = append(got, f.Name())
	}
	expect.DeepEqual(s.t, "indexes", got, want)
}

func TestIndexIsRebuiltIfItIsDamagedOrOutdated(t *testing.T) {
	s := newSite(t)
	at := s.putSmall("a.vma")
	expect.Equal(t, "the first Open has an index", s.opensWithoutIndexing(at), false)

	for name, change := range map[string]func(){
		"a damaged list of clusters": func() { overwrite(t, s.indexPath(at), flipAt(12)) },
		"a damaged directory":        func() { overwrite(t, s.indexPath(at), flipAt(-30)) },
		"a damaged end":              func() { overwrite(t, s.indexPath(at), flipAt(-7)) },
		"a cut index":                func() { overwrite(t, s.indexPath(at), func(b []byte) []byte { return b[:len(b)-1] }) },
		"an empty index":             func() { overwrite(t, s.indexPath(at), func([]byte) []byte { return nil }) },
		"another time":               func() { expect.NoError(t, "touch", os.Chtimes(at.Path, time.Time{}, time.Unix(1, 0))) },
		"another size":               func() { overwrite(t, at.Path, func([]byte) []byte { return pack(t, 0, smallDisk, smallDisk) }) },
	} {
		change()
		expect.Equal(t, "the index is used after "+name, s.opensWithoutIndexing(at), false)
		expect.Equal(t, "the new index is used after "+name, s.opensWithoutIndexing(at), true)
		wantDisk(t, s.open(at, Options{}), "scsi0", smallDisk)
	}
}

func TestVerifyFindsDamageAndDeletesTheIndex(t *testing.T) {
	s := newSite(t)
	at := s.put("a.vma.zst", readTestdata(t, "stopped.vma.zst"))
	s.open(at, Options{})

	overwrite(t, at.Path, flipAt(-1)) // zstd's checksum
	_, err := s.Open(t.Context(), at, Options{Verify: true})
	expect.Error(t, err, ErrDamaged, at.Volid)
	s.wantIndexes()
}

func TestEachGuestKeepsTheLastUsedAndTheLastVerifiedIndex(t *testing.T) {
	s := newSite(t)
	a, b, c, other := s.putSmall("a.vma"), s.putSmall("b.vma"), s.putSmall("c.vma"), s.putSmall("other.vma")
	other.VMID = 20

	s.open(other, Options{})
	s.open(c, Options{})
	s.open(a, Options{Verify: true})
	expect.Equal(t, "a test leaves an index", s.opensWithoutIndexing(a), true)
	s.open(b, Options{Verify: true})
	s.open(c, Options{Verify: true})
	s.wantIndexes("20-used,nas:backup%2Fother.vma", "201-used,nas:backup%2Fa.vma", "201-verified,nas:backup%2Fc.vma")

	expect.NoError(t, "Forget", s.Forget(func(volid string) bool { return volid != c.Volid }))
	s.wantIndexes("201-verified,nas:backup%2Fc.vma")
}

func TestFullRootDiskLosesItsOldestIndexFirst(t *testing.T) {
	s := newSite(t)
	s.setFree(func(string) int64 {
		entries, _ := s.list()
		return int64(2-len(entries)) << 20
	})
	for i, name := range []string{"b.vma", "a.vma", "c.vma"} {
		at := s.putSmall(name)
		at.VMID = int32(300 - i)
		s.open(at, Options{})
		expect.NoError(t, "touch", os.Chtimes(s.indexPath(at), time.Time{}, time.Unix(int64(i+1), 0)))
	}
	s.wantIndexes("298-used,nas:backup%2Fc.vma", "299-used,nas:backup%2Fa.vma")
}

func TestIndexGoesBesideTheArchiveIfTheRootDiskIsFull(t *testing.T) {
	s := newSite(t)
	at := s.putSmall("a.vma")
	free := map[string]int64{s.nas: 1 << 20}
	s.setFree(func(folder string) int64 { return free[folder] })
	wantDisk(t, s.open(at, Options{}), "scsi0", smallDisk)
	s.wantIndexes()

	free[s.nas] = 0
	_, err := s.Open(t.Context(), at, Options{})
	expect.Error(t, err, errdefs.ErrRefused, "fits neither", s.Dir+" has only", s.nas+" has only")
}

func TestUnpackingStopsBeforeTheStorageIsFull(t *testing.T) {
	for _, format := range []string{".vma.gz", ".vma.lzo"} {
		s := newSite(t)
		at := s.put("a"+format, filter(t, pack(t, 0, slices.Repeat([]byte{1}, 10<<20)), compressors[format]...))
		for _, free := range []int64{1000, 1 << 20} { // not even for the compressed size, and only for that
			s.setFree(func(string) int64 { return free })
			_, err := s.Open(t.Context(), at, Options{})
			expect.Error(t, err, errdefs.ErrRefused, s.nas+" has only")
			wantOtherError(t, err)
		}
	}
}

func TestUnwritableStorageIsRefused(t *testing.T) {
	s := newSite(t)
	s.setFree(func(string) int64 { return 1 << 20 })
	_, err := s.createTemporary(t.Context(), filepath.Join(s.nas, "missing"), 1)
	expect.Error(t, err, errdefs.ErrRefused, "is not writable")
}

func TestConcurrentOpensGiveTheSameDisk(t *testing.T) {
	s := newSite(t)
	var all sync.WaitGroup
	for i, at := range slices.Repeat([]Location{s.putSmall("a.vma"), s.putSmall("b.vma")}, 4) {
		all.Go(func() { wantDisk(t, s.open(at, Options{Verify: i < 4}), "scsi0", smallDisk) })
	}
	all.Wait()

	entries, _ := s.list()
	expect.Equal(t, "indexes", len(entries), 2)
}

func TestIndexThatIsOpenedKeepsANameWhenItsFirstRoleEnds(t *testing.T) {
	s := newSite(t)
	a, b := s.putSmall("a.vma"), s.putSmall("b.vma")
	s.open(a, Options{Verify: true})

	index, _, err := s.openIndex(a, Options{})
	expect.NoError(t, "openIndex", err)
	defer index.close()
	s.open(b, Options{Verify: true})

	s.wantIndexes("201-used,nas:backup%2Fa.vma", "201-verified,nas:backup%2Fb.vma")
}

func TestRestoreFromTwoIndexedArchivesKeepsBothIndexes(t *testing.T) {
	s := newSite(t)
	tested, used := s.putSmall("a.vma"), s.putSmall("b.vma")
	s.open(tested, Options{Verify: true})
	s.open(used, Options{})

	s.open(tested, Options{KeepsOtherIndex: true})

	expect.Equal(t, "the second archive has its index", s.opensWithoutIndexing(used), true)
}

func TestFailuresOfTheHostAreNotDamage(t *testing.T) {
	s := newSite(t)
	s.Root = t.TempDir()
	_, err := s.Open(t.Context(), s.putSmall("a.vma.lzo"), Options{})
	wantOtherError(t, err, "run lzop")
	_, err = s.Open(t.Context(), s.putSmall("a.tar"), Options{})
	expect.Error(t, err, errdefs.ErrUnsupported)
	_, err = s.Open(t.Context(), Location{Path: filepath.Join(s.nas, "gone.vma")}, Options{})
	expect.Error(t, err, fs.ErrNotExist)
}

func TestArchiveThatShrinksWhileItIsIndexedIsNotDamaged(t *testing.T) {
	t.Parallel()
	data := pack(t, 0, noise(1, (streamBuffers+1)*streamBufferSize))
	for _, format := range []string{".vma", ".vma.zst", ".vma.lzo"} {
		s := newSite(t)
		at := s.put("a"+format, filter(t, data, compressors[format]...))
		_, err := s.Open(t.Context(), at, Options{Progress: func(int64, int64) { _ = os.Truncate(at.Path, 1) }})
		wantOtherError(t, err, "has changed while it was read")
		s.wantIndexes()
	}
}

func TestOpenThatHangsEndsWithItsContext(t *testing.T) {
	s := newSite(t)
	path := filepath.Join(s.nas, "a.vma")
	expect.NoError(t, "mkfifo", unix.Mkfifo(path, 0o600)) // open blocks until there is a writer
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.Open(ctx, Location{Path: path}, Options{})
	expect.Error(t, err, context.Canceled)

	writer, err := os.OpenFile(path, os.O_WRONLY, 0)
	expect.NoError(t, "release the open call", err)
	writer.Close()
}

func TestAccessThatHangsTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan error)
		defer close(release)
		began := time.Now()
		err := (&file{folder: t.TempDir()}).access(t.Context(), func() error { return <-release })
		expect.Error(t, err, errdefs.ErrUnavailable, "does not respond")
		expect.Equal(t, "the wait", time.Since(began), 45*time.Second)
	})
}

func TestIndexingKeepsItsRateAndReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		at := s.put("a.vma", pack(t, 0, noise(1, chunkSize+2<<20)))
		began := time.Now()
		var last [2]int64
		s.open(at, Options{BytesPerSecond: 1 << 20, Progress: func(done, total int64) { last = [2]int64{done, total} }})
		expect.Equal(t, "the time after the first burst", time.Since(began).Round(time.Second), 2*time.Second)
		expect.Equal(t, "the last progress", last, [2]int64{fileSize(t, at.Path), fileSize(t, at.Path)})
	})
}

func TestDiskEndsWithItsContextAndItsArchive(t *testing.T) {
	s := newSite(t)
	a := s.open(s.putSmall("a.vma"), Options{})
	ctx, cancel := context.WithCancel(t.Context())
	first, err := a.OpenDisk(ctx, "scsi0")
	expect.NoError(t, "OpenDisk", err)
	cancel()
	_, err = readAll(first)
	expect.Error(t, err, context.Canceled)

	wantDisk(t, a, "scsi0", smallDisk)
	second := openDisk(t, a, "scsi0")
	_, err = second.ReadAt(make([]byte, 1), -1)
	wantOtherError(t, err, "negative")
	a.Close()
	_, err = readAll(second)
	wantOtherError(t, err, "closed")
}
