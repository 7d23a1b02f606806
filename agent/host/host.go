// Package host reads the facts of one Proxmox machine: bridges, storages, memory, CPUs, devices and
// its PVE cluster. It only reads files below a root and starts no process, so an observation is
// cheap and works when Proxmox does not. Package parse parses Proxmox's files. Guests are left
// to the driver, and decisions to the controller.
package host

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Host reads the facts of one machine. It caches nothing.
type Host struct {
	root  string
	vxlan struct {
		sync.Mutex
		stamp    string // of dpkgStatus
		corrupts bool
	}
}

// New returns a Host for the file system at root ("/" on a real machine).
func New(root string) *Host { return &Host{root: root} }

// Path joins elem to the host's root. Use it for the absolute paths that Proxmox prints.
func (h *Host) Path(elem ...string) string {
	return filepath.Join(append([]string{h.root}, elem...)...)
}

// Observe returns an observation with the facts of the machine, and nothing about guests, steps or
// the agent. A fact that cannot be read is unknown with a reason, or has the fallback value that
// its field documents.
func (h *Host) Observe(now time.Time) *homelabv1.Observation {
	o := &homelabv1.Observation{
		At:              timestamppb.New(now),
		PveVersion:      h.pveVersion(),
		CorruptsVxlan:   h.corruptsVXLAN(),
		UptimeSeconds:   h.Uptime(now),
		BootId:          h.BootID(),
		ShuttingDown:    h.shutdownFact(),
		Cpus:            h.cpuCount(),
		Processor:       h.processor(),
		CpuLoad:         -1,
		RootUsedPercent: h.rootUsedPercent(),
		PciDevices:      h.pciDevices(),
		Iommu:           h.iommuFact(),
		UsbDevices:      h.usbDevices(),
	}
	o.MemoryBytes, o.MemoryUse = h.memory()
	h.observeCluster(o)

	stat := h.readStat()
	if n, ok := stat.nodes[o.NodeName]; ok && now.Sub(n.at) < statStale {
		o.CpuLoad = n.cpu
		o.MemoryUsedBytes = n.memoryUsed
	}
	o.Uptimes = stat.uptimes(now.Add(-time.Duration(o.UptimeSeconds+1) * time.Second)) // the uptime is rounded down

	o.OnbootContainers = h.onbootContainers(o.NodeName, stat, now)
	o.OnbootDelaySeconds = h.onbootDelaySeconds(o.NodeName)
	o.Mappings = h.resourceMappings(o.NodeName)
	o.Pools, o.PoolsKnown = h.resourcePools()
	o.BackupJobs = h.backupJobs()
	o.Bridges, o.BridgesKnown = h.bridges()
	o.DnsServers = h.dnsServers(o.Bridges)
	o.Storages, o.StoragesKnown = h.storages(o, stat, now)
	return o
}

// errorText formats a file system error for users, with the host's root removed from the path.
func (h *Host) errorText(err error) string {
	var pe *fs.PathError
	if !errors.As(err, &pe) {
		return err.Error()
	}
	name := pe.Path
	if rel, rerr := filepath.Rel(h.root, pe.Path); rerr == nil && !strings.HasPrefix(rel, "..") {
		name = "/" + rel
	}
	if errors.Is(pe.Err, fs.ErrNotExist) {
		return name + " does not exist"
	}
	return name + ": " + pe.Err.Error()
}

// readText returns the content of a small file, without surrounding white space.
func (h *Host) readText(elem ...string) (string, error) {
	data, err := readFile(h.Path(elem...))
	return strings.TrimSpace(string(data)), err
}

// openFile opens a file for reading. With O_NONBLOCK, package os saves four system calls for each of an observation's many files.
func openFile(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// readFile is os.ReadFile through openFile.
func readFile(path string) ([]byte, error) {
	f, err := openFile(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}
