// Package vmatest writes archives in the format of Proxmox's vma, for the lab and for tests. It shares no code with the reader.
package vmatest

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"
)

const (
	blockSize         = 4 << 10
	clusterSize       = 64 << 10
	clustersPerExtent = 59
	blobsOffset       = 12 << 10
)

var be = binary.BigEndian

// Archive is the content of an archive.
type Archive struct {
	Time time.Time
	// Config is stored as qemu-server.conf. It must be shorter than 64 KiB.
	Config []byte
	Disks  []Disk
	// ShuffleSeed, unless it is 0, mixes the clusters of all disks, as the writes of a running guest do.
	ShuffleSeed uint64
}

// Disk is a saved disk.
type Disk struct {
	Name string // such as drive-scsi1
	// Data may be nil or end before Size. The rest of the disk is zeros.
	Data io.ReaderAt
	Size int64
}

type cluster struct {
	disk   uint8 // an index of Archive.Disks
	number uint32
}

// Write writes an uncompressed archive.
func Write(w io.Writer, a Archive) error {
	if len(a.Config) >= 1<<16 || len(a.Disks) > 255 {
		return errors.New("the configuration is too long, or there are too many disks")
	}
	uuid := md5.Sum(fmt.Appendf(nil, "%d %s", a.Time.Unix(), a.Config))
	if _, err := w.Write(encodeHeader(a, uuid)); err != nil {
		return err
	}

	var extent []byte
	for clusters := listClusters(a); len(clusters) > 0; {
		n := min(len(clusters), clustersPerExtent)
		var err error
		if extent, err = appendExtent(extent[:0], a, uuid, clusters[:n]); err != nil {
			return err
		}
		if _, err := w.Write(extent); err != nil {
			return err
		}
		clusters = clusters[n:]
	}
	return nil
}

func encodeHeader(a Archive, uuid [16]byte) []byte {
	blobs := []byte{0} // the offset 0 means none
	addBlob := func(data []byte) uint32 {
		offset := len(blobs)
		blobs = binary.LittleEndian.AppendUint16(blobs, uint16(len(data)))
		blobs = append(blobs, data...)
		return uint32(offset)
	}

	h := make([]byte, blobsOffset)
	copy(h, "VMA\x00\x00\x00\x00\x01")
	copy(h[8:], uuid[:])
	be.PutUint64(h[24:], uint64(a.Time.Unix()))
	be.PutUint32(h[2044:], addBlob([]byte("qemu-server.conf\x00")))
	be.PutUint32(h[3068:], addBlob(a.Config))
	for i, d := range a.Disks {
		device := h[4096+32*(i+1):]
		be.PutUint32(device, addBlob([]byte(d.Name+"\x00")))
		be.PutUint64(device[8:], uint64(d.Size))
	}

	h = append(h, blobs...)
	h = append(h, make([]byte, -len(h)&511)...)
	be.PutUint32(h[48:], blobsOffset)
	be.PutUint32(h[52:], uint32(len(blobs)))
	be.PutUint32(h[56:], uint32(len(h)))
	sum := md5.Sum(h)
	copy(h[32:], sum[:])
	return h
}

func listClusters(a Archive) []cluster {
	var all []cluster
	for i, d := range a.Disks {
		for number := range (d.Size + clusterSize - 1) / clusterSize {
			all = append(all, cluster{uint8(i), uint32(number)})
		}
	}
	if a.ShuffleSeed != 0 {
		rand.New(rand.NewPCG(a.ShuffleSeed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	return all
}

func appendExtent(extent []byte, a Archive, uuid [16]byte, clusters []cluster) ([]byte, error) {
	extent = append(extent, make([]byte, 512)...)
	data := make([]byte, clusterSize)
	zeros := make([]byte, blockSize)

	for i, c := range clusters {
		d := a.Disks[c.disk]
		offset := int64(c.number) * clusterSize
		n := 0
		if d.Data != nil {
			var err error
			if n, err = d.Data.ReadAt(data[:min(clusterSize, d.Size-offset)], offset); err != nil && !errors.Is(err, io.EOF) {
				return nil, fmt.Errorf("read %s: %w", d.Name, err)
			}
		}
		clear(data[n : n+-n&(blockSize-1)])

		var mask uint64
		for start := 0; start < n; start += blockSize {
			if block := data[start : start+blockSize]; !bytes.Equal(block, zeros) {
				mask |= 1 << (start / blockSize)
				extent = append(extent, block...)
			}
		}
		be.PutUint64(extent[40+8*i:], mask<<48|uint64(c.disk+1)<<32|uint64(c.number))
	}

	copy(extent, "VMAE")
	be.PutUint16(extent[6:], uint16(len(extent)/blockSize))
	copy(extent[8:], uuid[:])
	sum := md5.Sum(extent[:512])
	copy(extent[24:], sum[:])
	return extent, nil
}
