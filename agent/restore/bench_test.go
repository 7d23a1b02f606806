//go:build bench

package restore

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/archive"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/internal/pve/vma/vmatest"
	"github.com/homeiac/homelab/test/expect"
)

// writeLibrary writes photos of 4 MiB, each with some thumbnails of some size in hashed folders. Each tenth photo has a database.
const writeLibrary = `
import hashlib, os, sqlite3, sys
def write(kind, name, size):
    folder = os.path.join(kind, hashlib.md5(name.encode()).hexdigest()[:3])
    os.makedirs(folder, exist_ok=True)
    with open(os.path.join(folder, name), "wb") as file:
        file.write(os.urandom(size))
for photo in range(int(sys.argv[1])):
    write("photos", f"{photo}.jpg", (4 << 20) + 1)
    for thumbnail in range(int(sys.argv[2])):
        write("thumbnails", f"{photo}-{thumbnail}.jpg", int(sys.argv[3]))
    if photo % 10 == 0:
        sqlite3.connect(f"{photo}.db").executescript("CREATE TABLE t (a); INSERT INTO t VALUES (randomblob(100000))")
        os.sync()
`

// library is a claim on a large disk, and its archive.
type library struct {
	*realGuest
	dir   string
	store *archive.Store
	at    archive.Location
	size  int64 // of the archive
}

func newLibrary(t *testing.T, photos, thumbnails, thumbnailBytes int) *library {
	l := &library{realGuest: newRealGuest(t), dir: t.TempDir()}
	l.path = strings.TrimPrefix(l.path, "/run/bin:")
	l.store = &archive.Store{Dir: filepath.Join(l.dir, "indexes")}
	l.at = archive.Location{Volid: "nas:backup/a.vma.zst", Path: filepath.Join(l.dir, "a.vma.zst")}
	const mountNewDisk = `cd /; umount "$disk"; truncate -s 8G %[1]s; mkfs.ext4 -q %[1]s; mount -o loop %[1]s "$disk"; mkdir "$claim"; cd "$claim"; `
	l.sh(fmt.Sprintf(mountNewDisk+`python3 -c '%[2]s' %[3]d %[4]d %[5]d`, l.dir+"/saved", writeLibrary, photos, thumbnails, thumbnailBytes))
	l.sh(fmt.Sprintf(mountNewDisk, l.dir+"/live"))

	saved, err := os.Open(l.dir + "/saved")
	expect.NoError(t, "Open", err)
	defer saved.Close()
	zstd := exec.Command("zstd", "--threads=1", "-o", l.at.Path)
	in, err := zstd.StdinPipe()
	expect.NoError(t, "StdinPipe", err)
	expect.NoError(t, "Start", zstd.Start())
	expect.NoError(t, "Write", vmatest.Write(in, vmatest.Archive{Disks: []vmatest.Disk{{Name: "drive-scsi1", Data: saved, Size: 8 << 30}}}))
	in.Close()
	expect.NoError(t, "zstd", zstd.Wait())

	info, err := os.Stat(l.at.Path)
	expect.NoError(t, "Stat", err)
	l.size = info.Size()
	return l
}

// countIO sums a counter over the threads of this process, because that of the process includes its children.
func countIO(name string) (sum int64) {
	threads, _ := filepath.Glob("/proc/self/task/*/io")
	for _, path := range threads {
		text, _ := os.ReadFile(path)
		_, rest, _ := strings.Cut(string(text), name+": ")
		value, _, _ := strings.Cut(rest, "\n")
		n, _ := strconv.ParseInt(value, 10, 64)
		sum += n
	}
	return sum
}

// measure opens the archive for work, and returns the bytes that the host has read.
func (l *library) measure(options archive.Options, work func(savedDisk) error) (read int64, took time.Duration) {
	before := countIO("rchar")
	began := time.Now()
	saved, err := l.store.Open(l.t.Context(), l.at, options)
	expect.NoError(l.t, "Open", err)
	defer saved.Close()
	disk, err := saved.OpenDisk(l.t.Context(), "scsi1")
	expect.NoError(l.t, "OpenDisk", err)

	expect.NoError(l.t, "read", work(disk))
	return countIO("rchar") - before, time.Since(began)
}

func (l *library) measureCopy(path string) (read int64, took time.Duration) {
	t := l.target(claim, path)
	defer l.must(t, verbDiscard)
	return l.measure(archive.Options{}, func(disk savedDisk) error { return copyTarget(l.t.Context(), l, t, disk) })
}

// copyByHand unpacks the archive, and copies from the disk that was saved. That leaves out the work of vma.
func (l *library) copyByHand(path string) time.Duration {
	defer l.sh(`rm -r "$disk/by-hand" ` + l.dir + "/a.vma")
	began := time.Now()
	l.sh(fmt.Sprintf(`cd %s; zstd -dq a.vma.zst; mount -o loop,ro saved /run/outside
cp -a /run/outside/pvc-1/%s "$disk/by-hand"; sync -f "$disk"; umount /run/outside`, l.dir, path))
	return time.Since(began)
}

func TestBenchRestoreFromAnArchive(t *testing.T) {
	if !inNamespaces(t, "^"+t.Name()+"$") {
		return
	}

	var tenth time.Duration
	t.Run("small", func(t *testing.T) { tenth = newLibrary(t, 78, 64, 21475).measureAll() })
	t.Run("large", func(t *testing.T) {
		took := newLibrary(t, 780, 64, 21475).measureAll()
		growth := took.Seconds() / tenth.Seconds()
		plantest.Figure(t, growth <= 15, "ten times the files take %.1f times as long (bound 15)", growth)
	})
}

// measureAll returns the time for the whole claim.
func (l *library) measureAll() time.Duration {
	const photo = "photos/*/7.jpg"
	t := l.t
	size := fmt.Sprintf("an archive of %d MiB", l.size>>20)
	times := func(read int64) float64 { return float64(read) / float64(l.size) }

	read, _ := l.measure(archive.Options{Verify: true}, func(disk savedDisk) error {
		_, err := scanVolume(t.Context(), l, l.target(claim, ""), disk)
		return err
	})
	plantest.Figure(t, times(read) <= 1.3, "a test of %s reads it %.2f times (bound 1.3)", size, times(read))

	name := l.sh("mount -o loop,ro " + l.dir + "/saved /run/outside; (cd /run/outside/pvc-1; printf %s " + photo + "); umount /run/outside")
	read, took := l.measureCopy(name)
	plantest.Figure(t, read <= 128<<20, "one photo from %s reads %d MiB (bound 128)", size, read>>20)
	if l.size >= 4<<30 {
		byHand := l.copyByHand(photo)
		plantest.Figure(t, took <= byHand/2, "that takes %.1f s, against %.1f s by hand (bound 0.5 times)", took.Seconds(), byHand.Seconds())
	}

	megabytes := plantest.PeakMegabytes(t, func() { read, took = l.measureCopy("") })
	byHand := l.copyByHand("")
	plantest.Figure(t, times(read) <= 1.2, "the whole claim from %s reads it %.2f times (bound 1.2)", size, times(read))
	plantest.Figure(t, took <= max(byHand*13/10, byHand+30*time.Second), "that takes %.1f s, against %.1f s by hand (bound 1.3 times, or 30 s more)",
		took.Seconds(), byHand.Seconds())
	plantest.Figure(t, megabytes <= 200, "that takes %d MB of memory (bound 200)", megabytes)
	return took
}
