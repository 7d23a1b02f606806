package args

import (
	"maps"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const backupJobs = "/cluster/backup"

// jobDefaults returns a copy of a job's options, or the options of a new job if job is nil. An archive's contents have no checksum,
// so only the compression detects damage.
func jobDefaults(job map[string]string) map[string]string {
	if job != nil {
		return maps.Clone(job)
	}
	return map[string]string{"mode": "snapshot", "compress": "zstd", "repeat-missed": "1"}
}

// CreateBackupJob creates a backup job. former has the options of the job that it replaces, or is nil.
func CreateBackupJob(job *homelabv1.BackupJob, former map[string]string) Call {
	options := jobDefaults(former)
	for _, name := range []string{"all", "exclude", "pool", "dumpdir"} { // they conflict with the VMIDs or the storage
		delete(options, name)
	}
	maps.Copy(options, managedJobOptions(job))
	return Call{Program: "pvesh", Args: appendOptions([]string{"create", backupJobs, "--id", job.GetId()}, options)}
}

// ChangeBackupJob sets the options of a job that homelab manages. Proxmox keeps the other options.
func ChangeBackupJob(job *homelabv1.BackupJob) Call {
	argv := appendOptions([]string{"set", backupJobs + "/" + job.GetId()}, managedJobOptions(job))
	if job.GetFleecing() == "" {
		argv = append(argv, "--delete", "fleecing")
	}
	return Call{Program: "pvesh", Args: argv}
}

// DeleteBackupJob removes a job. Its archives stay.
func DeleteBackupJob(id string) Call {
	return Call{Program: "pvesh", Args: []string{"delete", backupJobs + "/" + id}}
}

// ExpectMount makes a directory storage inactive while nothing is mounted at a mount point.
func ExpectMount(storage, mountPoint string) Call {
	return pvesm("set", storage, "--is_mountpoint", mountPoint)
}

func managedJobOptions(job *homelabv1.BackupJob) map[string]string {
	var vmids []string
	for _, vmid := range job.GetVmids() {
		vmids = append(vmids, strconv.Itoa(int(vmid)))
	}
	remove := "1"
	if job.GetSkipsPruning() {
		remove = "0"
	}

	return map[string]string{
		"vmid": strings.Join(vmids, ","), "storage": job.GetStorage(), "schedule": job.GetSchedule(), "enabled": "1", "remove": remove,
		"prune-backups": job.GetRetention(), "notes-template": job.GetNotesTemplate(), "comment": job.GetComment(), "fleecing": job.GetFleecing(),
	}
}
