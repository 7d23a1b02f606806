package vma

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
)

// An archive is a header and a series of extents. An extent lists up to 59 clusters of any disks in any order, and then has their
// blocks, apart from those that are all zeros. See vma_spec.txt in Proxmox's pve-qemu.
const (
	headerMagic = "VMA\x00"
	extentMagic = "VMAE"

	sectorSize  = 512
	blockSize   = 4 << 10
	clusterSize = 64 << 10

	fixedHeaderSize = 12 << 10
	maxHeaderSize   = 32 << 20
	// maxDiskBytes limits the sum of the disks' sizes, and with that the memory for indexing.
	maxDiskBytes = 32 << 40
)

// headerStart is the beginning of an archive.
type headerStart struct {
	Magic   [4]byte
	Version uint32
	UUID    [16]byte
	Created int64 // in seconds since 1970
}

type header struct {
	headerStart
	MD5                   [16]byte
	BlobsOffset, BlobsLen uint32
	Size                  uint32
	_                     [4036]byte
	Devices               [256]struct { // by ID; 0 is not used
		NameOffset uint32 // in the blobs
		_          uint32
		Size       uint64
		_          [16]byte
	}
}

type extentHeader struct {
	Magic  [4]byte
	_      uint16
	Blocks uint16
	UUID   [16]byte
	MD5    [16]byte
	// Each of Clusters has 16 bits of mask, 8 unused bits, 8 bits of device ID and 32 bits of cluster number.
	Clusters [59]uint64
}

// cluster says where 64 KiB of a disk are in the uncompressed archive.
type cluster struct {
	number, sector int64
	mask           uint16 // has a bit for each block that is stored
}

// device is a disk while its archive is scanned.
type device struct {
	disk
	seen []uint64 // has a bit for each cluster
	// pending has the clusters that are not in the index yet, and last is the last of them.
	pending []byte
	last    cluster
}

func countClusters(size int64) int64 { return (size + clusterSize - 1) / clusterSize }

// scanner checks an uncompressed archive as Proxmox's vma-reader.c does.
type scanner struct {
	content *splitter
	uuid    [16]byte
	devices [256]*device
	missing int64 // clusters
}

func (s *scanner) readHeader() error {
	data := make([]byte, fixedHeaderSize)
	if err := s.content.readFull(data); err != nil {
		return err
	}
	var h header
	if _, err := binary.Decode(data, binary.BigEndian, &h); err != nil {
		return err
	}
	hasValidSize := h.Size > fixedHeaderSize && h.Size <= maxHeaderSize && h.Size%sectorSize == 0
	if string(h.Magic[:]) != headerMagic || h.Version != 1 || !hasValidSize {
		return damagef("it does not begin with a VMA header")
	}

	data = append(data, make([]byte, h.Size-fixedHeaderSize)...)
	if err := s.content.readFull(data[fixedHeaderSize:]); err != nil {
		return err
	}
	if !hasValidMD5(data, 32) {
		return damagef("its header has a wrong checksum")
	}

	s.uuid = h.UUID
	return s.addDevices(&h, data)
}

func (s *scanner) addDevices(h *header, data []byte) error {
	names := make(map[string]bool)
	for id, d := range h.Devices {
		if id == 0 || d.Size == 0 {
			continue
		}
		if d.Size > uint64(maxDiskBytes-s.missing*clusterSize) {
			return fmt.Errorf("the archive's disks are larger than %d TiB, which is not supported", maxDiskBytes>>40)
		}

		start := min(int64(h.BlobsOffset)+int64(d.NameOffset)+2, int64(len(data))) // after two bytes of length
		name, _, isTerminated := bytes.Cut(data[start:], []byte{0})
		if !isTerminated || len(name) > 255 || names[string(name)] {
			return damagef("disk %d has an invalid name", id)
		}
		names[string(name)] = true

		clusters := countClusters(int64(d.Size))
		s.devices[id] = &device{Name: string(name), Size: int64(d.Size), seen: make([]uint64, clusters/64+1)}
		s.missing += clusters
	}
	return nil
}

// readExtents reads the rest of the archive, and calls found for each cluster that is not all zeros.
func (s *scanner) readExtents(found func(*device, cluster) error) error {
	data := make([]byte, sectorSize)
	for range s.missing + 16 { // a bound for a series of empty extents
		err := s.content.advance()
		if errors.Is(err, io.EOF) && s.missing == 0 {
			return nil
		}
		if err := asCut(err); err != nil {
			return err
		}

		if err := s.content.readFull(data); err != nil {
			return err
		}
		if err := s.readExtent(data, found); err != nil {
			return err
		}
	}
	return damagef("it has more extents than clusters")
}

func (s *scanner) readExtent(data []byte, found func(*device, cluster) error) error {
	start := s.content.offset
	var h extentHeader
	if _, err := binary.Decode(data, binary.BigEndian, &h); err != nil {
		return err
	}
	if string(h.Magic[:]) != extentMagic || h.UUID != s.uuid || !hasValidMD5(data, 24) {
		return damagef("the extent at byte %d has an invalid header", start)
	}

	var size int64
	for _, entry := range h.Clusters {
		id := uint8(entry >> 32)
		if id == 0 {
			continue
		}
		d := s.devices[id]
		c := cluster{number: int64(uint32(entry)), sector: (start + size) / sectorSize, mask: uint16(entry >> 48)}
		bit := uint64(1) << (c.number % 64)
		if d == nil || c.number >= countClusters(d.Size) || d.seen[c.number/64]&bit != 0 {
			return damagef("the extent at byte %d has an unknown or repeated cluster", start)
		}
		d.seen[c.number/64] |= bit
		s.missing--

		if c.mask == 0 {
			continue
		}
		if err := found(d, c); err != nil {
			return err
		}
		size += int64(bits.OnesCount16(c.mask)) * blockSize
	}

	if size != int64(h.Blocks)*blockSize {
		return damagef("the extent at byte %d has a wrong number of blocks", start)
	}
	return s.content.consume(size, func([]byte) {})
}

// hasValidMD5 checks a header against the checksum at the given offset. It sets that checksum to zero.
func hasValidMD5(header []byte, offset int) bool {
	want := [md5.Size]byte(header[offset:])
	clear(header[offset : offset+md5.Size])
	return md5.Sum(header) == want
}
