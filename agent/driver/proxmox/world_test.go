package proxmox_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

// sim is the binary that stands in for Proxmox's programs and for kvm, and plugin the
// one that serves the driver. They are binaries of their own, so that a test binary with
// the race detector in it, which starts slowly, is not started hundreds of times.
var sim, plugin string

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "hlsim")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	sim = filepath.Join(dir, "sim")
	plugin = filepath.Join(dir, "plugin")

	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", dir, "./testdata/sim", "./testdata/plugin")
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // as make build does, so that Go's cache has the packages
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build the simulated programs: %v\n%s", err, out)
		return 1
	}
	return m.Run()
}

// host is one simulated host under test.
type host struct {
	t    testing.TB
	lab  string
	name string
	pve  *pve.Host
}

const freeBytes = 100 << 30

// newHost creates a simulated host, with one directory storage, ZFS and LVM-thin.
func newHost(t testing.TB, change ...func(*node.Config)) *host {
	t.Helper()
	lab := shortDir(t)
	cfg := node.Config{
		Name: "pve1", LabDir: lab, QMCost: "none", Binary: sim,
		Storages: []node.StorageConfig{
			{Name: "local", Type: "dir", Path: "/var/lib/vz", Content: []string{"iso", "vztmpl", "backup", "snippets", "images", "rootdir", "import"}, TotalBytes: freeBytes},
			{Name: "local-zfs", Type: "zfspool", Pool: "rpool/data", Content: []string{"images", "rootdir"}, TotalBytes: freeBytes},
			{Name: "local-lvm", Type: "lvmthin", VG: "pve", ThinPool: "data", Content: []string{"images", "rootdir"}, TotalBytes: freeBytes},
		},
		Bridges: []node.BridgeConfig{{Name: "vmbr0", Ports: []string{"eno1"}}},
	}
	for _, c := range change {
		c(&cfg)
	}

	if err := pve.NewHost(cfg); err != nil {
		t.Fatal(err)
	}
	p, err := pve.Open(filepath.Join(cfg.LabDir, "hosts", cfg.Name))
	if err != nil {
		t.Fatal(err)
	}

	h := &host{t: t, lab: cfg.LabDir, name: cfg.Name, pve: p}
	h.write("var/lib/vz/snippets/u.yaml", "#cloud-config\n")
	h.write("var/lib/vz/template/iso/tools-001122334455.iso", "CD001")
	if err := os.MkdirAll(h.path("var/lib/vz/template/homelab"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := disk.MakeGuestImage(h.path("var/lib/vz/template/homelab/noble.raw"), 64<<20); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.killGuests)
	return h
}

// withAndWithoutForkServer runs a test with programs that the driver starts, and with programs in Perl, whose
// modules the fork server has loaded.
func withAndWithoutForkServer(t *testing.T, test func(t *testing.T, h *host)) {
	t.Run("programs", func(t *testing.T) { test(t, newHost(t)) })
	t.Run("fork server", func(t *testing.T) {
		test(t, newHost(t, inPerl(t)))
	})
}

// inPerl gives a host programs in Perl.
func inPerl(t testing.TB) func(*node.Config) {
	if _, err := os.Stat("/usr/bin/perl"); err != nil {
		t.Skip("the fork server is not tested: this machine has no /usr/bin/perl")
	}
	return func(cfg *node.Config) { cfg.Perl = true }
}

// shortDir returns a temporary folder with a short path, because test names are too long for socket paths.
func shortDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "hl") //nolint:usetesting // t.TempDir holds the test's whole name
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (h *host) path(elem ...string) string {
	return filepath.Join(append([]string{h.lab, "hosts", h.name, "root"}, elem...)...)
}

func (h *host) write(name, text string) {
	h.t.Helper()
	if err := os.MkdirAll(filepath.Dir(h.path(name)), 0o755); err != nil {
		h.t.Fatal(err)
	}
	if err := os.WriteFile(h.path(name), []byte(text), 0o640); err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) read(name string) string {
	data, err := os.ReadFile(h.path(name))
	if err != nil {
		return ""
	}
	return string(data)
}

func (h *host) configPath(vmid int32) string { return fmt.Sprintf("etc/pve/qemu-server/%d.conf", vmid) }

// qm runs qm as an administrator would.
func (h *host) qm(args ...string) {
	h.t.Helper()
	h.runProgram("qm", args...)
}

func (h *host) runProgram(name string, args ...string) {
	h.t.Helper()
	var out strings.Builder
	argv := append([]string{h.path("usr/sbin", name)}, args...)
	if code := h.pve.Run(h.t.Context(), argv, strings.NewReader(""), &out, &out); code != 0 {
		h.t.Fatalf("%s %v: exit %d: %s", name, args, code, out.String())
	}
}

// calls returns the programs that were run, from the lab's own log.
func (h *host) calls() []string {
	data, err := os.ReadFile(filepath.Join(h.lab, "calls.jsonl"))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		h.t.Fatal(err)
	}
	var all []string
	for line := range strings.Lines(string(data)) {
		var c struct {
			Argv        []string
			Environment []string
		}
		if err := json.Unmarshal([]byte(line), &c); err != nil {
			h.t.Fatal(err)
		}
		all = append(all, filepath.Base(c.Argv[0])+" "+strings.Join(c.Argv[1:], " "))
	}
	return all
}

func (h *host) driver() *proxmox.Driver {
	d := proxmox.New(proxmox.Config{Root: h.path(), Proc: "/proc", State: filepath.Join(h.lab, "state"),
		Log: slog.New(slog.NewTextHandler(testWriter{h.t}, nil))})
	h.t.Cleanup(d.BeginShutdown)
	return d
}

// testWriter sends the log to the test, until it has ended.
type testWriter struct{ t testing.TB }

func (w testWriter) Write(p []byte) (int, error) {
	if w.t.Context().Err() == nil {
		w.t.Log(strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

// killGuests kills the kvm processes that the test left, by their pid files.
func (h *host) killGuests() {
	files, _ := filepath.Glob(h.path("run/qemu-server/*.pid"))
	for _, f := range files {
		data, _ := os.ReadFile(f)
		pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
		if err != nil || pid <= 1 {
			continue
		}
		cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if strings.HasPrefix(string(cmdline), h.path("usr/bin/kvm")) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

// pause makes programs of that verb wait before they begin, until release.
func (h *host) pause(verb string) (paused func() int, release func()) {
	dir := filepath.Join(h.lab, "hosts", h.name)
	if err := os.WriteFile(filepath.Join(dir, "hold-"+verb), nil, 0o644); err != nil {
		h.t.Fatal(err)
	}
	release = func() { _ = os.Remove(filepath.Join(dir, "hold-"+verb)) }
	h.t.Cleanup(release)
	return func() int {
		h.t.Helper()
		var pid int
		eventually(h.t, "the program is held", func() bool {
			data, err := os.ReadFile(filepath.Join(dir, "held-"+verb))
			pid, _ = strconv.Atoi(string(data))
			// Another driver finds it only by its record, which is written after its start.
			records, _ := filepath.Glob(filepath.Join(h.lab, "state", "calls", "*.run"))
			return err == nil && pid > 0 && slices.ContainsFunc(records, func(file string) bool {
				record, _ := os.ReadFile(file)
				return len(record) > 0
			})
		})
		return pid
	}, release
}

// eventually polls for what real processes do.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("it never came to be that %s", what)
		}
	}
}

// world adapts the host to the contract tests.
func (h *host) world(d driver.Full, storage string) drivertest.World {
	t := h.t
	daysAgo := 10
	return drivertest.World{
		Driver: d, Storage: storage, BackupStorage: "local", Bridge: "vmbr0", UserData: "local:snippets/u.yaml",
		Image: "/var/lib/vz/template/homelab/noble.raw", ISO: "local:iso/tools-001122334455.iso",
		MakeForeign: func(vmid int32, name string) {
			h.qm("create", fmt.Sprint(vmid), "--name", name, "--memory", "64")
		},
		MakeElsewhere: func(vmid int32) {
			h.write(fmt.Sprintf("etc/pve/nodes/other/qemu-server/%d.conf", vmid), "name: theirs\nmemory: 64\n")
			if err := node.Refresh(filepath.Join(h.lab, "hosts", h.name, "root", "etc/pve", must(t)(os.Readlink(h.path("etc/pve/.vmlist"))), "..")); err != nil {
				t.Fatal(err)
			}
		},
		BreakOff: func(vmid int32) string {
			volume := h.alloc(storage, vmid)
			h.write(h.configPath(vmid), "lock: create\n")
			h.runProgram("pvesm", "status") // any program updates .vmlist
			return volume
		},
		AddVolume: func(vmid int32) string { return h.alloc(storage, vmid) },
		Lock: func(vmid int32) func() {
			h.qm("set", fmt.Sprint(vmid), "--lock", "backup")
			return func() { h.qm("unlock", fmt.Sprint(vmid)) }
		},
		RemoveGenerationID: func(vmid int32) { h.qm("set", fmt.Sprint(vmid), "--delete", "vmgenid") },
		Protect:            func(vmid int32) { h.qm("set", fmt.Sprint(vmid), "--protection", "1") },
		Pause:              func(vmid int32) { h.qm("suspend", fmt.Sprint(vmid)) },
		Snapshot: func(vmid int32, name string) {
			// Raw images cannot have real snapshots.
			h.write(h.configPath(vmid), h.read(h.configPath(vmid))+"\n["+name+"]\nmemory: 256\nsnaptime: 1795374472\n")
		},
		Fill: func() {
			err := h.pve.Update(func(c *node.Config) {
				for i := range c.Storages {
					c.Storages[i].ForeignBytes = c.Storages[i].TotalBytes
				}
			})
			if err != nil {
				t.Fatal(err)
			}
		},
		Blind: func() func() {
			if err := h.pve.UnmountPmxcfs(); err != nil {
				t.Fatal(err)
			}
			return func() {
				if err := h.pve.MountPmxcfs(); err != nil {
					t.Fatal(err)
				}
			}
		},
		Digest: func(vmid int32) string { return h.read(h.configPath(vmid)) },
		Crash:  h.crash,
		Jobs:   func() []*homelabv1.BackupJob { return parse.BackupJobs(h.read("etc/pve/jobs.cfg"), "", "") },
		RunJobs: func() {
			daysAgo--
			if err := h.pve.RunBackupJobs(1, daysAgo); err != nil {
				t.Fatal(err)
			}
		},
		StallBackup: func(vmid int32) (await, release func()) {
			return h.stallAt("backup writing", fmt.Sprintf("var/log/vzdump/qemu-%d.log", vmid), "started backup task")
		},
		StallRestore: func(vmid int32) (await, release func()) {
			return h.stallAt("restore unpacking", h.configPath(vmid), "memory: 128")
		},
	}
}

// pauseAt makes the lab's programs wait at a point, or at none if point is empty.
func (h *host) pauseAt(point string) {
	if err := h.pve.Update(func(c *node.Config) { c.Faults.Pause = point }); err != nil {
		h.t.Error(err)
	}
}

// stallAt makes programs wait at a point. A program has got there once a file contains a text.
func (h *host) stallAt(point, file, text string) (await, release func()) {
	h.pauseAt(point)
	release = func() { h.pauseAt("") }
	h.t.Cleanup(release)
	return func() {
		eventually(h.t, "a program waits at "+point, func() bool { return strings.Contains(h.read(file), text) })
	}, release
}

// crash kills the kvm process of a VM.
func (h *host) crash(vmid int32) {
	h.t.Helper()
	pid, err := strconv.Atoi(strings.TrimSpace(h.read(fmt.Sprintf("run/qemu-server/%d.pid", vmid))))
	if err != nil {
		h.t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		h.t.Fatal(err)
	}

	eventually(h.t, "the process has ended", func() bool {
		cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return len(cmdline) == 0
	})
}

// alloc allocates a volume as a user would, and returns its id.
func (h *host) alloc(storage string, vmid int32) string {
	h.t.Helper()
	var out strings.Builder
	argv := []string{h.path("usr/sbin/pvesm"), "alloc", storage, fmt.Sprint(vmid), "", "64M"}
	if code := h.pve.Run(h.t.Context(), argv, strings.NewReader(""), &out, io.Discard); code != 0 {
		h.t.Fatalf("alloc: exit %d: %s", code, out.String())
	}
	_, rest, ok := strings.Cut(out.String(), "successfully created '")
	volume, _, _ := strings.Cut(rest, "'")
	if !ok {
		h.t.Fatalf("alloc said %q", out.String())
	}
	return volume
}

func must(t testing.TB) func(string, error) string {
	return func(s string, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
}

// flock holds a VM's lock file, as another qm would.
func (h *host) flock(vmid int32) (unlock func()) {
	h.t.Helper()
	f, err := os.OpenFile(h.path("var/lock/qemu-server", fmt.Sprintf("lock-%d.conf", vmid)), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		h.t.Fatal(err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = f.Close() })
	return func() { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }
}
