package change

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/spec"
)

// A guest's backup key is compared with its system disk only, so a data disk that somebody excluded from backups in Proxmox stays excluded.
// Once one disk has a backup key of its own, all disks of the Spec are compared.

// allDisks returns the system disk, if there is one, and the data disks.
func allDisks(h *homelabv1.Hardware) []*homelabv1.Disk {
	if h.GetSystemDisk() == nil {
		return h.GetDataDisks()
	}
	return diskslot.AllDisks(h)
}

// setBackups sets Backup of all disks if any of them has the key in the Spec.
func setBackups(h *homelabv1.Hardware, g *spec.Guest) {
	keys := []spec.Backup{g.DiskBackup}
	for _, d := range g.DataDisks {
		keys = append(keys, d.Backup)
	}
	if !slices.ContainsFunc(keys, func(key spec.Backup) bool { return key != "" }) {
		return
	}
	for i, d := range allDisks(h) {
		d.Backup = archiveOf(g.Excludes(keys[i]))
	}
}

// resetBackups gives the guest's value to the disks that had their own in applied.
func resetBackups(t, applied *homelabv1.Hardware) {
	for _, d := range allDisks(t) {
		if !hasArchive(d) && hasArchive(findDisk(allDisks(applied), d.GetSlot())) {
			d.Backup = archiveOf(t.GetExcludeFromBackup())
		}
	}
}

func hasArchive(d *homelabv1.Disk) bool { return d.GetBackup() != homelabv1.Backup_BACKUP_UNSPECIFIED }

func archiveOf(exclude bool) homelabv1.Backup {
	if exclude {
		return homelabv1.Backup_BACKUP_EXCLUDE
	}
	return homelabv1.Backup_BACKUP_INCLUDE
}

// compareArchives compares what backups include. A driver that reports no Backup of a disk cannot set it either.
func (l *changeList) compareArchives(target, have *homelabv1.Hardware) {
	if !hasArchive(target.GetSystemDisk()) {
		l.addIfDifferent("backup", "backup", archiveText(have, nil), archiveText(target, nil))
	}
	for _, d := range allDisks(target) {
		h := findDisk(allDisks(have), d.GetSlot())
		from := archiveText(have, h)
		to := archiveText(target, d)
		switch {
		case h == nil || !hasArchive(d) || from == to:
		case hasArchive(h):
			l.addIfDifferent(d.GetSlot()+".backup", "backup", from, to)
		default:
			l.add(d.GetSlot()+".backup", from, to, homelabv1.ChangeCost_CHANGE_COST_REFUSED)
		}
	}
}

func archiveText(h *homelabv1.Hardware, d *homelabv1.Disk) string {
	if inherited := !hasArchive(d) && h.GetExcludeFromBackup(); inherited || d.GetBackup() == homelabv1.Backup_BACKUP_EXCLUDE {
		return string(spec.BackupExclude)
	}
	return string(spec.BackupInclude)
}
