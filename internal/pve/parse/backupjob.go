package parse

import (
	"cmp"
	"regexp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

var (
	jobSection = regexp.MustCompile(`(?m)^vzdump:[ \t]*(\S+).*((?:\n[ \t]+\S.*)*)`)
	jobOption  = regexp.MustCompile(`(?m)^[ \t]+(\S+)[ \t]+(.*\S)`)
	cronJob    = regexp.MustCompile(`(?m)^\d.*\sroot\s+(#?)vzdump(\s.*)`)
	// defaultTarget matches a line of vzdump.conf.
	defaultTarget = regexp.MustCompile(`(?m)^(storage|dumpdir):[ \t]*(\S+)`)

	leadingVMIDs  = regexp.MustCompile(`^(?: +\d+)+`)
	commandOption = regexp.MustCompile(`--([a-z-]+) +(?:'([^']*)'|(\S+))`)
	digits        = regexp.MustCompile(`\d+`)
)

// BackupJobs parses jobs.cfg and vzdump.cron. defaults is the node's vzdump.conf.
func BackupJobs(config, cron, defaults string) (jobs []*homelabv1.BackupJob) {
	for _, section := range jobSection.FindAllStringSubmatch(config, -1) {
		jobs = append(jobs, backupJob(section[1], sectionOptions(section[2]), defaults))
	}

	for _, m := range cronJob.FindAllStringSubmatch(cron, -1) {
		job := backupJob("vzdump.cron", vzdumpOptions(m[2]), defaults)
		job.Disabled = m[1] == "#"
		jobs = append(jobs, job)
	}
	return jobs
}

// JobOptions returns all options of a job in jobs.cfg, or nil if there is no job with that ID.
func JobOptions(config, id string) map[string]string {
	for _, section := range jobSection.FindAllStringSubmatch(config, -1) {
		if section[1] == id {
			return sectionOptions(section[2])
		}
	}
	return nil
}

func sectionOptions(lines string) map[string]string {
	options := map[string]string{}
	for _, m := range jobOption.FindAllStringSubmatch(lines, -1) {
		options[m[1]] = m[2]
	}
	return options
}

// vzdumpOptions parses the arguments of vzdump. The VMIDs become the option vmid.
func vzdumpOptions(arguments string) map[string]string {
	options := map[string]string{"vmid": leadingVMIDs.FindString(arguments)}
	for _, m := range commandOption.FindAllStringSubmatch(arguments, -1) {
		options[m[1]] = cmp.Or(m[2], m[3])
	}
	return options
}

func backupJob(id string, options map[string]string, defaults string) *homelabv1.BackupJob {
	job := &homelabv1.BackupJob{
		Id: id, Node: options["node"], Storage: options["storage"], Schedule: options["schedule"], Retention: options["prune-backups"],
		NotesTemplate: options["notes-template"], Comment: Decode(options["comment"]), Fleecing: options["fleecing"],
		Disabled:     !parseBool(cmp.Or(options["enabled"], "1")),
		SkipsPruning: !parseBool(cmp.Or(options["remove"], "1")),
	}
	if job.Storage == "" && options["dumpdir"] == "" {
		job.Storage = defaultBackupStorage(defaults)
	}

	switch {
	case options["pool"] != "":
		job.Pool = options["pool"]
	case options["vmid"] != "":
		job.Vmids = vmidsIn(options["vmid"])
	default:
		job.Excluded = vmidsIn(options["exclude"])
		job.All = parseBool(options["all"]) || len(job.Excluded) > 0
	}
	return job
}

// defaultBackupStorage returns the storage of a job that names no target, or "" if that target is a folder.
func defaultBackupStorage(defaults string) string {
	switch m := defaultTarget.FindStringSubmatch(defaults); {
	case m == nil:
		return "local"
	case m[1] == "storage":
		return m[2]
	}
	return ""
}

func vmidsIn(list string) (vmids []int32) {
	for _, id := range digits.FindAllString(list, -1) {
		vmids = append(vmids, parseInt32(id, 0))
	}
	return vmids
}
