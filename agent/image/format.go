package image

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/homeiac/homelab/internal/errdefs"
)

// headBytes is how many leading bytes are used to identify a file.
const headBytes = 64 << 10

// Format names, as used in records and protos.
const (
	formatQcow2 = "qcow2"
	formatRaw   = "raw"
	formatVMDK  = "vmdk"
	formatISO   = "iso"
)

// Head describes a file, based on its first bytes.
type Head struct {
	// Format is qcow2, raw, vmdk or iso. For a compressed file it is the format of the content, or
	// empty if the first 64 KiB do not show it.
	Format string
	// Compression is gz, xz, zst or bz2, or empty.
	Compression string
	// VirtualBytes is the virtual size of the disk, or 0 if unknown.
	VirtualBytes int64
	// UnpackedBytes is the uncompressed size of a compressed file, or 0 if unknown.
	UnpackedBytes int64
}

// archives lists the signatures of archive formats that may contain an image, but that this package
// does not unpack.
var archives = []struct {
	at          int
	magic, what string
}{
	{0, "PK\x03\x04", "zip"}, {0, "7z\xbc\xaf", "7z"}, {257, "ustar", "tar"}, {0, "Rar!", "rar"}, {0, "\x04\x22\x4d\x18", "lz4"},
}

// readHead identifies a file from its first 64 KiB (or all of a shorter file) and its size, which
// is 0 if unknown. It must cope with arbitrary bytes, because they come from the network. It
// returns ErrRefused if the file is not an image.
func readHead(head []byte, size int64, iso bool) (Head, error) {
	head = head[:min(len(head), headBytes)]
	if len(head) == 0 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "the file is empty")
	}
	if isHTML(head) {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "the file is an HTML page, not an image")
	}

	kind := compressionOf(head)
	if kind == "" {
		return readPlain(head, size, iso)
	}
	if iso {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "compressed ISO files (%s) are not supported; unpack the file first", kind)
	}

	h := Head{Compression: kind, UnpackedBytes: unpackedSize(kind, head)}
	inner, err := decompressHead(kind, bytes.NewReader(head))
	if err != nil {
		return Head{}, err
	}
	if len(inner) < headBytes {
		// The first 64 KiB unpack to less than 64 KiB, so the content is checked when the file is
		// complete.
		return h, nil
	}

	in, err := readPlain(inner, h.UnpackedBytes, false)
	if err != nil {
		return Head{}, err
	}
	h.Format = in.Format
	h.VirtualBytes = in.VirtualBytes
	return h, nil
}

// readPlain identifies an uncompressed file by its content, never by its name. Proxmox treats any
// unknown file as a raw disk, and would silently import an error page or an empty file.
func readPlain(head []byte, size int64, iso bool) (Head, error) {
	if iso {
		return readISO(head, size)
	}
	if kind := compressionOf(head); kind != "" {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "the file is compressed twice (%s inside); unpack it first", kind)
	}
	for _, a := range archives {
		if len(head) > a.at && bytes.HasPrefix(head[a.at:], []byte(a.magic)) {
			return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is a %s archive, not a disk image: unpack it first", a.what)
		}
	}

	switch {
	case isHTML(head):
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "the file is an HTML page, not an image")
	case bytes.HasPrefix(head, []byte("QFI\xfb")):
		return readQcow2(head)
	case bytes.HasPrefix(head, []byte("KDMV")), bytes.HasPrefix(head, []byte("COWD")), bytes.HasPrefix(head, []byte("# Disk DescriptorFile")):
		return readVMDK(head)
	case bytes.HasPrefix(head, []byte("conectix")), bytes.HasPrefix(head, []byte("vhdxfile")), bytes.HasPrefix(head, []byte("<<< ")):
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "VHD and VDI disks are not supported; convert the file with qemu-img convert -O qcow2 first")
	}

	gpt := hasMagicAt(head, 512, "EFI PART") || hasMagicAt(head, 4096, "EFI PART")
	if !gpt && !hasMagicAt(head, 510, "\x55\xaa") {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is neither qcow2 nor VMDK nor a disk with a boot sector (MBR or GPT)")
	}
	return Head{Format: formatRaw, VirtualBytes: max(size, gptSize(head))}, nil
}

// isoMagic is the offset of the identifier in the first ISO 9660 volume descriptor.
const isoMagic = 32769

func readISO(head []byte, size int64) (Head, error) {
	if !hasMagicAt(head, isoMagic, "CD001") {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is not an ISO file: it has no ISO 9660 header")
	}
	return Head{Format: formatISO, VirtualBytes: size}, nil
}

func hasMagicAt(b []byte, offset int, magic string) bool {
	return len(b) >= offset+len(magic) && string(b[offset:offset+len(magic)]) == magic
}

// gptSize returns the disk size in bytes that a GPT header implies, or 0 if there is no GPT. It
// gives the size of a raw disk that is still compressed.
func gptSize(head []byte) int64 {
	for _, sector := range []int64{512, 4096} {
		h := int(sector)
		if !hasMagicAt(head, h, "EFI PART") || len(head) < h+40 {
			continue
		}
		// The backup header is in the last sector.
		last := binary.LittleEndian.Uint64(head[h+32:])
		if last < 1<<40 {
			return (int64(last) + 1) * sector
		}
	}
	return 0
}

// isHTML reports whether head starts like a web page. Mirrors and login portals often send a page
// instead of the file.
func isHTML(head []byte) bool {
	start := bytes.TrimLeft(bytes.TrimPrefix(head, []byte("\xef\xbb\xbf")), " \t\r\n")
	start = bytes.ToLower(start[:min(len(start), 16)])
	for _, tag := range []string{"<!doctype", "<html", "<head", "<body", "<?xml", "<!--"} {
		if bytes.HasPrefix(start, []byte(tag)) {
			return true
		}
	}
	return false
}

// readQcow2 parses a qcow2 header, and refuses an image that is not self-contained. Such an image
// could name any file on the host as its backing file, and the guest could then read that file.
func readQcow2(head []byte) (Head, error) {
	if len(head) < 72 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "its qcow2 header is incomplete")
	}
	version := binary.BigEndian.Uint32(head[4:])
	if version != 2 && version != 3 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "qcow2 version %d is not supported", version)
	}

	backingFileOffset := binary.BigEndian.Uint64(head[8:])
	backingFileLength := binary.BigEndian.Uint32(head[16:])
	if backingFileOffset != 0 || backingFileLength != 0 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is a qcow2 image with a backing file")
	}
	if method := binary.BigEndian.Uint32(head[32:]); method != 0 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is an encrypted qcow2 image (method %d)", method)
	}

	const externalData = 1 << 2 // incompatible feature bit 2, in version 3 at byte 72
	extensions := 72
	if version == 3 {
		if len(head) < 80 || binary.BigEndian.Uint64(head[72:])&externalData != 0 {
			return Head{}, errExternal
		}
		extensions = 104
		if len(head) >= 104 {
			headerLength := binary.BigEndian.Uint32(head[100:])
			extensions = int(max(104, min(headerLength, headBytes)))
		}
	}
	if err := checkExtensions(head, extensions); err != nil {
		return Head{}, err
	}

	size := binary.BigEndian.Uint64(head[24:])
	if size > 1<<62 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "its qcow2 header says that the disk has %d bytes", size)
	}
	return Head{Format: formatQcow2, VirtualBytes: int64(size)}, nil
}

var errExternal = errdefs.Errorf(errdefs.ErrRefused, "qcow2 images with an external data file are not supported")

// checkExtensions refuses header extensions that name an external data file or hold a LUKS key.
// QEMU keeps extensions in the first cluster, and no real image fills 64 KiB with them.
func checkExtensions(head []byte, from int) error {
	const dataFile, crypto = 0x44415441, 0x0537be77
	for len(head) >= from+8 {
		kind := binary.BigEndian.Uint32(head[from:])
		size := int64(binary.BigEndian.Uint32(head[from+4:]))
		switch kind {
		case 0:
			return nil
		case dataFile:
			return errExternal
		case crypto:
			return errdefs.Errorf(errdefs.ErrRefused, "it is an encrypted qcow2 image (LUKS)")
		}

		next := int64(from) + 8 + (size+7)/8*8
		if next > headBytes-8 {
			return errdefs.Errorf(errdefs.ErrRefused, "its qcow2 header is longer than %d bytes", headBytes)
		}
		from = int(next)
	}
	return nil
}

// headOf identifies a complete file.
func headOf(r io.ReaderAt, size int64, iso bool) (Head, error) {
	buf := make([]byte, headBytes)
	n, err := r.ReadAt(buf, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return Head{}, err
	}
	h, err := readHead(buf[:n], size, iso)
	if err != nil || h.Compression == "" {
		return h, err
	}

	// The content of a compressed file can be identified for certain only now that it is complete.
	inner, err := decompressHead(h.Compression, io.NewSectionReader(r, 0, size))
	if err != nil {
		return h, err
	}
	if h.UnpackedBytes == 0 {
		h.UnpackedBytes = max(0, trailingSize(h.Compression, r, size))
	}
	if len(inner) == 0 {
		return h, errdefs.Errorf(errdefs.ErrRefused, "its content (%s) is empty or cannot be unpacked", h.Compression)
	}

	in, err := readPlain(inner, h.UnpackedBytes, false)
	if err != nil {
		return h, err
	}
	h.Format = in.Format
	h.VirtualBytes = in.VirtualBytes
	return h, nil
}
