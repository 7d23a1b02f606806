package correct

import (
	"maps"
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// A stale record does not know the runs since its backup. What the Spec wants and the VM already has counts as their
// work. In any other record, such a difference is somebody's change by hand.

// correctStaleRecord corrects a stale record. probe is nil if the guest did not answer, and last is the stored Spec, or nil.
func (g *guest) correctStaleRecord(last *spec.Spec, vm *homelabv1.VirtualMachine, probe *homelabv1.GuestLook) {
	before := g.rec
	g.correctStaleByVM(vm)
	if probe != nil {
		g.correctStaleByProbe(probe)
	}
	g.rec.Stale = !g.agreesWith(last, vm, probe)
	g.changed = g.changed || !reflect.DeepEqual(before, g.rec)
}

// correctStaleByVM records the Spec's settings that the VM has.
func (g *guest) correctStaleByVM(vm *homelabv1.VirtualMachine) {
	rec := &g.rec
	have := vm.GetHardware()
	host := g.sp.Hosts[g.rec.Host]
	if have == nil || host == nil || vm.GetHalfBuilt() || !fact.IsYes(vm.GetReadable()) {
		return
	}

	if len(vm.GetMacs()) > 0 {
		rec.MACs = vm.GetMacs()
	}
	here := *g.inSpec
	here.Host = rec.Host
	wanted := records.DataDisks(g.sp, &here)
	rec.AttachDisks(assess.SlotsOf(vm.GetDisks()), wanted)

	var left []string
	for _, d := range rec.LastApplied().GetDataDisks() {
		isWanted := slices.ContainsFunc(g.inSpec.DataDisks, func(w spec.DataDisk) bool { return w.Slot == d.GetSlot() })
		if !isWanted && !assess.HasDiskAt(vm.GetDisks(), d.GetSlot()) {
			left = append(left, d.GetSlot())
		}
	}
	if len(left) > 0 {
		rec.ReleaseDisks(left)
	}

	if rec.Generation == 0 {
		return // an adopted VM has only those settings from us that its own entry names
	}
	rec.GuestSettings = change.WithConfiguredAddresses(rec.GuestSettings, change.GuestSettings(g.sp, g.inSpec), have.GetNics())
	want, err := change.Hardware(g.sp, host, rec.AsCreated(g.inSpec), rec.MACs, rec.MemoryBytes)
	if err != nil || proto.Equal(want, rec.Applied) {
		return
	}
	if target := change.Target(want, have, rec.LastApplied()); len(change.Diff(target, have)) == 0 {
		rec.Applied = want
	}
}

// correctStaleByProbe records whether the guest has left the cluster or has another role in it.
func (g *guest) correctStaleByProbe(probe *homelabv1.GuestLook) {
	rec := &g.rec
	k := probe.GetK3S()
	if g.cluster.Split != "" || !fact.IsYes(g.cluster.API) || !rec.Lifecycle().InCluster() {
		return
	}

	node := g.cluster.Node(g.asCreated.NodeName())
	role := runningRole(probe)
	switch {
	case node == nil && fact.IsNo(k.GetServerData()) && fact.IsNo(k.GetAgentData()):
		rec.Joined = false
		rec.Removed = true
	case role != "" && fact.IsYes(node.GetReady()):
		rec.Role = role
		rec.Removed = false
		if rec.GuestSettings != nil && rec.Generation > 0 {
			rec.GuestSettings = maps.Clone(rec.GuestSettings)
			rec.GuestSettings["k3s.role"] = string(role)
		}
	}
}

// agreesWith reports whether the guest was seen to match a Spec in every key that a short Spec may leave open. The record
// and the automatically assigned values of that Spec are then complete. sp may be nil.
func (g *guest) agreesWith(sp *spec.Spec, vm *homelabv1.VirtualMachine, probe *homelabv1.GuestLook) bool {
	have := vm.GetHardware()
	if sp == nil || sp.Guests[g.inSpec.Name] == nil || have == nil {
		return false
	}

	want := sp.Guests[g.inSpec.Name]
	sameSizes := int(have.GetCpus()) == want.CPUs && (want.Memory.Bytes == 0 || want.Memory.Bytes == have.GetMemoryBytes()) &&
		change.HasSize(have.GetSystemDisk().GetSizeBytes(), want.Disk)

	inside := change.GuestSettings(sp, want)
	maps.DeleteFunc(inside, func(name, _ string) bool { return !setting.ParseName(name).IsAddress() })
	sameAddresses := g.rec.Generation == 0 || maps.Equal(inside, change.AddressesOf(have.GetNics())) // an adopted guest may set its own

	differs := func(d spec.DataDisk) bool {
		size := assess.DiskAt(vm.GetDisks(), d.Slot).GetSizeBytes()
		otherMount := probe != nil && d.Mount != g.rec.Mounts[d.Slot]
		return !change.HasSize(size, d.Size) || otherMount
	}
	mayLackDisk := g.isRecovered && len(assess.DataSlots(vm)) != len(want.DataDisks) // after an apply, a further disk is the owner's
	sameDisks := !mayLackDisk && !slices.ContainsFunc(want.DataDisks, differs)

	switch {
	case !sameSizes || !sameAddresses || !sameDisks:
		return false
	case !g.rec.Lifecycle().InCluster() && (want.IsStandby() || !want.IsK3sNode()):
		return probe != nil || want.IsStandby()
	}
	node := g.cluster.Node(g.asCreated.NodeName())
	return probe != nil && sp.K3s != nil && node.GetVersion() == sp.K3s.Version
}
