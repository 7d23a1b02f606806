package args

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// notForOneBackup are the options of a job that say when it runs, which VMs it selects, and what it deletes.
var notForOneBackup = strings.Fields("schedule starttime dow enabled comment repeat-missed node vmid all pool exclude dumpdir maxfiles")

// BackUp writes a backup of a VM with the options of a job, and prunes nothing. job is nil if there is no job. The backup is
// protected if its notes say so. With --remove 0 alone,
// Proxmox refuses the backup once the VM has as many archives as the storage's retention keeps.
//
// The call names no VMID, because vzdump can wait for hours behind another backup. Proxmox locks the VM when its turn has come.
func BackUp(vmid int32, storage, notesTemplate string, job map[string]string) (Call, error) {
	if !storageID.MatchString(storage) {
		return Call{}, errdefs.Errorf(errdefs.ErrInvalid, "%q is not a valid storage name", storage)
	}

	options := jobDefaults(job)
	for _, name := range notForOneBackup {
		delete(options, name)
	}
	maps.Copy(options, map[string]string{
		"storage": storage, "remove": "0", "prune-backups": "keep-all=1", "notes-template": notesTemplate,
	})
	delete(options, "protected")
	if strings.Contains(notesTemplate, backupjob.Protected) {
		options["protected"] = "1"
	}
	return Call{Program: "vzdump", Args: appendOptions([]string{strconv.Itoa(int(vmid))}, options), Abortable: true}, nil
}

// DeleteBackup deletes a backup with its log and its notes. pvesm exits with 0 even if that fails.
func DeleteBackup(archive string) (Call, error) {
	if _, name, _ := strings.Cut(archive, ":"); !strings.HasPrefix(name, "backup/") {
		return Call{}, errdefs.Errorf(errdefs.ErrInvalid, "%q is not a backup", archive)
	}
	return pvesm("free", archive), checkArchive(archive)
}

// ReadBackup prints the notes and the protection of a backup.
func ReadBackup(node, archive string) (Call, error) {
	return Call{Program: "pvesh", Args: []string{"get", backupPath(node, archive), "--output-format", "json"}}, checkArchive(archive)
}

// ChangeBackup writes the notes of a backup, and then its protection if that changes.
func ChangeBackup(node string, c *homelabv1.ArchiveChange, notes string) Call {
	argv := []string{"set", backupPath(node, c.GetArchive().GetVolid()), "--notes", notes}
	switch {
	case c.GetProtected() == c.GetArchive().GetProtected():
	case c.GetProtected():
		argv = append(argv, "--protected", "1")
	default:
		argv = append(argv, "--protected", "0")
	}
	return Call{Program: "pvesh", Args: argv}
}

func backupPath(node, archive string) string {
	return "/nodes/" + node + "/storage/" + parse.Storage(archive) + "/content/" + archive
}

// appendOptions appends the options that have a value, sorted by name.
func appendOptions(argv []string, options map[string]string) []string {
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if options[name] != "" {
			argv = append(argv, "--"+name, options[name])
		}
	}
	return argv
}
