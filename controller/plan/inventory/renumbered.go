package inventory

import (
	"cmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// RenumberedVM is a guest's VM that Proxmox has restored under another VMID. Its marker is valid for FormerVMID, and
// Owner is the result of that verification. A clone never qualifies, because a clone has another uuid.
type RenumberedVM struct {
	Place
	FormerVMID int32
}

// proposedVMIDs are those that Proxmox proposes first. A guest can have one from an earlier restore.
var proposedVMIDs = spec.VMIDRange{First: 100, Last: 199}

// maxTriedVMIDs limits the search in a range. Guests get the lowest free VMIDs.
const maxTriedVMIDs = 10_000

// FindRenumbered returns the renumbered VMs of a guest of the Spec, including those that were replaced. recorded are the
// VMIDs that the guest is known to have had.
func (f *Fleet) FindRenumbered(guest string, recorded []int32) (all []RenumberedVM) {
	for _, at := range f.Copies[guest] {
		asSaved := &homelabv1.VirtualMachine{Uuid: at.VM.GetUuid(), Mark: at.VM.GetMark()}
		for _, vmid := range f.possibleVMIDs(guest, recorded) {
			asSaved.Vmid = vmid
			at.Owner = f.in.VerifyMark(asSaved, guest)
			if at.Owner.Ours || at.Owner.Replaced {
				all = append(all, RenumberedVM{at, vmid})
				break
			}
		}
	}
	return all
}

// possibleVMIDs returns the VMIDs that a guest's backup may have. The ranges are searched only while the guest has no VM.
func (f *Fleet) possibleVMIDs(guest string, recorded []int32) []int32 {
	all := append([]int32{int32(f.in.Spec.Guests[guest].VMID)}, recorded...)
	if len(f.Ours[guest]) > 0 {
		return all
	}

	for _, ids := range []spec.VMIDRange{proposedVMIDs, cmp.Or(f.in.Spec.VMIDs, spec.DefaultVMIDs)} {
		for vmid := ids.First; vmid <= min(ids.Last, ids.First+maxTriedVMIDs); vmid++ {
			all = append(all, int32(vmid))
		}
	}
	return all
}
