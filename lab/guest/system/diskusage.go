package system

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/guest/shell"
)

// growFileSystem makes the file system as large as its disk.
func (d DataDisk) growFileSystem() error {
	_, size, err := disk.Info(d.Volume)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(d.Dir, "size"), []byte(strconv.FormatInt(size, 10)), 0o644)
}

// fileSystemSize returns the size in bytes. It is 0 for a disk that is not formatted.
func (d DataDisk) fileSystemSize() int64 {
	text, _ := os.ReadFile(filepath.Join(d.Dir, "size"))
	size, _ := strconv.ParseInt(string(text), 10, 64)
	return size
}

// usedBytes counts a sparse file in full, so that truncate can fill a disk.
func (d DataDisk) usedBytes() (used int64) {
	_ = filepath.Walk(d.filesDir(), func(_ string, info fs.FileInfo, err error) error { // a file may vanish meanwhile
		if err == nil {
			used += info.Size()
		}
		return nil
	})
	return used
}

// resize2fs does nothing for the system disk, whose size is fixed.
func (o *OS) resize2fs(_ context.Context, c *shell.Call) int {
	if d, _, ok := o.dataDisk(c.Argv[len(c.Argv)-1]); ok {
		if err := d.growFileSystem(); err != nil {
			return c.Fail("%v", err)
		}
	}
	return 0
}

// df shows the data disk that is mounted at its last argument, or else the system disk.
func (o *OS) df(_ context.Context, c *shell.Call) int {
	for _, a := range c.Argv[1:] {
		if strings.HasPrefix(a, "-") && strings.Trim(a, "-hkPBTmi1") != "" && !strings.HasPrefix(a, "--output") {
			return c.Refuse("option " + a)
		}
	}
	show := func(device string, size, used int64, folder string) {
		if slices.Contains(c.Argv, "-i") { // mkfs.ext4 makes an inode for each 16 KiB
			c.Printf("Filesystem Inodes IUsed IFree IUse%% Mounted on\n%s %d %d %d %d%% %s\n", device, size>>14, used>>14, (size-used)>>14, used*100/max(size, 1),
				folder)
			return
		}
		c.Printf("Filesystem     1K-blocks     Used Available Use%% Mounted on\n%s       %9d %8d %9d   %d%% %s\n", device, size>>10, used>>10, (size-used)>>10, used*100/max(size, 1), folder)
	}

	folder := filepath.Clean(c.Argv[len(c.Argv)-1])
	o.mu.Lock()
	mounted := o.mounted[folder]
	o.mu.Unlock()

	if d, device, ok := o.dataDisk(mounted.device); ok && o.tree.Mounted(folder) {
		size := d.fileSystemSize() / 100 * 98 // ext4's tables take the rest
		show(device, size, min(size, d.usedBytes()), folder)
	} else {
		show("/dev/sda1", 50<<30, 3<<30, "/")
	}
	return 0
}
