package years

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/years/oracle"
)

// insides is what the disks of guests contain. The content of a volume is a key of systems or of writes, whose values never
// change. An archive therefore keeps what its VM had.
type insides struct {
	systems  map[string]system
	writes   map[string]*oracle.Write
	lastFile int
	// owners has the guest of each VM, by its uuid.
	owners map[string]*entry
	// staged has the copies of restores of files, by their entries and calls.
	staged map[string]stagedCopy
	// setAside has the last restore that has replaced the claim's files; nil for none.
	setAside *setAside
	// stalled has the time at which each VM has last begun to stall.
	stalled map[*memorytest.VM]time.Time
	cluster *cluster // nil before the first one
	sshd    sshd
}

// system is the content of a system disk. It is the zero value before the first boot.
type system struct {
	machineID, instanceID string
	kernels               kernels
	k3s                   installation
}

// kernels are the updates of a machine, each as the number of a kernel.
type kernels struct{ offered, installed, running int }

func (k *kernels) boot()    { k.running = k.installed }
func (k *kernels) install() { k.installed = k.offered }

func (k kernels) packages() *homelabv1.Packages {
	name := func(number int) string { return fmt.Sprint("6.8.", number) }
	p := &homelabv1.Packages{Known: fact.Yes(""), Manager: "apt", At: timestamppb.Now(), RunningKernel: name(k.running)}
	if k.offered > k.installed {
		p.Updates = 1
		p.Kernel = name(k.offered)
		p.Names = []string{"linux-image-" + p.GetKernel()}
		p.Versions = []string{"linux-image-" + p.GetKernel() + "=1"}
	}

	if k.installed > k.running {
		p.NextKernel = name(k.installed)
		p.RebootNeeded = "kernel " + p.GetNextKernel() + " is installed, and an older one runs"
	}
	return p
}

func (w *world) initInsides() {
	w.insides = insides{
		systems: map[string]system{}, writes: map[string]*oracle.Write{}, owners: map[string]*entry{}, staged: map[string]stagedCopy{},
		stalled: map[*memorytest.VM]time.Time{}, sshd: newSSHD(),
	}
}

// entryOf returns the guest for which a VM was created, or nil for a template or a placeholder VM.
func (w *world) entryOf(v *memorytest.VM) *entry { return w.owners[v.UUID] }

func (w *world) systemOf(v *memorytest.VM) system {
	if disk := v.Disks[systemSlot]; disk != nil {
		return w.systems[disk.Content]
	}
	return system{}
}

func (w *world) changeSystem(v *memorytest.VM, change func(*system)) {
	disk := v.Disks[systemSlot]
	if disk == nil {
		return
	}

	s := w.systems[disk.Content]
	change(&s)
	disk.Content = fmt.Sprint("system-", len(w.systems))
	w.systems[disk.Content] = s
}

// dataOf returns nil if a VM has no data disk, or an empty one.
func (w *world) dataOf(v *memorytest.VM) *oracle.Write {
	if disk := v.Disks[dataSlot]; disk != nil {
		return w.writes[disk.Content]
	}
	return nil
}

func (w *world) filesOf(v *memorytest.VM) []int {
	if data := w.dataOf(v); data != nil {
		return slices.Clone(data.Files)
	}
	return nil
}

// writeFiles lets a guest leave these files on its data disk.
func (w *world) writeFiles(v *memorytest.VM, files []int) {
	disk := v.Disks[dataSlot]
	if disk == nil {
		return
	}

	written := w.oracle.Write(w.entryOf(v).name, w.dataOf(v), files)
	disk.Content = fmt.Sprint("write-", len(w.writes))
	w.writes[disk.Content] = written
}

// addFile adds a file to a guest's data disk, or a library to an empty disk.
func (w *world) addFile(v *memorytest.VM) {
	count := 1
	if w.dataOf(v) == nil {
		count = libraryFiles
	}

	files := w.filesOf(v)
	for range count {
		w.lastFile++
		files = append(files, w.lastFile)
	}
	w.writeFiles(v, files)
}

// bootSystem is what happens inside a VM that starts.
func (w *world) bootSystem(v *memorytest.VM) {
	w.changeSystem(v, func(s *system) {
		if s.machineID == "" {
			s.machineID = fmt.Sprintf("%.16x", sha256.Sum256([]byte(v.UUID)))
			s.instanceID = v.UUID + "-" + generationOf(v)
		}
		s.kernels.boot()
	})
	w.addFile(v)

	v.GuestAgent = false
	w.later(bootTime, func() {
		v.GuestAgent = isUp(v)
		w.stir()
	})
}

// generationOf returns the generation in a VM's marker, which cloud-init gets in its instance-id.
func generationOf(v *memorytest.VM) string {
	if fields := strings.Split(v.Mark, ":"); len(fields) > 3 {
		return fields[3]
	}
	return "0"
}

// isUp reports whether the system in a VM has booted.
func isUp(v *memorytest.VM) bool {
	return v.State == memorytest.Running && time.Since(v.Started) >= bootTime && v.Disks[systemSlot] != nil
}

// answers reports whether the system in a VM has booted, and does not stall.
func (w *world) answers(v *memorytest.VM) bool {
	return isUp(v) && time.Since(w.stalled[v]) >= stallTime
}

// placedVM is a VM with its host.
type placedVM struct {
	*memorytest.VM
	host *host
}

// fleetVMs returns the VMs on the hosts that belong to the fleet.
func (w *world) fleetVMs() (all []placedVM) {
	for _, h := range w.hosts {
		if h.isRemoved {
			continue
		}
		for _, v := range h.SortedVMs() {
			all = append(all, placedVM{v, h})
		}
	}
	return all
}

// findCurrentVM returns the VM that has a guest's latest write. Of several, it prefers one that runs, and then the one that started last.
func (w *world) findCurrentVM(name string) (current placedVM, found bool) {
	for _, v := range w.fleetVMs() {
		e := w.entryOf(v.VM)
		if e == nil || e.name != name || !w.oracle.IsCurrent(name, w.dataOf(v.VM)) {
			continue
		}
		if v.State == memorytest.Running {
			return v, true
		}
		if !found || v.Started.After(current.Started) {
			current = v
			found = true
		}
	}
	return current, found
}

func (w *world) guestRuns(name string) bool {
	v, found := w.findCurrentVM(name)
	return found && v.State == memorytest.Running
}

func (w *world) allGuestsRun() bool {
	return !slices.ContainsFunc(w.entries, func(e *entry) bool { return !w.guestRuns(e.name) })
}
