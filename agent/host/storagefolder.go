package host

import (
	"math"
	"os"
	"path/filepath"
	"sync"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// storageFolder is what was read from a storage's folder. It is zero for a storage without one.
type storageFolder struct {
	hangs, missing  bool
	total, reserved int64 // bytes of its file system
	// suspendedPool is set if nothing was read, because the storage is on that pool.
	suspendedPool string

	hookScripts, snippets []string
	snippetsKnown         *homelabv1.Fact
}

// readFolders reads the folders of the node's storages at once, so that several hung shares cost one wait.
func (h *Host) readFolders(storages []parse.StorageConfig, node string, suspendedPools map[string]string) []storageFolder {
	folders := make([]storageFolder, len(storages))
	var all sync.WaitGroup
	for i, s := range storages {
		if !s.IsEnabledOn(node) {
			continue
		}
		folders[i].suspendedPool = suspendedPools[s.Name]
		if s.Path == "" || folders[i].suspendedPool != "" {
			continue
		}

		all.Go(func() {
			folder, err := stall.Call(h.Path(s.Path), stall.ShortTimeout, func() (storageFolder, error) { return h.readFolder(s), nil })
			folder.hangs = err != nil
			folders[i] = folder
		})
	}
	all.Wait()
	return folders
}

// readFolder only reaches a network storage, and reads more of any other.
func (h *Host) readFolder(s parse.StorageConfig) storageFolder {
	err := stall.ProbeFolder(h.Path(s.Path))
	folder := storageFolder{missing: err != nil && !os.IsPermission(err)} // a share may hide its listing from root
	if s.Type != "dir" && s.Type != "btrfs" {
		return folder
	}
	var st unix.Statfs_t
	if unix.Statfs(h.Path(s.Path), &st) == nil {
		folder.total = blockBytes(st.Blocks, st.Bsize)
		folder.reserved = blockBytes(st.Bfree-st.Bavail, st.Bsize)
	}
	if s.Allows("snippets") {
		h.listSnippets(h.Path(s.Folder("snippets")), &folder)
	}
	return folder
}

func blockBytes(blocks uint64, size int64) int64 {
	if blocks > math.MaxInt64 {
		return 0
	}
	return int64(blocks) * size
}

// listSnippets adds the executable files in a folder as hook scripts, and the others as snippets.
func (h *Host) listSnippets(path string, to *storageFolder) {
	files, err := os.ReadDir(path)
	if err != nil && !os.IsNotExist(err) {
		to.snippetsKnown = fact.Unknownf("%s", h.errorText(err))
		return
	}

	to.snippetsKnown = fact.Yes("")
	for _, f := range files {
		// Follow symlinks, as Proxmox does.
		switch info, err := os.Stat(filepath.Join(path, f.Name())); {
		case err != nil || !info.Mode().IsRegular() || !utf8.ValidString(f.Name()):
		case info.Mode()&0o111 != 0:
			to.hookScripts = append(to.hookScripts, f.Name())
		default:
			to.snippets = append(to.snippets, f.Name())
		}
	}
}

// reservedBytes returns the bytes that are reserved for root. pvestatd does not report them, and pvesm status does not
// count them as available. It returns 0 if the file system's size differs from pvestatd's total.
func (f storageFolder) reservedBytes(total int64) int64 {
	if f.total != total {
		return 0
	}
	return f.reserved
}
