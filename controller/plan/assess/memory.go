package assess

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/space"
)

const mib = int64(1) << 20

// LeastMemory is what a share of the host's memory must come to.
const LeastMemory = 256 * mib

// uncountedMemory returns the memory that a stopped VM needs once it starts, unless its host already counts it.
func uncountedMemory(g *Guest) int64 {
	if g.VM == nil || g.Want.Standby() || g.VM.GetOnboot() || g.VM.GetPower() == homelabv1.Power_POWER_RUNNING {
		return 0
	}
	return g.VM.GetMemoryBytes()
}

// checkMemory returns the guest's memory in bytes, and adds a reason if the host lacks it.
func (cp *Capacity) checkMemory(g *Guest, c *claim, f *block.Reasons) (memory int64) {
	w := g.Want.Memory
	switch {
	case g.Record.MemoryBytes > 0 && w.Percent > 0:
		memory = g.Record.MemoryBytes // a share is resolved only once
	case w.Percent > 0:
		if g.Host.Obs.GetMemoryBytes() == 0 {
			f.Unknown("the memory of %s is unknown", g.Host.Name)
			return 0
		}
		memory = freeMemory(g.Host, c) * int64(w.Percent) / 100 / mib * mib
		if memory < LeastMemory {
			f.Refuse("memory: %d %% of what %s has free is %s, less than %s", w.Percent, g.Host.Name, human.Size(max(memory, 0)), human.Size(LeastMemory))
			return 0
		}
	default:
		memory = w.Bytes
	}
	checkMemoryFits(cp.st, g, c, memory, f)
	return memory
}

// CheckMoreMemory adds a reason if the host lacks the memory that the Spec now gives an existing guest.
func (cp *Capacity) CheckMoreMemory(g *Guest, f *block.Reasons) {
	cp.checkMemory(g, cp.claimWithout(g), f)
}

// ReserveMoreMemory reserves what an existing guest gets beyond its present memory, so that the next guest cannot count on it.
func (cp *Capacity) ReserveMoreMemory(g *Guest) {
	has, gets := g.VM.GetMemoryBytes(), g.Want.Memory.Bytes
	if c := cp.claims[g.Host.Name]; gets > has && (!g.Want.Standby() || g.Want.OnBoot) {
		c.memory += gets - has
		c.balloons += ownBalloon(g, gets) - ownBalloon(g, has)
	}
}

// FreeMemory returns the memory that a host has left for more guests, in bytes.
func (cp *Capacity) FreeMemory(h *inventory.Host) int64 { return freeMemory(h, cp.claims[h.Name]) }

func freeMemory(h *inventory.Host, c *claim) int64 {
	return h.Obs.GetMemoryBytes() - h.Want.Reserve.Memory - h.Obs.GetGuestsMemoryBytes() - c.memory
}

func checkMemoryFits(st *State, g *Guest, c *claim, memory int64, f *block.Reasons) {
	h := g.Host
	if mib := g.Want.BalloonMiB(); g.VM == nil && memory > 0 && mib > memory>>20 {
		f.Refuse("balloon: qm refuses %d MiB, which is more than the guest's memory (%s)\n  %s", mib, human.Size(memory), st.CorrectAdvice("guests."+g.Name+".options.balloon"))
	}
	if h.Obs.GetMemoryBytes() == 0 {
		f.Unknown("the memory of %s is unknown", h.Name)
		return
	}
	others, planned := h.Obs.GetGuestsMemoryBytes(), c.memory
	if planned < 0 { // the guest's present memory is free for it
		others, planned = max(others+planned, 0), 0
	}
	if there := freeMemory(h, c); memory > there && memory > min(there+ballooned(g, c, memory), h.Obs.GetMemoryBytes()-h.Want.Reserve.Memory) {
		f.Refuse("memory: %s needed, %s has %s free (of %s%s)\n  %s", human.Size(memory), h.Name, human.Less(there, memory), human.Size(h.Obs.GetMemoryBytes()),
			usedFor("reserve", h.Want.Reserve.Memory)+usedFor("other guests", others)+usedFor("guests of this plan", planned), st.CorrectAdvice("guests."+g.Name+".memory"))
	}
}

// ballooned returns the memory that Proxmox can take back from the guest, the host's other VMs and the plan's guests.
func ballooned(g *Guest, c *claim, memory int64) int64 {
	if !g.Host.Obs.GetFollowsQmStart() {
		return 0
	}
	return ownBalloon(g, memory) + space.Balloons(g.Host.Obs.GetVms(), g.VMID) + c.balloons
}

func ownBalloon(g *Guest, memory int64) int64 {
	return space.Balloon(&homelabv1.Hardware{MemoryBytes: memory, Options: g.Want.Options, Pci: g.Want.PCI})
}

// usedFor returns ", 2 GiB for reserve", or nothing for zero bytes.
func usedFor(purpose string, bytes int64) string {
	if bytes <= 0 {
		return ""
	}
	return fmt.Sprintf(", %s for %s", human.Size(bytes), purpose)
}

// MemorySizes returns the memory in bytes of every guest that can be created, with shares resolved. The
// controller records it before the creation.
func (st *State) MemorySizes() map[string]int64 {
	sizes := map[string]int64{}
	for _, g := range st.Guests {
		if (g.Situation == Absent || g.Situation == HalfBuilt) && !g.Lacks.Blocks() {
			sizes[g.Name] = g.Memory
		}
	}
	return sizes
}
