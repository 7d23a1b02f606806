package files

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Tasks returns the running Proxmox tasks on this host, except open consoles. Proxmox's list also
// contains killed workers, so Tasks looks each one up in /proc.
func (h *Host) Tasks() ([]parse.UPID, error) {
	text, err := os.ReadFile(h.Path("var/log/pve/tasks/active"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read the list of running tasks: %w", err)
	}
	var alive []parse.UPID
	for _, u := range parse.ActiveTasks(text) {
		if !u.IsConsole() && h.IsProcessAlive(u.PID, u.PStart) {
			alive = append(alive, u)
		}
	}
	return alive, nil
}

// IsLocked reports whether a program holds the VM's lock file. It takes a shared lock and releases it
// at once. That is harmless, because Proxmox waits ten seconds for the lock.
func (h *Host) IsLocked(vmid int32) bool {
	f, err := os.Open(h.Path("var/lock/qemu-server", fmt.Sprintf("lock-%d.conf", vmid)))
	if err != nil {
		return false
	}
	defer f.Close()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB); err != nil {
		return errors.Is(err, unix.EWOULDBLOCK)
	}
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN)
	return false
}

// readEndedTasks returns the two parts of the task index, which Proxmox renames when it gets long. A part is read only if it
// has changed. An unreadable part is ignored.
func (h *Host) readEndedTasks() (old, now []parse.EndedTask) {
	old, _ = h.endedTasks.read(h.Path("var/log/pve/tasks/index.1"))
	now, _ = h.endedTasks.read(h.Path("var/log/pve/tasks/index"))
	return old, now
}

// FillLastStops sets each stopped VM's LastStop and LastStart, and each VM's LastRestore.
func (h *Host) FillLastStops(vms []*homelabv1.VirtualMachine) {
	old, now := h.readEndedTasks()
	restores := parse.LastRestores(old, now)

	var last map[int32]parse.EndedTask
	var starts map[int32]string
	for _, vm := range vms {
		if at, ok := restores[vm.GetVmid()]; ok {
			vm.LastRestore = timestamppb.New(at)
		}
		if vm.GetPower() != homelabv1.Power_POWER_STOPPED || vm.GetTemplate() {
			continue
		}
		if last == nil {
			last = parse.LastStops(old, now)
			starts = parse.LastStarts(old, now)
		}
		vm.LastStart = starts[vm.GetVmid()]
		if t, ok := last[vm.GetVmid()]; ok {
			vm.LastStop = &homelabv1.Task{Type: t.Type, User: t.User, Status: t.Status, Ended: timestamppb.New(t.End), Upid: t.Text}
		}
	}
}
