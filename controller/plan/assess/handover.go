package assess

import (
	"cmp"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// Handovers returns how Proxmox can take over the pruning of each job whose archives homelab prunes.
func (st *State) Handovers() (all []*homelabv1.JobHandover) {
	for _, j := range st.BackupJobs(Outlook{}) {
		if len(j.Guests) == 0 || j.RecordedRetention().Limit() == 0 {
			continue
		}

		handover := st.newHandover(j.Host, j.Present)
		for _, g := range j.Guests {
			handover.Risk = cmp.Or(handover.GetRisk(), j.whyProxmoxMustNotPrune(st, g))
			j.addHeldArchives(st, g, handover)
		}
		all = append(all, handover)
	}

	for _, h := range st.Fleet.SortedHosts { // a host that does not answer keeps the job that it last had
		job := backupjob.Find(h.Seen.Observation.GetBackupJobs(), st.BackupJobID())
		if h.Obs == nil && !h.Removed && recordedRetention(job).Limit() > 0 {
			handover := st.newHandover(h, job)
			handover.Risk = "the archives of " + h.Name + " could not be listed"
			all = append(all, handover)
		}
	}
	return all
}

// addHeldArchives adds the archives that need the flag, because Proxmox ignores a hold.
func (j *BackupJob) addHeldArchives(st *State, g *Guest, handover *homelabv1.JobHandover) {
	for _, a := range st.archivesOf(g) {
		h, isHeld := st.holdsOf(g)[a.GetVolid()]
		if isHeld && a.list.Storage == j.Want.GetStorage() && !a.GetProtected() && a.GetNotes() != "" {
			handover.Held[a.GetVolid()] = backupjob.JoinNotes(a.GetNotes(), st.describeWanted(g, a, h, true).GetWords()...)
		}
	}
}

// newHandover returns the job with its recorded retention, and the hosts that share the job.
func (st *State) newHandover(h *inventory.Host, job *homelabv1.BackupJob) *homelabv1.JobHandover {
	record, _ := backupjob.ParseComment(job.GetComment())
	record.HandedOver = true
	handover := &homelabv1.JobHandover{Job: &homelabv1.BackupJob{Id: job.GetId(), Retention: record.Retention, Comment: record.String()}}
	handover.Held = map[string]string{}

	cluster := h.Seen.Observation.GetPveClusterName()
	for _, other := range st.Fleet.SortedHosts {
		sharesJob := other == h || (cluster != "" && other.Seen.Observation.GetPveClusterName() == cluster)
		if sharesJob && !other.Removed {
			handover.Hosts = append(handover.Hosts, other.Name)
		}
	}
	return handover
}

// whyProxmoxMustNotPrune says what a retention in the job could delete under the guest's VMID that is not homelab's, or returns "".
func (j *BackupJob) whyProxmoxMustNotPrune(st *State, g *Guest) string {
	storage := j.storageOf(st, g)
	if others := j.otherJobsOf(g); len(others) > 0 {
		return "the job " + others[0].GetId() + " also backs up " + g.Name + " to " + j.Want.GetStorage()
	}
	if storage.list.Failure != "" || !storage.list.Covers(g.VMID) {
		return "storage " + j.Want.GetStorage() + " could not be listed"
	}

	for _, a := range storage.archives(g.VMID) {
		if backupjob.IsPrunable(a) && st.originOf(a, g, storage) == notProven {
			return "homelab has not made " + a.GetVolid()
		}
	}
	return ""
}
