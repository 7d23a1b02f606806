package vma

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"
)

// The uncompressed archive is divided into pieces. As vzdump runs it, zstd compresses each piece as a job of its own, which
// refers only to the end of the piece before it. That end is the piece's history.
const (
	PieceSize   = 8 << 20
	HistorySize = 256 << 10
	// MaxStoredSize is the most that a piece takes in the archive's file.
	MaxStoredSize = PieceSize + 64<<10

	zstdBlockSize = 128 << 10
)

// ErrNotSeekable means that a zstd archive was compressed with other settings than vzdump's, so it must be unpacked.
var ErrNotSeekable = errors.New("the archive's pieces cannot be decoded separately")

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	zeroHistory = make([]byte, HistorySize)
)

func checksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }

// piece is the index entry of a piece.
type piece struct {
	Offset int64 // in the archive's file
	Length int32
	Sum    uint32 // of the decoded piece
	// NeedsHistory is false if a history of zeros decodes the piece. If History is empty, the index does not have it.
	NeedsHistory bool
	History      blob
}

// pieceDecoder decodes zstd blocks from the middle of a frame.
type pieceDecoder struct {
	zstd    *zstd.Decoder
	scratch []byte
}

func newPieceDecoder() (*pieceDecoder, error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(PieceSize))
	return &pieceDecoder{zstd: decoder, scratch: make([]byte, HistorySize)}, err
}

// start begins a frame of its own, whose first blocks are the history. The piece can then be read from d.zstd.
func (d *pieceDecoder) start(history, stored []byte) error {
	const frameHeader = "\x28\xb5\x2f\xfd\x00\x58" // a window of 2 MiB, and no checksum
	const rawBlockHeader = "\x00\x00\x10"          // of 128 KiB

	err := d.zstd.Reset(io.MultiReader(
		bytes.NewBufferString(frameHeader),
		bytes.NewBufferString(rawBlockHeader), bytes.NewReader(history[:zstdBlockSize]),
		bytes.NewBufferString(rawBlockHeader), bytes.NewReader(history[zstdBlockSize:]),
		bytes.NewReader(stored)))
	if err != nil {
		return err
	}
	_, err = io.ReadFull(d.zstd, d.scratch)
	return err
}

// decodesTo reports whether a piece decodes to want. It stops at the first block that differs.
func (d *pieceDecoder) decodesTo(want, history, stored []byte) bool {
	if d.start(history, stored) != nil {
		return false
	}
	for len(want) > 0 {
		got := d.scratch[:min(len(want), zstdBlockSize)]
		if _, err := io.ReadFull(d.zstd, got); err != nil || !bytes.Equal(got, want[:len(got)]) {
			return false
		}
		want = want[len(got):]
	}
	return true
}

// recorder remembers what the decoder has read of the file for the current piece.
type recorder struct {
	file   io.Reader
	stored []byte
}

func (r *recorder) Read(p []byte) (int, error) {
	n, err := r.file.Read(p)
	if len(r.stored)+n > MaxStoredSize {
		return 0, ErrNotSeekable
	}
	r.stored = append(r.stored, p[:n]...)
	return n, err
}

// splitter hands out the uncompressed archive, and adds each piece to the index on the way.
type splitter struct {
	index   *indexWriter
	content io.Reader
	// recorder and decoder are nil unless the archive is compressed.
	recorder *recorder
	decoder  *pieceDecoder

	buffer, history []byte
	unread          []byte // the rest of the current piece
	offset          int64  // of unread, in the uncompressed archive
	fileOffset      int64  // of the next piece
	isAtEnd         bool
}

func newSplitter(file io.Reader, index *indexWriter) (*splitter, error) {
	s := &splitter{index: index, content: file, buffer: make([]byte, PieceSize), history: make([]byte, HistorySize)}
	if !index.IsZstd {
		return s, nil
	}

	var err error
	s.recorder = &recorder{file: file, stored: make([]byte, 0, MaxStoredSize)}
	if s.content, err = Decompress(s.recorder, ".zst"); err != nil {
		return nil, err
	}
	s.decoder, err = newPieceDecoder()
	return s, err
}

func (s *splitter) readFull(p []byte) error {
	return s.consume(int64(len(p)), func(part []byte) { p = p[copy(p, part):] })
}

// consume passes the next size bytes to use, in parts.
func (s *splitter) consume(size int64, use func([]byte)) error {
	for size > 0 {
		if err := s.advance(); err != nil {
			return asCut(err)
		}
		n := min(size, int64(len(s.unread)))
		use(s.unread[:n])
		s.unread = s.unread[n:]
		s.offset += n
		size -= n
	}
	return nil
}

// asCut is for a place where the archive must not end.
func asCut(err error) error {
	if errors.Is(err, io.EOF) {
		return damagef("it is cut off")
	}
	return err
}

// advance reads the next piece if the current one is used up. It returns io.EOF only after zstd's checksum has passed.
func (s *splitter) advance() error {
	if len(s.unread) > 0 {
		return nil
	}
	copy(s.history, s.buffer[PieceSize-HistorySize:])

	size := 0
	for size < PieceSize && !s.isAtEnd {
		n, err := s.content.Read(s.buffer[size:])
		size += n
		s.isAtEnd = errors.Is(err, io.EOF)
		if err != nil && !s.isAtEnd {
			return err
		}
	}
	if size == 0 {
		return io.EOF
	}
	s.unread = s.buffer[:size]

	p := piece{Offset: s.offset, Length: int32(size), Sum: checksum(s.unread)}
	if s.index.IsZstd {
		if err := s.prove(&p); err != nil {
			return err
		}
	}
	s.index.Pieces = append(s.index.Pieces, p)
	s.index.Size += int64(size)
	return nil
}

// prove decodes the current piece again as a reader will, and notes in p what that takes.
func (s *splitter) prove(p *piece) error {
	stored := s.recorder.stored
	s.recorder.stored = stored[:0]
	s.fileOffset += int64(len(stored))

	var frame zstd.Header
	if s.offset == 0 && frame.Decode(stored) == nil {
		stored = stored[frame.HeaderSize:]
	}
	p.Offset = s.fileOffset - int64(len(stored))
	p.Length = int32(len(stored))

	if s.decoder.decodesTo(s.unread, zeroHistory, stored) {
		return nil
	}
	if !s.decoder.decodesTo(s.unread, s.history, stored) {
		return ErrNotSeekable
	}
	p.NeedsHistory = true

	// All histories can take 3 % of the archive. Without its history, a piece is decoded after the pieces before it.
	// This budget has room for the next history after at most 32 MiB of the archive.
	history := s.index.compress(s.history)
	if s.index.offset+int64(len(history)) > s.fileOffset/125 {
		return nil
	}
	var err error
	p.History, err = s.index.writeBlob(history)
	return err
}
