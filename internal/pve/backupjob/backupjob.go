// Package backupjob has the rules of Proxmox's backup jobs: which VMs a job selects, which archives a retention keeps, and
// which job and which archives are homelab's.
package backupjob

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// maxNameLength keeps an ID within Proxmox's limit of 50 characters.
const maxNameLength = 34

var ourForm = regexp.MustCompile(`^homelab-[a-z0-9-]+-[0-9a-f]{6}$`)

// ID returns the ID of a Spec's job. The salt is derived from the fleet's key, so no job of another fleet or of a person has that ID.
func ID(spec string, salt []byte) string {
	sum := sha256.Sum256(slices.Concat(salt, []byte(spec)))
	return fmt.Sprintf("homelab-%s-%x", spec[:min(len(spec), maxNameLength)], sum[:3])
}

// HasOurForm reports whether ID can have returned an ID.
func HasOurForm(id string) bool { return ourForm.MatchString(id) }

// Find returns the job with an ID, or nil.
func Find(jobs []*homelabv1.BackupJob, id string) *homelabv1.BackupJob {
	if i := slices.IndexFunc(jobs, func(job *homelabv1.BackupJob) bool { return job.GetId() == id }); i >= 0 {
		return jobs[i]
	}
	return nil
}

// Selects reports whether a job backs up a VM that is on a node and in a pool.
func Selects(job *homelabv1.BackupJob, vmid int32, node, pool string) bool {
	switch {
	case job.GetDisabled(), job.GetNode() != "" && job.GetNode() != node:
		return false
	case job.GetPool() != "":
		return job.GetPool() == pool
	case job.GetAll():
		return !slices.Contains(job.GetExcluded(), vmid)
	}
	return slices.Contains(job.GetVmids(), vmid)
}

// Excludes reports whether an enabled job names a VM as an exception.
func Excludes(job *homelabv1.BackupJob, vmid int32) bool {
	return !job.GetDisabled() && slices.Contains(job.GetExcluded(), vmid)
}

// Matches reports whether a job has the wanted values of the settings that homelab manages. A wanted job without VMIDs
// matches only a missing job.
func Matches(present, want *homelabv1.BackupJob) bool {
	if present == nil || len(want.GetVmids()) == 0 {
		return present == nil && len(want.GetVmids()) == 0
	}
	return slices.Equal(slices.Sorted(slices.Values(present.GetVmids())), want.GetVmids()) &&
		!present.GetDisabled() &&
		present.GetStorage() == want.GetStorage() &&
		present.GetSchedule() == want.GetSchedule() &&
		present.GetSkipsPruning() == want.GetSkipsPruning() &&
		SameRetention(present.GetRetention(), want.GetRetention()) &&
		present.GetNotesTemplate() == want.GetNotesTemplate() &&
		present.GetComment() == want.GetComment() &&
		SameFleecing(present.GetFleecing(), want.GetFleecing())
}

// Fleecing returns the option that turns fleecing on, with its images on a storage.
func Fleecing(storage string) string { return "enabled=1,storage=" + storage }

// SameFleecing reports whether two values of a job's fleecing mean the same. Proxmox omits the name of the property enabled.
func SameFleecing(a, b string) bool {
	return maps.Equal(parse.Options(a, "enabled"), parse.Options(b, "enabled"))
}
