// Package memorytest is Proxmox in memory, with a driver for it. Tests run the real host agent on it, also inside testing/synctest: it
// starts no process, opens no socket, and holds no mutex while it waits.
//
// A VM has a configuration in Proxmox's format. The driver builds its calls with package args and judges configurations with package
// vmconfig, as the real driver does. Each call becomes a task, which takes time, outlives its caller, and dies with its host.
//
// The package has no containers, HA, replication, pools, hibernation or shared storage for disks. It leaves the inside of guests to
// its caller.
package memorytest

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
)

// Each host has these two storages, and this bridge.
const (
	LocalStorage = "local"
	NASStorage   = "nas"
	Bridge       = "vmbr0"
)

// Site is a set of hosts with one NAS. Its mutex guards the site and all that it refers to. The caller of a method of Site, Host or VM
// must hold the mutex, and no such method blocks. Only the methods of a driver lock the mutex themselves.
type Site struct {
	generationIDs int // the number of vmgenids that were assigned

	sync.Mutex

	Timing Timing
	// OnChange may be nil. It is called with the mutex held. It may set exported fields, but must call no method that changes the site.
	OnChange func(Change)
	// AtBoundary may be nil. It is called without the mutex, with a command such as "qm create 201". An error kills the command at that
	// boundary, and the driver returns the error.
	AtBoundary func(at Boundary, command string) error
	// Exec may be nil. It is called without the mutex, and runs a command in a guest whose QEMU guest agent answers.
	Exec func(*VM, *driverv1.ExecRequest) (*driverv1.ExecResponse, error)

	Hosts []*Host
	NAS   NAS

	dir        string
	changed    chan struct{} // closed and replaced at each change
	lastPID    int64
	archivedAt map[int32]time.Time // the time in the name of each VMID's latest archive
}

// Timing says how long Proxmox works. With the zero value, nothing takes time.
type Timing struct {
	// Call is the duration of each command that changes something.
	Call time.Duration
	// Shutdown is how long a guest needs to shut down. If it is zero, a shutdown that the guest ignores also fails at once.
	Shutdown time.Duration
	// Copy returns the duration of a VM's backup, restore or migration. It may be nil, and is called with the mutex held.
	Copy func(*VM) time.Duration
}

func (t Timing) copyTime(v *VM) time.Duration {
	if t.Copy == nil {
		return 0
	}
	return t.Copy(v)
}

// Boundary is a point in a command of the driver at which a test can kill it.
type Boundary string

// These are the boundaries.
const (
	// BeforeCommand and AfterCommand are passed by each command that changes something.
	BeforeCommand Boundary = "before"
	AfterCommand  Boundary = "after"
	// HalfCreated leaves a half-built VM with its volumes.
	HalfCreated Boundary = "half-created"
	// VolumesLeft leaves the volumes of a destroyed VM, as when a storage has failed to free them.
	VolumesLeft Boundary = "volumes left"
	// HalfDestroyed leaves a half-built VM without volumes.
	HalfDestroyed Boundary = "half-destroyed"
)

// Actor is who causes a change.
type Actor int

// These are the actors.
const (
	ByProduct Actor = iota // a call of the driver
	ByOwner                // a person in Proxmox
	ByJob                  // a backup job
	ByHost                 // a start at boot, a power cut, a reboot or a crash
)

func (a Actor) String() string { return [...]string{"product", "owner", "job", "host"}[a] }

// ChangeKind says what has happened.
type ChangeKind int

// These are the kinds of changes.
const (
	CallBegins     ChangeKind = iota // a command of the driver is about to take its time; VM may be nil
	VMCreated                        // the VM is complete, and has its identity
	VMChanged                        // its settings, its marker or its disks have changed
	VMStarted                        // the guest runs after a start, a reset or a resume
	VMStopped                        // a guest that ran, or was paused, has ended
	VMDestroyed                      // the VM has just been removed, and still has its Disks; it may have been incomplete
	VMMigrated                       // Host is the VM's new host
	RestoreBegins                    // VM is a stub, without identity and disks
	VMRestored                       // the stub has become the VM of Archive
	BackupBegins                     // Archive is set, but not listed yet
	BackupFailed                     // Archive is nil if the backup has not begun
	ArchiveWritten                   // the archive is listed now
	ArchiveChanged                   // its protection has changed
	ArchiveDeleted                   // the archive is about to leave NAS.Archives
	JobChanged                       // a backup job was created, changed or removed
)

// Change is something that has happened on the site. Host is nil if the owner has changed an archive.
type Change struct {
	Kind    ChangeKind
	By      Actor
	Host    *Host
	VM      *VM
	Archive *Archive
	// Text is one short line for a trace, such as "start 201".
	Text string
}

// NewSite returns a site without hosts, whose files are below dir. In a test with synctest, call it inside the bubble.
func NewSite(dir string) *Site {
	s := &Site{NAS: NAS{Folder: filepath.Join(dir, NASStorage)}, dir: dir, changed: make(chan struct{}), archivedAt: map[int32]time.Time{}}
	makeFolder(filepath.Join(s.NAS.Folder, "dump"))
	return s
}

// notify publishes a change to the host's files, to all that wait, and to OnChange.
func (s *Site) notify(c Change) {
	if c.Host != nil {
		c.Host.cluster.writeFiles()
	}
	s.wake()
	if s.OnChange != nil {
		s.OnChange(c)
	}
}

func (h *Host) notifyVM(kind ChangeKind, by Actor, v *VM, verb string) {
	h.site.notify(Change{Kind: kind, By: by, Host: h, VM: v, Text: fmt.Sprint(verb, " ", v.VMID)})
}

// wake makes all that wait check their conditions again.
func (s *Site) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// await releases the mutex until a condition holds. It returns false if ctx ends first.
func (s *Site) await(ctx context.Context, holds func() bool) bool {
	for !holds() {
		if ctx.Err() != nil {
			return false
		}

		changed := s.changed
		s.runUnlocked(func() {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		})
	}
	return true
}

// runUnlocked releases the mutex while f runs, and locks it again even if f panics.
func (s *Site) runUnlocked(f func()) {
	s.Unlock()
	defer s.Lock()
	f()
}
