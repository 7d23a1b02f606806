package resolve

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/capacity"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/bridge"
	"github.com/homeiac/homelab/internal/pve/requirement"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// acceptsGuest reports whether a guest can be placed on a host now.
func (r *resolver) acceptsGuest(h *host, g *guest) bool {
	if h.whyUnavailable.Blocks() || !g.mayGoTo(h) {
		return false
	}
	return g.Memory.Bytes <= r.account.Free(h.Host, r.memoryOn(h, g)) && len(r.unmetNeeds(h, g)) == 0
}

// unmetNeeds lists what a host that answers lacks for a guest. A key with several candidates is no lack, because a person is
// asked for it. Ballooning does not count: it makes room only for a guest that names its host.
func (r *resolver) unmetNeeds(h *host, g *guest) []string {
	var all []string
	m := r.memoryOn(h, g)
	need := m.Needs
	free := r.account.Free(h.Host, m)
	if shareTooSmall := g.Memory.Percent > 0 && need < capacity.MinShare; need > free || shareTooSmall {
		need = max(need, capacity.MinShare)
		all = append(all, fmt.Sprintf("%s of memory needed, %s free%s (%s)", human.Size(need), human.SizeBelow(max(free, 0), need), h.besideText(), r.account.MemoryText(h.Host, m)))
	}

	if image := r.imageChoice(g.Image); image != nil {
		if why := assess.WhyHostTooOld(h.Obs, image.Entry); why != "" {
			all = append(all, why)
		}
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
	for _, needed := range assess.RequirementsOf(g.Guest) {
		met := needed.MetBy(h.Obs)
		leftToAgent := needed.Kind == requirement.HookScript && !fact.IsNo(met)
		if !fact.IsYes(met) && !leftToAgent {
			all = append(all, met.GetReason())
		}
	}
	for _, device := range g.ExclusiveDevices() {
		if other := h.devices[device]; other != "" {
			all = append(all, other+" already uses "+device)
		}
	}
	return slices.Concat(all, r.unmetBridgeNeeds(h, g), r.unmetStorageNeeds(h, g))
}

// besideText names the guests of the Spec that already have VMs on the host.
func (h *host) besideText() string {
	var names []string
	for _, g := range h.existing {
		names = append(names, g.Name)
	}
	if len(names) == 0 {
		return ""
	}
	return " beside " + human.Abbreviate(names, 3)
}

// hostKeys returns the keys that a guest needs of its host.
func (g *guest) hostKeys() []hostKey {
	keys := append(make([]hostKey, 0, 4), disksKey, imagesKey, snippetsKey)
	for _, nic := range g.NICs {
		keys = append(keys, hostKey{"bridges", nic.Network})
	}
	return keys
}

func (r *resolver) unmetBridgeNeeds(h *host, g *guest) (all []string) {
	for i, nic := range g.NICs {
		name := h.Want.Bridges[nic.Network]
		n := r.networks[nic.Network]
		if name == "" {
			continue
		}

		want := &homelabv1.Nic{Network: n.Name, Options: nic.Options, Vlan: int32(n.VLAN), Mtu: int32(n.MTU)}
		if b := h.Bridges[name]; b == nil {
			all = append(all, "bridge "+name+" does not exist")
		} else if why := bridge.WhyRefused(b, want, i == 0); why != "" {
			all = append(all, "bridge "+name+" "+why)
		} else if why := bridge.WhyDoubleTagged(b, n.VLAN); why != "" {
			all = append(all, "bridge "+name+" "+why+": remove networks."+n.Name+".vlan")
		}
	}
	return all
}

func (r *resolver) unmetStorageNeeds(h *host, g *guest) (all []string) {
	for _, d := range g.DataDisks {
		if d.Storage != disksKey.name && r.dataStorage(h, d.Storage) == "" {
			all = append(all, "the host has no storage "+d.Storage)
		}
	}
	if disks := h.Storages[h.Want.Storages[disksKey.name]]; g.Clone == spec.CloneLinked && !assess.SupportsTemplates(disks) {
		all = append(all, "storage "+disks.GetName()+" cannot hold linked clones")
	}

	need := capacity.StorageBytes{}
	if isNew := r.addDisks(need, h, g); isNew {
		r.account.AddNewVM(need, h.Host, new(r.newVM(h, g)))
	}
	need[h.Want.Storages[imagesKey.name]] += 0
	need[h.Want.Storages[snippetsKey.name]] += 0
	delete(need, "")

	for name, bytes := range need {
		switch s := h.Storages[name]; {
		case !fact.IsYes(s.GetActive()):
			all = append(all, "storage "+name+" is not active")
		case space.ShortageOf(s.GetThinPool()).Why != "":
			all = append(all, space.ShortageOf(s.GetThinPool()).Why)
		case bytes > 0 && fact.IsYes(s.GetSpaceKnown()) && bytes > r.account.FreeSpace(h.Host, name):
			all = append(all, fmt.Sprintf("%s needed on %s, %s free", human.Size(bytes), name, human.SizeBelow(max(r.account.FreeSpace(h.Host, name), 0), bytes)))
		}
	}

	slices.Sort(all)
	return all
}
