package files

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// Storages returns the storages in storage.cfg that are enabled for the node.
func (h *Host) Storages(node string) ([]parse.StorageConfig, error) {
	all, err := h.AllStorages()
	return slices.DeleteFunc(all, func(s parse.StorageConfig) bool { return !s.IsEnabledOn(node) }), err
}

// AllStorages returns all storages in storage.cfg, including those that are disabled or restricted
// to other nodes.
func (h *Host) AllStorages() ([]parse.StorageConfig, error) {
	text, err := os.ReadFile(h.PVEPath("storage.cfg"))
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/storage.cfg: %w", err)
	}
	return parse.Storages(text), nil
}

// Folder returns the folder in which a storage's volumes appear as files or devices, or "" if only
// pvesm can list them. nested is true if each VMID has its own subfolder. Network file systems are
// excluded, because reading them may hang.
func Folder(s parse.StorageConfig) (path string, nested bool) {
	switch s.Type {
	case "dir", "btrfs":
		if s.Path != "" {
			return s.Folder("images"), true
		}
	case "zfspool":
		if s.Pool != "" {
			return filepath.Join("/dev/zvol", s.Pool), false
		}
	case "lvm", "lvmthin":
		if s.VG != "" {
			return filepath.Join("/dev", s.VG), false
		}
	}
	return "", false
}

// IsStorageHung reports whether a storage has a folder that does not answer.
func (h *Host) IsStorageHung(s parse.StorageConfig) bool {
	return s.Path != "" && stall.Hangs(h.Path(s.Path), stall.ShortTimeout)
}

// Stat returns the metadata of a file on a storage.
func (h *Host) Stat(s parse.StorageConfig, content, name string) (os.FileInfo, error) {
	return stall.Call(h.Path(s.Path), stall.LongTimeout, func() (os.FileInfo, error) { return os.Stat(h.Path(s.Folder(content), name)) })
}

// ReadStorageFile reads at most limit bytes of a file in a storage's folder.
func (h *Host) ReadStorageFile(s parse.StorageConfig, content, name string, limit int64) ([]byte, error) {
	return stall.Call(h.Path(s.Path), stall.LongTimeout, func() ([]byte, error) {
		f, err := os.Open(h.Path(s.Folder(content), name))
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return io.ReadAll(io.LimitReader(f, limit))
	})
}

// ListVisibleVolumes lists the volumes of a VMID (or all, if vmid is 0) in a storage's folder.
func (h *Host) ListVisibleVolumes(s parse.StorageConfig, vmid int32) ([]parse.ListedVolume, error) {
	path, nested := Folder(s)
	if !nested {
		return h.listVolumesIn(s, path, "", vmid)
	}
	if vmid != 0 {
		id := strconv.Itoa(int(vmid))
		return h.listVolumesIn(s, filepath.Join(path, id), id+"/", vmid)
	}

	entries, err := os.ReadDir(h.Path(path))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var all []parse.ListedVolume
	for _, e := range entries {
		id, err := strconv.ParseInt(e.Name(), 10, 32)
		if err != nil || !e.IsDir() {
			continue
		}
		some, err := h.listVolumesIn(s, filepath.Join(path, e.Name()), e.Name()+"/", int32(id))
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// partition matches the suffix of a partition's device, which appears next to its volume's device.
var partition = regexp.MustCompile(`-part\d+$`)

// listVolumesIn lists the volumes of a VMID (or all, if vmid is 0) in one folder. It skips files that
// Proxmox does not treat as disk images, such as the snapshot files that back a disk.
func (h *Host) listVolumesIn(s parse.StorageConfig, path, prefix string, vmid int32) ([]parse.ListedVolume, error) {
	entries, err := os.ReadDir(h.Path(path))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var all []parse.ListedVolume
	for _, e := range entries {
		volid := s.Name + ":" + prefix + e.Name()
		owner := parse.Owner(volid)
		ofOtherVM := vmid != 0 && owner != vmid
		isPartition := s.Type == "zfspool" && partition.MatchString(e.Name())
		if e.IsDir() || owner == 0 || ofOtherVM || isPartition {
			continue
		}
		all = append(all, parse.ListedVolume{Volid: volid, Type: "images", VMID: owner})
	}
	return all, nil
}

// ImageSize returns the virtual size of a disk image: the size in the header of a qcow2 or vmdk
// file, otherwise the file size.
func ImageSize(path string) (int64, error) {
	return stall.Call(filepath.Dir(path), stall.LongTimeout, func() (int64, error) { return imageSize(path) })
}

func imageSize(path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()

	head := make([]byte, 32)
	if n, _ := f.ReadAt(head, 0); n == len(head) {
		switch string(head[:4]) {
		case "QFI\xfb":
			return int64(binary.BigEndian.Uint64(head[24:])), nil
		case "KDMV":
			return int64(binary.LittleEndian.Uint64(head[12:])) * 512, nil // in sectors
		}
	}

	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// IsMissing reports whether a drive's device, or its file on a directory storage, is proven not to exist.
func (h *Host) IsMissing(volid string, storages []parse.StorageConfig) bool {
	i := slices.IndexFunc(storages, func(s parse.StorageConfig) bool { return s.Type == "dir" && strings.HasPrefix(volid, s.Name+":") })
	var file string
	switch {
	case strings.HasPrefix(volid, "/dev/"):
		file = volid
	case i < 0 || h.IsStorageHung(storages[i]):
		return false
	case parse.IsISO(volid):
		file = filepath.Join(storages[i].Folder("iso"), parse.VolumeName(volid))
	default:
		file = filepath.Join(storages[i].Folder("images"), fmt.Sprint(parse.Owner(volid)), parse.VolumeName(volid))
	}

	_, err := os.Stat(h.Path(file))
	return errors.Is(err, os.ErrNotExist)
}
