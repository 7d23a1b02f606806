package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// RunFile returns one of a guest's files in /var/run/qemu-server.
func (h *Node) RunFile(vmid, kind string) string {
	return h.Path("run/qemu-server", vmid+"."+kind)
}

// PIDFileArg returns how the pid file stands in kvm's arguments.
func PIDFileArg(vmid string) string { return "/var/run/qemu-server/" + vmid + ".pid" }

// RunningPID returns the pid of a VM's kvm, or 0. A pid file counts only if its process is this host's kvm with that pid file.
func (h *Node) RunningPID(vmid string) int {
	data, err := os.ReadFile(h.RunFile(vmid, "pid"))
	if err != nil {
		return 0
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil || !h.IsKVM(pid, vmid) {
		return 0
	}
	return pid
}

// Guests lists the VMIDs that have a configuration on this node.
func (h *Node) Guests() ([]string, error) {
	entries, err := os.ReadDir(h.nodeDir("qemu-server"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	ids := map[string]bool{}
	for _, e := range entries {
		if m := confName.FindStringSubmatch(e.Name()); m != nil {
			ids[m[1]] = true
		}
	}
	return SortedIDs(ids), nil
}

// RemoveRunFiles cleans up after a guest's kvm has exited.
func (h *Node) RemoveRunFiles(vmid string) error {
	var errs error
	for _, kind := range []string{"pid", "qmp", "qga", "vnc", "serial0", "serial1", "serial2", "serial3", "cleanup"} {
		if err := os.Remove(h.RunFile(vmid, kind)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = errors.Join(errs, err)
		}
	}
	now, err := Open(h.dir) // the settings may have changed
	if err == nil {
		err = now.WriteProc(h.Now()) // the kernel has the VM's memory back at once
	}
	return errors.Join(errs, err, h.RemoveTaps(vmid))
}

// Cleanup does what qmeventd does: it removes the run files and network links
// of guests whose kvm is gone.
func (h *Node) Cleanup() error {
	if h.cfg.NoQMEventd {
		return nil
	}
	files, err := filepath.Glob(h.Path("run/qemu-server", "*.pid"))
	if err != nil {
		return err
	}

	var errs error
	for _, f := range files {
		vmid := strings.TrimSuffix(filepath.Base(f), ".pid")
		data, err := os.ReadFile(f)
		if err != nil {
			continue
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
		if err != nil || h.IsKVM(pid, vmid) {
			continue
		}
		errs = errors.Join(errs, h.RemoveRunFiles(vmid))
	}
	return errs
}

// MemoryOf returns the resident memory of a process in bytes.
func MemoryOf(pid int) int64 {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0
	}
	f := strings.Fields(string(data))
	if len(f) < 2 {
		return 0
	}
	pages, _ := strconv.ParseInt(f[1], 10, 64)
	return pages * int64(os.Getpagesize())
}

// Terminate sends a signal to a guest's kvm.
func Terminate(pid int, sig syscall.Signal) error {
	if err := unix.Kill(pid, sig); err != nil && !errors.Is(err, unix.ESRCH) {
		return err
	}
	return nil
}

// argvOf returns the command line of a process; none when it is gone, or a zombie.
func argvOf(pid int) []string {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || len(data) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(data), "\x00"), "\x00")
}

// optionValue returns the value after an option of a command line, or "".
func optionValue(argv []string, option string) string {
	if i := slices.Index(argv, option); i > 0 && i+1 < len(argv) {
		return argv[i+1]
	}
	return ""
}

// IsKVM reports whether a process is the kvm of a VM of this host.
func (h *Node) IsKVM(pid int, vmid string) bool {
	argv := argvOf(pid)
	return argv != nil && argv[0] == h.Path("usr/bin/kvm") && optionValue(argv, "-pidfile") == PIDFileArg(vmid)
}
