package archive

import (
	"context"

	"github.com/homeiac/homelab/internal/pve/vma"
)

// pieceReader reads an archive's file through its index.
type pieceReader struct {
	store *Store
	file  *file
	key   string // identifies the content of the file

	index     *vma.Index
	indexFile *file
	// readIndex is how index reads indexFile. It has the context of the current call.
	readIndex readerAtFunc

	cache           cache
	history, stored []byte

	// decoded has the pieces that were decoded, and repeats counts how often one was decoded again.
	decoded map[int]bool
	repeats int
	// kept has the offsets of pieces in the temporary file overflow.
	kept      map[int]int64
	overflow  *file
	hasNoRoom bool
}

func newPieceReader(s *Store, f *file, key string) *pieceReader {
	return &pieceReader{
		store: s, file: f, key: key,
		cache: cache{size: cacheSize, partSize: vma.PieceSize}, history: make([]byte, vma.HistorySize),
		decoded: make(map[int]bool), kept: make(map[int]int64),
	}
}

func (r *pieceReader) close() {
	r.file.close()
	r.indexFile.close()
	r.overflow.close()
}

func (r *pieceReader) bindIndex(ctx context.Context, f *file) {
	r.readIndex = func(p []byte, offset int64) error { return f.readCopy(ctx, p, offset) }
}

func (r *pieceReader) openDisk(ctx context.Context, name string) (int64, readFunc, error) {
	r.bindIndex(ctx, r.indexFile)
	table, err := r.index.LoadTable(name)
	if err != nil {
		return 0, nil, err
	}
	return table.Size, func(ctx context.Context, p []byte, offset int64) error { return r.readDisk(ctx, table, p, offset) }, nil
}

func (r *pieceReader) readDisk(ctx context.Context, table *vma.Table, p []byte, offset int64) error {
	for len(p) > 0 {
		run := table.FindRun(offset)
		n := min(len(p), run.Length)
		if run.IsZero {
			clear(p[:n])
		} else {
			start := int(run.Offset % vma.PieceSize)
			n = min(n, vma.PieceSize-start)
			if err := r.readPiece(ctx, p[:n], int(run.Offset/vma.PieceSize), start); err != nil {
				return err
			}
		}
		p = p[n:]
		offset += int64(n)
	}
	return nil
}

// readPiece fills p from a range inside a piece.
func (r *pieceReader) readPiece(ctx context.Context, p []byte, number, start int) error {
	data := r.cache.find(number)
	if offset, isKept := r.kept[number]; data == nil && isKept {
		return r.overflow.readCopy(ctx, p, offset+int64(start))
	}

	if data == nil {
		var err error
		if data, err = r.decodeUpTo(ctx, number); err != nil {
			return err
		}
	}
	copy(p, data[start:])
	return nil
}

// decodeUpTo decodes a piece, and first those pieces before it that lead to its history.
func (r *pieceReader) decodeUpTo(ctx context.Context, last int) ([]byte, error) {
	r.bindIndex(ctx, r.indexFile)
	first := last
	for ; !r.index.ReadHistory(first, r.history); first-- {
		if _, isKept := r.kept[first-1]; isKept || r.cache.find(first-1) != nil {
			if err := r.readPiece(ctx, r.history, first-1, vma.PieceSize-vma.HistorySize); err != nil {
				return nil, err
			}
			break
		}
	}

	for number := first; ; number++ {
		data, err := r.decode(ctx, number)
		if err != nil || number == last {
			return data, err
		}
		copy(r.history, data[vma.PieceSize-vma.HistorySize:])
	}
}

func (r *pieceReader) decode(ctx context.Context, number int) ([]byte, error) {
	if r.stored == nil {
		r.stored = make([]byte, vma.MaxStoredSize)
	}
	offset, length := r.index.FindPiece(number)
	if err := r.file.read(ctx, r.stored[:length], offset); err != nil {
		r.stored = nil
		return nil, err
	}

	data, err := r.index.DecodePiece(number, r.cache.takeBuffer(), r.history, r.stored[:length])
	if err != nil {
		return nil, err
	}
	r.cache.add(number, data)

	if r.decoded[number] {
		r.keepIfScattered(ctx, number, data)
	}
	r.decoded[number] = true
	return data, nil
}

// keepIfScattered saves a piece that was decoded again. QEMU saves a cluster early if the guest is about to overwrite it, so a
// busy database lies scattered over the archive, and reading it would decode the same pieces over and over.
// An ordinary restore returns to a few pieces too, and should write nothing, so some repeats are free.
func (r *pieceReader) keepIfScattered(ctx context.Context, number int, data []byte) {
	r.repeats++
	if r.hasNoRoom || r.repeats <= 8+len(r.decoded)/5 {
		return
	}

	var err error
	if r.overflow == nil {
		r.overflow, err = r.store.createTemporary(ctx, r.file.folder, vma.PieceSize)
	}
	if err == nil {
		err = r.overflow.append(ctx, data)
	}
	if err != nil {
		r.hasNoRoom = true // on a full or read-only storage, reading only takes longer
		return
	}
	r.kept[number] = r.overflow.size - int64(len(data))
}
