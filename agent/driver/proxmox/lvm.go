package proxmox

import (
	"slices"
	"sync"
	"time"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/space"
)

// No file shows the metadata of a thin pool, or the volumes that have no device. So lvs runs beside the observations.
const (
	// lvmMaxAge is how long the output of lvs is used on an idle host, and lvmMaxAgeBusy after LVM or Proxmox changed something.
	lvmMaxAge, lvmMaxAgeBusy = time.Minute, 10 * time.Second
	// lvmWait is how long observations wait for lvs, from its start.
	lvmWait = time.Second
)

// lvmListing is one answer of lvs.
type lvmListing struct {
	volumes   []parse.LogicalVolume
	threshold float64 // percent
}

// recentLVM keeps the latest lvmListing.
type recentLVM struct {
	mu      sync.Mutex
	listing lvmListing
	began   time.Time
	changed time.Time     // of files.LVMChanged, when lvs began
	running chan struct{} // closed when lvs has ended; nil if none runs
}

// observeStorages adds the missing drives, the thin pools and the leftovers. A problem that was seen before a change is checked
// again at once, because a user may have just removed the cause.
func (d *Driver) observeStorages(s *driverv1.ObserveResponse, node string, configs map[int32]*parse.Config, guests []parse.ClusterGuest) {
	storages, err := d.host.Storages(node)
	if err != nil {
		return
	}

	for _, vm := range s.GetVms() {
		for _, drive := range vm.GetDrives() {
			drive.Missing = vm.GetMark() != "" && len(vm.GetTasks()) == 0 && d.host.IsMissing(drive.GetVolid(), storages)
		}
	}

	leftovers := d.host.Leftovers(storages, configs, guests)
	visible := leftovers(d.host.ListAllVisibleVolumes(storages))
	var hidden []int32
	fill := func(l lvmListing) (bad bool) {
		s.ThinPools = l.thinPools(storages)
		hidden = leftovers(l.inactiveVolumes(storages))
		for _, p := range s.GetThinPools() {
			bad = bad || space.ShortageOf(p).Why != ""
		}
		return bad || len(hidden) > 0
	}

	hasLVM := slices.ContainsFunc(storages, func(st parse.StorageConfig) bool { return st.VG != "" })
	if hasLVM && fill(d.listLVM(lvmMaxAgeBusy)) {
		fill(d.listLVM(0))
	}
	all := slices.Concat(visible, hidden)
	slices.Sort(all)
	s.LeftoverVmids = slices.Compact(all)
}

// listLVM returns a recent listing. One from before a change may have the given age.
func (d *Driver) listLVM(maxAgeAfterChange time.Duration) lvmListing {
	r := &d.lvm
	changed := d.host.LVMChanged()

	r.mu.Lock()
	age := time.Since(r.began)
	changedSince := !changed.Equal(r.changed)
	outdated := age >= lvmMaxAge || (age >= maxAgeAfterChange && changedSince)
	if outdated && r.running == nil {
		r.began = time.Now()
		r.changed = changed
		r.running = make(chan struct{})
		go func() { r.store(d.readLVM()) }()
	}
	running := r.running
	until := r.began.Add(lvmWait)
	r.mu.Unlock()

	if running != nil {
		select {
		case <-running:
		case <-time.After(time.Until(until)):
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	return r.listing
}

func (d *Driver) readLVM() lvmListing {
	// lvs fails if one volume group is broken, and still lists the others.
	out, _ := d.programs.Query("lvs", "--noheadings", "--separator", ":", "--units", "b", "--nosuffix", "--options", parse.LVSColumns)
	return lvmListing{parse.LogicalVolumes(out), d.host.ThinThreshold()}
}

func (r *recentLVM) store(listing lvmListing) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.running)
	r.listing = listing
	r.running = nil
}

// thinPools returns the active thin pools, by storage.
func (l lvmListing) thinPools(storages []parse.StorageConfig) map[string]*homelabv1.ThinPool {
	pools := map[string]*homelabv1.ThinPool{}
	for _, s := range storages {
		for _, lv := range l.volumes {
			if lv.VG == s.VG && lv.Name == s.ThinPool && lv.Active {
				pools[s.Name] = &homelabv1.ThinPool{
					Name: lv.VG + "/" + lv.Name, DataPercent: lv.DataPercent, MetadataPercent: lv.MetadataPercent,
					MetadataBytes: lv.MetadataBytes, ThresholdPercent: l.threshold, ReadOnly: lv.ReadOnly,
				}
			}
		}
	}
	return pools
}

// inactiveVolumes returns the guests' volumes that have no device.
func (l lvmListing) inactiveVolumes(storages []parse.StorageConfig) (all []parse.ListedVolume) {
	for _, s := range storages {
		for _, lv := range l.volumes {
			if lv.Active || lv.VG != s.VG || lv.Pool != s.ThinPool || !s.Allows("images") {
				continue
			}
			volid := s.Name + ":" + lv.Name
			if owner := parse.Owner(volid); owner != 0 {
				all = append(all, parse.ListedVolume{Volid: volid, VMID: owner})
			}
		}
	}
	return all
}

// inactiveVolumesOf returns the volumes of a VMID on a storage that have no device.
func (d *Driver) inactiveVolumesOf(s parse.StorageConfig, vmid int32) []parse.ListedVolume {
	among := func(l lvmListing) []parse.ListedVolume {
		return slices.DeleteFunc(l.inactiveVolumes([]parse.StorageConfig{s}), func(v parse.ListedVolume) bool { return v.VMID != vmid })
	}
	if s.VG == "" || len(among(d.listLVM(lvmMaxAgeBusy))) == 0 {
		return nil
	}
	return among(d.readLVM()) // they may just have been destroyed
}
