package archive

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/internal/pve/vma"
	"github.com/homeiac/homelab/test/expect"
)

func drawDisk(t *rapid.T) []byte {
	data := phrases(rapid.Uint64().Draw(t, "seed"), rapid.IntRange(1, 300_000).Draw(t, "size"), 256)
	for range rapid.IntRange(0, 4).Draw(t, "holes") {
		start := rapid.IntRange(0, len(data)).Draw(t, "hole")
		clear(data[start:min(len(data), start+rapid.IntRange(4000, 90_000).Draw(t, "length"))])
	}
	return data
}

func TestRandomArchivesGiveTheirDisksOrErrDamaged(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	rapid.Check(t, func(rt *rapid.T) {
		disks := rapid.SliceOfN(rapid.Custom(drawDisk), 1, 3).Draw(rt, "disks")
		format := rapid.SampledFrom(slices.Sorted(maps.Keys(compressors))).Draw(rt, "format")
		data := filter(t, pack(t, rapid.Uint64().Draw(rt, "order"), disks...), compressors[format]...)

		place := len(data) - 1 - rapid.IntRange(0, len(data)-1).Draw(rt, "distance from the end")
		damage := rapid.SampledFrom([]string{"none", "cut", "flip"}).Draw(rt, "damage")
		switch {
		case damage == "cut":
			data = data[:place]
		case damage == "flip" && format != ".vma": // a plain archive has no checksum of its blocks
			data[place] ^= 1 << rapid.IntRange(0, 7).Draw(rt, "bit")
		}

		a, err := s.Open(t.Context(), s.put("a"+format, data), Options{Verify: true})
		if damage != "none" && errors.Is(err, ErrDamaged) {
			return
		}
		if err != nil {
			rt.Fatal(err)
		}
		defer a.Close()
		if damage == "cut" && format != ".vma.lzo" { // lzop does not need its end mark
			rt.Fatal("a cut archive was accepted")
		}

		for i, want := range disks {
			d := openDisk(t, a, "scsi"+string(rune('0'+i)))
			offset := rapid.IntRange(0, len(want)).Draw(rt, "offset")
			part := bytes.Repeat([]byte{0xff}, rapid.IntRange(1, 200_000).Draw(rt, "part"))
			n, err := d.ReadAt(part, int64(offset))
			if !bytes.Equal(part[:n], want[offset:min(len(want), offset+len(part))]) || errors.Is(err, io.EOF) != (n < len(part)) {
				rt.Fatalf("a read at %d of disk %d gave %d bytes that differ, and %v", offset, i, n, err)
			}
			if got, err := readAll(d); err != nil || !bytes.Equal(got, want) {
				rt.Fatalf("disk %d differs: %v", i, err)
			}
		}
	})
}

func TestPiecesDecodeWithAndWithoutAStoredHistory(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	want := slices.Concat(noise(3, 7<<20), phrases(1, 27<<20, 1024))
	at := s.put("a.vma.zst", filter(t, pack(t, 0, want), compressors[".vma.zst"]...))

	readBackwards := func() (histories []bool) {
		a := s.open(at, Options{})
		defer a.Close()
		d := openDisk(t, a, "scsi0")
		r := a.source.(*pieceReader)
		r.cache.size = 2 * vma.PieceSize
		for number := range len(want)/vma.PieceSize + 1 {
			histories = append(histories, r.index.ReadHistory(number, r.history))
		}

		got := make([]byte, 1<<20)
		for end := len(want); end > 0; end -= len(got) {
			_, err := d.ReadAt(got, int64(end-len(got)))
			expect.NoError(t, "ReadAt", err)
			expect.Equal(t, "the data is equal", bytes.Equal(got, want[end-len(got):end]), true)
		}
		return histories
	}

	s.open(at, Options{}).Close()
	expect.Equal(t, "the index has at most 1 %", fileSize(t, s.indexPath(at)) <= fileSize(t, at.Path)/100, true)
	histories := readBackwards()
	if !slices.Contains(histories[1:], true) || !slices.Contains(histories, false) {
		t.Fatalf("the pieces with a history are %v, want some with and some without", histories)
	}

	overwrite(t, s.indexPath(at), flipAt(100))
	expect.DeepEqual(t, "histories of the damaged index", readBackwards(), []bool{true, false, false, false, false})
}

func TestScatteredDiskIsNotDecodedOverAndOver(t *testing.T) {
	t.Parallel()
	want := noise(1, 17<<20)
	data := pack(t, 1, want)

	for _, free := range []int64{500 << 20, 0} {
		s := newSite(t)
		a := s.open(s.put("a.vma", data), Options{})
		s.setFree(func(string) int64 { return free })
		r := a.source.(*pieceReader)
		r.cache.size = vma.PieceSize

		got := make([]byte, 3<<20)
		_, err := openDisk(t, a, "scsi0").ReadAt(got, 0)
		expect.NoError(t, "ReadAt", err)
		expect.Equal(t, "the data is equal", bytes.Equal(got, want[:len(got)]), true)
		expect.Equal(t, "repeats are limited if there is room", r.repeats <= 8+3, free > 0)
		expect.Equal(t, "a file is written if there is room", r.overflow != nil, free > 0)
	}
}

func TestReadingADiskTwiceWritesNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	want := noise(1, 9<<20)
	a := s.open(s.put("a.vma", pack(t, 0, want)), Options{})
	r := a.source.(*pieceReader)
	r.cache.size = vma.PieceSize

	wantDisk(t, a, "scsi0", want)
	wantDisk(t, a, "scsi0", want)
	expect.Equal(t, "repeats", r.repeats, 2)
	expect.Equal(t, "the temporary file", r.overflow, nil)
}

func TestChangeAfterIndexingIsNeverServed(t *testing.T) {
	t.Parallel()
	for _, format := range []string{".vma", ".vma.zst"} {
		s := newSite(t)
		data := filter(t, pack(t, 0, noise(1, 200_000)), compressors[format]...)
		at := s.put("a"+format, data)
		d := openDisk(t, s.open(at, Options{}), "scsi0")

		overwrite(t, at.Path, flipAt(100_000))
		_, err := readAll(d)
		expect.Error(t, err, ErrDamaged, "since the archive was indexed")

		expect.NoError(t, "touch", os.Chtimes(at.Path, time.Time{}, time.Unix(1, 0)))
		_, err = readAll(d)
		wantOtherError(t, err, "has changed while it was read")

		expect.NoError(t, "truncate", os.Truncate(at.Path, 10))
		_, err = readAll(d)
		wantOtherError(t, err, "has changed while it was read")
	}
}
