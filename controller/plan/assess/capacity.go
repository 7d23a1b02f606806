package assess

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/block"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/space"
)

// Capacity tracks the memory, storage and VMIDs that a plan reserves. The State has reserved what missing and
// stopped guests need. Further reservations go into a copy.
type Capacity struct {
	VMIDs *VMIDPool

	st     *State
	claims map[string]*claim // by host
}

// claim is what a plan reserves on one host, beyond what the host reports as used.
type claim struct {
	memory   int64
	balloons int64 // the part of memory that ballooning can take back
	storage  room
	images   map[string]bool // images and templates that storage already includes
}

func (c *claim) clone() *claim {
	return &claim{memory: c.memory, balloons: c.balloons, storage: maps.Clone(c.storage), images: maps.Clone(c.images)}
}

// Capacity returns a copy of the State's reservations, which the caller may add to.
func (st *State) Capacity() *Capacity {
	cp := &Capacity{VMIDs: st.capacity.VMIDs.clone(), st: st, claims: map[string]*claim{}}
	for host, c := range st.capacity.claims {
		cp.claims[host] = c.clone()
	}
	return cp
}

// claimCapacity reserves memory and storage for the guests that must be created or started, and sets what
// they lack. Guests with a fixed amount of memory come before those with a share.
func claimCapacity(st *State, vmids *VMIDPool) *Capacity {
	cp := &Capacity{VMIDs: vmids, st: st, claims: map[string]*claim{}}
	for _, h := range st.Fleet.Order {
		cp.claims[h.Name] = &claim{storage: room{}, images: map[string]bool{}}
	}
	cp.reserveTemplates()
	for _, share := range []bool{false, true} {
		for _, g := range st.Guests {
			if (g.Want.Memory.Percent > 0 && g.Record.MemoryBytes == 0) == share {
				cp.claimFor(g)
			}
		}
	}
	return cp
}

// claimFor reserves for one guest. A guest that is only waiting keeps its reservation; a refused one has none.
func (cp *Capacity) claimFor(g *Guest) {
	if g.Host == nil || g.Host.Obs == nil {
		return
	}
	var f block.Reasons
	c := cp.claims[g.Host.Name]
	starts := !g.Want.Standby()
	var memory int64
	switch g.Situation {
	case Absent, HalfBuilt, InFlight, Unseen:
		if len(cp.st.Fleet.Ours[g.Name]) > 0 && g.Situation != HalfBuilt {
			c.memory += uncountedMemory(g)
			return
		}
		g.Memory = cp.checkNewVM(g, c, &f)
		memory = g.Memory
	case Stopped, Unfinished:
		if !starts || g.VM.GetPower() != homelabv1.Power_POWER_STOPPED {
			return
		}
		CheckBridges(cp.st, g, &f)
		if !g.VM.GetOnboot() { // the host already counts a VM that starts at boot
			memory = g.VM.GetMemoryBytes()
			checkMemoryFits(cp.st, g, c, memory, &f)
		}
	case Unreadable:
		c.memory += uncountedMemory(g)
		return
	default:
		return
	}
	g.Lacks = f.Reason()
	if g.Lacks.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
		return
	}
	if g.Situation != Stopped && g.Situation != Unfinished {
		c.storage.withNewVM(cp, g, c)
		claimImages(cp.st, g, c)
	}
	if starts || g.Want.OnBoot {
		c.memory += memory
		c.balloons += ownBalloon(g, memory)
	}
}

// checkNewVM adds what the host lacks to create the guest, and returns the guest's memory in bytes.
func (cp *Capacity) checkNewVM(g *Guest, c *claim, f *block.Reasons) int64 {
	CheckBridges(cp.st, g, f)
	CheckDevices(cp.st, g, f)
	checkCloudInit(g, f)
	f.Add(MayMount(g))
	cp.checkStorages(g, c, room{}.withNewVM(cp, g, c), f)
	return cp.checkMemory(g, c, f)
}

// CheckRecreation adds what the host lacks to create the guest again, and returns the guest's memory in
// bytes. The new VM may use what the old one frees.
func (cp *Capacity) CheckRecreation(g *Guest, f *block.Reasons) int64 {
	return cp.checkNewVM(g, cp.claimWithout(g), f)
}

// ReserveRecreation reserves what a guest needs that is created again on another host. g is the guest there.
func (cp *Capacity) ReserveRecreation(g *Guest, memory int64) {
	c := cp.claims[g.Host.Name]
	c.storage.withNewVM(cp, g, c)
	claimImages(cp.st, g, c)
	if !g.Want.Standby() || g.Want.OnBoot {
		c.memory += memory
	}
}

// CheckMigration adds what the two hosts lack for a guest's route.
func (cp *Capacity) CheckMigration(r *Route, f *block.Reasons) {
	g, next := r.g, cp.st.AtTarget(r.g)
	CheckBridges(cp.st, next, f)
	for _, nic := range g.VM.GetHardware().GetNics() {
		if nic.GetBridge() != "" && next.Host.Bridges[nic.GetBridge()] == nil {
			f.Refuse("it is on bridge %s, which %s does not have", nic.GetBridge(), next.Host.Name)
		}
	}
	checkCPUs(cp.st, next, f)
	checkHookScript(cp.st, next, f)
	cp.checkMemory(next, cp.claims[next.Host.Name], f)
	if !fact.IsYes(g.Host.Obs.GetStoragesKnown()) || !fact.IsYes(next.Host.Obs.GetStoragesKnown()) {
		f.Unknown("the storages of %s or %s are unknown", g.Host.Name, next.Host.Name)
		return
	}
	here, there := r.room()
	for _, name := range slices.Sorted(maps.Keys(there)) {
		checkStorage(cp.st, next.Host, name, kindOf(next.Host, name), f)
	}
	cp.checkRoom(g, cp.claims[g.Host.Name], here, f)
	cp.checkRoom(next, cp.claims[next.Host.Name], there, f)
}

// ReserveMigration reserves what a guest needs on its Target.
func (cp *Capacity) ReserveMigration(r *Route) {
	c := cp.claims[r.g.Target.Name]
	if r.g.NotStopped() || r.g.VM.GetOnboot() {
		c.memory += max(r.g.VM.GetMemoryBytes(), r.g.Want.Memory.Bytes)
	}
	_, there := r.room()
	for name, bytes := range there {
		c.storage[name] += bytes
	}
}

// claimWithout returns the claim of the guest's host, less what the guest's VM would free.
func (cp *Capacity) claimWithout(g *Guest) *claim {
	r := cp.claims[g.Host.Name].clone()
	if g.VM.GetPower() == homelabv1.Power_POWER_RUNNING || g.VM.GetPower() == homelabv1.Power_POWER_PAUSED || g.VM.GetOnboot() {
		r.memory -= g.VM.GetMemoryBytes()
	}
	if d := g.Disks().System(); d != nil {
		r.storage[d.GetStorage()] -= space.Freed(g.Host.Storages[d.GetStorage()], g.VM, d)
	}
	return r
}
