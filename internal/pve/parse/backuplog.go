package parse

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// BackupTask is the type of the task that backs up VMs.
const BackupTask = "vzdump"

// BackupLog is the log of a BackupTask.
type BackupLog struct {
	// Storage is "" if the log names none. VMIDs is empty unless the job lists its VMs.
	Storage string
	VMIDs   []int32
	// Errors has an entry for each VM whose backup has ended. The entry of a success is "".
	Errors map[int32]string
	// lastError is the last error in the log.
	lastError string
}

var (
	jobStart      = regexp.MustCompile(`(?m)^INFO: starting new backup job: vzdump(.*)`)
	failedStorage = regexp.MustCompile(`could not (?:activate storage|get storage information for) '([^']+)'`)
	backupEnd     = regexp.MustCompile(`^(?:INFO: Finished Backup of VM (\d+) |ERROR: Backup of VM (\d+) failed - (.*))`)
	// compressorError matches the complaint of the program that writes the archive. Proxmox itself sees only a broken pipe.
	compressorError = regexp.MustCompile(`^(?:zstd|gzip|pigz|lzop|cstream): .*`)
)

// VzdumpLog parses the log of a BackupTask.
func VzdumpLog(text []byte) BackupLog {
	log := BackupLog{Errors: map[int32]string{}}
	if m := jobStart.FindSubmatch(text); m != nil {
		options := vzdumpOptions(string(m[1]))
		log.Storage = options["storage"]
		log.VMIDs = vmidsIn(options["vmid"])
	} else if m := failedStorage.FindSubmatch(text); m != nil {
		log.Storage = string(m[1])
	}

	cause := ""
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		cause = cmp.Or(cause, compressorError.FindString(line))
		if message, isError := strings.CutPrefix(line, "ERROR: "); isError {
			log.lastError = message
		}

		if m := backupEnd.FindStringSubmatch(line); m != nil {
			log.Errors[parseInt32(cmp.Or(m[1], m[2]), 0)] = m[3]
			if m[3] != "" && cause != "" {
				log.Errors[parseInt32(m[2], 0)] = cause
			}
			cause = ""
		}
	}
	return log
}

// ResultFor returns the error of a VM's backup in a task, or "" for a success. ok is false if the task did not concern the VM.
func (log BackupLog) ResultFor(vmid int32, task EndedTask) (failure string, ok bool) {
	if failure, ok := log.Errors[vmid]; ok {
		return failure, true
	}
	if task.succeeded() || task.Status == "job errors" { // the task has reached each of its VMs
		return "", false
	}

	// The whole task has failed. One that gives up before its first line names no VM. The caller knows which VMs the jobs select.
	named := slices.Concat(log.VMIDs, task.VMIDs())
	failure = task.Status
	if failure == "unexpected status" {
		failure = cmp.Or(log.lastError, failure)
	}
	return failure, len(named) == 0 || slices.Contains(named, vmid)
}
