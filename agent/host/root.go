package host

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/sys/stall"
)

// RootSpace returns the used and total bytes of the root file system, as df counts them. ok is
// false on error.
func (h *Host) RootSpace() (used, all int64, ok bool) {
	var st unix.Statfs_t
	if err := unix.Statfs(h.root, &st); err != nil {
		return 0, 0, false
	}
	u := int64(st.Blocks-st.Bfree) * st.Bsize
	return u, u + int64(st.Bavail)*st.Bsize, true
}

// IsOnRoot reports whether a folder is on the host's root file system. It returns true if it cannot
// tell.
func (h *Host) IsOnRoot(path string) bool {
	var root, at unix.Stat_t
	err := stall.Do(h.Path(path), stall.ShortTimeout, func() error { return unix.Stat(h.Path(path), &at) })
	if errors.Is(err, stall.ErrHangs) {
		return false // the root file system answers
	}
	return err != nil || unix.Stat(h.root, &root) != nil || root.Dev == at.Dev
}
