package memorytest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// NASState says whether the NAS answers.
type NASState int

// These are the states of the NAS. The hosts' files show it as inactive and not mounted, unless it is online.
const (
	NASOnline NASState = iota
	// NASOff fails all that reads or writes the NAS.
	NASOff
	// NASStalls blocks all that reads or writes the NAS, until its state changes. A backup keeps its VM locked meanwhile.
	NASStalls
)

// NAS is the storage nas of all hosts.
type NAS struct {
	// Archives are the listed archives, oldest first. They have no files in Folder.
	Archives []*Archive
	State    NASState
	// Folder is what each host has at /mnt/pve/nas.
	Folder string
}

// Archive is the backup of a VM.
type Archive struct {
	Volid, Notes string
	// At is when the backup began, in whole seconds.
	At        time.Time
	By        Actor
	Protected bool
	// Host names the host that has written it.
	Host string
	// VM is a deep copy from the backup's start. Its Disks are only those that the archive has.
	VM *VM
	// Damaged is the caller's to set. A damaged archive is listed, and fails at the end of its restore.
	Damaged bool

	hostAccess []string
}

var errNASOff = fmt.Errorf("storage '%s' is not online", NASStorage)

// SetNAS changes the state of the NAS.
func (s *Site) SetNAS(state NASState) {
	s.NAS.State = state
	for _, h := range s.Hosts {
		h.cluster.writeFiles()
	}
	s.wake()
}

// ProtectArchive protects an archive, as the owner.
func (s *Site) ProtectArchive(a *Archive) { s.setProtection(a, true, ByOwner, nil) }

// DeleteArchive deletes an archive as the owner, who first ends its protection.
func (s *Site) DeleteArchive(a *Archive) {
	if slices.Contains(s.NAS.Archives, a) {
		s.deleteArchive(a, ByOwner, nil)
	}
}

func (s *Site) setProtection(a *Archive, protected bool, by Actor, h *Host) {
	verb := "unprotect"
	if protected {
		verb = "protect"
	}
	a.Protected = protected
	s.notifyArchive(ArchiveChanged, by, h, a, verb)
}

func (s *Site) deleteArchive(a *Archive, by Actor, h *Host) {
	s.notifyArchive(ArchiveDeleted, by, h, a, "delete")
	s.NAS.Archives = slices.DeleteFunc(slices.Clone(s.NAS.Archives), func(other *Archive) bool { return other == a })
}

func (s *Site) notifyArchive(kind ChangeKind, by Actor, h *Host, a *Archive, verb string) {
	s.notify(Change{Kind: kind, By: by, Host: h, Archive: a, Text: verb + " " + a.ShortName()})
}

// ShortName returns the archive's VMID and time, for a trace.
func (a *Archive) ShortName() string {
	return strings.TrimSuffix(strings.TrimPrefix(parse.VolumeName(a.Volid), "vzdump-qemu-"), ".vma.zst")
}

func (n *NAS) add(a *Archive) {
	n.Archives = append(n.Archives, a)
	slices.SortStableFunc(n.Archives, func(a, b *Archive) int { return a.At.Compare(b.At) })
}

func (n *NAS) find(volid string) (*Archive, error) {
	if n.State == NASOff {
		return nil, errNASOff
	}
	for _, a := range n.Archives {
		if a.Volid == volid {
			return a, nil
		}
	}
	return nil, fmt.Errorf("volume '%s' does not exist", volid)
}

// describe returns the archive as the real driver lists it.
func (a *Archive) describe() *homelabv1.Archive {
	listed := &homelabv1.Archive{
		Volid: a.Volid, Vmid: a.VM.VMID, At: timestamppb.New(a.At), Protected: a.Protected, Uuid: a.VM.UUID, Mark: a.VM.Mark, Name: a.VM.Name,
		Bytes: 1 << 20, Disks: map[string]string{}, HostAccess: slices.Clone(a.hostAccess),
	}
	for slot, disk := range a.VM.Disks {
		listed.Disks[slot] = LocalStorage
		listed.Bytes += disk.Size / 64
	}

	listed.Vmgenid = a.VM.config.GenerationID()
	backupjob.SetNotes(listed, a.Notes)
	return listed
}

// reachNAS waits while the NAS stalls, or until givesUp holds. It fails if the NAS is off.
func (t *task) reachNAS(givesUp func() bool) error {
	nas := &t.host.site.NAS
	if err := t.await(func() bool { return nas.State != NASStalls || givesUp() }); err != nil {
		return err
	}
	if nas.State == NASOff {
		return errNASOff
	}
	return nil
}

// transfer takes the time to write or read the archive of a VM. It ends early if givesUp holds.
func (t *task) transfer(v *VM, givesUp func() bool) error {
	site := t.host.site
	if err := t.reachNAS(givesUp); err != nil {
		return err
	}
	if err := t.awaitAtMost(site.Timing.copyTime(v), func() bool { return site.NAS.State == NASOff || givesUp() }); err != nil {
		return err
	}
	return t.reachNAS(givesUp)
}

func never() bool { return false }
