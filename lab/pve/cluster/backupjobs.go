package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"uuid"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// Job is one section of /etc/pve/jobs.cfg.
type Job struct {
	Type, ID string
	Options  schema.Params
}

// propertyStrings are the options whose value is a list of KEY=VALUE, with the section of schema.txt for each.
var propertyStrings = map[string]string{"prune-backups": "prune-backups", "fleecing": "backup-fleecing"}

// BackupJobs returns the backup jobs in the order of the file.
func BackupJobs(h *node.Node) ([]Job, error) {
	jobs, err := readJobs(h)
	return slices.DeleteFunc(jobs, func(j Job) bool { return j.Type != "vzdump" }), err
}

func readJobs(h *node.Node) ([]Job, error) {
	lines, err := clusterLines(h, "jobs.cfg")
	var jobs []Job
	for _, line := range lines {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		indented := strings.TrimLeft(line, " \t") != line
		switch {
		case key == "" || key[0] == '#':
		case !indented:
			jobs = append(jobs, Job{Type: strings.TrimSuffix(key, ":"), ID: value, Options: schema.Params{"enabled": "1"}})
		case len(jobs) == 0:
		case key == "comment":
			decoded, _ := url.PathUnescape(value)
			jobs[len(jobs)-1].Options[key] = cmp.Or(decoded, value)
		default:
			jobs[len(jobs)-1].Options[key] = value
		}
	}
	return jobs, err
}

// format writes the comment first, then the required schedule, and then the other options by name.
func (j Job) format() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", j.Type, j.ID)
	if comment := j.Options["comment"]; comment != "" {
		fmt.Fprintf(&b, "\tcomment %s\n", encodeComment(comment))
	}
	fmt.Fprintf(&b, "\tschedule %s\n", j.Options["schedule"])

	for _, key := range slices.Sorted(maps.Keys(j.Options)) {
		if key != "comment" && key != "schedule" {
			fmt.Fprintf(&b, "\t%s %s\n", key, j.Options[key])
		}
	}
	return b.String() + "\n"
}

// encodeComment follows encode_text in pve-common.
func encodeComment(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == ':' || c == '%' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

func changeJobs(h *node.Node, change func([]Job) ([]Job, error)) error {
	if !h.Quorate() {
		return fail.With(255, "cfs-lock 'file-jobs_cfg' error: no quorum!")
	}
	unlock, err := node.LockFile(filepath.Join(h.Pmxcfs(), ".jobs.lock"))
	if err != nil {
		return err
	}
	defer unlock()

	jobs, err := readJobs(h)
	if err != nil {
		return err
	}
	if jobs, err = change(jobs); err != nil {
		return fail.With(255, "%v", err) // Proxmox's lock turns each error into text, so no usage follows
	}

	var b strings.Builder
	for _, j := range jobs {
		b.WriteString(j.format())
	}
	return h.WritePVE("jobs.cfg", []byte(b.String()))
}

func indexOfJob(jobs []Job, id string) int {
	return slices.IndexFunc(jobs, func(j Job) bool { return j.ID == id })
}

// CheckBackupOptions refuses contradictory options of vzdump or a job, and normalises the others.
func CheckBackupOptions(p schema.Params) error {
	for _, key := range []string{"all", "exclude", "pool"} {
		if p[key] != "" && p[key] != "0" && p["vmid"] != "" {
			return fail.BadParam(255, key, "option conflicts with option 'vmid'")
		}
	}
	if p["exclude"] != "" && p["pool"] == "" {
		p["all"] = "1"
	}
	if keep, given := p["prune-backups"]; given {
		p["prune-backups"] = schema.ParseRetention(keep).String()
	}
	return nil
}

// CheckSelection refuses options that select no guests.
func CheckSelection(p schema.Params) error {
	if !p.On("all") && p["pool"] == "" && p["vmid"] == "" {
		return fail.BadParam(255, "vmid", "property is missing")
	}
	return nil
}

// SelectedGuests returns the VMIDs that the options of vzdump select on all nodes, in ascending order. They need not exist.
func SelectedGuests(h *node.Node, p schema.Params) ([]string, error) {
	ids := schema.SplitList(p["vmid"])
	switch {
	case p["pool"] != "":
		lines, err := clusterLines(h, "user.cfg")
		if err != nil {
			return nil, err
		}
		pool := parseUserConfig(strings.Join(lines, "")).pool(p["pool"])
		if pool == nil {
			return nil, fail.With(255, "pool '%s' does not exist", p["pool"])
		}
		ids = pool.vms
	case p.On("all"):
		state, err := node.ReadClusterState(h.Pmxcfs())
		if err != nil {
			return nil, err
		}
		excluded := schema.SplitList(p["exclude"])
		ids = slices.DeleteFunc(node.SortedIDs(state.VMs), func(id string) bool { return slices.Contains(excluded, id) })
	}

	slices.SortFunc(ids, func(a, b string) int { return cmp.Compare(schema.IntOr(a, 0), schema.IntOr(b, 0)) })
	return ids, nil
}

// describe returns the job as the API does, except for next-run.
func (j Job) describe() map[string]any {
	m := map[string]any{"id": j.ID, "type": j.Type}
	for key, value := range j.Options {
		switch {
		case propertyStrings[key] != "":
			m[key], _ = schema.ParseList(propertyStrings[key], key, value)
		case schema.Of("command pvesh backup")[key].IsNumeric():
			m[key] = schema.IntOr(value, 0)
		default:
			m[key] = value
		}
	}
	return m
}

func apiJobs(h *node.Node, _ schema.Params) (any, error) {
	jobs, err := BackupJobs(h)
	list := []any{}
	for _, j := range jobs {
		list = append(list, j.describe())
	}
	return list, err
}

func apiJob(h *node.Node, p schema.Params) (any, error) {
	jobs, err := BackupJobs(h)
	if err != nil {
		return nil, err
	}
	i := indexOfJob(jobs, p["id"])
	if i < 0 {
		return nil, fail.BadParam(255, "id", "No such job '%s'", p["id"])
	}
	return jobs[i].describe(), nil
}

func apiJobCreate(h *node.Node, p schema.Params) (any, error) {
	if p["schedule"] == "" {
		return nil, fail.BadParam(2, "schedule", "neither 'starttime' nor 'schedule' were set")
	}
	id := cmp.Or(p["id"], uuid.NewV4().String())
	delete(p, "id")
	p["enabled"] = cmp.Or(p["enabled"], "1")

	return nil, changeJobs(h, func(jobs []Job) ([]Job, error) {
		if indexOfJob(jobs, id) >= 0 {
			return nil, fail.With(255, "Job '%s' already exists", id)
		}
		return append(jobs, Job{Type: "vzdump", ID: id, Options: p}), cmp.Or(CheckBackupOptions(p), CheckSelection(p))
	})
}

func apiJobUpdate(h *node.Node, p schema.Params) (any, error) {
	id := p["id"]
	deleted := schema.SplitList(p["delete"])
	delete(p, "id")
	delete(p, "delete")
	if len(p)+len(deleted) == 0 {
		return nil, fail.With(255, "no options specified")
	}
	if err := CheckBackupOptions(p); err != nil {
		return nil, err
	}

	return nil, changeJobs(h, func(jobs []Job) ([]Job, error) {
		i := indexOfJob(jobs, id)
		if i < 0 || jobs[i].Type != "vzdump" {
			return nil, fail.With(255, "no such vzdump job")
		}
		return jobs, jobs[i].update(p, deleted)
	})
}

// update merges options into the job. A new way to select guests replaces the others.
func (j Job) update(p schema.Params, deleted []string) error {
	for _, key := range deleted {
		_, known := schema.Of("vzdump")[key]
		if !known && !slices.Contains([]string{"vmid", "comment", "repeat-missed"}, key) {
			return fail.BadParam(255, "delete", "unknown option '%s'", key)
		}
		delete(j.Options, key)
	}
	maps.Copy(j.Options, p)

	var replaced []string
	switch {
	case p["vmid"] != "":
		replaced = []string{"all", "exclude", "pool"}
	case p.On("all"):
		replaced = []string{"vmid", "pool"}
	case j.Options["pool"] != "":
		replaced = []string{"vmid", "all", "exclude"}
	}
	for _, key := range replaced {
		delete(j.Options, key)
	}
	return cmp.Or(CheckBackupOptions(j.Options), CheckSelection(j.Options))
}

func apiJobDelete(h *node.Node, p schema.Params) (any, error) {
	return nil, changeJobs(h, func(jobs []Job) ([]Job, error) {
		i := indexOfJob(jobs, p["id"])
		if i < 0 {
			return nil, fail.BadParam(255, "id", "No such job '%s'", p["id"])
		}
		return slices.Delete(jobs, i, i+1), nil
	})
}
