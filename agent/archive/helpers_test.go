package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/pve/vma/vmatest"
	"github.com/homeiac/homelab/test/expect"
)

// site is a host's store and a backup storage.
type site struct {
	*Store
	t   *testing.T
	nas string
}

func newSite(t *testing.T) *site {
	return &site{Store: &Store{Dir: filepath.Join(t.TempDir(), "indexes")}, t: t, nas: t.TempDir()}
}

// put stores an archive of the VM 201.
func (s *site) put(name string, data []byte) Location {
	s.t.Helper()
	at := Location{Volid: "nas:backup/" + name, VMID: 201, Path: filepath.Join(s.nas, name)}
	expect.NoError(s.t, "write the archive", os.WriteFile(at.Path, data, 0o600))
	return at
}

func (s *site) open(at Location, options Options) *Archive {
	s.t.Helper()
	a, err := s.Open(s.t.Context(), at, options)
	expect.NoError(s.t, "Open", err)
	s.t.Cleanup(func() { a.Close() })
	return a
}

// opensWithoutIndexing opens and closes an archive, and reports whether a stored index was used.
func (s *site) opensWithoutIndexing(at Location) bool {
	s.t.Helper()
	wasRead := false
	s.open(at, Options{Progress: func(int64, int64) { wasRead = true }}).Close()
	return !wasRead
}

func openDisk(t *testing.T, a *Archive, slot string) *Disk {
	t.Helper()
	d, err := a.OpenDisk(t.Context(), slot)
	expect.NoError(t, "OpenDisk", err)
	return d
}

func readAll(d *Disk) ([]byte, error) {
	data := make([]byte, d.Size())
	_, err := d.ReadAt(data, 0)
	return data, err
}

func wantDisk(t *testing.T, a *Archive, slot string, want []byte) {
	t.Helper()
	got, err := readAll(openDisk(t, a, slot))
	expect.NoError(t, "ReadAt", err)
	if !bytes.Equal(got, want) {
		t.Fatalf("%s differs from the saved disk", slot)
	}
}

// pack returns a plain archive with the disks scsi0, scsi1 and so on.
func pack(t testing.TB, shuffleSeed uint64, disks ...[]byte) []byte {
	t.Helper()
	a := vmatest.Archive{Config: []byte("name: web\n"), ShuffleSeed: shuffleSeed}
	for i, data := range disks {
		a.Disks = append(a.Disks, vmatest.Disk{Name: "drive-scsi" + string(rune('0'+i)), Data: bytes.NewReader(data), Size: int64(len(data))})
	}
	var out bytes.Buffer
	expect.NoError(t, "write the archive", vmatest.Write(&out, a))
	return out.Bytes()
}

// compressors are vzdump's commands.
var compressors = map[string][]string{
	".vma": {"cat"}, ".vma.zst": {"zstd", "--threads=1"}, ".vma.gz": {"gzip", "-1"}, ".vma.lzo": {"lzop"},
}

func filter(t testing.TB, data []byte, argv ...string) []byte {
	t.Helper()
	if _, err := exec.LookPath(argv[0]); err != nil {
		t.Skipf("%s is not installed; run make test-deps", argv[0])
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin = bytes.NewReader(data)
	out, err := cmd.Output()
	expect.NoError(t, argv[0], err)
	return out
}

func noise(seed uint64, size int) []byte {
	data := make([]byte, size)
	_, _ = io.ReadFull(newNoise(seed), data)
	return data
}

func newNoise(seed uint64) *rand.ChaCha8 {
	var key [32]byte
	binary.BigEndian.PutUint64(key[:], seed)
	return rand.NewChaCha8(key)
}

// phrases returns compressible data, in which each piece depends on its history.
func phrases(seed uint64, size, phraseSize int) []byte {
	dictionary := noise(1, 40<<10)
	random := rand.New(newNoise(seed))
	data := make([]byte, 0, size+phraseSize)
	for len(data) < size {
		start := random.IntN(len(dictionary)/phraseSize) * phraseSize
		data = append(data, dictionary[start:start+phraseSize]...)
	}
	return data[:size]
}

func fileSize(t *testing.T, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	expect.NoError(t, "stat", err)
	return info.Size()
}

// indexPath returns a file with the index of an archive.
func (s *site) indexPath(at Location) string {
	s.t.Helper()
	entries, err := s.list()
	expect.NoError(s.t, "list the indexes", err)
	i := slices.IndexFunc(entries, func(e entry) bool { return e.volid == at.Volid })
	if i < 0 {
		s.t.Fatalf("%s has no index", at.Volid)
	}
	return entries[i].path
}

// overwrite changes a file as a failing disk does: its time stays.
func overwrite(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	info, err := os.Stat(path)
	expect.NoError(t, "stat", err)
	data, err := os.ReadFile(path)
	expect.NoError(t, "read", err)
	expect.NoError(t, "write", os.WriteFile(path, change(data), 0o600))
	expect.NoError(t, "set the time", os.Chtimes(path, info.ModTime(), info.ModTime()))
}

func flipAt(offset int) func([]byte) []byte {
	return func(data []byte) []byte {
		data[(offset+len(data))%len(data)] ^= 1
		return data
	}
}

// setFree makes each folder part of a file system of 1 GiB, with that many free bytes above its reserve.
func (s *site) setFree(free func(folder string) int64) {
	s.statfs = func(folder string, st *unix.Statfs_t) error {
		*st = unix.Statfs_t{Bsize: 1, Blocks: 1 << 30, Bavail: uint64(1<<30/10 + free(folder))}
		return nil
	}
}

func wantOtherError(t *testing.T, err error, parts ...string) {
	t.Helper()
	if err == nil || errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v, want an error that is not ErrDamaged", err)
	}
	expect.Contains(t, err.Error(), parts...)
}
