package vma

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"io"
	"math/bits"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/homeiac/homelab/internal/errdefs"
)

var errInvalidIndex = errors.New("the archive's index is invalid")

// Index finds the pieces and the disks of an archive. It is not safe for concurrent use.
type Index struct {
	dir      directory
	file     io.ReaderAt
	fileSize int64
	blobs    *zstd.Decoder
	pieces   *pieceDecoder
	buffer   []byte
}

// LoadIndex checks an index that WriteIndex wrote with the same key. It reads no history, because those can take gigabytes.
func LoadIndex(file io.ReaderAt, size int64, key string) (*Index, error) {
	x := &Index{file: file, fileSize: size}
	var err error
	if x.blobs, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDirectorySize)); err != nil {
		return nil, err
	}
	if x.pieces, err = newPieceDecoder(); err != nil {
		return nil, err
	}

	var place blob
	placeSize := int64(binary.Size(place))
	if err := binary.Read(io.NewSectionReader(file, size-placeSize, placeSize), binary.BigEndian, &place); err != nil {
		return nil, err
	}
	encoded, err := x.readBlob(place, nil)
	if err != nil {
		return nil, err
	}
	if gob.NewDecoder(bytes.NewReader(encoded)).Decode(&x.dir) != nil || !x.dir.isValid(key) {
		return nil, errInvalidIndex
	}

	for _, d := range x.dir.Disks {
		if err := x.readClusters(d, func(cluster) {}); err != nil {
			return nil, err
		}
	}
	return x, nil
}

func (d *directory) isValid(key string) bool {
	if d.Version != indexVersion || d.Key != key {
		return false
	}
	if d.Size <= 0 || int64(len(d.Pieces)) != (d.Size-1)/PieceSize+1 || d.Pieces[0].NeedsHistory {
		return false
	}

	isInvalidPiece := func(p piece) bool { return p.Offset < 0 || p.Length <= 0 || p.Length > MaxStoredSize }
	isInvalidDisk := func(d disk) bool { return d.Size <= 0 || d.Size > maxDiskBytes }
	return !slices.ContainsFunc(d.Pieces, isInvalidPiece) && !slices.ContainsFunc(d.Disks, isInvalidDisk)
}

// readBlob returns the content of a blob, in out if that is large enough.
func (x *Index) readBlob(b blob, out []byte) ([]byte, error) {
	if b.Offset < 0 || b.Offset > x.fileSize-int64(b.Length) || b.Length > maxDirectorySize {
		return nil, errInvalidIndex
	}
	x.buffer = slices.Grow(x.buffer[:0], int(b.Length))[:b.Length]
	if _, err := x.file.ReadAt(x.buffer, b.Offset); err != nil {
		return nil, err
	}
	if checksum(x.buffer) != b.Sum {
		return nil, errInvalidIndex
	}
	return x.blobs.DecodeAll(x.buffer, out[:0])
}

func (x *Index) readClusters(d disk, found func(cluster)) error {
	buffer := make([]byte, clusterListSize)
	for _, place := range d.ClusterLists {
		list, err := x.readBlob(place, buffer)
		if err != nil {
			return err
		}

		var c cluster
		for len(list) > 0 {
			var fields [3]int64
			for i := range fields {
				var n int
				if fields[i], n = binary.Varint(list); n <= 0 {
					return errInvalidIndex
				}
				list = list[n:]
			}
			c = cluster{number: c.number + fields[0], sector: c.sector + fields[1], mask: uint16(fields[2])}

			lastSector := (x.dir.Size - int64(bits.OnesCount16(c.mask))*blockSize) / sectorSize
			if c.number < 0 || c.number >= countClusters(d.Size) || c.sector < 0 || c.sector > lastSector {
				return errInvalidIndex
			}
			found(c)
		}
	}
	return nil
}

// FindPiece returns where piece n is stored in the archive's file.
func (x *Index) FindPiece(n int) (offset int64, length int) {
	return x.dir.Pieces[n].Offset, int(x.dir.Pieces[n].Length)
}

// ReadHistory fills history for DecodePiece. It returns false if the index lacks that history, or if its copy is damaged.
// The history is then the end of the piece before. It never returns false for the first piece.
func (x *Index) ReadHistory(n int, history []byte) bool {
	p := x.dir.Pieces[n]
	if !p.NeedsHistory {
		clear(history)
		return true
	}
	stored, err := x.readBlob(p.History, history)
	return err == nil && copy(history, stored) == HistorySize
}

// DecodePiece decodes and checks piece n, and returns the part of out that it fills. out must have PieceSize bytes.
func (x *Index) DecodePiece(n int, out, history, stored []byte) ([]byte, error) {
	out = out[:min(PieceSize, x.dir.Size-int64(n)*PieceSize)]

	var err error
	if !x.dir.IsZstd {
		copy(out, stored)
	} else if err = x.pieces.start(history, stored); err == nil {
		_, err = io.ReadFull(x.pieces.zstd, out)
	}

	if err != nil || checksum(out) != x.dir.Pieces[n].Sum {
		return nil, damagef("the data at byte %d has changed since the archive was indexed", x.dir.Pieces[n].Offset)
	}
	return out, nil
}

// Table finds the blocks of one disk. It takes 128 MiB for each TiB of the disk.
type Table struct {
	Size     int64
	clusters []uint64 // the sector, and 16 bits of mask
}

// LoadTable returns the table of a disk, such as drive-scsi1, or ErrNotFound.
func (x *Index) LoadTable(name string) (*Table, error) {
	i := slices.IndexFunc(x.dir.Disks, func(d disk) bool { return d.Name == name })
	if i < 0 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "the archive has no disk %s", name)
	}
	d := x.dir.Disks[i]

	t := &Table{Size: d.Size, clusters: make([]uint64, countClusters(d.Size))}
	err := x.readClusters(d, func(c cluster) { t.clusters[c.number] = uint64(c.sector)<<16 | uint64(c.mask) })
	return t, err
}

// Run is a range of a disk that is either all zeros, or stored in one place.
type Run struct {
	IsZero bool
	Offset int64 // in the uncompressed archive
	Length int
}

// FindRun returns the run that begins at an offset of the disk. The last run may reach beyond the disk's end.
func (t *Table) FindRun(offset int64) Run {
	entry := t.clusters[offset/clusterSize]
	mask := uint16(entry)
	block := int(offset % clusterSize / blockSize)
	inBlock := int(offset % blockSize)

	ahead := mask >> block
	if ahead&1 == 0 {
		return Run{IsZero: true, Length: min(bits.TrailingZeros16(ahead), 16-block)*blockSize - inBlock}
	}
	storedBefore := bits.OnesCount16(mask) - bits.OnesCount16(ahead)
	return Run{
		Offset: int64(entry>>16)*sectorSize + int64(storedBefore*blockSize+inBlock),
		Length: bits.TrailingZeros16(^ahead)*blockSize - inBlock,
	}
}
