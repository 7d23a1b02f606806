package assess

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Guest is one guest with its Spec, its record and its observations. The methods that return a *Guest
// return a changed copy.
type Guest struct {
	Name string
	// Want is the guest's entry in the Spec. Settings that only a recreation changes have the values
	// that the VM was created with.
	Want      *spec.Guest
	SpecEntry *spec.Guest    // the entry as the Spec has it; nil if the guest left the Spec
	Record    *records.Guest // empty if there is none
	History   History
	Host      *inventory.Host // nil if the host is not in the Spec
	Target    *inventory.Host // the host that the guest is to move to, or nil

	Situation Situation
	Blocked   blocker.Reason            // why nothing can be done in this situation
	VM        *homelabv1.VirtualMachine // nil unless our VM was seen on Host
	Owner     inventory.Ownership
	Probe     *homelabv1.GuestLook // nil unless the host agent probed the guest
	Abandoned *Intent              // an interrupted creation that must be rolled back first
	Lost      *LostVM              // its last VM, if that is on a removed host where the Spec no longer wants it
	// Renumbered are its VMs that Proxmox has restored under other VMIDs.
	Renumbered []inventory.RenumberedVM
	Archive    *GuestArchive // its newest archive, if it has no VM
	Condition  Condition
	Uses       UsedAddresses
	CutOff     bool // its old network is gone; see cutoff.go

	reportsWithoutVM bool // the cluster still hears from its node, although no host shows its VM

	// VMID, UUID and Generation identify the VM, or the VM to create.
	VMID            int32
	UUID            string
	Generation      int32
	NoVMID          blocker.Reason // why a new VM gets no VMID
	Memory          int64          // the memory of a new VM, in bytes
	Lacks           blocker.Reason // what the host lacks to create or start the VM
	reservedToStart bool           // the State has reserved the memory of its stopped VM

	Placeholder       records.PlaceholderVM // the VM that holds its data disks; zero if there is none
	Placeholders      []inventory.Place     // the guest's placeholder VMs on its host
	OtherPlaceholders []inventory.Place     // the guest's placeholder VMs on other hosts, or with its earlier name
	dropsData         bool                  // a person wants its data disks and detached disks destroyed
}

// specGuest builds a guest of the Spec. If the Spec gives it another host, it stays on the old one and
// gets a Target.
func specGuest(st *State, name string) *Guest {
	record := st.Desired.Guests[name]
	g := &Guest{Name: name, SpecEntry: st.Spec.Guests[name], Record: &record, History: st.Desired.History[name]}
	g.Want = g.SpecEntry
	g.Host = st.Fleet.Hosts[g.Want.Host]

	if from := hostToLeave(st, g); from != nil {
		here := *g.Want
		here.Host = from.Name
		g.Want, g.Host, g.Target = &here, from, g.Host
		if g.Target != nil && g.Target.Drained {
			g.Target = nil // it moves when that host is back
		}
	}

	there := st.Fleet.Ours[name]
	movedByProxmox := len(there) == 1 && there[0].VM.GetUuid() == g.Record.UUID && there[0].Host != g.Want.Host
	if movedByProxmox && st.Desired.Operation.Deletes() { // it is destroyed where it is
		here := *g.Want
		here.Host = there[0].Host
		g.Want = &here
		g.Host = cmp.Or(st.Fleet.Hosts[here.Host], g.Host)
	}

	g.Renumbered = st.Fleet.FindRenumbered(name, record.VMIDs())
	findLost(st, g)
	findPlaceholder(st, g)
	classifyGuest(st, g)
	g.Archive = findArchive(st, g)
	if g.IsCopyOlderThanArchive() {
		g.Blocked = explainOldCopy(st, g)
	}
	return g
}

// hostToLeave returns the host of a guest that the Spec puts elsewhere, or nil. That must be the recorded host: otherwise Proxmox has
// moved the VM, and only a person knows where the guest belongs.
func hostToLeave(st *State, g *Guest) *inventory.Host {
	there := st.Fleet.Ours[g.Name]
	if g.Record.Host == "" || len(there) != 1 || there[0].Host == g.Want.Host || there[0].VM.GetUuid() != g.Record.UUID {
		return nil
	}

	from := st.Fleet.Hosts[there[0].Host]
	if from == nil || !from.Want.Enabled {
		return nil
	}
	if from.Name == g.Record.Host || mayStartAfterMigration(st, g, from, there[0].VM) || hasNewHostSinceRestore(g, there[0]) {
		return from
	}
	return nil
}

// hasNewHostSinceRestore reports whether a lost VM was restored on one new host, and the Spec names another new host before the VM's first
// start. A restore does not change the record.
func hasNewHostSinceRestore(g *Guest, at inventory.Place) bool {
	isRestored := at.VM.GetPower() == homelabv1.Power_POWER_STOPPED && at.VM.GetLastStop().GetType() == parse.RestoreTask
	return isRestored && at.VM.GetVmid() == g.Record.VMID && g.Want.Host != g.Record.Host && g.Record.Move.ID == ""
}

// mayStartAfterMigration reports whether a repair or a return looks after a stopped VM on the host to which its owner has migrated it.
func mayStartAfterMigration(st *State, g *Guest, host *inventory.Host, vm *homelabv1.VirtualMachine) bool {
	recorded := st.Fleet.Hosts[g.Record.Host]
	wasMigrated := recorded != nil && st.Fleet.SamePVE(recorded, host) && vm.GetVmid() == g.Record.VMID
	isOff := vm.GetPower() == homelabv1.Power_POWER_STOPPED && !UnderHA(vm)
	return wasMigrated && isOff && (st.Desired.HealOnly || st.Desired.Operation.Is(OpReturn))
}

// setIdentity sets UUID and Generation. A missing VM is created again with its old uuid if it stays on
// its host. It gets the next generation if it had booted.
func (g *Guest) setIdentity() {
	r := g.Record
	switch {
	case g.VM != nil:
		g.UUID = g.VM.GetUuid()
		g.Generation = g.Owner.Generation
		return
	case r.MachineID != "" || r.Lifecycle().InCluster():
		g.Generation = r.Generation + 1
	default:
		g.Generation = max(r.Generation, 1)
	}
	if r.Host == g.Want.Host && r.VMID == g.VMID && r.TrackedSinceCreation {
		g.UUID = r.UUID
	}
}

// HasJoined reports whether the guest's present VM has joined the cluster. The record of a deleted VM still says so.
func (g *Guest) HasJoined() bool { return g.VM != nil && g.Record.Lifecycle().InCluster() }

// Adopted reports whether somebody else created the VM.
func (g *Guest) Adopted() bool { return g.VM != nil && g.Owner.Ours && g.Owner.Generation == 0 }

// Policy returns the guest's onUnhealthy. Of the defaults, only report applies to an adopted guest. Otherwise a node is repaired,
// and another guest is reported.
func (g *Guest) Policy() spec.Policy {
	switch {
	case !g.KeepsAdoptedSystem():
		return g.Want.OnUnhealthy
	case g.Want.K3s != nil && g.Want.OnUnhealthy != spec.PolicyReport:
		return spec.PolicyRepair
	}
	return spec.PolicyReport
}

// KeepsAdoptedSystem reports whether the guest is adopted, and its own entry sets no policy. Its system disk then has software
// that the Spec lacks, and is replaced only if a person names the guest.
func (g *Guest) KeepsAdoptedSystem() bool { return g.Adopted() && !g.Want.Own["onUnhealthy"] }

// NotStopped is false only for a VM that is known to be stopped. A paused VM is not stopped.
func (g *Guest) NotStopped() bool { return g.VM.GetPower() != homelabv1.Power_POWER_STOPPED }

// Off reports whether the VM is stopped or paused.
func (g *Guest) Off() bool { return g.Situation == Stopped || g.Situation == Paused }

// Hangs reports whether the VM runs, and has been unreachable for long enough to be repaired.
func (g *Guest) Hangs() bool { return g.Condition.Signal == SignalUnreachable && g.Condition.Due }

// FullyRecorded reports whether the record covers this VM from its creation on.
func (g *Guest) FullyRecorded() bool {
	return g.VM != nil && g.Record.TrackedSinceCreation && g.Record.UUID == g.VM.GetUuid() && g.Record.Generation == g.Owner.Generation
}

// NeverBooted reports whether the record proves that the VM has not booted yet. Such a VM has no k3s.
func (g *Guest) NeverBooted() bool {
	return g.FullyRecorded() && g.Record.IsBeforeFirstBoot()
}

// NeverJoined reports whether the record proves that the guest was never in the cluster.
func (g *Guest) NeverJoined() bool {
	return g.FullyRecorded() && !g.Record.Lifecycle().InCluster() && g.Record.ReadyAt.IsZero()
}

// AwaitsSetup reports whether the VM is known not to be at work yet. A lost or recovered record does not prove that.
func (g *Guest) AwaitsSetup() bool {
	if !g.Want.IsK3sNode() {
		return g.NeverJoined()
	}
	return !g.Record.Lifecycle().InCluster() && (g.FullyRecorded() || g.Record.Recreating || !mayHaveK3s(g))
}

// WasHealthy reports whether this VM has ever been healthy.
func (g *Guest) WasHealthy() bool {
	if g.VM == nil || g.Record.UUID != g.VM.GetUuid() || g.Record.Generation != g.Owner.Generation {
		return false
	}
	worked := g.Record.Lifecycle().InCluster() || g.Record.MachineID != ""
	return !g.Record.ReadyAt.IsZero() || (worked && g.FullyRecorded())
}

// HasLostMark reports whether a VM is the guest's own and only lacks its mark. That happens when people
// edit the VM's notes in Proxmox.
func (g *Guest) HasLostMark(host string, vm *homelabv1.VirtualMachine) bool {
	sameVM := vm.GetUuid() != "" && g.Record.UUID == vm.GetUuid()
	samePlace := g.Record.VMID == vm.GetVmid() && g.Record.Host == host
	return vm.GetMark() == "" && g.Record.Generation > 0 && sameVM && samePlace
}

// IsOlderCopy reports whether the VM has an earlier generation than the record, as after the restore of a backup.
func (g *Guest) IsOlderCopy() bool {
	return g.VM != nil && g.Record.UUID != "" && g.Record.Generation > g.Owner.Generation
}

// WhyLockedOut says why the agent of its host cannot work in a running guest, if the guest agent or the previous host can repair that.
// Otherwise it returns "".
func (g *Guest) WhyLockedOut() string {
	switch differs := g.Probe.GetDiffers(); {
	case fact.IsYes(g.VM.GetGuestAgent()) && len(differs) > 0:
		return "the controller does not know the guest's current " + human.Enumerate(differs)
	case g.Probe.GetSshWhy() != SSHAuth:
		return ""
	case g.Record.MovedFrom != "": // user-data admits only the agent that created the guest
		return "Proxmox moved the VM here from " + g.Record.MovedFrom + ", and this host agent has no access to it yet"
	case !fact.IsYes(g.VM.GetGuestAgent()):
		return ""
	case g.NeverBooted(): // cloud-init has not added the key yet
		return ""
	}
	return "the guest does not accept the SSH key of the host agent"
}

// WithoutAbandoned removes the guest's abandoned VM from a list. A half-built clone already has the
// guest's name and mark.
func (g *Guest) WithoutAbandoned(list []inventory.Place) []inventory.Place {
	if g.Abandoned == nil {
		return list
	}
	return xslices.Without(list, func(p inventory.Place) bool {
		return p.VM.GetHalfBuilt() && p.Host == g.Abandoned.Host.Name && p.VM.GetVmid() == g.Abandoned.Intent.GetIdentity().GetVmid()
	})
}

// Addresses returns all known addresses of the guest, without prefix length.
func (g *Guest) Addresses() []string {
	var all []string
	for _, nic := range g.Want.NICs {
		if nic.Address.IsValid() {
			all = append(all, nic.Address.Addr().String())
		}
	}
	all = append(all, g.Record.Addresses...)
	all = append(all, g.VM.GetAddresses()...)
	for _, a := range g.Probe.GetAddresses() {
		a, _, _ = strings.Cut(a, "/")
		all = append(all, a)
	}
	return all
}

// StartOrder returns the guest's place in its host's start order. Proxmox starts guests without a place last.
func (g *Guest) StartOrder() int32 { return StartOrderOf(g.VM) }

// StartOrderOf is StartOrder for any VM.
func StartOrderOf(vm *homelabv1.VirtualMachine) int32 {
	if s := vm.GetHardware().GetStartup(); s.GetOrdered() || s.GetOrder() > 0 {
		return s.GetOrder()
	}
	return math.MaxInt32
}

// Pending reports whether a setting in Proxmox waits for the VM's next start.
func (g *Guest) Pending(key string) bool { return slices.Contains(g.VM.GetPending(), key) }

// ProtoRole returns a guest's role in the cluster as the protocol's enum.
func ProtoRole(g *spec.Guest) homelabv1.Role {
	switch {
	case g.IsServer():
		return homelabv1.Role_ROLE_SERVER
	case g.IsWorker():
		return homelabv1.Role_ROLE_AGENT
	}
	return homelabv1.Role_ROLE_UNSPECIFIED
}

// HostInService reports whether the Spec has the guest's host, and expects it to answer.
func (g *Guest) HostInService() bool { return g.Host != nil && g.Host.InService() }

// MayHaveBooted reports whether the guest has, or may have, a VM that has run.
func (g *Guest) MayHaveBooted() bool {
	return g.Situation == Unseen || (g.VM != nil && !g.NeverBooted())
}

// IsDown reports whether a guest, or its k3s, is known not to work.
func (g *Guest) IsDown() bool {
	return g.Off() || g.Hangs() || g.CutOff || (g.K3sDead() && fact.IsNo(g.K3sActive()))
}
