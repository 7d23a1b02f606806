package problem

import (
	"fmt"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

const (
	// A storage is full with less free space than both of these. 2 % of a large pool is still a lot.
	fullPercent, fullBytes = 2, 20 << 30
	// A storage is filling with less free space than this, or with fewer days left.
	fillingPercent, fillingDays = 10, 14
	// A thin pool is filling when it uses this share of the metadata that LVM allows.
	fillingMetadata = 0.8
)

// judgeStorages adds the storages of a host that are inactive or short of space.
func (j *judge) judgeStorages(h *homelabv1.HostStatus) {
	var onRoot *Problem
	for _, s := range h.GetObservation().GetStorages() {
		switch {
		case s.GetHangs():
			j.addHungStorage(h, s)
		case fact.IsNo(s.GetActive()) && j.hasGuestDisks(h.GetName(), s.GetName()):
			about := partSubject(h, Storage, s.GetName())
			inspect := remediation.OnHost(h.GetName(), "to see why", "pvesm status --storage %s", s.GetName())
			p := j.add(StorageInactive, about, inspect, "Storage %s on %s is not active", s.GetName(), h.GetName())
			p.Detail = evidence(s.GetActive().GetReason())
			j.blame(p, j.find(partSubject(h, Device, s.GetSuspendedPool()).Name, PoolSuspended))
		case space.ShortageOf(s.GetThinPool()).Why != "" && !space.IsExhausted(s):
			j.judgeThinPool(h, s)
		case !fact.IsNo(s.GetActive()) && fact.IsYes(s.GetSpaceKnown()) && s.GetTotalBytes() > 0:
			p := j.judgeFreeSpace(h, s)
			if s.GetPath() == "/var/lib/vz" {
				onRoot = p
			}
		}
	}

	if used := h.GetObservation().GetRootUsedPercent(); used > space.MaxRootPercent {
		inspect := hostCommandFix(h.GetName(), "to see what uses the space", "du -xh -d 2 -t 1G /")
		p := j.add(RootFull, hostSubject(h), inspect, "The root file system of %s is %.0f %% full", h.GetName(), used)
		p.Detail = "homelab creates no guest there, and stores no snapshot or backup"
		p.Else = j.bestAdvice(p)
		j.blame(p, onRoot)
	}
	j.judgeUnreportedStorages(h)
}

// judgeUnreportedStorages adds a note if pvestatd is silent.
func (j *judge) judgeUnreportedStorages(h *homelabv1.HostStatus) {
	storages := h.GetObservation().GetStorages()
	isUnreported := func(s *homelabv1.Storage) bool {
		return s.GetSpaceKnown() != nil && fact.IsUnknown(s.GetSpaceKnown()) && !fact.IsNo(s.GetActive())
	}
	if !slices.ContainsFunc(storages, isUnreported) {
		return
	}

	restart := hostCommandFix(h.GetName(), "to restart pvestatd", "systemctl restart pvestatd")
	p := j.add(StoragesUnknown, hostSubject(h), restart, "The state of the storages on %s is unknown", h.GetName())
	p.Detail = "pvestatd does not report them"
	for _, s := range storages { // pvestatd waits for each storage
		j.blame(p, j.find(partSubject(h, Device, s.GetSuspendedPool()).Name, PoolSuspended))
		j.blame(p, j.hungStorageProblem(h.GetName(), s.GetName()))
	}
}

// addHungStorage adds a storage whose folder does not answer. It is one problem, however many hosts mount it.
func (j *judge) addHungStorage(h *homelabv1.HostStatus, s *homelabv1.Storage) {
	name := s.GetName()
	if j.find(name, StorageHangs) != nil {
		return
	}

	hosts := j.hungHosts(name)
	where := h.GetName()
	if len(hosts) > 1 {
		where = countWithNoun(len(hosts), "host")
	}

	inspect := remediation.OnHost(h.GetName(), "start the file server. To find its address", "grep %s /proc/mounts", s.GetPath())
	p := j.add(StorageHangs, Subject{Type: Storage, Name: name, Host: h.GetName()}, inspect, "Storage %s does not respond on %s", name, where)
	if !slices.ContainsFunc(hosts, func(host string) bool { return j.hasGuestDisks(host, name) }) {
		p.Severity = Warning
		p.Detail = "no guest has a disk on this storage"
	}
}

// hungHosts returns the hosts on which a storage does not answer.
func (j *judge) hungHosts(storage string) (hosts []string) {
	for _, h := range j.status.GetHosts() {
		if slices.ContainsFunc(h.GetObservation().GetStorages(), func(s *homelabv1.Storage) bool { return s.GetName() == storage && s.GetHangs() }) {
			hosts = append(hosts, h.GetName())
		}
	}
	return hosts
}

// hungStorageProblem returns the problem of a storage that does not answer on the host, or nil.
func (j *judge) hungStorageProblem(host, storage string) *Problem {
	if p := j.find(storage, StorageHangs); p != nil && slices.Contains(j.hungHosts(storage), host) {
		return p
	}
	return nil
}

// judgeThinPool adds a thin pool that has free space, and yet creates no volume.
func (j *judge) judgeThinPool(h *homelabv1.HostStatus, s *homelabv1.Storage) {
	host := h.GetName()
	lack := space.ShortageOf(s.GetThinPool())
	about := Subject{Type: Storage, Name: StorageName(h, s), Host: host}
	p := j.add(StorageFull, about, hostCommandFix(host, lack.Purpose, lack.Command), "Storage %s on %s cannot create volumes", s.GetName(), host)
	p.Detail = lack.Why
	if !lack.StopsWrites || !j.hasGuestDisks(host, s.GetName()) {
		p.Severity = Warning
	}
}

// judgeFreeSpace adds the problem of a storage that is short of space. It returns nil if there is enough.
func (j *judge) judgeFreeSpace(h *homelabv1.HostStatus, s *homelabv1.Storage) *Problem {
	host := h.GetName()
	free := s.GetFreeBytes()
	total := s.GetTotalBytes()
	about := Subject{Type: Storage, Name: StorageName(h, s), Host: host}
	name := s.GetName() + " on " + host
	used := j.hasGuestDisks(host, s.GetName())
	if s.GetShared() { // all hosts report it
		name = s.GetName()
		if p := j.find(about.Name, StorageFull, StorageFilling); p != nil {
			return p
		}
		used = slices.ContainsFunc(j.status.GetHosts(), func(h *homelabv1.HostStatus) bool { return j.hasGuestDisks(h.GetName(), s.GetName()) })
	}

	inspect := remediation.OnHost(host, "to see what uses the space", "pvesm list %s", s.GetName())
	days, grows := DaysLeft(h, s)
	var p *Problem
	switch pool := s.GetThinPool(); {
	case free*100 < total*fullPercent && free < fullBytes, s.GetType() == "zfspool" && space.IsExhausted(s):
		p = j.add(StorageFull, about, inspect, "Storage %s is full", name)
		grows = false
		if !used {
			p.Severity = Warning
		}
	case pool.GetMetadataPercent() >= fillingMetadata*space.MetadataLimit(pool):
		p = j.add(StorageFilling, about, hostCommandFix(host, "to extend it", space.ExtendMetadataCommand(pool)), "Storage %s is running out of metadata space", name)
		p.Detail = space.MetadataUse(pool) + "; guests get I/O errors when it runs out"
		return p
	case grows && days < 1:
		p = j.add(StorageFilling, about, inspect, "Storage %s will be full within a day", name)
	case grows && (days < fillingDays || free*100 < total*fillingPercent):
		p = j.add(StorageFilling, about, inspect, "Storage %s will be full in about %s", name, countWithNoun(int(days), "day"))
	case free*100 < total*fillingPercent:
		p = j.add(StorageFilling, about, inspect, "Storage %s is nearly full", name)
	default:
		return nil
	}

	p.Detail = fmt.Sprintf("%s of %s is free", human.Size(free), human.Size(total))
	p.Else = j.bestAdvice(p)
	if grows {
		p.Detail += ", and usage grows by " + human.Size(h.GetStorageGrowth()[s.GetName()]) + " a day"
	}
	if used && s.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THIN {
		p.Detail += "; the disks are thin-provisioned, so guests get I/O errors when no space is left"
	}
	return p
}

// StorageName returns the subject of a problem about a storage's space.
func StorageName(h *homelabv1.HostStatus, s *homelabv1.Storage) string {
	if s.GetShared() {
		return s.GetName()
	}
	return h.GetName() + "/" + s.GetName()
}

// DaysLeft returns in how many whole days a storage is full at its present growth. grows is false if it does not grow.
func DaysLeft(h *homelabv1.HostStatus, s *homelabv1.Storage) (days int64, grows bool) {
	perDay := h.GetStorageGrowth()[s.GetName()]
	if perDay <= 0 {
		return 0, false
	}
	return s.GetFreeBytes() / perDay, true
}

// hasGuestDisks reports whether a guest has a disk on a host's storage.
func (j *judge) hasGuestDisks(host, storage string) bool {
	return slices.ContainsFunc(j.guestsOn[host], func(g *controllerv1.GuestStatus) bool { return slices.Contains(storagesOf(g), storage) })
}

func storagesOf(g *controllerv1.GuestStatus) []string {
	names := []string{g.GetHardware().GetSystemDisk().GetStorage()}
	for _, d := range g.GetHardware().GetDataDisks() {
		names = append(names, d.GetStorage())
	}
	return names
}
