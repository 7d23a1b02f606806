package assess

import (
	"net/netip"
	"time"

	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// Desired holds what people ask for, and the records of earlier runs.
type Desired struct {
	Spec *spec.Spec
	// Last is the version of the Spec that was applied last, or nil.
	Last *spec.Spec
	// SpecDigest identifies the Spec in the plan's digest. If it is empty, the planner computes it.
	SpecDigest string
	Fleet      string
	Guests     map[string]records.Guest // by name, including guests that left the Spec
	// GuestsOfOtherSpecs are the guests that may belong to other Specs. No plan changes them, or their disks.
	GuestsOfOtherSpecs map[string]bool
	// Unclaimed are the guests with a stale record that no stored Spec owns. The Spec of such a guest may still be applied.
	Unclaimed []string
	// Unaccounted are the guests that may have existed, although the controller has no record of that, because it was recovered.
	Unaccounted map[string]bool
	// Restored are the guests whose VMs an earlier phase of this request has restored.
	Restored []string
	// Unconfirmed are the guests that such a later phase skips, because their changes need a confirmation.
	Unconfirmed []string
	// SkipsCleanup is true for a later phase that must not delete expired disks, because the confirmed plan did not name them.
	SkipsCleanup bool
	// Ownerless are the GuestsOfOtherSpecs that a deletion of all guests skips, because no record names their Spec.
	Ownerless []string
	// Others are the stored Specs beside this one.
	Others []OtherSpec
	Images map[string]records.Image // by name
	// Cluster is nil if no cluster is recorded. An empty CaHash means that its cluster-init has begun
	// and may not have ended.
	Cluster *homelabv1.ClusterRecord
	// Unmanaged is the last State.Unmanaged.
	Unmanaged []records.UnmanagedNode
	// Volumes is the last result of State.Volumes. Archives has the backups of VMs, by the keys of records.BackupStorages.
	Volumes  records.Volumes
	Archives map[string]records.ArchiveList
	// BackupHistories has the history of each VM, by its uuid.
	BackupHistories map[string]records.BackupHistory
	// Protected are the archives that an earlier release has protected, by volume id.
	Protected map[string]records.ProtectedArchive
	// JobSalt makes the ID of the Spec's backup job, and the tags of its archives, unique to the fleet.
	JobSalt []byte
	// Recovered is true if the Spec came from a backup, and was not applied since.
	Recovered bool
	// LastSnapshot is the newest etcd snapshot of a cluster that was destroyed or discarded, or empty.
	LastSnapshot   string
	LastSnapshotAt time.Time
	// Check has the faults of add-ons, which no plan depends on, and the hostPaths with data.
	Check records.ClusterCheck
	// OutageAssumed is true in the rehearsal of a restore, where no server is expected to recover by itself.
	OutageAssumed bool
	// DiscardedFor is the snapshot for whose restore the removal of the cluster has begun, or empty.
	DiscardedFor string
	// LastVMIDs are the VMIDs last seen on each host, including containers. They stand in for hosts
	// that do not answer.
	LastVMIDs map[string][]int32
	Paused    string // why all changes are paused; empty if they are not
	// OpenRequests are the IDs of the Spec's unfinished goals.
	OpenRequests []string
	// Reserved describes, by guest, the other open request that has taken the guest out of service.
	Reserved map[string]string
	// Claims are those of the other active runs.
	Claims []records.GuestClaim
	// Drained are the hosts that a person drained, by name.
	Drained map[string]records.Drain
	// Maintenance has the outcome of the last update or reboot of each machine, in all Specs.
	Maintenance map[records.Machine]records.Maintenance
	// Removed are the hosts that a person removed permanently, whether or not the Spec names them.
	Removed map[string]bool
	// Replaced are the VMs on such hosts that have replacement VMs, by uuid.
	Replaced map[string]records.ReplacedVM
	// History is the last result of State.UpdatedHistories.
	History map[string]History
	// Destroy are the guests whose destruction a person confirmed by name.
	Destroy map[string]bool
	// AsksForNames is true in the preview of a later phase. A person confirms the names in that preview before the first phase.
	AsksForNames bool
	// IgnoreBudgets are the guests that may lose their disk although pods cannot be evicted from their Nodes.
	IgnoreBudgets map[string]bool
	// TakeOver names the guests, or the Spec, whose k3s installations a person lets homelab take over.
	TakeOver []string
	// Delete are guests that left the Spec and that this apply deletes, each with the reason for people.
	Delete map[string]string
	// Answering has the MACs of the machines that answer at addresses which the Spec uses for the first time, or for a lost guest.
	Answering map[netip.Addr]string
	// Inspection is empty unless the operation needs one.
	Inspection Inspection
	// Prune makes this apply delete all guests that left the Spec.
	Prune bool
	// Operation is nil for an apply.
	Operation *Operation
	// NoRestart postpones changes that restart a guest or its k3s.
	NoRestart bool
	// Escalate is true if the controller plans again when a repair has not helped (onUnhealthy: repair).
	Escalate bool
	// HealOnly limits the plan to the repair of unhealthy guests.
	HealOnly bool
	// HostInMaintenance is the host that an unfinished update or reboot has reached; empty for none.
	HostInMaintenance string
	// VerifyMark checks that a VM is the guest that its mark names. If it is nil, no VM is ours.
	VerifyMark func(vm *homelabv1.VirtualMachine, guest string) inventory.Ownership
}

// Observed holds the observations of the hosts.
type Observed struct {
	Hosts map[string]inventory.Observed // every host of the Spec, and the fleet's others
	// External is the answer of the server in k3s.existing. It is nil if that server was not asked or
	// did not answer.
	External *homelabv1.K3SLook
}

// VerifyWith returns the VerifyMark function of the fleet with that key. It disowns the replaced VMs.
func VerifyWith(key mark.Key, fleet string, replaced map[string]records.ReplacedVM) func(*homelabv1.VirtualMachine, string) inventory.Ownership {
	return func(vm *homelabv1.VirtualMachine, guest string) inventory.Ownership {
		generation, err := mark.Verify(key, fleet, guest, vm.GetVmid(), vm.GetUuid(), vm.GetMark())
		if err != nil {
			return inventory.Ownership{Why: err.Error()}
		}
		if old, ok := replaced[vm.GetUuid()]; ok && old.Guest == guest && old.Generation == generation {
			return inventory.Ownership{Replaced: true, Why: "it was " + guest + " until its host was removed"}
		}
		return inventory.Ownership{Ours: true, Generation: generation}
	}
}
