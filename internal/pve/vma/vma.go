// Package vma reads the archives that vzdump writes for VMs. It indexes an archive in one read, so that any part of a saved disk
// can be read later. Archives and indexes are untrusted input. Files, caches and timeouts are left to the caller.
package vma

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/homeiac/homelab/internal/errdefs"
)

// ErrDamaged means that an archive has a wrong checksum, is malformed, or is cut off. A failed read is never ErrDamaged.
var ErrDamaged = errdefs.Errorf(errdefs.ErrDamaged, "the archive is damaged")

func damagef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// ReadTime returns when an archive was begun. The name of its file tells the compression. An LZO file gives an error.
func ReadTime(file io.Reader, name string) (time.Time, error) {
	content, err := Decompress(file, name)
	if err != nil {
		return time.Time{}, err
	}

	var h headerStart
	if err := binary.Read(content, binary.BigEndian, &h); err != nil {
		return time.Time{}, err
	}
	if string(h.Magic[:]) != headerMagic {
		return time.Time{}, errors.New("the file is not an archive of a VM")
	}
	return time.Unix(h.Created, 0), nil
}

// Decompress returns the content of a file whose name ends in .zst or .gz, and any other file as it is.
// Each error is either an error of file or ErrDamaged.
func Decompress(file io.Reader, name string) (io.Reader, error) {
	source := &watchedReader{Reader: file}
	d := &decompressor{source: source}

	var err error
	switch path.Ext(name) {
	case ".zst":
		// With a concurrency of 1, the decoder reads no block before it is needed, and has no goroutine to close.
		d.content, err = zstd.NewReader(source, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<20))
	case ".gz":
		d.content, err = gzip.NewReader(source)
	default:
		return file, nil
	}
	if err != nil {
		return nil, d.classify(err)
	}
	return d, nil
}

// watchedReader remembers a failed read, because a decoder may report it as an error of its own.
type watchedReader struct {
	io.Reader
	err error
}

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		w.err = err
	}
	return n, err
}

type decompressor struct {
	source  *watchedReader
	content io.Reader
}

func (d *decompressor) Read(p []byte) (int, error) {
	n, err := d.content.Read(p)
	if err == nil || errors.Is(err, io.EOF) && d.source.err == nil {
		return n, err
	}
	return n, d.classify(err)
}

func (d *decompressor) classify(err error) error {
	if d.source.err != nil {
		return d.source.err
	}
	return damagef("%v", err)
}
