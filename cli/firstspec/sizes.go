package firstspec

import (
	"cmp"
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/pve/storagerule"
	"github.com/homeiac/homelab/internal/spec"
)

// ampleSpace is room for a guest with a system disk and a data disk of the default size, and for a retained system disk.
const ampleSpace = 3 * spec.DefaultDisk

// newCluster holds the numbers of a first cluster. All its guests have the same sizes, in bytes.
type newCluster struct {
	servers, workers, cpus int
	memory, disk           int64 // disk is the total of a guest's disks
	tooLarge               bool  // even the smallest server fits on no host
}

// clusterFor returns a cluster that fits the hosts: a worker for each, and three servers if each gets a host of its own.
// Three servers on fewer hosts would not be highly available.
func clusterFor(hosts []*Host) newCluster {
	c := newCluster{servers: 3, workers: 3, cpus: spec.DefaultCPUs, memory: spec.DefaultMemory, disk: spec.DefaultDisk}
	if len(hosts) == 0 {
		return c
	}

	roomiest := slices.MaxFunc(hosts, func(a, b *Host) int { return cmp.Compare(a.freeMemory(), b.freeMemory()) })
	wholeGiB := roomiest.freeMemory() / spec.GiB * spec.GiB
	c.memory = min(c.memory, max(wholeGiB, spec.SmallMemory))

	places := 0
	able := 0
	ample := 0
	for _, h := range hosts {
		guests := min(h.freeMemory()/c.memory, 2)
		if guests < 1 {
			continue
		}
		places += int(guests)
		able++
		c.cpus = min(c.cpus, cmp.Or(int(h.GetCpus()), c.cpus))
		if disks := storagerule.WithMostFreeSpace(storagerule.ForDisks(h.Observation)); disks != nil {
			c.disk = min(c.disk, max(disks.GetFreeBytes()/guests/spec.SmallDisk, 1)*spec.SmallDisk)
			if disks.GetFreeBytes()/guests >= ampleSpace {
				ample++
			}
		}
	}

	if able > 0 && ample == able {
		c.disk = 2 * spec.DefaultDisk
	}
	if able < c.servers {
		c.servers = 1
	}
	c.workers = max(min(able, places-c.servers), 0)
	c.tooLarge = able == 0
	return c
}

// freeMemory returns a low estimate of the bytes that a host has for new guests. A host whose memory is hidden counts as large enough.
func (h *Host) freeMemory() int64 {
	if h.GetMemoryBytes() == 0 {
		return 2 * spec.DefaultMemory
	}

	var use homelabv1.MemoryUse
	if slices.ContainsFunc(h.GetStorages(), func(s *homelabv1.Storage) bool { return fact.IsYes(s.GetActive()) && s.GetType() == "zfspool" }) {
		use.ZfsMaxBytes = h.GetMemoryBytes() // its limit is not known
	}
	var vms int64
	for _, vm := range h.GetVms() {
		if !vm.GetTemplate() && (vm.GetOnboot() || vm.GetPower() != homelabv1.Power_POWER_STOPPED) {
			vms += vm.GetMemoryBytes()
		}
	}

	const leastOfProxmox = spec.GiB // the rest of the used memory may be that of containers
	return h.GetMemoryBytes() - space.ReservedMemory(h.GetMemoryBytes(), &use) - max(vms, h.GetMemoryUsedBytes()-leastOfProxmox)
}

// cannotReassignDisks reports whether a data disk would prevent the recreation of a guest on the host.
func (h *Host) cannotReassignDisks() bool {
	disks := storagerule.WithMostFreeSpace(storagerule.ForDisks(h.Observation))
	return disks != nil && !parse.StorageConfig{Type: disks.GetType()}.SupportsRename()
}

func (w *specText) putNewCluster(d *Dotenv, hosts []*Host) {
	c := clusterFor(hosts)
	serverDisk := c.disk
	if c.cpus == spec.DefaultCPUs && c.memory == spec.DefaultMemory && c.disk >= spec.DefaultDisk {
		serverDisk = cmp.Or(d.disk, c.disk)
	}

	serverNote := ""
	workerNote := ""
	if c.tooLarge {
		serverNote = "no host seems to have this much free memory"
	}
	if c.workers == 0 {
		workerNote = "not enough memory for workers; servers run pods too"
	}

	putPool := func(name, role string, count int, disk int64, note string) {
		w.put(1, true, name+":", note)
		w.put(2, true, fmt.Sprintf("count: %d", count), "")
		w.put(2, true, fmt.Sprintf("cpus: %d", c.cpus), "")
		w.put(2, true, "memory: "+spec.FormatSize(c.memory), "")
		w.putDisks(disk, hosts...)
		w.put(2, true, "k3s: {role: "+role+"}", "")
	}
	putPool("server", "server", c.servers, serverDisk, serverNote)
	putPool("worker", "agent", c.workers, c.disk, workerNote)
}

// putDisks divides a new node's total between its system disk and a data disk for local volumes.
func (w *specText) putDisks(total int64, hosts ...*Host) {
	system := min(total/spec.GiB*5/8*spec.GiB, spec.DefaultDisk)
	if system < spec.SmallDisk || slices.ContainsFunc(hosts, (*Host).cannotReassignDisks) {
		w.put(2, true, "disk: "+spec.FormatSize(total), "also holds local volumes, which a recreation loses")
		return
	}

	w.put(2, true, "disk: "+spec.FormatSize(system), "")
	w.put(2, true, "dataDisks:", "local volumes survive when the VM is recreated")
	w.put(3, true, fmt.Sprintf("- {size: %s, mount: %s}", spec.FormatSize(total-system), k3s.StorageDir), "")
}
