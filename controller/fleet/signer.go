package fleet

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// Signer builds identities: a guest's names and numbers, with the mark that signs them.
type Signer struct {
	fleet string
	Key   mark.Key
}

// NewSigner returns the signer of a fleet.
func NewSigner(fleet string, key mark.Key) Signer { return Signer{fleet: fleet, Key: key} }

// Identity returns the identity of a guest's VM.
func (s Signer) Identity(g records.Guest) *homelabv1.Identity {
	return &homelabv1.Identity{
		Fleet: s.fleet, Guest: g.Name, Generation: g.Generation, Vmid: g.VMID, Uuid: g.UUID,
		Mark: mark.Make(s.Key, s.fleet, g.Name, g.VMID, g.UUID, g.Generation),
	}
}

// PlaceholderIdentity returns the identity of the VM that holds a guest's data disks. This placeholder VM outlives the generation in
// which it was created, so the identity names that generation.
func (s Signer) PlaceholderIdentity(g records.Guest) *homelabv1.Identity {
	return s.Identity(records.Guest{Name: assess.PlaceholderName(g.Name), VMID: g.Placeholder.VMID, UUID: g.Placeholder.UUID, Generation: g.Placeholder.Generation})
}

// RenameIdentities returns the identities of a placeholder VM or a rollback-disk VM before and after its guest is renamed. Both
// are nil unless the VM retains disks of the guest oldName.
func (s Signer) RenameIdentities(vm *homelabv1.VirtualMachine, oldName, name string) (before, after *homelabv1.Identity) {
	m, err := mark.Parse(vm.GetMark())
	rec := records.Guest{Name: m.Guest, VMID: vm.GetVmid(), UUID: vm.GetUuid(), Generation: m.Generation}
	before = s.Identity(rec)

	switch retained, keeps := mark.ParseRetainedDisk(m.Guest); {
	case err != nil || before.GetMark() != vm.GetMark():
		return nil, nil
	case keeps && retained.Guest == oldName:
		retained.Guest = name
		rec.Name = retained.Name()
	case m.Guest == assess.PlaceholderName(oldName):
		rec.Name = assess.PlaceholderName(name)
	default:
		return nil, nil
	}
	return before, s.Identity(rec)
}
