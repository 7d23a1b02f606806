package image

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
	"github.com/therootcompany/xz"

	"github.com/homeiac/homelab/internal/errdefs"
)

// maxWindow limits a decoder's memory, in bytes. A file can demand gigabytes; published images need
// 8 MiB, or at most 64 MiB (xz -9).
const maxWindow = 64 << 20

// compressions lists the supported compression formats with their magic bytes.
var compressions = []struct{ magic, name string }{
	{"\x1f\x8b", "gz"}, {"\xfd7zXZ\x00", "xz"}, {"(\xb5/\xfd", "zst"}, {"BZh", "bz2"},
}

func compressionOf(head []byte) string {
	for _, c := range compressions {
		if bytes.HasPrefix(head, []byte(c.magic)) {
			return c.name
		}
	}
	return ""
}

// newDecompressor returns a reader that decompresses r.
func newDecompressor(kind string, r io.Reader) (io.ReadCloser, error) {
	switch kind {
	case "gz":
		z, err := gzip.NewReader(r)
		if err != nil {
			return nil, decompressError(kind, err)
		}
		return decompressor{Reader: z, kind: kind}, nil
	case "bz2":
		return decompressor{Reader: bzip2.NewReader(r), kind: kind}, nil
	case "xz":
		z, err := xz.NewReader(bufio.NewReaderSize(r, headBytes), maxWindow)
		if err != nil {
			return nil, decompressError(kind, err)
		}
		return decompressor{Reader: z, kind: kind}, nil
	case "zst":
		// A concurrency of 1 means no goroutines and a single window. WithDecoderMaxMemory would
		// not limit a stream, only a block that is decoded at once.
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, decompressError(kind, err)
		}
		return decompressor{Reader: z, kind: kind, free: z.Close}, nil
	}
	return nil, errdefs.Errorf(errdefs.ErrUnsupported, "compression %q", kind)
}

// decompressor wraps a decoder, and adds an error kind to its errors.
type decompressor struct {
	io.Reader
	kind string
	free func()
}

func (u decompressor) Read(p []byte) (int, error) {
	n, err := u.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = decompressError(u.kind, err)
	}
	return n, err
}

func (u decompressor) Close() error {
	if u.free != nil {
		u.free()
	}
	return nil
}

func decompressError(kind string, err error) error {
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, xz.ErrMemlimit) {
		return errdefs.Errorf(errdefs.ErrRefused, "unpacking the file (%s) needs a window larger than the limit of %d MiB: %w", kind, maxWindow>>20, err)
	}
	return errdefs.Errorf(errdefs.ErrRefused, "it cannot be unpacked (%s): %w", kind, err)
}

// decompressHead decompresses up to 64 KiB from a file that may be truncated, and returns as much as it
// gets. It fails only if the decoder would need too much memory.
func decompressHead(kind string, r io.Reader) ([]byte, error) {
	z, err := newDecompressor(kind, r)
	if err != nil {
		return nil, memoryLimitError(err)
	}
	defer z.Close()
	out := make([]byte, headBytes)
	n, err := io.ReadFull(z, out)
	return out[:n], memoryLimitError(err)
}

// memoryLimitError returns err if it is a decoder's memory limit error, and nil otherwise.
func memoryLimitError(err error) error {
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, xz.ErrMemlimit) {
		return err
	}
	return nil
}

// unpackedSize returns the uncompressed size from a compressed file's header, or 0 if the header
// has none.
func unpackedSize(kind string, head []byte) int64 {
	if kind != "zst" {
		return 0
	}
	var h zstd.Header
	if h.Decode(head) != nil || !h.HasFCS || h.FrameContentSize > 1<<50 {
		return 0
	}
	return int64(h.FrameContentSize)
}

// trailingSize returns the uncompressed size from a gzip trailer, or -1 if there is no plausible
// value. The size is only a hint, and no safety check may rely on it.
func trailingSize(kind string, r io.ReaderAt, size int64) int64 {
	if kind != "gz" || size < 18 {
		return -1
	}
	var b [4]byte
	if _, err := r.ReadAt(b[:], size-4); err != nil {
		return -1
	}
	n := int64(binary.LittleEndian.Uint32(b[:])) // modulo 4 GiB
	if n < size/2 {
		return -1
	}
	return n
}
