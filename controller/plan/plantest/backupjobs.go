package plantest

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/xslices"
)

// BackupStorage is the storage that AddBackupStorage adds.
const BackupStorage = "nas"

// AddBackupStorage gives all hosts a storage for backups.
func (w *World) AddBackupStorage() {
	for _, h := range w.Hosts {
		h.Storages = append(h.Storages, &homelabv1.Storage{
			Name: BackupStorage, Type: "nfs", Shared: true, Content: []string{"backup"}, Active: Yes(), TotalBytes: 4 << 40, FreeBytes: 2 << 40, SpaceKnown: Yes(),
		})
	}
}

// archiveLists returns a list for each backup storage, with the world's archives.
func (w *World) archiveLists() map[string]records.ArchiveList {
	lists := map[string]records.ArchiveList{}
	for _, name := range slices.Sorted(maps.Keys(w.Hosts)) {
		for key, s := range records.BackupStorages(name, &homelabv1.Observation{PveClusterName: w.Hosts[name].PVE, Storages: w.Hosts[name].Storages}) {
			list := records.ArchiveList{Host: name, Shared: true, Storage: s.GetName(), Listed: w.Now, Failure: w.ListingFails, Archives: w.Archives, NamesAll: true, NewestOfAll: true}
			for _, a := range w.Archives {
				list.VMIDs = append(list.VMIDs, a.GetVmid())
			}
			list.Archived = list.VMIDs
			for _, job := range w.Hosts[name].BackupJobs {
				if backupjob.HasOurForm(job.GetId()) {
					list.Templates = append(list.Templates, job.GetNotesTemplate())
				}
			}
			lists[key] = list
		}
	}
	return lists
}

// sharingJobs returns the hosts that have the same backup jobs as a host.
func (w *World) sharingJobs(h *Host) []*Host {
	return slices.DeleteFunc(slices.Collect(maps.Values(w.Hosts)), func(other *Host) bool { return other != h && (h.PVE == "" || other.PVE != h.PVE) })
}

// SetBackupJob replaces the job with the same ID in a host's PVE cluster. A job without VMIDs is removed, unless it selects all VMs.
func (w *World) SetBackupJob(h *Host, job *homelabv1.BackupJob) {
	jobs := xslices.Without(h.BackupJobs, func(other *homelabv1.BackupJob) bool { return other.GetId() == job.GetId() })
	if len(job.GetVmids()) > 0 || job.GetAll() {
		jobs = append(jobs, job)
	}
	for _, member := range w.sharingJobs(h) {
		member.BackupJobs = jobs
	}
}

func (w *World) scheduleBackups(h *Host, s *homelabv1.Step, how Outcome) {
	if how == Fails {
		return
	}

	job := proto.CloneOf(s.GetBackupJob())
	listed := cmp.Or(backupjob.Find(h.BackupJobs, job.GetId()), backupjob.Find(h.BackupJobs, job.GetFormerId())).GetVmids()
	job.Vmids = slices.DeleteFunc(job.Vmids, func(vmid int32) bool {
		exists := slices.ContainsFunc(w.sharingJobs(h), func(member *Host) bool { return member.VMs[vmid] != nil })
		return !exists && (!slices.Contains(listed, vmid) || slices.Contains(job.GetLeavingVmids(), vmid))
	})
	for _, member := range w.sharingJobs(h) {
		for _, storage := range member.Storages {
			if storage.GetName() == job.GetStorage() && job.GetMountPoint() != "" {
				storage.UnexpectedMount = ""
			}
		}
	}
	job.FormerId = ""
	job.LeavingVmids = nil
	job.MountPoint = ""
	w.SetBackupJob(h, job)
}

// purgeFromJobs takes a deleted guest out of all jobs, as qm destroy --purge does.
func (w *World) purgeFromJobs(h *Host, vmid int32) {
	for _, job := range h.BackupJobs {
		job = proto.CloneOf(job)
		job.Vmids = slices.DeleteFunc(job.Vmids, func(listed int32) bool { return listed == vmid })
		w.SetBackupJob(h, job)
	}
}

// GuestsInJobs returns the guests whose VMs the jobs of a host list. A VMID without a guest's VM has the empty name.
func (w *World) GuestsInJobs(h *Host) (names []string) {
	for _, job := range h.BackupJobs {
		for _, vmid := range job.GetVmids() {
			name := ""
			for _, member := range w.sharingJobs(h) {
				if vm := member.VMs[vmid]; vm != nil {
					name = vm.Guest
				}
			}
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// GuestsAround returns the guests of the Spec that have a VM in a host's PVE cluster, and that the Spec wants backed up.
func (w *World) GuestsAround(h *Host) (names []string) {
	for _, member := range w.sharingJobs(h) {
		for _, vm := range member.VMs {
			if g := w.Spec.Guests[vm.Guest]; g != nil && g.IsBackedUp() && w.Spec.BackupStorage() != "" {
				names = append(names, g.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}
