package vma

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"io"

	"github.com/klauspost/compress/zstd"
)

// An index is a series of blobs, each compressed by itself: histories, lists of clusters, and last the directory.
// It ends with the place of the directory.
const (
	// indexVersion changes with the format, so that older indexes are built again.
	indexVersion = 1

	clusterListSize  = 64 << 10
	maxDirectorySize = 256 << 20
)

// blob is a place in an index.
type blob struct {
	Offset int64
	Length uint32
	Sum    uint32
}

type directory struct {
	Version int
	Key     string
	IsZstd  bool
	Size    int64 // of the uncompressed archive
	Pieces  []piece
	Disks   []disk
}

type disk struct {
	Name string
	Size int64
	// Each of ClusterLists has three varints for a cluster: its number and its sector, both relative to the cluster before, and its mask.
	ClusterLists []blob
}

type indexWriter struct {
	directory
	out        io.Writer
	offset     int64
	encoder    *zstd.Encoder
	compressed []byte
}

// WriteIndex reads and checks a whole archive, which is plain or compressed with zstd, and writes its index.
// The key identifies the archive to LoadIndex. The index is complete only if the result is nil.
func WriteIndex(out io.Writer, file io.Reader, isZstd bool, key string) error {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(HistorySize), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return err
	}
	w := &indexWriter{Version: indexVersion, Key: key, IsZstd: isZstd, out: out, encoder: encoder}
	content, err := newSplitter(file, w)
	if err != nil {
		return err
	}

	s := scanner{content: content}
	if err := s.readHeader(); err != nil {
		return err
	}
	if err := s.readExtents(w.addCluster); err != nil {
		return err
	}

	for _, d := range s.devices {
		if d == nil {
			continue
		}
		if err := w.flushClusters(d); err != nil {
			return err
		}
		w.Disks = append(w.Disks, d.disk)
	}
	return w.writeDirectory()
}

func (w *indexWriter) addCluster(d *device, c cluster) error {
	d.pending = binary.AppendVarint(d.pending, c.number-d.last.number)
	d.pending = binary.AppendVarint(d.pending, c.sector-d.last.sector)
	d.pending = binary.AppendVarint(d.pending, int64(c.mask))
	d.last = c
	if len(d.pending) < clusterListSize-3*binary.MaxVarintLen64 {
		return nil
	}
	return w.flushClusters(d)
}

func (w *indexWriter) flushClusters(d *device) error {
	list, err := w.writeBlob(w.compress(d.pending))
	d.ClusterLists = append(d.ClusterLists, list)
	d.pending = d.pending[:0]
	d.last = cluster{}
	return err
}

func (w *indexWriter) writeDirectory() error {
	var encoded bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(w.directory); err != nil {
		return err
	}
	place, err := w.writeBlob(w.compress(encoded.Bytes()))
	if err != nil {
		return err
	}
	return binary.Write(w.out, binary.BigEndian, place)
}

// compress returns a buffer that is valid until the next call.
func (w *indexWriter) compress(data []byte) []byte {
	w.compressed = w.encoder.EncodeAll(data, w.compressed[:0])
	return w.compressed
}

func (w *indexWriter) writeBlob(compressed []byte) (blob, error) {
	b := blob{Offset: w.offset, Length: uint32(len(compressed)), Sum: checksum(compressed)}
	w.offset += int64(len(compressed))
	_, err := w.out.Write(compressed)
	return b, err
}
