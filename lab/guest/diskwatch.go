package guest

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/homeiac/homelab/lab/disk"
)

// diskPoll is how often a VM checks whether its disks are reachable. A real VM notices at its next write.
const diskPoll = 300 * time.Millisecond

// watchDisks stops the guest with an I/O error when the storage of a disk has gone,
// as QEMU does by werror=stop. It stays stopped until somebody says cont.
func (v *vm) watchDisks(ctx context.Context) {
	tick := time.NewTicker(diskPoll)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}

		id, gone := v.lostDisk()
		if !gone || v.Status() != "running" {
			continue
		}
		if err := v.signal(syscall.SIGSTOP); err != nil {
			continue
		}

		v.setStatus("io-error")
		v.emitEvent("BLOCK_IO_ERROR", map[string]any{"device": "drive-" + id, "operation": "write", "action": "stop", "reason": "Input/output error"})
		v.emitEvent("STOP", nil)
	}
}

// lostDisk finds a disk whose storage is missing or full. A single missing volume does not count, because an unplugged disk
// may be freed while the VM runs.
func (v *vm) lostDisk() (id string, gone bool) {
	for _, d := range v.drives() {
		base := filepath.Dir(filepath.Join(v.c.root, d.file))
		top := base
		if filepath.Base(filepath.Dir(base)) == "images" {
			base = filepath.Dir(base) // the folder of one VM goes with its last volume
			top = filepath.Dir(base)
		}

		if _, err := os.Stat(filepath.Join(top, disk.NoSpace)); err == nil {
			return d.id, true
		}
		if _, err := os.Stat(base); errors.Is(err, fs.ErrNotExist) {
			return d.id, true
		}
	}
	return "", false
}
