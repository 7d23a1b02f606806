package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/text/human"
)

// The system disk of a recreated or deleted guest is retained for a while in a VM of its own. The name in that
// VM's mark says whose disk it is and until when it is retained (mark.RetainedDisk), so it needs no record.

// RetainedDisk is an earlier system disk of a guest.
type RetainedDisk struct {
	mark.RetainedDisk
	inventory.Place // the VM that retains the disk
}

func retainedDisks(st *State) (all []RetainedDisk) {
	for name, places := range st.Fleet.Ours {
		if k, ok := mark.ParseRetainedDisk(name); ok {
			for _, p := range places {
				all = append(all, RetainedDisk{k, p})
			}
		}
	}

	// The Spec's keep time may have been shortened, so the newest disk need not expire last.
	newest := func(k RetainedDisk) int {
		if st.Desired.Guests[k.RetainedDisk.Guest].RollbackDiskVM.UUID == k.VM.GetUuid() {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b RetainedDisk) int {
		return cmp.Or(cmp.Compare(a.RetainedDisk.Guest, b.RetainedDisk.Guest), newest(a)-newest(b), a.Until.Compare(b.Until), cmp.Compare(a.Place.Guest, b.Place.Guest))
	})
	return all
}

// RetainedDisksOf returns the earlier system disks of a guest, oldest first.
func (st *State) RetainedDisksOf(guest string) (all []RetainedDisk) {
	for _, k := range st.RetainedDisks {
		if k.RetainedDisk.Guest == guest {
			all = append(all, k)
		}
	}
	return all
}

// Describe returns the disk as a message. Its size is 0 if the VM no longer holds it.
func (k RetainedDisk) Describe() *homelabv1.KeptDisk {
	d := &homelabv1.KeptDisk{Guest: k.RetainedDisk.Guest, Host: k.Host, Vmid: k.VM.GetVmid(), Slot: diskslot.System, Until: timestamppb.New(k.Until)}
	for _, have := range k.VM.GetDisks() {
		if have.GetSlot() == diskslot.System {
			d.Storage = have.GetStorage()
			d.SizeBytes = have.GetSizeBytes()
		}
	}
	return d
}

// DescribeRetainedDisks describes all earlier system disks that still exist.
func (st *State) DescribeRetainedDisks() []*homelabv1.KeptDisk {
	var all []*homelabv1.KeptDisk
	for _, k := range st.RetainedDisks {
		if d := k.Describe(); d.GetStorage() != "" {
			d.Needed = st.NeedsRetainedDisk(k)
			d.Claims, d.Held = st.ClaimsBlockingExpiry(k)
			all = append(all, d)
		}
	}
	return all
}

// DiskForUndo returns the system disk that an undo restores, or nil. That is the newest retained disk, except for the disk
// that an interrupted undo has just detached.
func (st *State) DiskForUndo(g *Guest) *RetainedDisk {
	all := slices.DeleteFunc(st.RetainedDisksOf(g.Name), func(k RetainedDisk) bool { return !HasDiskAt(k.VM.GetDisks(), diskslot.System) })
	undoBegun := g.VM != nil && !g.Record.Recreating && !HasDiskAt(g.VM.GetDisks(), diskslot.System)
	if n := len(all); n > 1 && undoBegun && all[n-1].VM.GetUuid() == g.Record.RollbackDiskVM.UUID {
		all = all[:n-1]
	}
	if len(all) == 0 {
		return nil
	}
	return &all[len(all)-1]
}

// MissingSystemDisk returns the retained disk of a VM that has no system disk, because a destruction or an undo
// was interrupted. It returns nil if the VM has its disk.
func (st *State) MissingSystemDisk(g *Guest) *RetainedDisk {
	if g.VM == nil || !fact.IsYes(g.VM.GetReadable()) || HasDiskAt(g.VM.GetDisks(), diskslot.System) {
		return nil
	}
	return st.DiskForUndo(g)
}

// RetainedDiskText says where a disk is retained, until when, and how large it is.
func RetainedDiskText(d *homelabv1.KeptDisk) string {
	return fmt.Sprintf("VM %d until %s (%s on %s)", d.GetVmid(), d.GetUntil().AsTime().Format(time.DateOnly), human.Size(d.GetSizeBytes()), d.GetStorage())
}

// AddClaims adds the volumes on the guest's system disk to the description under which that disk is retained.
func (st *State) AddClaims(g *Guest, d *homelabv1.KeptDisk) {
	d.Claims = st.hostPathsOn(g, diskslot.System)
	volumes, known := st.persistentVolumes()
	if !known {
		return
	}

	d.Listed = timestamppb.New(st.Now)
	for _, v := range volumes {
		if v.Workload == "" && g.mayHaveOn(diskslot.System, v) {
			d.Claims[v.Name] = v.Claim
		}
	}
}

// mayHaveOn reports whether a disk of the guest may have files of a volume.
func (g *Guest) mayHaveOn(slot string, v cluster.PersistentVolume) bool {
	return v.MayBeOn(g.Want.NodeName()) && g.Disks().Mounts().contains(slot, v.Path) && g.folderState(v.Path) != folderMissing
}

// ClaimsBlockingExpiry returns the existing volumes that may have their only copy on a retained disk, and why the disk must not expire, or "".
func (st *State) ClaimsBlockingExpiry(k RetainedDisk) (claims map[string]string, why string) {
	volumes, known := st.persistentVolumes()
	switch {
	case !k.WasK3sNode:
		return nil, ""
	case !known:
		return nil, "the disk may have persistent volumes, and Kubernetes has not listed them"
	}

	system := st.retainedSystemOf(k)
	claims = map[string]string{}
	for _, v := range volumes {
		_, recorded := system.Claims[v.Name]
		unlisted := (v.Created.IsZero() || v.Created.After(system.Listed)) && !v.Created.After(system.Retained)
		if recorded || (unlisted && v.MayBeOn(system.NodeName) && Mounts(system.Mounts).contains(diskslot.System, v.Path)) {
			claims[v.Name] = words.VolumeName(&homelabv1.VolumeStatus{Name: v.Name, Claim: v.Claim, Workload: v.Workload, Path: v.Path})
		}
	}
	for name, folder := range system.Claims {
		if strings.HasPrefix(name, records.HostPathPrefix) { // nothing in Kubernetes says that its files are no longer needed
			claims[name] = folder
		}
	}

	if len(claims) == 0 {
		return nil, ""
	}
	return claims, "the disk may have the only copy of " + blocker.JoinFirst(slices.Sorted(maps.Values(claims)), 3)
}

// retainedSystemOf returns the record of a retained disk. Values that an earlier release or a lost record lacks get defaults
// that include more volumes.
func (st *State) retainedSystemOf(k RetainedDisk) records.System {
	r := st.Desired.Guests[k.RetainedDisk.Guest]
	system := r.RetainedSystems[k.Owner.Generation]
	if system.RollbackDiskVM != k.VM.GetUuid() {
		system = records.System{NodeName: system.NodeName}
	}
	// A disk that an undo detached may have been in use after SavedAt.
	if r.RollbackDiskVM.UUID == k.VM.GetUuid() && !r.RollbackDiskVM.ByUndo {
		system.Retained = cmp.Or(system.Retained, r.SavedAt)
	}

	system.Retained = cmp.Or(system.Retained, k.Until)
	system.NodeName = cmp.Or(system.NodeName, r.LastNode(), k.RetainedDisk.Guest)
	return system
}
