package memorytest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// job is a section of jobs.cfg.
type job struct {
	id      string
	options map[string]string
}

func (c *cluster) findJob(id string) *job {
	if i := slices.IndexFunc(c.jobs, func(j *job) bool { return j.id == id }); i >= 0 {
		return c.jobs[i]
	}
	return nil
}

func (c *cluster) formatJobs() string {
	var text strings.Builder
	for _, j := range c.jobs {
		fmt.Fprintf(&text, "vzdump: %s\n", j.id)
		for _, name := range slices.Sorted(maps.Keys(j.options)) {
			value := j.options[name]
			if name == "comment" {
				value = encoder.Replace(value)
			}
			fmt.Fprintf(&text, "\t%s %s\n", name, value)
		}
		text.WriteString("\n")
	}
	return text.String()
}

// Jobs returns the backup jobs of the host, which all nodes of a PVE cluster share.
func (h *Host) Jobs() []*homelabv1.BackupJob { return parse.BackupJobs(h.cluster.formatJobs(), "", "") }

// SetJob creates or changes a backup job as the owner, with the options of jobs.cfg. An empty value removes its option.
func (h *Host) SetJob(id string, options map[string]string) error {
	if err := h.checkQuorum(); err != nil {
		return err
	}
	h.setJob(id, options, ByOwner)
	return nil
}

// DeleteJob removes a backup job as the owner.
func (h *Host) DeleteJob(id string) error {
	if err := h.checkQuorum(); err != nil {
		return err
	}
	h.deleteJob(id, ByOwner)
	return nil
}

func (h *Host) setJob(id string, options map[string]string, by Actor) {
	j := h.cluster.findJob(id)
	if j == nil {
		j = &job{id: id, options: map[string]string{}}
		h.cluster.jobs = append(h.cluster.jobs, j)
	}
	for name, value := range options {
		putSetting(j.options, name, value)
	}
	h.site.notify(Change{Kind: JobChanged, By: by, Host: h, Text: "set job to VMs " + j.options["vmid"]})
}

func (h *Host) deleteJob(id string, by Actor) {
	h.cluster.jobs = slices.DeleteFunc(h.cluster.jobs, func(j *job) bool { return j.id == id })
	h.site.notify(Change{Kind: JobChanged, By: by, Host: h, Text: "delete job " + id})
}

// removeFromJobs takes a VMID out of the jobs that list it, and deletes a job whose list becomes empty.
func (h *Host) removeFromJobs(vmid int32, by Actor) {
	for _, j := range slices.Clone(h.cluster.jobs) {
		listed := strings.Split(j.options["vmid"], ",")
		switch i := slices.Index(listed, fmt.Sprint(vmid)); {
		case i < 0:
		case len(listed) == 1:
			h.deleteJob(j.id, by)
		default:
			h.setJob(j.id, map[string]string{"vmid": strings.Join(slices.Delete(listed, i, i+1), ",")}, by)
		}
	}
}

// RunJobs starts each enabled backup job on each host in the background, as the scheduler does at the job's time. A host that is off
// runs a job after its boot if the job has repeat-missed. A job that still runs starts again when it has ended.
func (s *Site) RunJobs() {
	for _, h := range s.Hosts {
		for _, j := range h.cluster.jobs {
			if h.On || j.options["repeat-missed"] == "1" {
				h.dueJobs[j.id] = true
			}
		}
		h.startDueJobs()
	}
}

func (h *Host) startDueJobs() {
	if !h.On || h.starting || len(h.dueJobs) == 0 {
		return
	}

	waiting := map[string]bool{}
	for _, j := range h.Jobs() {
		switch {
		case !h.dueJobs[j.GetId()]:
		case slices.ContainsFunc(h.tasks, func(t *task) bool { return t.job == j.GetId() }):
			waiting[j.GetId()] = true
		default:
			h.startJob(j)
		}
	}
	h.dueJobs = waiting
}

func (h *Host) startJob(j *homelabv1.BackupJob) {
	b := backup{storage: j.GetStorage(), notesTemplate: j.GetNotesTemplate(), retention: j.GetRetention(), prunes: !j.GetSkipsPruning()}
	candidates := slices.AppendSeq(slices.Clone(j.GetVmids()), maps.Keys(h.VMs))
	slices.Sort(candidates)
	for _, vmid := range slices.Compact(candidates) {
		if backupjob.Selects(j, vmid, h.Name, "") && h.describeOtherGuest(vmid) == "" {
			b.vmids = append(b.vmids, vmid) // a VMID that exists nowhere fails on every node
		}
	}
	if len(b.vmids) == 0 {
		return
	}

	var named []int32 // the task of several VMs names none of them
	if len(b.vmids) == 1 {
		named = b.vmids
	}
	t := h.beginTask(backupTask, ByJob, named...)
	t.job = j.GetId()
	t.start(b.run)
}

// SetBackupJob implements driver.Optional.
func (d *hostDriver) SetBackupJob(ctx context.Context, req *driverv1.SetBackupJobRequest, report driver.Report) error {
	want := proto.CloneOf(req.GetJob())
	if !backupjob.HasOurForm(want.GetId()) {
		return errdefs.Errorf(errdefs.ErrInvalid, "%q is not the ID of a backup job of homelab", want.GetId())
	}

	return d.withSession(report, func(s *session) error {
		h := d.host
		jobs := h.Jobs()
		present := backupjob.Find(jobs, want.GetId())
		listed := cmp.Or(present, backupjob.Find(jobs, want.GetFormerId())).GetVmids()
		want.Vmids = slices.DeleteFunc(want.Vmids, func(vmid int32) bool {
			isLost := slices.Contains(listed, vmid) && !slices.Contains(want.GetLeavingVmids(), vmid)
			return !h.isVMIDTaken(vmid) && !isLost
		})

		call := args.ChangeBackupJob(want)
		switch {
		case backupjob.Matches(present, want):
			return nil
		case len(want.Vmids) == 0:
			return s.runWithQuorum(ctx, configTask, args.DeleteBackupJob(want.GetId()), func(*task) error {
				h.deleteJob(want.GetId(), ByProduct)
				return nil
			})
		case present == nil:
			call = args.CreateBackupJob(want, parse.JobOptions(h.cluster.formatJobs(), want.GetFormerId()))
		}

		options := call.Values()
		delete(options, "id")
		return s.runWithQuorum(ctx, configTask, call, func(*task) error {
			h.setJob(want.GetId(), options, ByProduct)
			return nil
		})
	})
}
