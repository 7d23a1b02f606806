// Package vma reads the archives that vzdump writes for VMs.
package vma

import (
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"path"
	"time"

	"github.com/klauspost/compress/zstd"
)

// headerStart is the beginning of an archive.
type headerStart struct {
	Magic   [4]byte
	Version uint32
	UUID    [16]byte
	Created int64 // in seconds since 1970
}

// ReadTime returns when an archive was begun. The name of its file tells the compression. An LZO file gives an error.
func ReadTime(file io.Reader, name string) (time.Time, error) {
	switch path.Ext(name) {
	case ".zst":
		decoder, err := zstd.NewReader(file, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<20))
		if err != nil {
			return time.Time{}, err
		}
		defer decoder.Close()
		file = decoder
	case ".gz":
		decoder, err := gzip.NewReader(file)
		if err != nil {
			return time.Time{}, err
		}
		file = decoder
	}

	var h headerStart
	if err := binary.Read(file, binary.BigEndian, &h); err != nil {
		return time.Time{}, err
	}
	if string(h.Magic[:]) != "VMA\x00" {
		return time.Time{}, errors.New("the file is not an archive of a VM")
	}
	return time.Unix(h.Created, 0), nil
}
