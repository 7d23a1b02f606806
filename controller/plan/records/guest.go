// Package records holds what is remembered of guests and images from run to run. The store keeps it as
// JSON, so its fields keep their names and meanings.
package records

import (
	"cmp"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// Guest is the record of one guest. The store keeps it as JSON. It is written before the
// guest is created, so that every attempt makes the same VM. All of it may be missing: then the
// planner does less, never more.
type Guest struct {
	// Name is the guest's name in the Spec.
	Name string `json:"name"`
	// Host is where it is. MovedFrom is where it was before Proxmox moved it there, until the
	// agent of its new host is seen to have access to it.
	Host      string `json:"host"`
	MovedFrom string `json:"movedFrom,omitempty"`
	// VMID is its VMID there.
	VMID int32 `json:"vmid"`
	// UUID is its smbios1 uuid, lower case.
	UUID string `json:"uuid"`
	// Generation counts its makings, from 1; 0 is a VM that was adopted.
	Generation int32 `json:"generation"`
	// MACs are its hardware addresses in order, upper case.
	MACs []string `json:"macs,omitempty"`
	// HostKeys are its public SSH host keys, authorized_keys format.
	HostKeys []string `json:"hostKeys,omitempty"`
	// MachineID is its machine-id; empty before its first boot.
	MachineID string `json:"machineID,omitempty"`
	// Addresses are where it was last seen, without prefix length.
	Addresses []string `json:"addresses,omitempty"`
	// Image is the name of the image it was made from, ImageSHA256 its digest in hex;
	// empty when not known.
	Image       string `json:"image,omitempty"`
	ImageSHA256 string `json:"imageSHA256,omitempty"`
	// CDROM and CDROMSHA256 are those of the ISO file in its drive.
	CDROM       string `json:"cdrom,omitempty"`
	CDROMSHA256 string `json:"cdromSHA256,omitempty"`
	// MemoryBytes is its memory as resolved at creation, in bytes.
	MemoryBytes int64 `json:"memoryBytes,omitempty"`
	// Joined says that it was seen as a member of the cluster once.
	Joined bool `json:"joined,omitempty"`
	// Made says that this was written before the guest was created, and that what was learned
	// since is in here. Only then does an empty MachineID prove that it never booted, and a
	// false Joined that no join of it ended. Of a guest that was recovered from its mark
	// nothing is proved.
	Made bool `json:"made,omitempty"`
	// Unverified says that the Spec's verify commands were not yet seen to succeed.
	Unverified bool `json:"unverified,omitempty"`

	// NodeName, Role and User are those that it was made with: of a guest that the
	// Spec dropped nothing else tells.
	NodeName string    `json:"nodeName,omitempty"`
	Role     spec.Role `json:"role,omitempty"`
	User     string    `json:"user,omitempty"`
	// Applied is what the Spec wanted of its VM when that was created or last changed. Found is
	// what the VM had before it was recreated, so that what people set in Proxmox is kept. Both
	// are nil when not known.
	Applied *homelabv1.Hardware `json:"applied,omitempty"`
	Found   *homelabv1.Hardware `json:"found,omitempty"`
	// Inside is what the Spec wanted inside the guest when it was created, and what it got since
	// (change.Inside); nil when not known.
	Inside map[string]string `json:"inside,omitempty"`
	// DataDisks are the disks of the Spec that its VM got, until they are released.
	DataDisks []Disk `json:"dataDisks,omitempty"`
	// Holder is the VM that its data disks were to be moved to, remembered before
	// they were; zero when they were seen back.
	Holder Holder `json:"holder,omitzero"`
	// Keeper is the VM that its system disk was last to be moved to, remembered before it was.
	Keeper Keeper `json:"keeper,omitzero"`
	// Disk says of which earlier VM of it the system disk is, after an undo; zero for its own.
	Disk DiskOf `json:"disk,omitzero"`
	// Began is when the making of this generation was begun, ReadyAt when it was
	// first well; zero when not known, or not yet.
	Began   time.Time `json:"began,omitzero"`
	ReadyAt time.Time `json:"readyAt,omitzero"`
	// Failures counts the generations in a row before this one that never were well.
	Failures int `json:"failures,omitempty"`
	// Attempts are what was tried since it was last seen well, oldest first.
	Attempts []Attempt `json:"attempts,omitempty"`
	// Resting says that it was last stopped on purpose, by us or as a standby, and
	// was not seen to run since.
	Resting bool `json:"resting,omitempty"`
	// Restarting says that the run that stopped it was to start it again. It counts only with Resting.
	Restarting bool `json:"restarting,omitempty"`
	// Recreating says that its recreation was begun and it was not well since.
	Recreating bool `json:"recreating,omitempty"`
	// K3s are the settings of k3s that it got from the Spec, K3sFiles digests of those in files of their own. NodeLabels and NodeTaints are those that its
	// Node got. Updating says that its k3s was being changed, and that this was not seen to end.
	K3s        map[string]string `json:"k3s,omitempty"`
	K3sFiles   map[string]string `json:"k3sFiles,omitempty"`
	NodeLabels []string          `json:"nodeLabels,omitempty"`
	NodeTaints []string          `json:"nodeTaints,omitempty"`
	Updating   bool              `json:"updating,omitempty"`
	// Cordoned says that a drain cordoned its Node. CordonManaged says that the Node itself can tell whether
	// a cordon is still that one; it cannot after the drain of an older agent.
	Cordoned      bool `json:"cordoned,omitempty"`
	CordonManaged bool `json:"cordonManaged,omitempty"`
	// BackAt is when it came back from a restart or an update; zero after its soak.
	BackAt time.Time `json:"backAt,omitzero"`
	// SavedConfig is the VM's configuration as it was before its last destruction,
	// SavedAt when it was read. Volumes are the volume ids that it had then.
	SavedConfig string    `json:"savedConfig,omitempty"`
	SavedAt     time.Time `json:"savedAt,omitzero"`
	Volumes     []string  `json:"volumes,omitempty"`
}

// AsCreated is a guest of the Spec as its VM is: what only a recreation changes stays as it was
// created. So the guest is reached, and known to the cluster, until it is recreated.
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
		c.NICs[i].Address = change.AddressBefore(r.Inside, r.Addresses, i, g.NICs[i].Address)
	}
	if r.Generation > 0 && (g.K3s != nil || r.Joined && r.Role != "") { // a member stays one without its key k3s
		m := spec.Member{}
		if g.K3s != nil {
			m = *g.K3s
		}
		m.Name = cmp.Or(r.NodeName, m.Name)
		if r.Joined {
			m.Role = cmp.Or(r.Role, m.Role)
		}
		c.K3s = &m
	}
	return &c
}

// Unused tells whether an interface was added after the guest's creation: the guest does not
// use it before it is recreated.
func (r Guest) Unused(nic int) bool {
	return r.Inside[change.AddressOf(0)] != "" && r.Inside[change.AddressOf(nic)] == ""
}

// Disk is a disk that outlives its guest.
type Disk struct {
	// Slot is where it is attached (scsi1), Storage the Proxmox storage, Size bytes.
	Slot    string `json:"slot"`
	Storage string `json:"storage"`
	Size    int64  `json:"size"`
}

// Holder is a VM without a guest that keeps data disks of one for a while. Its mark is that of
// HolderName.
type Holder struct {
	VMID int32 `json:"vmid"`
	// UUID is its smbios1 uuid, lower case.
	UUID string `json:"uuid"`
	// Generation is its guest's when the holder was made: its mark names that one.
	Generation int32 `json:"generation"`
}

// Keeper is a VM that keeps an earlier system disk of a guest.
type Keeper struct {
	VMID int32 `json:"vmid"`
	// UUID is its smbios1 uuid, lower case.
	UUID string `json:"uuid"`
	// Name stands in its mark: see mark.Kept. Generation is that of the disk.
	Name       string `json:"name"`
	Generation int32  `json:"generation"`
}

// DiskOf is the VM that a system disk was made for.
type DiskOf struct {
	UUID       string `json:"uuid"`
	Generation int32  `json:"generation"`
}

// SystemDiskOf is the VM that the guest's system disk was made for: its own of that uuid and
// generation, or after an undo an earlier one.
func (r Guest) SystemDiskOf(uuid string, generation int32) DiskOf {
	if r.Disk.UUID != "" && r.UUID == uuid && r.Generation == generation {
		return r.Disk
	}
	return DiskOf{UUID: uuid, Generation: generation}
}

// Attempt is one try to get a guest well without recreating it.
type Attempt struct {
	Action homelabv1.Action `json:"action"`
	At     time.Time        `json:"at"`
}
