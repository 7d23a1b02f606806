package resolve

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/bridge"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/space"
)

// lacks lists what a host that answers lacks for a guest. A key with several candidates is no lack, because a person is
// asked for it. Ballooning does not count: it makes room only for a guest that names its host.
func (r *resolver) lacks(h *host, g *guest) []string {
	var all []string
	if need := memoryOn(h, g); need > h.free || need < assess.LeastMemory && g.Memory.Percent > 0 {
		all = append(all, fmt.Sprintf("%s of memory needed, %s free", human.Size(max(need, assess.LeastMemory)), human.Less(max(h.free, 0), need)))
	}
	cpus := int(h.Obs.GetCpus()) - h.Want.Reserve.CPUs
	if limit := h.Want.Limits.CPUs; limit > 0 {
		cpus = min(cpus, limit)
	}
	if g.CPUs > cpus {
		all = append(all, fmt.Sprintf("%d CPUs needed, %d allowed", g.CPUs, max(cpus, 0)))
	}
	for _, key := range g.hostKeys() {
		if gap := h.gaps[key]; gap.fact != "" && gap.example == "" {
			all = append(all, gap.fact)
		}
	}
	all = append(all, assess.MissingDevices(h.Obs, g.Guest)...)
	for _, device := range g.Exclusive() {
		if other := h.devices[device]; other != "" {
			all = append(all, other+" has "+device)
		}
	}
	return slices.Concat(all, r.bridgeLacks(h, g), r.storageLacks(h, g))
}

// hostKeys returns the keys that a guest needs of its host.
func (g *guest) hostKeys() []hostKey {
	keys := append(make([]hostKey, 0, 4), disksKey, imagesKey, snippetsKey)
	for _, nic := range g.NICs {
		keys = append(keys, hostKey{"bridges", nic.Network})
	}
	return keys
}

func memoryOn(h *host, g *guest) int64 {
	return g.Memory.Bytes + max(h.free, 0)*int64(g.Memory.Percent)/100
}

func (r *resolver) bridgeLacks(h *host, g *guest) (all []string) {
	for i, nic := range g.NICs {
		name, n := h.Want.Bridges[nic.Network], r.networks[nic.Network]
		if name == "" {
			continue
		}
		want := &homelabv1.Nic{Network: n.Name, Options: nic.Options, Vlan: int32(n.VLAN), Mtu: int32(n.MTU)} //nolint:gosec // checked by the Spec
		if b := h.Bridges[name]; b == nil {
			all = append(all, "bridge "+name+" does not exist")
		} else if why := bridge.Refusal(b, want, i == 0); why != "" {
			all = append(all, "bridge "+name+" "+why)
		}
	}
	return all
}

func (r *resolver) storageLacks(h *host, g *guest) (all []string) {
	for _, d := range g.DataDisks {
		if d.Storage != disksKey.name && r.dataStorage(h, d.Storage) == "" {
			all = append(all, "it has no storage "+d.Storage)
		}
	}
	need := map[string]int64{}
	r.addRoom(need, h, g)
	need[h.Want.Storages[imagesKey.name]] += 0
	need[h.Want.Storages[snippetsKey.name]] += 0
	delete(need, "")
	for name, bytes := range need {
		switch s := h.Storages[name]; {
		case !fact.IsYes(s.GetActive()):
			all = append(all, "storage "+name+" is not active")
		case bytes > 0 && fact.IsYes(s.GetSpaceKnown()) && bytes > s.GetFreeBytes()-h.claimed[name]:
			all = append(all, fmt.Sprintf("%s needed on %s, %s free", human.Size(bytes), name, human.Less(max(s.GetFreeBytes()-h.claimed[name], 0), bytes)))
		}
	}
	slices.Sort(all)
	return all
}

// addRoom adds the bytes that a guest's disks would need on each storage of a host.
func (r *resolver) addRoom(need map[string]int64, h *host, g *guest) {
	storage := h.Want.Storages[disksKey.name]
	need[storage] += space.SystemDisk(h.Storages[storage].GetProvisioning(), g.Disk, 0)
	for _, d := range g.DataDisks {
		storage := r.dataStorage(h, d.Storage)
		need[storage] += space.DataDisk(h.Storages[storage].GetProvisioning(), d.Size)
	}
}
