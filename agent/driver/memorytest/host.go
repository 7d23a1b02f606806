package memorytest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// HostConfig describes a new host.
type HostConfig struct {
	Name, Address string
	// Cluster names the host's PVE cluster. It is empty for a standalone host.
	Cluster string
	// NASRetention is the setting prune-backups of the storage nas. A PVE cluster has that of its first host.
	NASRetention string
	// CPUs and MemoryBytes default to 8 and 64 GiB.
	CPUs        int
	MemoryBytes int64
}

// Host is one Proxmox host.
type Host struct {
	Name, Address string
	// Root is the folder with the host's files, as package host reads them.
	Root string
	On   bool
	VMs  map[int32]*VM
	// Volumes are all volumes on the storage local, by ID.
	Volumes map[string]*Volume

	// The caller may set the remaining exported fields. Only the driver reports them.

	// OtherGuests are containers, and VMs of nodes that the site lacks.
	OtherGuests []*homelabv1.ClusterVmid
	// Unreadable is true while pve-cluster is down, so that the VMs cannot be listed.
	Unreadable bool
	// Unlisted has the storages that cannot be listed, with the reasons.
	Unlisted map[string]string

	site       *Site
	cluster    *cluster
	boots      int
	poolFaults int
	booted     time.Time
	starting   bool // the host is on, but has not started its VMs yet
	usedBytes  int64
	tasks      []*task
	histories  map[int32]*history
	dumping    *task             // holds the global lock of vzdump
	dueJobs    map[string]bool   // by ID
	files      map[string]string // the content of the files that change, as last written
}

// cluster has what the nodes of a PVE cluster share in /etc/pve. A standalone host has one of its own, without a name.
type cluster struct {
	name         string
	hosts        []*Host
	jobs         []*job
	content      map[string][]string // by storage
	nasRetention string
}

// AddHost adds a host, which is off.
func (s *Site) AddHost(c HostConfig) *Host {
	h := &Host{
		Name: c.Name, Address: c.Address, Root: filepath.Join(s.dir, c.Name), VMs: map[int32]*VM{}, Volumes: map[string]*Volume{},
		site: s, cluster: s.findOrCreateCluster(c), usedBytes: 1 << 30, histories: map[int32]*history{}, dueJobs: map[string]bool{},
	}
	s.Hosts = append(s.Hosts, h)
	h.cluster.hosts = append(h.cluster.hosts, h)

	h.install(cmp.Or(c.CPUs, 8), cmp.Or(c.MemoryBytes, 64<<30))
	h.cluster.writeFiles()
	return h
}

func (s *Site) findOrCreateCluster(c HostConfig) *cluster {
	for _, h := range s.Hosts {
		if c.Cluster != "" && h.cluster.name == c.Cluster {
			return h.cluster
		}
	}
	content := map[string][]string{LocalStorage: {"images", "snippets", "iso"}, NASStorage: {"backup"}}
	return &cluster{name: c.Cluster, content: content, nasRetention: c.NASRetention}
}

// PowerOn boots the host. Once the host has quorum, it removes the locks of backups, starts the VMs with onboot, and repeats missed jobs.
func (h *Host) PowerOn() {
	if h.On {
		return
	}
	h.On = true
	h.starting = true
	h.boots++
	h.booted = time.Now()
	h.cluster.writeFiles()
	h.site.wake()

	for _, node := range h.cluster.hosts {
		if node.starting && node.HasQuorum() {
			node.finishBoot()
		}
	}
}

// finishBoot does the work of pve-guests.service, without its delays.
func (h *Host) finishBoot() {
	h.starting = false
	vms := h.SortedVMs()
	slices.SortStableFunc(vms, func(a, b *VM) int { return cmp.Compare(startupOrder(a), startupOrder(b)) })

	for _, v := range vms {
		if v.Lock == parse.BackupLock {
			h.setLock(v, "")
		}
		if v.config.OnBoot() && !v.Template {
			h.recordInstantTask(startTask, v.VMID, h.start(v, ByHost))
		}
	}
	h.startDueJobs()
}

func startupOrder(v *VM) int32 {
	if startup := v.Hardware.GetStartup(); startup.GetOrdered() {
		return startup.GetOrder()
	}
	return math.MaxInt32
}

// PowerOff cuts the host's power. Its VMs and its drivers die. So do its tasks, which leave their locks and their stubs.
func (h *Host) PowerOff() {
	if !h.On {
		return
	}
	h.On = false
	h.starting = false
	h.killTasks()
	for _, v := range h.SortedVMs() {
		h.stop(v, ByHost, "cut off")
	}

	h.cluster.writeFiles()
	h.site.wake()
}

// Shutdown shuts the host's VMs down, and then powers the host off.
func (h *Host) Shutdown() {
	h.killTasks()
	for _, v := range h.SortedVMs() {
		if v.State == Running || v.State == Paused {
			h.recordInstantTask(shutdownTask, v.VMID, nil)
			h.stop(v, ByHost, "shut down")
		}
	}
	h.PowerOff()
}

// SortedVMs returns the host's VMs in the order of their VMIDs.
func (h *Host) SortedVMs() []*VM {
	return slices.SortedFunc(maps.Values(h.VMs), func(a, b *VM) int { return cmp.Compare(a.VMID, b.VMID) })
}

// HasQuorum reports whether the host is on, and so are more than half of the nodes of its PVE cluster.
func (h *Host) HasQuorum() bool {
	online := 0
	for _, node := range h.cluster.hosts {
		if node.On {
			online++
		}
	}
	return h.On && 2*online > len(h.cluster.hosts)
}

var errNoQuorum = errors.New("cluster not ready - no quorum")

func (h *Host) checkQuorum() error {
	if !h.HasQuorum() {
		return errNoQuorum
	}
	return nil
}

// describeOtherGuest names the guest that has a VMID, unless that is a VM of this host. It returns "" if there is none.
func (h *Host) describeOtherGuest(vmid int32) string {
	for _, node := range h.cluster.hosts {
		if v := node.VMs[vmid]; v != nil && node != h {
			return fmt.Sprintf("VM %s on host %s", v.Name, node.Name)
		}
	}
	for _, g := range h.OtherGuests {
		if g.GetVmid() == vmid {
			return "a guest on host " + g.GetNode()
		}
	}
	return ""
}

func (h *Host) isVMIDTaken(vmid int32) bool {
	return h.VMs[vmid] != nil || h.describeOtherGuest(vmid) != ""
}

// checkVMIDFree returns Proxmox's refusal of a new VM.
func (h *Host) checkVMIDFree(vmid int32) error {
	if h.isVMIDTaken(vmid) {
		return fmt.Errorf("unable to create VM %d - VM %[1]d already exists", vmid)
	}
	return h.checkQuorum()
}
