package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/text/human"
)

// The system disk of a recreated or deleted guest is retained for a while in a VM of its own. The name in that
// VM's mark says whose disk it is and until when it is retained (mark.Kept), so it needs no record.

// KeptDisk is an earlier system disk of a guest.
type KeptDisk struct {
	mark.Kept
	inventory.Place // the VM that retains the disk
}

func retainedDisks(st *State) (all []KeptDisk) {
	for name, places := range st.Fleet.Ours {
		if k, ok := mark.KeptOf(name); ok {
			for _, p := range places {
				all = append(all, KeptDisk{k, p})
			}
		}
	}

	// The Spec's keep time may have been shortened, so the newest disk need not expire last.
	newest := func(k KeptDisk) int {
		if st.Desired.Guests[k.Kept.Guest].RollbackDiskVM.UUID == k.VM.GetUuid() {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b KeptDisk) int {
		return cmp.Or(cmp.Compare(a.Kept.Guest, b.Kept.Guest), newest(a)-newest(b), a.Until.Compare(b.Until), cmp.Compare(a.Place.Guest, b.Place.Guest))
	})
	return all
}

// KeptOf returns the earlier system disks of a guest, oldest first.
func (st *State) KeptOf(guest string) (all []KeptDisk) {
	for _, k := range st.Kept {
		if k.Kept.Guest == guest {
			all = append(all, k)
		}
	}
	return all
}

// Describe returns the disk as a message. Its size is 0 if the VM no longer holds it.
func (k KeptDisk) Describe() *homelabv1.KeptDisk {
	d := &homelabv1.KeptDisk{Guest: k.Kept.Guest, Host: k.Host, Vmid: k.VM.GetVmid(), Slot: diskslot.System, Until: timestamppb.New(k.Until)}
	for _, have := range k.VM.GetDisks() {
		if have.GetSlot() == diskslot.System {
			d.Storage = have.GetStorage()
			d.SizeBytes = have.GetSizeBytes()
		}
	}
	return d
}

// KeptDisks describes all earlier system disks that still exist.
func (st *State) KeptDisks() []*homelabv1.KeptDisk {
	var all []*homelabv1.KeptDisk
	for _, k := range st.Kept {
		if d := k.Describe(); d.GetStorage() != "" {
			d.Needed = st.NeedsKept(k)
			d.Claims, d.Held = st.HoldOn(k)
			all = append(all, d)
		}
	}
	return all
}

// DiskForUndo returns the system disk that an undo restores, or nil. That is the newest retained disk, except for the disk
// that an interrupted undo has just detached.
func (st *State) DiskForUndo(g *Guest) *KeptDisk {
	all := slices.DeleteFunc(st.KeptOf(g.Name), func(k KeptDisk) bool { return !DiskIn(k.VM.GetDisks(), diskslot.System) })
	undoBegun := g.VM != nil && !g.Record.Recreating && !DiskIn(g.VM.GetDisks(), diskslot.System)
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
func (st *State) MissingSystemDisk(g *Guest) *KeptDisk {
	if g.VM == nil || !fact.IsYes(g.VM.GetReadable()) || DiskIn(g.VM.GetDisks(), diskslot.System) {
		return nil
	}
	return st.DiskForUndo(g)
}

// KeptText says where a disk is retained, until when, and how large it is.
func KeptText(d *homelabv1.KeptDisk) string {
	return fmt.Sprintf("VM %d until %s (%s on %s)", d.GetVmid(), d.GetUntil().AsTime().Format(time.DateOnly), human.Size(d.GetSizeBytes()), d.GetStorage())
}

// ListClaims adds the volumes on the guest's system disk to the description under which that disk is retained.
func (st *State) ListClaims(g *Guest, d *homelabv1.KeptDisk) {
	volumes, known := st.persistentVolumes()
	if !known {
		return
	}

	d.Listed = timestamppb.New(st.Now)
	d.Claims = map[string]string{}
	for _, v := range volumes {
		if v.MayBeOn(g.Want.NodeName()) && g.Disks().Mounts().contains(diskslot.System, v.Path) && g.folderState(v.Path) != folderMissing {
			d.Claims[v.Name] = v.Claim
		}
	}
}

// HoldOn returns the existing volumes that may have their only copy on a retained disk, and why the disk must not expire, or "".
func (st *State) HoldOn(k KeptDisk) (claims map[string]string, why string) {
	volumes, known := st.persistentVolumes()
	switch {
	case !k.Member:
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
			claims[v.Name] = cmp.Or(v.Claim, v.Name)
		}
	}
	if len(claims) == 0 {
		return nil, ""
	}
	return claims, "the disk may have the only copy of " + blocker.JoinFirst(slices.Sorted(maps.Values(claims)), 3)
}

// retainedSystemOf returns the record of a retained disk. Values that an earlier release or a lost record lacks get defaults
// that include more volumes.
func (st *State) retainedSystemOf(k KeptDisk) records.System {
	r := st.Desired.Guests[k.Kept.Guest]
	system := r.KeptSystems[k.Owner.Generation]
	if system.RollbackDiskVM != k.VM.GetUuid() {
		system = records.System{NodeName: system.NodeName}
	}
	if r.RollbackDiskVM.UUID == k.VM.GetUuid() && !r.RollbackDiskVM.ByUndo {
		system.Retained = cmp.Or(system.Retained, r.SavedAt)
	}

	system.Retained = cmp.Or(system.Retained, k.Until)
	system.NodeName = cmp.Or(system.NodeName, r.LastNode(), k.Kept.Guest)
	return system
}
