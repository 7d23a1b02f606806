// Package records defines the state of guests, images and drains that persists between runs. The store keeps
// it as JSON, so JSON keys and their meanings must not change.
//
// It also has every rule that changes a guest's record, as pure functions that return Writes: Run.RecordStepStart before a
// step, Run.RecordStepSuccess after it, and a few for other events. The controller stores those writes, and the planner's
// model applies the same ones. Package correct has the rules for observations.
package records

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Guest is the record of one guest. The store keeps it as JSON. It is written before the guest is created, so
// that every attempt creates the same VM. Any field may be missing: the planner then does less, never more.
type Guest struct {
	// Name is the guest's name in the Spec.
	Name string `json:"name"`
	AcrossVMs

	// Host is the VM's current host. MovedFrom is its host before a migration, and stays set until the new host's
	// agent is seen to have access to the guest.
	Host      string `json:"host"`
	MovedFrom string `json:"movedFrom,omitempty"`
	VMID      int32  `json:"vmid"`
	// FormerVMIDs are the VMIDs that the VM had before Proxmox restored it under another one. Their backups still count.
	FormerVMIDs []int32 `json:"formerVMIDs,omitempty"`
	// UUID is its smbios1 uuid, lower case.
	UUID string `json:"uuid"`
	// Generation counts how often the VM was created, from 1. An adopted VM has 0.
	Generation int32 `json:"generation"`
	// MACs are its hardware addresses in order, upper case.
	MACs []string `json:"macs,omitempty"`
	// HostKeys are its public SSH host keys, authorized_keys format.
	HostKeys []string `json:"hostKeys,omitempty"`
	// MachineID is its machine-id; empty before its first boot.
	MachineID string `json:"machineID,omitempty"`
	// Addresses are where it was last seen, without prefix length.
	Addresses []string `json:"addresses,omitempty"`
	// Image is the name of the VM's source image, and ImageSHA256 is the image's digest in hex. They are empty if
	// unknown.
	Image       string `json:"image,omitempty"`
	ImageSHA256 string `json:"imageSHA256,omitempty"`
	// CDROM and CDROMSHA256 are the name and digest of the ISO image in its drive.
	CDROM       string `json:"cdrom,omitempty"`
	CDROMSHA256 string `json:"cdromSHA256,omitempty"`
	// MemoryBytes is its memory as resolved at creation, in bytes.
	MemoryBytes int64 `json:"memoryBytes,omitempty"`
	// OwnNetworkData is true if the VM was created with our network data, and not with that of Proxmox.
	OwnNetworkData bool `json:"ownNetworkData,omitempty"`
	// Joined is true once the guest was seen as a node of the cluster.
	Joined bool `json:"joined,omitempty"`
	// SQLite is true if the server kept the cluster's data in SQLite when it was last seen.
	SQLite bool `json:"sqlite,omitempty"`
	// ClusterDiscarded is true if the guest was a node when its cluster was discarded, and may still have that cluster's k3s.
	ClusterDiscarded bool `json:"givenUp,omitempty"`
	// OlderCopy is true from the adoption of a node's older copy until that is in the cluster, or its k3s is removed.
	OlderCopy bool `json:"olderCopy,omitempty"`
	// TrackedSinceCreation is true if the record was written before the VM was created and kept current since. Only then does an
	// empty MachineID prove that the guest never booted, and a false Joined that no join finished. A record that
	// was recovered from the VM's mark proves neither.
	TrackedSinceCreation bool `json:"made,omitempty"`
	// Stale is true if the record, and the stored Spec, may be older than the VM: it comes from a backup or from the VM's
	// mark. It ends when the VM is seen to be as the stored Spec says.
	Stale bool `json:"stale,omitempty"`
	// Unverified is true until the Spec's verify commands are seen to succeed.
	Unverified bool `json:"unverified,omitempty"`
	// ClusterUnverified is true from an interruption of the guest until the commands of k3s.verify are seen to succeed.
	ClusterUnverified bool `json:"clusterUnverified,omitempty"`
	// VerifyFailure and ClusterVerifyFailure say why those two kinds of commands have failed, until they succeed.
	VerifyFailure        string `json:"verifyFailure,omitempty"`
	ClusterVerifyFailure string `json:"clusterVerifyFailure,omitempty"`

	// NodeName, Role and User are the values at creation. They are the only source for a guest that was removed
	// from the Spec.
	NodeName string    `json:"nodeName,omitempty"`
	Role     spec.Role `json:"role,omitempty"`
	User     string    `json:"user,omitempty"`
	// EarlierNode is the Node name of the VM before this one, if that differs. It stays until this VM has joined.
	EarlierNode string `json:"earlierNode,omitempty"`
	// Applied is the Spec's hardware when the VM was created or last changed. Found is the VM's hardware before it
	// was recreated, so that manual settings from Proxmox survive. Both are nil if unknown.
	Applied *homelabv1.Hardware `json:"applied,omitempty"`
	Found   *homelabv1.Hardware `json:"found,omitempty"`
	// GuestSettings holds the in-guest settings (change.GuestSettings) applied at creation or later; nil if unknown.
	GuestSettings map[string]string `json:"inside,omitempty"`
	// Packages is the cloudInit of its creation, with the packages that apply has installed since; nil if unknown.
	Packages *cloudinit.Packages `json:"packages,omitempty"`
	// AtAdoption holds the digests of the Spec's settings (change.Digests) when the VM was adopted; nil if unknown.
	AtAdoption map[string]string `json:"atAdoption,omitempty"`
	// DataDisks are the disks of the Spec that its VM got, until they are released.
	DataDisks []Disk `json:"dataDisks,omitempty"`
	// Mounts are the folders at which its system disk was set up to mount data disks, by slot. They count only while the
	// guest cannot be asked.
	Mounts map[string]string `json:"mounts,omitempty"`
	// SeenMounts are the mounts of all its data disks at the last probe, whoever set them up; nil if unknown. They count only while the
	// guest cannot be asked.
	SeenMounts *homelabv1.GuestSystem `json:"seenMounts,omitempty"`
	// BackupsDismissed is when a person said that the backups of its VM have ended on purpose.
	BackupsDismissed time.Time `json:"backupsDismissed,omitzero"`
	// Disk names the earlier VM whose system disk an undo or a backup restored. It is zero if the VM has its own disk.
	Disk DiskOrigin `json:"disk,omitzero"`
	// EarlierDisks has the last Disk of each earlier generation that had one. A backup of that generation contains this disk.
	EarlierDisks map[int32]DiskOrigin `json:"earlierDisks,omitempty"`
	// Began is when the creation of this generation started, and ReadyAt is when it was first healthy. Each is
	// zero if it is unknown or has not happened yet.
	Began   time.Time `json:"began,omitzero"`
	ReadyAt time.Time `json:"readyAt,omitzero"`
	// CleanedAt is when k3s and its cluster's data were last removed from the guest.
	CleanedAt time.Time `json:"cleanedAt,omitzero"`
	// SettledRestore is the time of the VM's last restore in Proxmox, once all servers have been healthy after it.
	SettledRestore time.Time `json:"settledRestore,omitzero"`
	// Failures counts the consecutive generations before this one that never became healthy.
	Failures int `json:"failures,omitempty"`
	// Attempts are the repairs tried since the guest was last seen healthy, oldest first.
	Attempts []Attempt `json:"attempts,omitempty"`
	// StoppedByHomelab is true if the guest was stopped by homelab or as a standby, and was not seen running since.
	StoppedByHomelab bool `json:"resting,omitempty"`
	// Restarting is true if the stop was part of a restart. It is valid only with StoppedByHomelab.
	Restarting bool `json:"restarting,omitempty"`
	// InterimStop is true if the stop only prepared a host's reboot, a move or a deletion. It is valid only with StoppedByHomelab.
	InterimStop bool `json:"interim,omitempty"`
	// Outage is zero unless a request has stopped the guest or cordoned its Node for a while.
	Outage Outage `json:"outage,omitzero"`
	// StartFailure is why the last start has failed, in one line.
	StartFailure string `json:"startFailure,omitempty"`
	// Recreating is true from the start of a recreation until the guest is healthy.
	Recreating bool `json:"recreating,omitempty"`
	// Deleted is true if a person had its VM deleted, and Removed if a person had it taken out of the cluster. They
	// stay until it is created, or joins, again.
	Deleted bool `json:"deleted,omitempty"`
	Removed bool `json:"removed,omitempty"`
	// LastSettings is what the Spec said when the guest left it; nil if that is unknown.
	LastSettings *LastSettings `json:"lastSettings,omitempty"`
	// K3s holds the k3s settings applied from the Spec, and K3sFiles the digests of settings that have their own
	// files. NodeLabels and NodeTaints were applied to the Node. Updating is true from the start of a k3s change
	// until the change is seen to finish.
	K3s        map[string]string `json:"k3s,omitempty"`
	K3sFiles   map[string]string `json:"k3sFiles,omitempty"`
	NodeLabels []string          `json:"nodeLabels,omitempty"`
	NodeTaints []string          `json:"nodeTaints,omitempty"`
	Updating   bool              `json:"updating,omitempty"`
	// Installation is the k3s that another tool has installed, as it was last seen; nil if there is none. It counts only
	// while the guest cannot be asked.
	Installation *homelabv1.K3SInstallation `json:"installation,omitempty"`
	// Cordoned is true if a drain cordoned the Node. CordonManaged is true if the Node itself shows whether its
	// cordon still comes from that drain. After a drain by an earlier release it does not.
	Cordoned      bool `json:"cordoned,omitempty"`
	CordonManaged bool `json:"cordonManaged,omitempty"`
	// BackAt is when the guest came back from a restart or an update. It is cleared after the soak.
	BackAt time.Time `json:"backAt,omitzero"`
	// SavedConfig is the VM's configuration as it was before its last destruction,
	// SavedAt when it was read. Volumes are the volume ids that it had then.
	SavedConfig string    `json:"savedConfig,omitempty"`
	SavedAt     time.Time `json:"savedAt,omitzero"`
	Volumes     []string  `json:"volumes,omitempty"`
}

// AcrossVMs holds what a guest keeps whenever its VM is replaced, even by a VM with another identity.
type AcrossVMs struct {
	// Placeholder is the placeholder VM that receives the data disks. It is recorded before the move, and cleared when the disks
	// are seen back on the guest's VM.
	Placeholder PlaceholderVM `json:"holder,omitzero"`
	// RollbackDiskVM is the VM that was last assigned to retain the system disk. It is recorded before the move.
	RollbackDiskVM RollbackDiskVM `json:"keeper,omitzero"`
	// RetainedHostKeys are the public SSH host keys of the retained system disks, by the disk's generation.
	RetainedHostKeys map[int32][]string `json:"keptHostKeys,omitempty"`
	// RetainedSystems are the names on those disks, by generation. They differ from the guest's after a rename, or with another image.
	RetainedSystems map[int32]System `json:"keptSystems,omitempty"`
	// EtcdMembers are the names that the server's etcd member has had in the fleet's cluster, the latest last.
	EtcdMembers []string `json:"etcdMembers,omitempty"`
	// OldNode holds what others had set on its Node, from before that is deleted until the next Node has it.
	OldNode *NodeSettings `json:"oldNode,omitempty"`
	// Move is zero unless a move through the backup storage has begun.
	Move Move `json:"move,omitzero"`
	// Tests is what the tests of its archives have found.
	Tests TestHistory `json:"backupTest,omitzero"`
}

// AsCreated returns g with the recorded values of all settings that only a recreation changes. Until the guest
// is recreated, it is reached and known to the cluster by those values.
func (r Guest) AsCreated(g *spec.Guest) *spec.Guest {
	if g == nil || r.UUID == "" {
		return g
	}

	c := *g
	c.User = cmp.Or(r.User, g.User)
	if g.K3s == nil {
		c.Hostname = r.NodeName
	}

	c.NICs = slices.Clone(g.NICs)
	for i := range c.NICs {
		if i < len(r.MACs) && r.MACs[i] != "" {
			c.NICs[i].MAC = r.MACs[i]
		}
		c.NICs[i].Address = change.AddressBefore(r.GuestSettings, r.Addresses, i, g.NICs[i].Address)
	}

	stillNode := r.Lifecycle().InCluster() && r.Role != "" // removing the key k3s does not remove the node from the cluster
	if r.Generation > 0 && (g.K3s != nil || stillNode) {
		m := spec.K3sNode{}
		if g.K3s != nil {
			m = *g.K3s
		}
		m.Name = cmp.Or(r.NodeName, m.Name)
		if r.Lifecycle().InCluster() {
			m.Role = cmp.Or(r.Role, m.Role)
		}
		c.K3s = &m
	}
	return &c
}

// LastNode returns the name under which the guest was last in the cluster.
func (r Guest) LastNode() string { return cmp.Or(r.EarlierNode, r.NodeName) }

// setNodeName records the Node name of a new VM. before is the record of the VM before it.
func (r *Guest) setNodeName(name string, before Guest) {
	r.NodeName = name
	r.EarlierNode = before.LastNode()
	if r.EarlierNode == name || before.Role == "" {
		r.EarlierNode = ""
	}
}

// maxEtcdMemberNames is how many names EtcdMembers keeps.
const maxEtcdMemberNames = 16

// SetEtcdMember records the present name of the server's etcd member, and reports whether it is a new one.
func (r *Guest) SetEtcdMember(name string) bool {
	n := len(r.EtcdMembers)
	if unchanged := n > 0 && r.EtcdMembers[n-1] == name; name == "" || unchanged {
		return false
	}
	earlier := xslices.Without(r.EtcdMembers, func(old string) bool { return old == name })
	r.EtcdMembers = append(earlier[max(0, len(earlier)+1-maxEtcdMemberNames):], name)
	return true
}

// RecordMounts records the changes of a mount step.
func (r *Guest) RecordMounts(changes []*homelabv1.Change) {
	all := map[string]string{} // other steps read the cached record
	maps.Copy(all, r.Mounts)
	for _, c := range changes {
		switch change := setting.Parse(c); {
		case !change.IsMount():
		case change.HasNewValue():
			all[change.Device] = c.GetTo()
		default:
			delete(all, change.Device)
		}
	}
	r.Mounts = all
}

// IsBeforeFirstBoot reports whether the record proves that the system disk has not finished its first boot.
func (r Guest) IsBeforeFirstBoot() bool {
	return r.TrackedSinceCreation && r.MachineID == "" && !r.Lifecycle().InCluster()
}

// WithName returns the record under another name.
func (r Guest) WithName(name string) Guest {
	r.Name = name
	r.Tests = r.Tests.withGuest(name)
	if k, ok := mark.ParseRetainedDisk(r.RollbackDiskVM.Name); ok {
		k.Guest = name
		r.RollbackDiskVM.Name = k.Name()
	}
	return r
}

// IsNICUnused reports whether an interface was added after the guest's creation, and has not come up yet.
func (r Guest) IsNICUnused(nic int) bool {
	return r.GuestSettings[change.AddressSetting(0)] != "" && !change.HasAddress(r.GuestSettings, nic)
}

// Disk is a disk that outlives its guest.
type Disk struct {
	// Slot is where it is attached (scsi1), Storage the Proxmox storage, Size bytes.
	Slot    string `json:"slot"`
	Storage string `json:"storage"`
	Size    int64  `json:"size"`
}

// System holds the names that a system disk got at its first boot, that of its image, and its mounts.
type System struct {
	NodeName string `json:"nodeName"`
	User     string `json:"user"`
	Image    string `json:"image,omitempty"`
	// Mounts are those that the disk had when it went to the VM with the uuid RollbackDiskVM; nil if they are unknown.
	Mounts         map[string]string `json:"mounts,omitzero"`
	RollbackDiskVM string            `json:"keeper,omitempty"`
	// Claims are those of the persistent volumes on the disk at Listed, by the volume's name. The disk was in use until Retained.
	Claims   map[string]string `json:"claims,omitempty"`
	Listed   time.Time         `json:"listed,omitzero"`
	Retained time.Time         `json:"retained,omitzero"`
}

// retainSystem records what is needed to reach the present system disk again, which has the given generation.
func (r *Guest) retainSystem(generation int32, disk *homelabv1.KeptDisk, now time.Time) {
	// Other steps read the cached record.
	keys := map[int32][]string{}
	systems := map[int32]System{}
	maps.Copy(keys, r.RetainedHostKeys)
	maps.Copy(systems, r.RetainedSystems)
	keys[generation] = r.HostKeys
	systems[generation] = System{
		NodeName: r.NodeName, User: r.User, Image: r.GuestSettings["image"], Mounts: r.knownMounts(), RollbackDiskVM: r.RollbackDiskVM.UUID,
		Claims: disk.GetClaims(), Listed: disk.GetListed().AsTime(), Retained: now,
	}
	r.RetainedHostKeys = keys
	r.RetainedSystems = systems
}

// knownMounts returns the mounts of the present system disk, or nil if the record does not prove them.
func (r *Guest) knownMounts() map[string]string {
	switch {
	case r.Stale:
		return nil
	case len(r.Mounts) > 0:
		return r.Mounts
	case r.TrackedSinceCreation:
		return map[string]string{}
	}
	return nil
}

// forgetSystem undoes retainSystem, for a disk that is gone.
func (r *Guest) forgetSystem(generation int32) {
	r.RetainedHostKeys = maps.Clone(r.RetainedHostKeys)
	r.RetainedSystems = maps.Clone(r.RetainedSystems)
	delete(r.RetainedHostKeys, generation)
	delete(r.RetainedSystems, generation)
}

// restoreSystem gives the guest the keys, names and mounts of the retained system disk that it gets back.
func (r *Guest) restoreSystem(from RollbackDiskVM) {
	r.HostKeys = r.RetainedHostKeys[from.Generation]
	retained := r.RetainedSystems[from.Generation]
	r.Mounts = nil
	if retained.RollbackDiskVM == from.UUID {
		r.Mounts = retained.Mounts
	}

	if retained.NodeName == "" || retained.User == "" {
		return
	}
	if r.NodeName != retained.NodeName {
		r.setNodeName(retained.NodeName, *r)
	}
	r.User = retained.User

	r.GuestSettings = maps.Clone(r.GuestSettings)
	if r.GuestSettings != nil {
		r.GuestSettings["k3s.name"] = retained.NodeName
		r.GuestSettings["user"] = retained.User
		r.GuestSettings["image"] = cmp.Or(retained.Image, r.GuestSettings["image"])
	}
}

// LastSettings are the settings that the deletion of a guest needs: keep and timeouts.drain.
type LastSettings struct {
	Keep  time.Duration `json:"keep"`
	Drain time.Duration `json:"drain"`
}

// PlaceholderVM is a placeholder VM that temporarily owns a guest's data disks. Its mark carries the name from
// assess.PlaceholderName.
type PlaceholderVM struct {
	VMID int32 `json:"vmid"`
	// UUID is its smbios1 uuid, lower case.
	UUID string `json:"uuid"`
	// Generation is the guest's generation when the placeholder VM was created. That VM's mark contains it.
	Generation int32 `json:"generation"`
}

// RollbackDiskVM is a VM that retains an earlier system disk of a guest.
type RollbackDiskVM struct {
	VMID int32 `json:"vmid"`
	// UUID is its smbios1 uuid, lower case.
	UUID string `json:"uuid"`
	// Name is the name in the rollback-disk VM's mark (see mark.RetainedDisk). Generation is the disk's generation.
	Name       string `json:"name"`
	Generation int32  `json:"generation"`
	// ByUndo is true if another old disk has taken this one's place.
	ByUndo bool `json:"byUndo,omitempty"`
}

// DiskOrigin is the VM that a system disk was made for.
type DiskOrigin struct {
	UUID       string `json:"uuid"`
	Generation int32  `json:"generation"`
}

// SystemDiskOf returns the VM that the guest's system disk was created for: the VM with the given uuid and
// generation or, after an undo, an earlier VM.
func (r Guest) SystemDiskOf(uuid string, generation int32) DiskOrigin {
	if r.Disk.UUID != "" && r.UUID == uuid && r.Generation == generation {
		return r.Disk
	}
	return DiskOrigin{UUID: uuid, Generation: generation}
}

// HasAdoptedDisk reports whether an undo or a restore has brought back the system disk with which the guest was adopted.
func (r Guest) HasAdoptedDisk() bool { return r.Disk.UUID != "" && r.Disk.Generation == 0 }

// Attempt is one try to repair a guest without recreating it.
type Attempt struct {
	Action homelabv1.Action `json:"action"`
	At     time.Time        `json:"at"`
}
