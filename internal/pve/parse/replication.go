package parse

import (
	"regexp"
	"strings"
)

// ReplicationJob is one job of replication.cfg.
type ReplicationJob struct {
	// ID is the job's name: the guest's VMID and a number (201-0).
	ID string
	// VMID is the guest that is replicated.
	VMID int32
	// Target is the node that gets the copies.
	Target string
	// Removing is true if the job is marked for removal.
	Removing bool
}

var replicationHead = regexp.MustCompile(`^\S+:\s*((\d+)-\d+)\s*$`)

// ReplicationJobs reads /etc/pve/replication.cfg.
func ReplicationJobs(text []byte) []ReplicationJob {
	var jobs []ReplicationJob
	for line := range strings.Lines(string(text)) {
		line = strings.TrimRight(line, "\r\n")
		if m := replicationHead.FindStringSubmatch(line); m != nil {
			jobs = append(jobs, ReplicationJob{ID: m[1], VMID: parseInt32(m[2], 0)})
		} else if f := strings.Fields(line); len(jobs) > 0 && len(f) == 2 && f[0] == "target" {
			jobs[len(jobs)-1].Target = f[1]
		} else if len(jobs) > 0 && len(f) > 0 && f[0] == "remove_job" {
			jobs[len(jobs)-1].Removing = true
		}
	}
	return jobs
}
