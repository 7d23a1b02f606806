package memorytest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// These are how long Proxmox waits for another backup on the host, and for the lock file of a VM.
const (
	globalLockTimeout = 180 * time.Minute
	lockFileTimeout   = 10 * time.Second
)

// backup is one run of vzdump.
type backup struct {
	vmids                  []int32
	storage, notesTemplate string
	retention              string // empty for that of the storage
	prunes, protects       bool
}

// run backs up the VMs in turn. It returns the first failure.
func (b backup) run(t *task) error {
	h := t.host
	if err := b.checkStorage(h); err != nil {
		return b.failAsWhole(t, b.storage, err)
	}
	if err := t.awaitAtMost(globalLockTimeout, func() bool { return h.dumping == nil }); err != nil {
		return b.failAsWhole(t, "", err)
	}
	if h.dumping != nil {
		return b.failAsWhole(t, "", errors.New("can't acquire lock '/var/run/vzdump.lock' - got timeout"))
	}
	h.dumping = t

	var failures []error
	for _, vmid := range b.vmids {
		failures = append(failures, b.saveVM(t, vmid))
	}
	for i, vmid := range b.vmids {
		h.historyOf(vmid).recordBackup(b.storage, failures[i])
	}
	return cmp.Or(failures...)
}

func (b backup) checkStorage(h *Host) error {
	switch {
	case b.storage != NASStorage:
		return fmt.Errorf("could not get storage information for '%s': can't use storage '%[1]s' for backups - wrong content type", b.storage)
	case h.site.NAS.State == NASOff:
		return fmt.Errorf("could not activate storage '%s': %w", b.storage, errNASOff)
	}
	return nil
}

// failAsWhole records a failure before the first VM. Unless the task names a VM, the real driver reports that failure for all VMs.
func (b backup) failAsWhole(t *task, storage string, err error) error {
	h := t.host
	for _, v := range h.SortedVMs() {
		isSelected := slices.Contains(b.vmids, v.VMID)
		if isSelected || len(t.vmids) == 0 {
			h.historyOf(v.VMID).recordBackup(storage, err)
		}
		if isSelected {
			t.notifyBackupFailed(v, nil, err)
		}
	}
	return err
}

// recordBackup records the result of a backup. storage is empty if the task has ended before it named one.
func (past *history) recordBackup(storage string, err error) {
	now := time.Now().Truncate(time.Second)
	past.failedBackups = slices.DeleteFunc(past.failedBackups, func(f *homelabv1.FailedBackup) bool {
		return f.GetStorage() == "" || f.GetStorage() == storage
	})

	if err != nil {
		past.failedBackups = slices.Insert(past.failedBackups, 0, &homelabv1.FailedBackup{At: timestamppb.New(now), Error: err.Error(), Storage: storage})
	}
	if storage == NASStorage {
		past.backupEnded = now
	}
}

func (t *task) notifyBackupFailed(v *VM, a *Archive, err error) {
	t.host.site.notify(Change{Kind: BackupFailed, By: t.by, Host: t.host, VM: v, Archive: a, Text: fmt.Sprintf("backup of %d failed: %v", v.VMID, err)})
}

// saveVM writes the archive of one VM, and prunes the older ones.
func (b backup) saveVM(t *task, vmid int32) error {
	h := t.host
	if err := t.awaitAtMost(lockFileTimeout, func() bool { return !h.hasTaskBesidesBackup(vmid) }); err != nil {
		return err
	}
	v := h.VMs[vmid]
	if v == nil {
		return fmt.Errorf("unable to find VM '%d'", vmid)
	}
	if err := cmp.Or(b.checkLimit(h, vmid), h.checkIdle(v), h.checkQuorum(), v.checkUnlocked()); err != nil {
		t.notifyBackupFailed(v, nil, err)
		return err
	}

	a := b.newArchive(t, v)
	log := fmt.Sprintf("%s INFO: Starting Backup of VM %d (qemu)\n", a.At.Format(time.DateTime), vmid)
	log += fmt.Sprintf("%s INFO: creating vzdump archive '%s/dump/%s'\n", a.At.Format(time.DateTime), nasFolder, parse.VolumeName(a.Volid))
	h.writeBackupLog(vmid, log)

	if err := t.writeArchive(v, a); err != nil {
		t.notifyBackupFailed(v, a, err)
		return err
	}
	h.writeBackupLog(vmid, log+fmt.Sprintf("%s INFO: Finished Backup of VM %d (00:00:00)\n", time.Now().Format(time.DateTime), vmid))
	h.site.NAS.add(a)
	h.site.notify(Change{Kind: ArchiveWritten, By: t.by, Host: h, VM: v, Archive: a, Text: "write " + a.ShortName()})

	if b.prunes {
		b.prune(t, vmid)
	}
	return nil
}

// writeArchive locks the VM while its disks are copied. For a stopped VM, Proxmox starts QEMU, and ends it again unless somebody has
// started the guest meanwhile.
func (t *task) writeArchive(v *VM, a *Archive) error {
	h := t.host
	h.setLock(v, parse.BackupLock)
	defer func() {
		if t.killed {
			return
		}
		if v.State == Prelaunch {
			v.State = Stopped
		}
		h.setLock(v, "")
	}()

	needsQEMU := len(a.VM.Disks) > 0 && !v.Template
	if needsQEMU && v.State == Stopped {
		if err := h.launchQEMU(v); err != nil {
			return err
		}
	}
	h.site.notify(Change{Kind: BackupBegins, By: t.by, Host: h, VM: v, Archive: a, Text: fmt.Sprint("back up ", v.VMID)})

	hasCrashed := func() bool { return needsQEMU && v.State == Stopped }
	if err := t.transfer(v, hasCrashed); err != nil {
		return err
	}
	if hasCrashed() {
		return fmt.Errorf("VM %d not running", v.VMID)
	}
	return nil
}

func (b backup) newArchive(t *task, v *VM) *Archive {
	h := t.host
	at := time.Now().Truncate(time.Second)
	if last := h.site.archivedAt[v.VMID]; !at.After(last) { // a backup may take no time here, and each archive needs its own name
		at = last.Add(time.Second)
	}
	h.site.archivedAt[v.VMID] = at

	notes := strings.NewReplacer(`\\`, `\`, `\n`, "\n", "{{guestname}}", cmp.Or(v.Name, fmt.Sprint("VM ", v.VMID)), "{{vmid}}", fmt.Sprint(v.VMID),
		"{{node}}", h.Name, "{{cluster}}", cmp.Or(h.cluster.name, "standalone node")).Replace(b.notesTemplate)
	saved := copyForArchive(v)
	return &Archive{
		Volid: fmt.Sprintf("%s:backup/vzdump-qemu-%d-%s.vma.zst", NASStorage, v.VMID, at.Format("2006_01_02-15_04_05")),
		Notes: notes, At: at, By: t.by, Protected: b.protects, Host: h.Name, VM: saved,
		hostAccess: parse.HostAccess(saved.text, func(d parse.Drive) bool { return saved.Disks[d.Slot] != nil }),
	}
}

// copyForArchive copies a VM without its snapshots, its pending changes, its unused disks and the content of disks with backup=0.
func copyForArchive(v *VM) *VM {
	main := v.config.Main
	main.Keys = maps.Clone(main.Keys)
	maps.DeleteFunc(main.Keys, func(key, _ string) bool { return parse.IsUnusedSlot(key) })

	volumes := map[string]*Volume{}
	for slot, disk := range v.Disks {
		if setting := main.Keys[slot]; setting != "" && !parse.IsExcludedDrive(slot+": "+setting) {
			volumes[disk.ID] = new(*disk)
		}
	}

	saved := &VM{VMID: v.VMID, State: v.State, Started: v.Started, GuestAgent: v.GuestAgent}
	saved.load(formatConfig(&parse.Config{Main: main}), volumes)
	return saved
}

func (b backup) retentionOn(h *Host) backupjob.Retention {
	return backupjob.ParseRetention(cmp.Or(b.retention, h.cluster.nasRetention))
}

// checkLimit refuses a backup that does not prune, once the VMID has as many archives as the retention keeps.
func (b backup) checkLimit(h *Host, vmid int32) error {
	limit := b.retentionOn(h).Limit()
	if !b.prunes && limit > 0 && len(h.site.NAS.listPrunable(vmid)) >= limit {
		return fmt.Errorf("there is a max backup limit of %d enforced by the target storage or the vzdump parameters", limit)
	}
	return nil
}

// prune deletes the archives of a VMID that the retention does not keep, whichever VM or host has written them.
func (b backup) prune(t *task, vmid int32) {
	site := t.host.site
	for _, surplus := range b.retentionOn(t.host).Surplus(site.NAS.listPrunable(vmid), time.Local) {
		if a, err := site.NAS.find(surplus.GetVolid()); err == nil {
			site.deleteArchive(a, t.by, t.host)
		}
	}
}

// listPrunable returns the unprotected archives of a VMID, newest first.
func (n *NAS) listPrunable(vmid int32) (archives []*homelabv1.Archive) {
	for _, a := range slices.Backward(n.Archives) {
		if a.VM.VMID == vmid && !a.Protected {
			archives = append(archives, a.describe())
		}
	}
	return archives
}
