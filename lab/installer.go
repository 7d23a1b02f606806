package lab

import (
	"slices"

	"github.com/homeiac/homelab/lab/pve/node"
)

// Layout is the storages that Proxmox's installer gives a host. None of them has the content snippets.
type Layout string

// The installer's layouts.
const (
	LayoutDir   Layout = "dir" // ext4 on a disk that is too small for a thin pool
	LayoutZFS   Layout = "zfs"
	LayoutLVM   Layout = "lvm"
	LayoutBtrfs Layout = "btrfs"
)

var layouts = []Layout{LayoutDir, LayoutZFS, LayoutLVM, LayoutBtrfs}

// layoutOf returns the layout of host i. Without one for the whole lab, the first three take turns.
func (l *Lab) layoutOf(i int) Layout {
	if l.Layout != "" {
		return l.Layout
	}
	return layouts[(i-1)%3]
}

// storages returns the storages of a layout. The last one holds disks.
func (layout Layout) storages() []node.StorageConfig {
	files := []string{"iso", "vztmpl", "backup", "import"}
	disks := []string{"rootdir", "images"}
	local := node.StorageConfig{Name: "local", Type: "dir", Path: "/var/lib/vz", Content: files, TotalBytes: localBytes, ForeignBytes: foreignBytes}
	pool := node.StorageConfig{Name: "local-" + string(layout), TotalBytes: poolBytes, ForeignBytes: foreignBytes}
	switch layout {
	case LayoutDir:
		local.Content = slices.Concat(files, disks)
		return []node.StorageConfig{local}
	case LayoutZFS:
		pool.Type = "zfspool"
		pool.Pool = "rpool/data"
	case LayoutLVM:
		pool.Type = "lvmthin"
		pool.VG = "pve"
		pool.ThinPool = "data"
	case LayoutBtrfs:
		local.Disabled = true
		pool.Type = "btrfs"
		pool.Path = "/var/lib/pve/local-btrfs"
		pool.Content = slices.Concat(files, disks)
	}
	return []node.StorageConfig{local, pool}
}

// storageNames returns the storages of a layout for disks and for files.
func (layout Layout) storageNames() (disks, files string) {
	enabled := slices.DeleteFunc(layout.storages(), func(s node.StorageConfig) bool { return s.Disabled })
	return enabled[len(enabled)-1].Name, enabled[0].Name
}
