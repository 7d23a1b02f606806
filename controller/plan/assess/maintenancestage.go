package assess

import (
	"cmp"
	"fmt"
	"time"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/guestos/packages"
)

// MaintenanceStage holds what a stage of an update or a reboot needs beyond its host and its guests. The store keeps it as JSON.
type MaintenanceStage struct {
	// Title says what the stage is about; empty if it is the only one.
	Title string `json:"title,omitempty"`
	// Hosts are those whose own updates the stage downloads, installs, or finds to be none.
	Hosts []string `json:"hosts,omitempty"`
	// Downloaded is true if an earlier stage has downloaded the updates.
	Downloaded bool `json:"downloaded,omitempty"`
	// Despite names what a person has overridden: machines whose updates failed, VMs that are not back, and storages in use.
	Despite []string `json:"despite,omitempty"`
	// WindowCloses is set if the controller updates by itself. No update of a node or host begins after that time.
	WindowCloses time.Time `json:"windowCloses,omitzero"`
	// Kernels are those that the stage may remove. The confirmed plan has named them.
	Kernels map[records.Machine][]string `json:"kernels,omitempty"`
	// Reboot is nil unless the stage's host reboots.
	Reboot *Reboot `json:"reboot,omitempty"`
}

// Reboot describes the reboot of a host, which several stages carry out.
type Reboot struct {
	Reason string `json:"reason"`
	// BootID is the boot in which it was planned.
	BootID string `json:"bootId"`
	// Begins is true in the stage that sends the step: that of the host's last Spec.
	Begins bool `json:"begins,omitempty"`
	// InstallsOnly is true in a stage that installs updates and stops no guest, because several Specs share the host.
	InstallsOnly bool `json:"installsOnly,omitempty"`
	// BackBy is when the host must be back. The engine sets it when the stage that waits begins.
	BackBy time.Time `json:"backBy,omitzero"`
	// StayOff are the VMs and containers of others that ran before, and that do not start with the host.
	StayOff []UnmanagedGuest `json:"stayOff,omitempty"`
}

// UnmanagedGuest is a VM or a container that is in no Spec.
type UnmanagedGuest struct {
	VMID      int32  `json:"vmid"`
	Name      string `json:"name,omitempty"`
	Container bool   `json:"container,omitempty"`
}

func (g UnmanagedGuest) String() string {
	kind := "VM"
	if g.Container {
		kind = "container"
	}
	return fmt.Sprintf("%s %d%s", kind, g.VMID, InBrackets(g.Name))
}

// Reboot returns the reboot that the operation is a stage of, or nil. op may be nil.
func (op *Operation) Reboot() *Reboot {
	if op == nil || op.Maintenance == nil {
		return nil
	}
	return op.Maintenance.Reboot
}

// Overrides returns the names that a person has given with --despite. op may be nil.
func (op *Operation) Overrides() []string {
	if op == nil {
		return nil
	}
	if op.Maintenance != nil {
		return op.Maintenance.Despite
	}
	return op.Despite
}

// InWindow reports whether the controller updates by itself. op may be nil.
func (op *Operation) InWindow() bool {
	return op != nil && op.Maintenance != nil && !op.Maintenance.WindowCloses.IsZero()
}

// Inspection holds what agents read only on request. A machine that was not inspected has no entry.
type Inspection struct {
	// K3s has the k3s of VMs that are not adopted yet, by the name of their entry in the Spec. For a restore, it has
	// that of unmanaged servers, by their names.
	K3s    map[string]*homelabv1.K3SLook
	Guests map[string]*homelabv1.Packages
	Hosts  map[string]*homelabv1.HostInspection
	// Unconfirmed has the guests in which a later stage may install nothing, because the confirmed plan did not.
	Unconfirmed map[string]bool
}

// Packages returns a guest's packages by the inspection, or else by the last probe of the guest. The result can be nil.
func (st *State) Packages(g *Guest) *homelabv1.Packages {
	if found := st.Desired.Inspection.Guests[g.Name]; found != nil {
		return found
	}
	return g.Probe.GetPackages()
}

// HasUpdates reports whether there may be something to install. While another program holds dpkg's lock, only the step
// that waits for the lock can tell.
func HasUpdates(pk *homelabv1.Packages) bool {
	return pk.GetUpdates() > 0 || len(pk.GetRemovals()) > 0 || pk.GetUnfinished() || pk.GetLockedBy() != ""
}

// HasAllUpdates reports whether a machine is known to have nothing to install.
func HasAllUpdates(pk *homelabv1.Packages) bool { return fact.IsYes(pk.GetKnown()) && !HasUpdates(pk) }

// WhyReboot says why a machine is known to need a reboot after its updates, or returns "".
func WhyReboot(pk *homelabv1.Packages) string {
	return cmp.Or(WhyAnotherKernel(pk), pk.GetRebootNeeded())
}

// WhyAnotherKernel is WhyReboot for kernels alone. An update reboots a host for nothing else: other packages ask only when they are
// installed, so no plan could announce that.
func WhyAnotherKernel(pk *homelabv1.Packages) string {
	if packages.NewKernel(pk) != "" {
		return "for kernel " + pk.GetKernel()
	}
	if pk.GetUnfinished() && pk.GetNextKernel() != "" {
		return "for kernel " + pk.GetNextKernel()
	}
	if packages.KernelNeedsReboot(pk) {
		return pk.GetRebootNeeded()
	}
	return ""
}

// ReturnsHost reports whether the operation ends a drain whose owner has ended.
func (op *Operation) ReturnsHost() bool {
	return op.Is(OpUndrain) && op.Maintenance != nil && op.Reboot() == nil
}

// Returns reports whether the operation brings back what an ended request has taken out of service.
func (op *Operation) Returns() bool { return op.Is(OpReturn) || op.ReturnsHost() }

// IsRestarting reports whether a guest that has worked is stopped for a restart, or is still starting.
func (g *Guest) IsRestarting() bool {
	switch {
	case g.Blocked.Blocks(), g.VM == nil, g.Want.IsStandby(), g.Record.ReadyAt.IsZero():
		return false
	case g.Situation == Stopped:
		return g.Record.Lifecycle().Stop == records.StoppedForRestart
	}
	return g.Condition.Health == Booting && g.Situation != Paused
}
