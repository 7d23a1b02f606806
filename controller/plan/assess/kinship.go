package assess

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// kinship says how an archive is related to a guest.
type kinship int

const (
	ofStranger  kinship = iota // another VM, a VM after its retirement, or an archive that cannot be read
	ofEarlierVM                // a VM with another uuid, which the guest had before
	ofThisVM                   // in any generation, because a recreation keeps the uuid and the data disks
	ofLaterVM                  // the guest's record is stale, or lost
)

// lineage is what is known of a guest's VM.
type lineage struct {
	names      []string // the guest's present and former name
	uuid       string   // empty if the guest has no record
	generation int32
	began      time.Time // when homelab began to create this generation; zero if that is unknown
	stale      bool
	exists     bool // a host has a VM with the guest's marker
}

// lineageOf returns the guest's VM as its record has it.
func (st *State) lineageOf(g *Guest) lineage {
	r := g.Record
	return lineage{
		names: []string{g.Name, g.Want.Was}, uuid: r.UUID, generation: r.Generation, began: r.Began, stale: r.Stale, exists: len(st.Fleet.Ours[g.Name]) > 0,
	}
}

// kinshipOf returns how an archive is related to a guest. Its VMID, its name and its time prove nothing.
func (st *State) kinshipOf(a *homelabv1.Archive, vm lineage) kinship {
	guest, owner := st.readMarker(a)
	isMarked := owner.Ours || owner.Replaced
	afterCreation := !vm.began.IsZero() && a.GetAt().AsTime().After(vm.began)

	switch sameUUID := vm.uuid != "" && a.GetUuid() == vm.uuid; {
	case sameUUID && isMarked: // the guest may have been renamed since
		return ofThisVM
	case sameUUID && a.GetMark() == "":
		return st.kinshipWithoutMarker(a, vm, afterCreation)
	case !isMarked || !slices.Contains(vm.names, guest):
		return ofStranger
	case owner.Ours && (vm.uuid == "" || (vm.stale && owner.Generation > vm.generation)):
		return ofLaterVM
	case afterCreation: // the earlier VM is still there, and some job saves it
		return ofStranger
	case owner.Ours && owner.Generation < vm.generation, owner.Replaced && !vm.began.IsZero():
		return ofEarlierVM
	}
	return ofStranger
}

// kinshipWithoutMarker judges an archive of the guest's uuid. Its VM was not adopted yet, was retired, or had lost its marker by accident.
func (st *State) kinshipWithoutMarker(a *homelabv1.Archive, vm lineage, afterCreation bool) kinship {
	isRenamed := a.GetName() != "" && !slices.Contains(vm.names, a.GetName())
	if (vm.exists || isRenamed) && (afterCreation || st.wasMarkedBefore(a)) {
		return ofStranger
	}
	return ofThisVM
}

// savedVM is what all archives of one VM have in common.
type savedVM struct {
	vmid         int32
	uuid, marker string
}

// markerReading is a result of readMarker.
type markerReading struct {
	guest string
	owner inventory.Ownership
}

// readMarker returns the guest that an archive's marker names, and whether this fleet has written that marker.
func (st *State) readMarker(a *homelabv1.Archive) (guest string, owner inventory.Ownership) {
	vm := savedVM{a.GetVmid(), a.GetUuid(), a.GetMark()}
	if known, ok := st.markers[vm]; ok {
		return known.guest, known.owner
	}

	m, _ := mark.Parse(vm.marker)
	owner = inventory.Ownership{Why: "it was retired"}
	if !mark.IsRetired(vm.marker) {
		owner = st.Desired.VerifyMark(&homelabv1.VirtualMachine{Vmid: vm.vmid, Uuid: vm.uuid, Mark: vm.marker}, m.Guest)
	}
	st.markers[vm] = markerReading{m.Guest, owner}
	return m.Guest, owner
}

// hasOwnMarker reports whether this fleet has written an archive's marker for the archive's VMID.
func (st *State) hasOwnMarker(a *homelabv1.Archive) bool {
	_, owner := st.readMarker(a)
	return owner.Ours
}

// wasMarkedBefore reports whether an archive's VM had a marker in an earlier archive. A person retires a VM by deleting its marker.
func (st *State) wasMarkedBefore(a *homelabv1.Archive) bool {
	for _, list := range st.Desired.Archives {
		for _, other := range list.Archives {
			if other.GetUuid() == a.GetUuid() && other.GetMark() != "" && other.GetAt().AsTime().Before(a.GetAt().AsTime()) {
				return true
			}
		}
	}
	return false
}
