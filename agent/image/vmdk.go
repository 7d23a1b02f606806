package image

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
)

// singleFileVMDKTypes lists the single-file VMDK types. All other types reference more files.
var singleFileVMDKTypes = []string{"monolithicsparse", "streamoptimized"}

// readVMDK parses the header of a sparse extent and its embedded descriptor. It refuses references
// to other files, because a descriptor can name any file on the host as an extent or a parent.
func readVMDK(head []byte) (Head, error) {
	switch {
	case !bytes.HasPrefix(head, []byte("KDMV")):
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is a VMDK whose data is in other files")
	case len(head) < 79:
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "its VMDK header is incomplete")
	}

	const sector = 512
	capacity := binary.LittleEndian.Uint64(head[12:])
	offset := binary.LittleEndian.Uint64(head[28:])
	size := binary.LittleEndian.Uint64(head[36:])
	if capacity > 1<<50 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "its VMDK header says that the disk has %d sectors", capacity)
	}
	// With a capacity of 0, QEMU reads up to 1 MiB from the descriptor on as a list of files, by
	// its own rules (block/vmdk.c, vmdk_open_vmdk4).
	if capacity == 0 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is a VMDK without a size, whose data is in other files")
	}
	if offset == 0 || size == 0 {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "it is one of several files of a VMDK")
	}
	if offset > headBytes/sector || size > headBytes/sector || (offset+size)*sector > uint64(len(head)) {
		return Head{}, errdefs.Errorf(errdefs.ErrRefused, "the VMDK descriptor is not within the first %d bytes", headBytes)
	}

	if err := checkDescriptor(head[offset*sector : (offset+size)*sector]); err != nil {
		return Head{}, err
	}
	if namesParent(head[sector:]) {
		return Head{}, errParent
	}
	return Head{Format: formatVMDK, VirtualBytes: int64(capacity) * sector}, nil
}

var errParent = errdefs.Errorf(errdefs.ErrRefused, "it is a VMDK that needs another one (its parent)")

// namesParent reports whether QEMU would find a parent in text, which starts at the second sector.
// QEMU searches twenty sectors from there, wherever the header puts the descriptor, and matches the
// bare keyword even in a comment (vmdk_parent_open).
func namesParent(text []byte) bool {
	text, _, _ = bytes.Cut(text[:min(len(text), 20*512)], []byte{0})
	return bytes.Contains(text, []byte("parentFileNameHint"))
}

// checkDescriptor refuses a VMDK descriptor that references another file.
func checkDescriptor(text []byte) error {
	text, _, _ = bytes.Cut(text, []byte{0})
	extents := 0
	kind := ""
	lines := bufio.NewScanner(bytes.NewReader(text))
	lines.Buffer(nil, headBytes+1)

	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		if isExtent(line) {
			extents++
			continue
		}

		key, value, _ := strings.Cut(line, "=")
		value = strings.ToLower(strings.Trim(strings.TrimSpace(value), `"`))
		switch strings.ToLower(strings.TrimSpace(key)) {
		case "createtype":
			kind = value
		case "parentcid":
			if value != "ffffffff" {
				return errParent
			}
		case "parentfilenamehint":
			return errParent
		}
	}

	switch {
	case lines.Err() != nil:
		return errdefs.Errorf(errdefs.ErrRefused, "the VMDK descriptor cannot be read")
	case kind != singleFileVMDKTypes[0] && kind != singleFileVMDKTypes[1]:
		return errdefs.Errorf(errdefs.ErrRefused, "it is a VMDK of type %.40q, whose data is in other files", kind)
	case extents != 1:
		return errdefs.Errorf(errdefs.ErrRefused, "it is a VMDK that names %d files", extents)
	}
	return nil
}

// isExtent reports whether line is an extent line, such as: RW 83886080 SPARSE "disk.vmdk".
func isExtent(line string) bool {
	first, _, _ := strings.Cut(strings.ReplaceAll(line, "\t", " "), " ")
	switch strings.ToUpper(first) {
	case "RW", "RDONLY", "NOACCESS":
		return true
	}
	return false
}
