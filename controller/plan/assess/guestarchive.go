package assess

import (
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/requirement"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// GuestArchive is the newest backup of a guest's VM.
type GuestArchive struct {
	*homelabv1.Archive
	// Reachable is true if the guest's host has listed the archive at its last attempt.
	Reachable bool
}

// Storage returns the storage that has the archive.
func (b *GuestArchive) Storage() string { return parse.Storage(b.GetVolid()) }

// HasDisk reports whether the archive has the disk of a slot.
func (b *GuestArchive) HasDisk(slot string) bool {
	_, has := b.GetDisks()[slot]
	return has
}

// restoredAccess returns the access to the host that the restored VM would have.
func (b *GuestArchive) restoredAccess() []string {
	return xslices.Without(b.GetHostAccess(), parse.IsExcludedDrive)
}

// MayNeedArchive reports whether a guest has had a VM, or may have had one, that is gone although no person or run has removed it.
// Data disks in a placeholder VM are newer than any backup.
func (st *State) MayNeedArchive(g *Guest) bool {
	switch {
	case g.SpecEntry == nil, !g.isMissing() && !g.AwaitsTakeBack():
		return false
	case g.Record.Recreating:
		return g.hasLostDisksInRecreation()
	case len(g.Placeholders) > 0:
		return false
	case g.Record.UUID == "":
		return st.Desired.Unaccounted[g.Name] || g.Lost != nil
	}
	return g.Record.Lifecycle().VM == records.HasVM && !g.HadNoData()
}

// hasLostDisksInRecreation reports whether a guest without a VM had data disks that its recreation was to keep, and that no
// placeholder VM has. That happens when the VM is destroyed by hand, or is lost with its host, before or after those disks move.
func (g *Guest) hasLostDisksInRecreation() bool {
	disks := g.Disks()
	had := disks.Recorded()
	if found := g.Record.Found; found != nil { // the record already lists a disk that only the new VM gets
		had = SlotsOf(found.GetDataDisks())
	}

	wasToKeep := slices.ContainsFunc(disks.Wanted(), func(slot string) bool { return slices.Contains(had, slot) })
	return wasToKeep && g.Record.Lifecycle().VM == records.HasVM && (len(g.Placeholders) == 0 || disks.IsPlaceholderEmpty())
}

// findArchive returns the newest backup of a guest that may need it, or nil. The last list of a storage still counts after the storage
// was removed, because a newly installed host lacks all its storages.
func findArchive(st *State, g *Guest) *GuestArchive {
	if !st.MayNeedArchive(g) {
		return nil
	}
	return findNewestArchive(st, g, "")
}

// FindEarlierArchive returns the backup before g.Archive, or nil.
func (st *State) FindEarlierArchive(g *Guest) *GuestArchive {
	return findNewestArchive(st, g, g.Archive.GetVolid())
}

func findNewestArchive(st *State, g *Guest, except string) (newest *GuestArchive) {
	reachable := records.BackupStorages(g.Host.Name, g.Host.Obs)
	for _, key := range slices.Sorted(maps.Keys(st.Desired.Archives)) {
		list := st.Desired.Archives[key]
		if st.Desired.Removed[list.Host] && !list.Shared {
			continue
		}
		for _, a := range list.Archives {
			b := &GuestArchive{Archive: a, Reachable: reachable[key] != nil && list.Failure == ""}
			kin := st.kinshipOf(a, st.lineageOf(g))
			isCandidate := a.GetVolid() != except && len(a.GetDisks()) > 0 // a job also saves a VM whose disks are all excluded
			if (kin == ofThisVM || kin == ofLaterVM) && isCandidate && (newest == nil || b.isBetterThan(newest)) {
				newest = b
			}
		}
	}
	return newest
}

// isBetterThan prefers the newer archive. Several hosts can list the same archive.
func (b *GuestArchive) isBetterThan(other *GuestArchive) bool {
	order := b.GetAt().AsTime().Compare(other.GetAt().AsTime())
	return order > 0 || (order == 0 && b.Reachable)
}

// WhyArchiveUnknown says why a guest may have a newer backup than g.Archive, or one at all. Otherwise it returns "".
func (st *State) WhyArchiveUnknown(g *Guest) string {
	storages := records.BackupStorages(g.Host.Name, g.Host.Obs)
	for _, key := range slices.Sorted(maps.Keys(storages)) {
		list := st.Desired.Archives[key]
		switch covered := list.NewestOfAll || (g.Record.VMID != 0 && list.Covers(g.Record.VMID)); {
		case list.Failure != "":
			return "storage " + list.Storage + " could not be listed: " + list.Failure
		case !covered:
			return "storage " + storages[key].GetName() + " has not been listed yet"
		}
	}
	return st.whyNewestUnreadable(g)
}

// whyNewestUnreadable names an archive that cannot be read, and that may be the guest's newest. Otherwise it returns "".
func (st *State) whyNewestUnreadable(g *Guest) string {
	for _, key := range slices.Sorted(maps.Keys(records.BackupStorages(g.Host.Name, g.Host.Obs))) {
		for _, a := range st.Desired.Archives[key].Archives {
			mayBeNewest := g.Record.UUID == "" || slices.Contains(g.Record.VMIDs(), a.GetVmid())
			if g.Archive != nil {
				mayBeNewest = a.GetVmid() == g.Archive.GetVmid() && a.GetAt().AsTime().After(g.Archive.GetAt().AsTime())
			}
			if mayBeNewest && a.GetUnreadable() != "" {
				return a.GetVolid() + " could not be read: " + human.FirstLine(a.GetUnreadable())
			}
		}
	}
	return ""
}

// whyNotTrusted says why only a person may restore a guest's backup, or returns "". Whoever can write to the storage can copy a marker.
func whyNotTrusted(g *Guest) string {
	b := g.Archive
	if b.GetMark() == "" {
		return "it was made before the guest was adopted, and has no ownership marker"
	}
	if !b.HasDisk(diskslot.System) && g.Record.Generation > 0 && !g.Want.Excludes(g.Want.DiskBackup) {
		return "it has no system disk"
	}

	var keys []string
	for _, setting := range b.restoredAccess() {
		if key, value, _ := strings.Cut(setting, ": "); !specAllows(g, key, value) {
			keys = append(keys, key)
		}
	}
	if len(keys) > 0 {
		return "it gives the VM access to the host that the Spec does not (" + strings.Join(keys, ", ") + ")"
	}
	return ""
}

// specAllows reports whether the Spec gives a guest a setting of Proxmox.
func specAllows(g *Guest, key, value string) bool {
	isSameDevice := func(device string) bool {
		sameMapping := parse.Options(device, "host")["mapping"] == parse.Options(value, "host")["mapping"]
		return sameMapping && slices.Equal(requirement.DeviceAddresses(device), requirement.DeviceAddresses(value))
	}
	switch strings.TrimRight(key, "0123456789") {
	case "hostpci":
		return slices.ContainsFunc(g.Want.PCI, isSameDevice)
	case "usb":
		return slices.ContainsFunc(g.Want.USB, isSameDevice)
	case "hookscript":
		return value == g.Want.HookScript
	}
	return value != "" && value == g.Want.Options[key]
}
