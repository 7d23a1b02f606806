package assess

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// AwaitsTakeBack reports whether the guest has no VM but one that Proxmox has restored under another VMID.
func (g *Guest) AwaitsTakeBack() bool {
	return g.Situation == Foreign && g.VM == nil && explainRenumbered(g).Blocks()
}

// explainRenumbered refuses all work on a guest without a VM until its renumbered VM is taken back. An interrupted recreation is
// finished instead, because its disks are newer than any backup.
func explainRenumbered(g *Guest) blocker.Reason {
	if len(g.Renumbered) == 0 || (g.Record.Recreating && !g.isRestoredAfterLossInRecreation()) || len(g.Disks().Waiting()) > 0 {
		return blocker.Reason{}
	}
	at := g.Renumbered[0]
	return blocker.Refused(fmt.Sprintf("VM %d on %s was restored from a backup of this guest (VM %d)", at.VM.GetVmid(), at.Host, at.FormerVMID)).With(
		remediation.Apply.To("to take the VM back"))
}

// isRestoredAfterLossInRecreation reports whether a recreation has lost the guest's disks, and the renumbered VM was restored after
// that recreation began.
func (g *Guest) isRestoredAfterLossInRecreation() bool {
	began := g.Record.SavedAt
	return g.hasLostDisksInRecreation() && !began.IsZero() && g.Renumbered[0].VM.GetLastRestore().AsTime().After(began)
}

// IsCopyOlderThanArchive reports whether a guest awaits the take-back of a VM that is not known to have been restored after the guest's
// newest backup. Such a VM may be left from a trial.
func (g *Guest) IsCopyOlderThanArchive() bool {
	return g.Archive != nil && g.AwaitsTakeBack() && g.Renumbered[0].VM.GetLastRestore().AsTime().Before(g.Archive.GetAt().AsTime())
}

func explainOldCopy(st *State, g *Guest) blocker.Reason {
	at := g.Renumbered[0]
	vmid := at.VM.GetVmid()
	return blocker.Refused(fmt.Sprintf("VM %d on %s is a restored copy of this guest, and may lack the data in %s", vmid, at.Host, st.DescribeArchive(g))).With(
		remediation.OnHost(at.Host, "to restore that backup, first delete the copy with all its files", "qm destroy %d", vmid).Then(remediation.Apply),
		remediation.Adopt.To("to use the copy instead", g.Name, "--vmid", fmt.Sprint(vmid)))
}

// TakenBack returns the guest as the owner of its renumbered VM. Generations never decrease.
func TakenBack(g *Guest) *Guest {
	at := g.Renumbered[0]
	next := *g
	next.VM = at.VM
	next.VMID = at.VM.GetVmid()
	next.Owner = at.Owner
	next.Owner.Generation = max(at.Owner.Generation, g.Record.Generation)
	next.Situation, next.Blocked = situationByPower(at.VM)
	next.setIdentity()
	return &next
}
