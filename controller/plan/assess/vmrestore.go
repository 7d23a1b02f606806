package assess

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/human"
)

// apply restores a lost VM with data; see lostdata.go. In other cases, homelab prints the commands for Proxmox, leaves the VM alone
// during the restore, and then reclaims the VM.

// Restored reports whether Proxmox has restored the guest's VM from a backup, and nobody has started it since.
func (g *Guest) Restored() bool {
	return g.Situation == Stopped && g.VM.GetLastStop().GetType() == parse.RestoreTask
}

// HasOldData is Restored for a VM that lacks what the guest has written since its backup.
func (g *Guest) HasOldData() bool { return g.Restored() && !g.HasJustMoved() }

// restoreInProgress classifies a guest whose VMID has the stub that Proxmox writes during a restore, and returns "" for any other.
func restoreInProgress(st *State, g *Guest) (Situation, blocker.Reason) {
	for _, at := range st.Fleet.Used[cmp.Or(g.Record.VMID, int32(g.Want.VMID))] {
		vm := at.VM
		isStub := fact.IsYes(vm.GetReadable()) && vm.GetUuid() == "" && vm.GetName() == ""
		switch {
		case isBeingRestored(vm):
			return InFlight, blocker.Busy(fmt.Sprintf("Proxmox is restoring VM %d on %s from a backup", vm.GetVmid(), at.Host))
		case isStub && len(vm.GetTasks()) == 0 && g.Record.MachineID != "":
			return Foreign, blocker.Refused(fmt.Sprintf("VM %d on %s is empty, probably because a restore from a backup did not finish", vm.GetVmid(), at.Host)).With(
				remediation.OnHost(at.Host, "to repeat the restore", "qm unlock %d; qmrestore ARCHIVE %[1]d --force 1", vm.GetVmid()),
				remediation.OnHost(at.Host, "if the cloud-init volume already exists", "pvesm free VOLUME"))
		}
	}
	return "", blocker.Reason{}
}

// RestoreArchiveFix returns the fix that gets a guest's lost volumes or VM back from the newest backup, or the zero Fix.
func (st *State) RestoreArchiveFix(g *Guest) remediation.Fix {
	lost := slices.DeleteFunc(st.Losses(g), func(v *homelabv1.VolumeStatus) bool { return v.GetBackup() == nil })
	if len(lost) == 0 || g.Restored() || (g.Blocked.Blocks() && !g.hasLostVM()) {
		return remediation.Fix{}
	}
	if len(lost) > 1 { // a newer backup of the VM may lack the volumes
		lost = slices.DeleteFunc(lost, func(v *homelabv1.VolumeStatus) bool { return v.GetName() == "" })
	}

	v := slices.MaxFunc(lost, func(a, b *homelabv1.VolumeStatus) int {
		return timeOfArchive(a.GetBackup()).Compare(timeOfArchive(b.GetBackup()))
	})
	a := v.GetBackup().GetArchive()
	storage := parse.Storage(a.GetVolid())
	what := fmt.Sprintf("%s is in a backup from %s ago", cmp.Or(words.VolumeName(v), g.Name), human.Span(st.Now.Sub(a.GetAt().AsTime())))

	if ours := st.Fleet.Ours[g.Name]; g.hasLostVM() && len(ours) == 1 && ours[0].VM.GetUuid() == a.GetUuid() {
		at := ours[0]
		return remediation.Manual("check that the restore on " + at.Host + " has finished").FollowedBy(onHostFix(st, g, at.Host, reclaimFix(st, g, a, at.VM.GetVmid())))
	}

	h := hostWithArchive(st, g, v)
	if h == nil {
		return remediation.Manual(what + ", " + a.GetVolid() + "; add or enable storage " + storage + " in Proxmox").Then(remediation.Status)
	}
	if st.Desired.Removed[v.GetHost()] && h.Storages[a.GetDisks()[v.GetSlot()]].GetShared() {
		return keepSharedDisksFix(st, g, h)
	}
	if g.Archive != nil && st.HasLostData(g) && whyNotTrusted(g) == "" {
		return onHostFix(st, g, h.Name, remediation.Apply.To("to restore the VM from "+st.DescribeArchive(g)))
	}

	fix := remediation.Manual(what + "; keep that archive")
	if !a.GetProtected() {
		path := fmt.Sprintf("/nodes/%s/storage/%s/content/%s", h.Obs.GetNodeName(), storage, a.GetVolid())
		fix = remediation.OnHost(h.Name, what+"; protect the archive from pruning", "pvesh set %s --protected 1", path)
	}

	switch sameVM := a.GetUuid() == g.Record.UUID; {
	case sameVM && g.hasLostVM() && len(g.Placeholders) == 0:
		return fix.FollowedBy(restoreByHandFix(st, g, h, a, "then restore the VM"))
	case sameVM && g.VM != nil && h == g.Host && !restoreMayDestroyData(st, g, a):
		return fix.Then(remediation.Stop, g.Name).
			FollowedBy(qmrestoreFix(h, a, "then replace all disks of the VM", g.VMID, "--force 1")).FollowedBy(reclaimFix(st, g, a, g.VMID))
	}
	return fix.FollowedBy(restoreFilesFix(g, lost))
}

// hostWithArchive returns a host that can read a volume's backup, preferably the guest's, or nil.
func hostWithArchive(st *State, g *Guest, v *homelabv1.VolumeStatus) *inventory.Host {
	b := v.GetBackup()
	listed := v.GetCoverage() == homelabv1.Coverage_COVERAGE_BACKED_UP
	for _, h := range append([]*inventory.Host{g.Host}, st.Fleet.SortedHosts...) {
		if h == nil || cmp.Or(b.GetHost(), h.Name) != h.Name {
			continue
		}

		// Proxmox reports a storage as inactive for some seconds after it was added.
		s := h.Storages[parse.Storage(b.GetArchive().GetVolid())]
		if isUsable(s) || (listed && s != nil && s.GetAssignment() != homelabv1.Assignment_ASSIGNMENT_NONE) {
			return h
		}
	}
	return nil
}

func isUsable(s *homelabv1.Storage) bool { return s != nil && !fact.IsNo(s.GetActive()) }

// restoreMayDestroyData reports whether a restore over the guest's VM may destroy anything but a system disk without data.
func restoreMayDestroyData(st *State, g *Guest, a *homelabv1.Archive) bool {
	_, hasSystem := a.GetDisks()[diskslot.System]
	hasVolumes := slices.ContainsFunc(st.CoverageOf(g.Name), func(v *homelabv1.VolumeStatus) bool { return !v.GetLost() })
	hasFiles := !st.Cluster.ListsVolumes() || len(st.volumeFolders(g))+len(DataSlots(g.VM))+len(g.VM.GetSnapshots()) > 0
	needsQuorum := g.Want.IsServer() && len(st.Quorum.Voters) < 3
	return !hasSystem || hasVolumes || hasFiles || needsQuorum
}

// keepSharedDisksFix returns the fix for a VM whose host was removed, and whose disks another host can use.
func keepSharedDisksFix(st *State, g *Guest, h *inventory.Host) remediation.Fix {
	return remediation.Manual("the VM's disk is on shared storage; to keep it, move the VM's configuration in /etc/pve to " + h.Name).
		FollowedBy(st.SetKeyFix("then ", "guests."+g.Name+".host", h.Name))
}

// restoreByHandFix returns the commands for a lost VM that apply does not restore.
func restoreByHandFix(st *State, g *Guest, h *inventory.Host, a *homelabv1.Archive, purpose string) remediation.Fix {
	vmid := a.GetVmid()
	if len(st.Fleet.Used[vmid]) > 0 {
		vmid = st.findFreeVMID(a)
	}
	return qmrestoreFix(h, a, purpose, vmid, "").FollowedBy(onHostFix(st, g, h.Name, reclaimFix(st, g, a, vmid)))
}

// onHostFix adds to a command what a VM on another host needs. An assigned host follows the VM without an edit.
func onHostFix(st *State, g *Guest, host string, reclaim remediation.Fix) remediation.Fix {
	if host != g.Record.Host {
		reclaim.Args = append(reclaim.Args, "-f", st.File())
	}
	followsVM := st.Spec.HasAssignedHost(g.Name) && st.Desired.Removed[g.Want.Host]
	if host == g.Want.Host || followsVM {
		return reclaim
	}
	return st.SetKeyFix("then ", "guests."+g.Name+".host", host).FollowedBy(reclaim)
}

// restoreFilesFix returns the fix that gets lost volumes back, and leaves the guest's other data as it is.
func restoreFilesFix(g *Guest, lost []*homelabv1.VolumeStatus) remediation.Fix {
	var targets []string
	for _, v := range lost {
		if v.GetName() != "" {
			targets = append(targets, words.TargetOf(v))
		}
	}

	isFolder := func(v *homelabv1.VolumeStatus) bool {
		return v.GetName() != "" && v.GetClaim() == "" && v.GetBackup() != nil
	}
	if i := slices.IndexFunc(lost, isFolder); i >= 0 { // its application may have written new settings, which must not stay
		targets = append(targets, "--from", path.Base(lost[i].GetBackup().GetArchive().GetVolid()))
	}

	fix := remediation.RestoreFiles.To("then", targets...)
	switch {
	case len(targets) == 0:
		return remediation.Manual("then get its files back, as " + words.FilesWithoutHomelab + " shows")
	case g.VM == nil:
		return remediation.Apply.To("then").FollowedBy(fix)
	}
	return fix
}

// findFreeVMID returns a free VMID to restore an archive to.
func (st *State) findFreeVMID(a *homelabv1.Archive) int32 {
	const distance = 10_000 // from the VMIDs that people and Specs usually use

	vmid := a.GetVmid() + distance
	for len(st.Fleet.Used[vmid])+len(st.Fleet.Leftover[vmid]) > 0 || st.Protected(vmid) {
		vmid++
	}
	return vmid
}

// qmrestoreFix returns that command. It names a storage if the host lacks one of the saved disks' storages.
func qmrestoreFix(h *inventory.Host, a *homelabv1.Archive, purpose string, vmid int32, options string) remediation.Fix {
	line := human.Join(" ", sh.Format("qmrestore %s %d", a.GetVolid(), vmid), options)
	if storages, moves := storagesForRestore(h, a); moves {
		line += " --storage " + sh.Word(storages[0])
	}
	return remediation.OnHost(h.Name, purpose, "%s", sh.Code(line))
}

// reclaimFix returns the command that puts a restored VM into service.
func reclaimFix(st *State, g *Guest, a *homelabv1.Archive, vmid int32) remediation.Fix {
	switch guest, owner := st.readMarker(a); {
	case a.GetMark() == "":
		return remediation.Adopt.To("then", g.Name, "--vmid", fmt.Sprint(vmid)).Then(remediation.Apply)
	case guest == g.Name && owner.Ours && owner.Generation < g.Record.Generation && !g.Record.Stale:
		return remediation.Adopt.To("then", g.Name)
	}
	return remediation.Apply.To("then")
}
