package memorytest

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// VMState is the state of a VM's QEMU process.
type VMState int

// These are the states of a VM.
const (
	Stopped VMState = iota
	Running
	Paused
	// Prelaunch is a stopped VM for whose backup Proxmox has started QEMU. The guest has not run.
	Prelaunch
)

func (s VMState) String() string { return [...]string{"stopped", "running", "paused", "prelaunch"}[s] }

// Fault is a fault of a VM's process or of its guest.
type Fault int

// These are the faults of a VM.
const (
	NoFault Fault = iota
	// IgnoresShutdown is a guest that hangs. A reset ends the fault.
	IgnoresShutdown
	// QEMUHangs makes the power state unknown. Only a forced stop works.
	QEMUHangs
	// ProcessUnknown also hides whether the VM has a process.
	ProcessUnknown
)

// VM is a VM, or the stub of one. It stays the same value through a restore from its stub, and through a migration.
type VM struct {
	VMID int32
	// These fields follow the configuration. To change them, call Host.SetVM. Hardware includes the pending changes.
	Name, UUID, Mark, Lock string
	Template               bool
	Hardware               *homelabv1.Hardware
	// Disks are the volumes with data by slot, also the detached ones (unused0).
	Disks map[string]*Volume

	State VMState
	// Started is when the guest last began to boot.
	Started time.Time
	// RestoredFrom is nil unless the VM was made by a restore.
	RestoredFrom *Archive

	// The caller may set the remaining exported fields.

	// GuestAgent is true if the QEMU guest agent answers while the VM runs. It reports Addresses, or else the fixed addresses.
	GuestAgent bool
	Addresses  []string
	// Fault ends with the VM's process.
	Fault Fault

	config         *parse.Config
	text           string
	processStarted time.Time

	// Observations are frequent, so these values are derived once for each configuration.
	described      *homelabv1.VirtualMachine
	volids         []string
	fixedAddresses []string
	hasAgent       bool
}

// Config returns the text of the VM's configuration file.
func (v *VM) Config() string { return v.text }

// load replaces the VM's configuration. volumes are those of its host.
func (v *VM) load(text string, volumes map[string]*Volume) {
	c := parse.VM([]byte(text))
	v.config = c
	v.text = text
	v.described = vmconfig.Describe(v.VMID, c)
	v.volids = c.Volumes()
	v.fixedAddresses = c.FixedAddresses()
	v.hasAgent = c.HasGuestAgent()

	v.Name = c.Name()
	v.UUID = c.UUID()
	v.Mark = c.Mark()
	v.Lock = c.Lock()
	v.Template = c.IsTemplate()
	v.Hardware = v.described.GetHardware()

	v.Disks = map[string]*Volume{}
	for _, d := range c.Main.Drives() {
		if volume := volumes[d.Volid]; volume != nil && !d.CDROM {
			v.Disks[d.Slot] = volume
		}
	}
}

// WriteConfig writes the configuration file of a VMID, as an editor would, and returns the VM. It notifies no change.
func (h *Host) WriteConfig(vmid int32, text string) *VM {
	v := h.VMs[vmid]
	if v == nil {
		v = &VM{VMID: vmid}
		h.VMs[vmid] = v
	}
	v.load(text, h.Volumes)
	h.cluster.writeFiles()
	h.site.wake()
	return v
}

// RemoveConfig removes the configuration file of a VMID, and leaves its volumes. It notifies no change.
func (h *Host) RemoveConfig(vmid int32) {
	delete(h.VMs, vmid)
	h.cluster.writeFiles()
	h.site.wake()
}

// saveConfig writes the changes that were made to v.config.
func (h *Host) saveConfig(v *VM) { h.WriteConfig(v.VMID, formatConfig(v.config)) }

// encoder encodes text as Proxmox does in descriptions and comments.
var encoder = strings.NewReplacer("%", "%25", ":", "%3A", "\n", "%0A")

func formatConfig(c *parse.Config) string {
	var text strings.Builder
	for _, section := range c.Sections() {
		if section.Name != "" && len(section.Keys) > 0 {
			fmt.Fprintf(&text, "\n[%s]\n", section.Name)
		}
		for line := range strings.Lines(section.Description) {
			fmt.Fprintf(&text, "#%s\n", encoder.Replace(strings.TrimSuffix(line, "\n")))
		}
		for _, key := range slices.Sorted(maps.Keys(section.Keys)) {
			fmt.Fprintf(&text, "%s: %s\n", key, section.Keys[key])
		}
	}
	return text.String()
}

// setLock sets the VM's lock, or removes it if lock is empty.
func (h *Host) setLock(v *VM, lock string) {
	putSetting(v.config.Main.Keys, "lock", lock)
	h.saveConfig(v)
}

func (v *VM) checkUnlocked() error {
	if v.Lock != "" {
		return fmt.Errorf("VM is locked (%s)", v.Lock)
	}
	return nil
}

// isOpenForBackup reports whether the VM has a process during a backup. Proxmox then starts or resumes the VM despite its lock.
func (v *VM) isOpenForBackup() bool { return v.Lock == parse.BackupLock && v.State != Stopped }

// start does the work of qm start, and of qm resume.
func (h *Host) start(v *VM, by Actor) error {
	if err := h.checkQuorum(); err != nil {
		return err
	}
	if err := v.checkUnlocked(); err != nil && !v.isOpenForBackup() {
		return err
	}

	switch v.State {
	case Running:
		return nil
	case Paused:
		v.State = Running
		h.notifyVM(VMStarted, by, v, "resume")
		return nil
	case Stopped:
		if err := h.launchQEMU(v); err != nil {
			return err
		}
	case Prelaunch:
	}

	v.State = Running
	v.Started = time.Now()
	v.processStarted = v.Started
	h.notifyVM(VMStarted, by, v, "start")
	return nil
}

// launchQEMU applies the pending changes of a stopped VM, and leaves the VM in Prelaunch. It fails if a disk or a snippet is missing.
func (h *Host) launchQEMU(v *VM) error {
	if len(v.config.Pending.Keys) > 0 {
		h.applySettings(v, v.config.AtNextStart().Main.Keys)
	}

	for _, d := range v.config.Main.Drives() {
		if d.IsDisk() && h.Volumes[d.Volid] == nil {
			return fmt.Errorf("volume '%s' does not exist", d.Volid)
		}
	}
	if v.described.GetCloudInitDrive() == homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_INSERTED {
		for _, snippet := range v.described.GetSnippets() {
			if !h.hasFile(snippet) {
				return fmt.Errorf("volume '%s' does not exist", snippet)
			}
		}
	}

	v.State = Prelaunch
	return nil
}

// hasFile reports whether a snippet or an ISO file exists on the storage local.
func (h *Host) hasFile(volid string) bool {
	folder := "snippets"
	if parse.IsISO(volid) {
		folder = "template/iso"
	}
	_, err := os.Stat(h.path(localFolder, folder, parse.VolumeName(volid)))
	return err == nil && parse.Storage(volid) == LocalStorage
}

// stop ends the VM's process, if it has one.
func (h *Host) stop(v *VM, by Actor, verb string) {
	hasRun := v.State == Running || v.State == Paused
	v.State = Stopped
	v.Fault = NoFault
	h.site.wake()
	if hasRun {
		h.notifyVM(VMStopped, by, v, verb)
	}
}

// destroy removes a stopped VM with its own volumes. purge also takes the VM out of the backup jobs.
func (h *Host) destroy(v *VM, by Actor, purge bool) {
	h.freeVolumesOf(v)
	h.RemoveConfig(v.VMID)
	h.notifyVM(VMDestroyed, by, v, "destroy")
	if purge {
		h.removeFromJobs(v.VMID, by)
	}
}

// newGenerationID returns the vmgenid for a VM that is cloned or restored.
func (s *Site) newGenerationID() string {
	s.generationIDs++
	return fmt.Sprintf("00000000-0000-4000-8000-%012x", s.generationIDs)
}
