package vma

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/homeiac/homelab/internal/pve/vma/vmatest"
	"github.com/homeiac/homelab/test/expect"
)

// firstExtent is where the extent of smallArchive begins.
const firstExtent = fixedHeaderSize + sectorSize

// smallArchive has two disks, with two clusters and with one. Each disk has one block.
func smallArchive(t testing.TB) []byte {
	var out bytes.Buffer
	expect.NoError(t, "Write", vmatest.Write(&out, vmatest.Archive{Disks: []vmatest.Disk{
		{Name: "a", Data: strings.NewReader("first"), Size: 70_000},
		{Name: "b", Data: strings.NewReader("second"), Size: 512},
	}}))
	return out.Bytes()
}

// seal corrects the checksums of the header and of the first extent, so that a change reaches the checks behind them.
func seal(data []byte) []byte {
	if len(data) < firstExtent+sectorSize {
		return data
	}
	for offset, header := range map[int][]byte{32: data[:firstExtent], 24: data[firstExtent:][:sectorSize]} {
		clear(header[offset : offset+md5.Size])
		sum := md5.Sum(header)
		copy(header[offset:], sum[:])
	}
	return data
}

func TestMalformedArchivesAreRefused(t *testing.T) {
	const secondCluster = firstExtent + 48
	for _, c := range []struct {
		offset     int
		put, want  string
		isUnsealed bool
	}{
		{offset: 7, put: "\x02", want: "does not begin with a VMA header"},
		{offset: 56, put: "\x7f", want: "does not begin with a VMA header"},
		{offset: 25, put: "\x01", want: "header has a wrong checksum", isUnsealed: true},
		{offset: 4096 + 32, put: "\xff", want: "disk 1 has an invalid name"},
		{offset: fixedHeaderSize + 28, put: "a", want: "disk 2 has an invalid name"},
		{offset: firstExtent + 5, put: "\x01", want: "invalid header", isUnsealed: true},
		{offset: firstExtent + 8, put: "other", want: "invalid header"},
		{offset: firstExtent + 7, put: "\x03", want: "wrong number of blocks"},
		{offset: secondCluster + 7, put: "\x00", want: "unknown or repeated cluster"},
		{offset: secondCluster + 7, put: "\x02", want: "unknown or repeated cluster"},
		{offset: secondCluster + 3, put: "\x09", want: "unknown or repeated cluster"},
		{offset: secondCluster + 3, put: "\x00", want: "cut off"},
	} {
		data := smallArchive(t)
		copy(data[c.offset:], c.put)
		if !c.isUnsealed {
			seal(data)
		}
		expect.ErrorOf(t, c.want, WriteIndex(io.Discard, bytes.NewReader(data), false, ""), ErrDamaged, c.want)
	}
}

func TestEndlessEmptyExtentsAreRefused(t *testing.T) {
	empty := smallArchive(t)[:firstExtent+sectorSize]
	clear(empty[firstExtent+40:])
	empty[firstExtent+7] = 0
	data := slices.Concat(smallArchive(t), bytes.Repeat(seal(empty)[firstExtent:], 100))
	expect.Error(t, WriteIndex(io.Discard, bytes.NewReader(data), false, ""), ErrDamaged, "more extents than clusters")
}

func TestHugeDiskIsUnsupportedAndNotDamaged(t *testing.T) {
	data := smallArchive(t)
	binary.BigEndian.PutUint64(data[4096+32+8:], maxDiskBytes+1)
	err := WriteIndex(io.Discard, bytes.NewReader(seal(data)), false, "")
	expect.ErrorText(t, "WriteIndex", err, "larger than 32 TiB")
	expect.Equal(t, "is damage", errors.Is(err, ErrDamaged), false)
}

func TestOversizedPieceIsNotSeekable(t *testing.T) {
	skippableFrame := append([]byte("\x50\x2a\x4d\x18\x00\x00\x90\x00"), make([]byte, 0x900000)...)
	data := append(newEncoder(t).EncodeAll(smallArchive(t), nil), skippableFrame...)
	expect.Error(t, WriteIndex(io.Discard, bytes.NewReader(data), true, ""), ErrNotSeekable)
}

func newEncoder(t testing.TB) *zstd.Encoder {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	expect.NoError(t, "NewWriter", err)
	return encoder
}

var fuzzPiece = make([]byte, PieceSize)

// useIndex decodes the first piece, and checks that the first runs of each disk lie inside the archive.
func useIndex(t *testing.T, x *Index, file []byte) error {
	for _, d := range x.dir.Disks {
		if d.Size > 1<<36 {
			continue // its table would slow the fuzzer
		}
		table, err := x.LoadTable(d.Name)
		expect.NoError(t, "LoadTable", err)
		for offset := int64(0); offset < min(table.Size, 1<<20); {
			run := table.FindRun(offset)
			if run.Length <= 0 || !run.IsZero && (run.Offset < 0 || run.Offset+int64(run.Length) > x.dir.Size) {
				t.Fatalf("the run %+v lies outside the archive's %d bytes", run, x.dir.Size)
			}
			offset += int64(run.Length)
		}
	}

	history := make([]byte, HistorySize)
	expect.Equal(t, "the first piece has its history", x.ReadHistory(0, history), true)
	offset, length := x.FindPiece(0)
	stored := make([]byte, length)
	copy(stored, file[min(offset, int64(len(file))):])
	_, err := x.DecodePiece(0, fuzzPiece, history, stored)
	return err
}

func FuzzArchive(f *testing.F) {
	f.Add(smallArchive(f), false)
	f.Add(newEncoder(f).EncodeAll(smallArchive(f), nil), true)
	f.Fuzz(func(t *testing.T, file []byte, isZstd bool) {
		if !isZstd {
			file = seal(slices.Clone(file))
		}
		var index bytes.Buffer
		if WriteIndex(&index, bytes.NewReader(file), isZstd, "key") != nil {
			return
		}
		x, err := LoadIndex(bytes.NewReader(index.Bytes()), int64(index.Len()), "key")
		expect.NoError(t, "LoadIndex", err)
		expect.NoError(t, "DecodePiece", useIndex(t, x, file))
	})
}

// FuzzIndex writes its values with valid checksums, and also loads the list of clusters as if it were an index.
func FuzzIndex(f *testing.F) {
	file := smallArchive(f)
	size := int64(len(file))
	var valid bytes.Buffer
	expect.NoError(f, "WriteIndex", WriteIndex(&valid, bytes.NewReader(file), false, "key"))
	f.Add(valid.Bytes(), size, int64(70_000), int64(0), int32(size), false)
	for _, clusters := range []string{"\x00\x34\x02", "\x04\x34\x02", "\x01\x34\x02", "\x00\x7e\x02", "\x00\x01\x02", "\x00\x80"} {
		f.Add([]byte(clusters), size, int64(70_000), int64(0), int32(size), false)
	}
	f.Add([]byte{}, size, int64(-70_000*2), int64(0), int32(size), false)
	f.Add([]byte{}, size, int64(512), int64(-1), int32(-1), false)
	f.Add([]byte{}, int64(-1), int64(512), int64(0), int32(size), false)
	f.Add([]byte{}, size, int64(512), int64(0), int32(size), true)

	encoder := newEncoder(f)
	f.Fuzz(func(t *testing.T, clusters []byte, archiveSize, diskSize, offset int64, length int32, needsHistory bool) {
		var forged bytes.Buffer
		w := indexWriter{out: &forged, encoder: encoder}
		list, _ := w.writeBlob(w.compress(clusters))
		w.directory = directory{
			Version: indexVersion, Key: "key", Size: archiveSize,
			Pieces: []piece{{Offset: offset, Length: length, Sum: checksum(file), NeedsHistory: needsHistory}},
			Disks:  []disk{{Name: "a", Size: diskSize, ClusterLists: []blob{list}}},
		}
		expect.NoError(t, "writeDirectory", w.writeDirectory())

		for _, index := range [][]byte{forged.Bytes(), clusters} {
			if x, err := LoadIndex(bytes.NewReader(index), int64(len(index)), "key"); err == nil {
				_ = useIndex(t, x, file) // a forged place gives ErrDamaged
			}
		}
	})
}
