package disk

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func guestImage(t *testing.T, size int64) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "guest.raw")
	if err := MakeGuestImage(path, size); err != nil {
		t.Fatal(err)
	}
	return path
}

func mustHaveGuest(t *testing.T, path string) {
	t.Helper()
	if ok, err := HasGuest(path); err != nil || !ok {
		t.Errorf("%s carries no guest: %v", filepath.Base(path), err)
	}
}

func TestMarkerSurvivesEveryFormat(t *testing.T) {
	image := guestImage(t, 64<<20)
	dir := t.TempDir()
	q := filepath.Join(dir, "v.qcow2")
	back := filepath.Join(dir, "v.raw")

	for _, step := range []struct{ to, from, format string }{{q, image, "qcow2"}, {back, q, "raw"}} {
		if err := Create(step.to, step.format, 64<<20, ""); err != nil {
			t.Fatal(err)
		}
		if err := Fill(context.Background(), step.to, step.from, math.MaxInt64, func(int64) {}); err != nil {
			t.Fatal(err)
		}
		mustHaveGuest(t, step.to)
		format, size, err := Info(step.to)
		if err != nil {
			t.Fatalf("Info: %v", err)
		}
		if format != step.format || size != 64<<20 {
			t.Errorf("Info(%s) = %s, %d, want %s, 64 MiB", step.to, format, size, step.format)
		}

		if err := Resize(step.to, 1<<30); err != nil {
			t.Fatal(err)
		}
		if _, size, _ := Info(step.to); size != 1<<30 {
			t.Errorf("size after the resize = %d, want 1 GiB", size)
		}
	}

	f, err := os.Open(back)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	data := make([]byte, 512)
	if _, err := f.ReadAt(data, 0); err != nil {
		t.Fatal(err)
	}
	if got := string(data[510:512]); got != "\x55\xAA" {
		t.Errorf("boot signature = % x, want 55 aa", got)
	}
	if strings.HasPrefix(string(data), "QFI") {
		t.Errorf("the raw volume begins with % x, want no qcow2 header", data[:8])
	}
}

func TestFillStopsAtItsBudget(t *testing.T) {
	dir := t.TempDir()
	src := filepath.Join(dir, "src")
	dst := filepath.Join(dir, "dst")
	if err := os.WriteFile(src, []byte(strings.Repeat("x", 3<<20)), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := Create(dst, "raw", 3<<20, ""); err != nil {
		t.Fatal(err)
	}

	var full *NoSpaceError
	if err := Fill(context.Background(), dst, src, 2<<20, func(int64) {}); !errors.As(err, &full) || full.At != 2<<20 {
		t.Errorf("Fill = %v, want Full at 2 MiB", err)
	}
}

func TestFileSizesMatchRealVolumes(t *testing.T) {
	for size, want := range map[int64]int64{4 << 20: 4521984, 64 << 20: 67436544, 1 << 30: 1074135040, 1088 << 20: 1141309440} {
		if got := FileSize("qcow2", size); got != want {
			t.Errorf("qcow2 of %d: %d, seen %d", size, got, want)
		}
	}
}

func TestGuestsFilesGoWithTheVolume(t *testing.T) {
	v := guestImage(t, 1<<20)
	etc := filepath.Join(Tree(v), "etc")
	if err := os.MkdirAll(etc, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(etc, "hostname"), []byte("one\n"), 0o400); err != nil {
		t.Fatal(err)
	}

	if err := Snapshot(v, "s1"); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(etc, "hostname"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(etc, "hostname"), []byte("two\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(etc, 0o555); err != nil {
		t.Fatal(err)
	}

	moved := v + ".moved"
	if err := Rename(v, moved); err != nil {
		t.Fatal(err)
	}
	read := func() string {
		data, _ := os.ReadFile(filepath.Join(Tree(moved), "etc/hostname"))
		return string(data)
	}
	if got := read(); got != "two\n" {
		t.Errorf("hostname after the move = %q, want two", got)
	}

	if err := Rollback(moved, "s1"); err != nil {
		t.Fatal(err)
	}
	mustHaveGuest(t, moved)
	if got := read(); got != "one\n" {
		t.Errorf("hostname after the rollback = %q, want one", got)
	}

	if err := Remove(moved); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(filepath.Dir(moved)); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if err := Remove(moved); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("removing it again: %v", err)
	}
}

func TestCloudInitVolumes(t *testing.T) {
	v := filepath.Join(t.TempDir(), "vm-1-cloudinit.qcow2")
	if err := Create(v, "qcow2", CloudInitSize, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadCloudInit(v); !errors.Is(err, ErrNoCloudInit) {
		t.Errorf("a blank volume: %v", err)
	}

	want := CloudInit{InstanceID: "1", UserData: "#cloud-config\n", NetworkConfig: "version: 1\n", MetaData: "instance-id: 1\n"}
	if err := WriteCloudInit(v, want); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadCloudInit(v); err != nil || got != want {
		t.Errorf("ReadCloudInit = %+v, %v, want %+v", got, err, want)
	}
	if _, size, err := Info(v); err != nil || size != CloudInitSize {
		t.Errorf("size = %d, %v, want %d", size, err, CloudInitSize)
	}
}

// A linked volume reads its backing file, also from a snapshot and through a copy, and uses no space for that data.
func TestLinkedVolumeReadsItsBackingFile(t *testing.T) {
	dir := t.TempDir()
	for _, d := range []string{"9000", "201"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	base := filepath.Join(dir, "9000/base.raw")
	linked := filepath.Join(dir, "201/vm.qcow2")
	if err := MakeGuestImage(base, 4<<20); err != nil {
		t.Fatal(err)
	}

	if err := Create(linked, "qcow2", 4<<20, "../9000/base.raw"); err != nil {
		t.Fatal(err)
	}
	if err := Resize(linked, 8<<20); err != nil {
		t.Fatal(err)
	}
	mustHaveGuest(t, linked)

	if err := Snapshot(linked, "s1"); err != nil {
		t.Fatal(err)
	}
	mustHaveGuest(t, filepath.Join(snapshotDir(linked, "s1"), "vm.qcow2"))

	copied := filepath.Join(dir, "full.raw")
	if err := Create(copied, "raw", 8<<20, ""); err != nil {
		t.Fatal(err)
	}
	if err := Fill(context.Background(), copied, linked, math.MaxInt64, func(int64) {}); err != nil {
		t.Fatal(err)
	}

	if err := os.RemoveAll(filepath.Dir(base)); err != nil {
		t.Fatal(err)
	}
	mustHaveGuest(t, copied)
	boot, err := os.ReadFile(copied)
	if err != nil {
		t.Fatal(err)
	}
	if got := string(boot[510:512]); got != "\x55\xAA" {
		t.Errorf("boot signature of the copy = % x, want 55 aa", got)
	}
	if has, err := HasGuest(linked); has || err == nil {
		t.Errorf("HasGuest without the backing file = %v, %v, want false and an error", has, err)
	}
}
