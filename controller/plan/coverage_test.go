package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

const day = 24 * time.Hour

// backupStory has a volume on the worker's system disk that is ten days old, and yesterday's backup of that VM on a NAS.
type backupStory struct {
	*story
	host    *homelabv1.Observation
	nodes   *homelabv1.NodesView
	folders *homelabv1.VolumeFolders
	list    records.ArchiveList
	archive *homelabv1.Archive
}

func newBackupStory(t *testing.T) *backupStory {
	s := &backupStory{story: newVolumeStory(t, volumeScene{volume: photosFolder, folders: withFiles(photosFolder)})}
	pve1 := s.seen.Hosts["pve1"]
	s.host = pve1.Observation
	s.host.Storages = append(s.host.Storages, &homelabv1.Storage{Name: "nas", Shared: true, Content: []string{"backup"}})
	s.nodes = pve1.Probes["server"].GetK3S().GetNodes()
	s.nodes.LocalVolumes[0].Created = s.ago(10 * day)
	s.folders = pve1.Probes["worker"].GetVolumeFolders()
	s.folders.Disks = map[string]*homelabv1.FolderDisk{photosFolder: {Slot: "scsi0", Created: s.ago(10 * day)}}

	s.list = records.ArchiveList{Host: "pve1", Storage: "nas", Shared: true, Listed: s.now, VMIDs: []int32{202}}
	s.addArchive(day)
	return s
}

func (s *backupStory) ago(d time.Duration) *timestamppb.Timestamp {
	return timestamppb.New(s.now.Add(-d))
}

func (s *backupStory) addArchive(age time.Duration) {
	s.archive = &homelabv1.Archive{Volid: "nas:backup/a.vma", Vmid: 202, At: s.ago(age), Uuid: uuidOf(202), Mark: s.host.Vms[1].GetMark(), Disks: map[string]string{"scsi0": "local"}}
	s.list.Archives = append(s.list.Archives, s.archive)
}

// observe updates the records, lets an hour pass, and returns the volume's status.
func (s *backupStory) observe() *homelabv1.VolumeStatus { return s.updateRecords().Coverage()[0] }

func (s *backupStory) updateRecords() *assess.State {
	s.want.Archives = map[string]records.ArchiveList{"cluster/lab/nas": s.list}
	st := assess.Of(s.want, s.seen, s.now)
	s.want.Volumes = st.Volumes()
	s.now = s.now.Add(time.Hour)
	return st
}

func (s *backupStory) loseFolder() {
	s.observe()
	s.folders.Reset()
}

func TestCoverageCountsOnlyProvenBackups(t *testing.T) {
	const found = "25 h ago on nas"
	for name, c := range map[string]struct {
		want   string
		change func(*backupStory)
	}{
		"a backup":                   {found, func(*backupStory) {}},
		"from before an adoption":    {found, func(s *backupStory) { s.archive.Mark = "" }},
		"on the same host":           {found + " (same host)", func(s *backupStory) { s.list.Shared = false }},
		"a job without archives":     {"none", func(s *backupStory) { s.list.Archives = nil }},
		"backup=0":                   {"none", func(s *backupStory) { s.archive.Disks = map[string]string{"scsi1": "local"} }},
		"another VM with the VMID":   {"none", func(s *backupStory) { s.archive.Uuid, s.archive.Mark = uuidOf(1), "" }},
		"a copy with another VMID":   {"none", func(s *backupStory) { s.archive.Vmid, s.archive.Mark = 203, "" }},
		"a marker that is not valid": {"none", func(s *backupStory) { s.archive.Mark = s.host.Vms[0].GetMark() }},
		"older than the volume":      {"none", func(s *backupStory) { s.nodes.LocalVolumes[0].Created = s.ago(day) }},
		"older than the folder":      {"none", func(s *backupStory) { s.folders.Disks[photosFolder].Created = s.ago(time.Hour) }},
		"a folder of unknown age":    {"none", func(s *backupStory) { s.folders.Disks[photosFolder].Created = nil }},
		"the source of the VM's restore": {found, func(s *backupStory) {
			s.folders.Disks[photosFolder].Created = nil
			s.want.BackupHistories = map[string]records.BackupHistory{uuidOf(202): {RestoredFrom: s.archive.GetAt().AsTime()}}
		}},
		"the storage was removed":      {"none", func(s *backupStory) { s.host.Storages = s.host.Storages[:1] }},
		"the storage fails":            {"unknown", func(s *backupStory) { s.list.Failure = "timeout" }},
		"the storage is not listed":    {"unknown", func(s *backupStory) { s.list = records.ArchiveList{} }},
		"an encrypted archive":         {"unknown", func(s *backupStory) { s.archive.Unreadable = "no key" }},
		"virtiofs or a share":          {"unknown", func(s *backupStory) { s.folders.Disks = nil }},
		"LVM over several disks":       {"unknown", func(s *backupStory) { s.folders.Disks[photosFolder] = &homelabv1.FolderDisk{Root: true} }},
		"on any node, with one folder": {found, func(s *backupStory) { s.nodes.LocalVolumes[0].Node = "" }},
		"Longhorn":                     {"not checked", func(s *backupStory) { s.nodes.Claims = map[string]string{"pvc-2": "apps/db"} }},
		"on any node, with two folders": {"not checked", func(s *backupStory) {
			s.nodes.LocalVolumes[0].Node = ""
			s.seen.Hosts["pve1"].Probes["server"].VolumeFolders = s.folders
		}},
		"an old folder after an undo": {"none", func(s *backupStory) {
			rec := s.want.Guests["worker"]
			rec.Disk.UUID = uuidOf(202)
			s.want.Guests["worker"] = rec
		}},
		"a newer backup has the kubelet's empty folder": {"28 h ago on nas", func(s *backupStory) {
			disks := s.folders.GetDisks()
			s.loseFolder()
			s.observe()
			s.folders.Empty = []string{photosFolder}
			s.folders.Disks = disks
			s.observe()
			s.addArchive(time.Minute)
		}},
		"older than the move to its disk": {"none", func(s *backupStory) {
			s.observe()
			s.folders.Disks[photosFolder].Slot = "scsi1"
			s.archive.Disks["scsi1"] = "local"
		}},
		"a newer backup lacks the folder": {"26 h ago on nas", func(s *backupStory) {
			s.loseFolder()
			s.addArchive(time.Minute)
		}},
		"a newer backup has a new system disk": {"26 h ago on nas", func(s *backupStory) {
			s.observe()
			s.host.Vms[1].Mark = mark.Make(s.key, "lab", "worker", 202, uuidOf(202), 2)
			s.addArchive(time.Minute)
		}},
		"the host and Kubernetes are down": {"26 h ago on nas", func(s *backupStory) {
			s.observe()
			s.seen.Hosts["pve1"] = inventory.Observed{State: homelabv1.HostState_HOST_STATE_SILENT}
		}},
	} {
		s := newBackupStory(t)
		c.change(s)
		v := s.observe()
		expect.Equal(t, name, words.Backup(v, s.now), c.want)
	}
}

func TestCoverageWarnsOnlyIfRegularBackupsStop(t *testing.T) {
	for ages, want := range map[[3]time.Duration]bool{{3, 4, 5}: false, {4, 5, 6}: true, {6, 6, 7}: false} {
		s := newBackupStory(t)
		s.list.Archives = nil
		for _, age := range ages {
			s.addArchive(age * day)
		}
		s.observe()

		got := slices.ContainsFunc(problemsOf(s.want, s.seen, s.now), func(p problem.Problem) bool { return p.Kind == problem.VMBackupsStopped })
		expect.Equal(t, fmt.Sprintf("warning for backups that are %d days old", ages), got, want)
	}
}

func TestRestoreAdviceKeepsOtherData(t *testing.T) {
	for want, change := range map[string]func(*backupStory){
		"hlctl volumes restore apps/photos":        func(*backupStory) {},
		"qmrestore nas:backup/a.vma 202 --force 1": func(s *backupStory) { s.host.Vms[1].Disks = s.host.Vms[1].Disks[:1] },
		"qmrestore nas:backup/a.vma 202 --storage local": func(s *backupStory) {
			s.destroyWorker()
			s.archive.Disks["scsi0"] = "gone"
			s.archive.Mark = "" // so apply does not restore it
		},
	} {
		s := newBackupStory(t)
		s.loseFolder()
		change(s)
		s.observe()

		advice := ""
		for _, p := range problemsOf(s.want, s.seen, s.now) {
			advice += p.Fix.String()
		}
		expect.Contains(t, advice, "--protected 1", want)
		expect.Contains(t, renderProse(s.plan()), want)
	}
}

func TestRestoreOverAVMIsNotAdvisedAtAnyRisk(t *testing.T) {
	for name, change := range map[string]func(*backupStory){
		"another volume": func(s *backupStory) {
			s.nodes.LocalVolumes = append(s.nodes.LocalVolumes, &homelabv1.LocalVolume{Node: "worker", Claim: "apps/wiki", Name: "pvc-2", Path: "/srv/wiki"})
		},
		"the quorum": func(s *backupStory) {
			rec := s.want.Guests["worker"]
			rec.Role = spec.RoleServer
			s.want.Guests["worker"] = rec
			s.want.Spec.Guests["worker"].K3s.Role = spec.RoleServer
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newBackupStory(t)
			s.loseFolder()
			s.host.Vms[1].Disks = s.host.Vms[1].Disks[:1]
			change(s)

			st := assess.Of(s.want, s.seen, s.now)
			expect.Contains(t, st.RestoreArchiveFix(st.Guest("worker")).String(), "hlctl volumes restore apps/photos")
		})
	}
}

func TestDestructionGivesTheAgeOfTheBackup(t *testing.T) {
	s := newBackupStory(t)
	s.observe()
	s.want.Spec.Guests["worker"].Keep = 0
	s.want.Operation = &assess.Operation{Kind: assess.OpDelete, Guest: "worker"}
	expect.Contains(t, renderProse(s.plan()), "backup of apps/photos: 25 h ago on nas")
}

func TestRetainedDiskOutlivesItsVolumes(t *testing.T) {
	recorded := func(system records.System) func(*backupStory) {
		return func(s *backupStory) {
			system.RollbackDiskVM = uuidOf(200)
			rec := s.want.Guests["worker"]
			rec.RetainedSystems = map[int32]records.System{1: system}
			s.want.Guests["worker"] = rec
		}
	}
	listed := time.Date(2026, 11, 20, 0, 0, 0, 0, time.UTC)

	for name, c := range map[string]struct {
		deleted bool
		change  func(*backupStory)
	}{
		"no record":             {false, func(*backupStory) {}},
		"a recorded claim":      {false, recorded(records.System{Listed: listed, Claims: map[string]string{"pvc-1": "apps/photos"}})},
		"a recorded hostPath":   {false, recorded(records.System{Listed: listed, Claims: map[string]string{records.HostPath{}.VolumeName(): "/opt/ha of apps/ha"}})},
		"Kubernetes is unknown": {false, func(s *backupStory) { s.nodes.Reset() }},
		"a released volume":     {false, func(s *backupStory) { s.nodes.UnboundVolumes, s.nodes.LocalVolumes = s.nodes.LocalVolumes, nil }},
		"no recorded claim":     {true, recorded(records.System{Listed: listed})},
		"on a data disk":        {true, recorded(records.System{Mounts: map[string]string{"scsi1": k3s.StorageDir}})},
		"a newer volume":        {true, func(s *backupStory) { s.nodes.LocalVolumes[0].Created = s.ago(time.Hour) }},
		"the volume is deleted": {true, func(s *backupStory) { s.nodes.LocalVolumes = nil }},
		"--destroy":             {true, func(s *backupStory) { s.want.Destroy["worker"] = true }},
	} {
		s := newBackupStory(t)
		retained := mark.RetainedDisk{Guest: "worker", Until: s.now.Add(-day), UUID: uuidOf(202), WasK3sNode: true}
		s.host.Vms = append(s.host.Vms, s.vm(t, "pve1", map[string]any{"vmid": 200, "guest": retained.Name(), "power": "stopped"}))
		c.change(s)
		expect.Equal(t, name, strings.Contains(renderGraph(s.plan()), "free/"), c.deleted)
	}
}

func TestKnownBackupIsUnknownUntilItsStorageIsAddedAgain(t *testing.T) {
	s := newBackupStory(t)
	s.observe()
	s.destroyWorker()
	s.host.Storages = s.host.Storages[:1]

	v := s.observe()
	expect.Equal(t, "coverage", v.GetCoverage(), homelabv1.Coverage_COVERAGE_UNKNOWN)
	expect.Contains(t, v.GetReason(), "nas:backup/a.vma")
	expect.Contains(t, renderProse(s.plan()), "(26 h ago) on nas: pve1 cannot read that storage", "add or enable storage nas")
}

func TestLostServerIsOfferedItsBackupWithAQuotedName(t *testing.T) {
	s := newBackupStory(t)
	s.archive.Volid = "nas:backup/a $(b).vma"
	s.archive.Vmid = 201
	s.archive.Uuid = uuidOf(201)
	s.archive.Mark = s.host.Vms[0].GetMark()
	s.archive.HostAccess = []string{"args: -S"} // so apply does not restore it
	s.observe()
	s.host.Vms = s.host.Vms[1:]
	delete(s.seen.Hosts["pve1"].Probes, "server")

	expect.Contains(t, problemsOf(s.want, s.seen, s.now)[0].Fix.String(), "qmrestore 'nas:backup/a $(b).vma' 201", "pvesh set '/nodes/")
}

func TestDeletedClaimKeepsItsBackup(t *testing.T) {
	s := newBackupStory(t)
	s.loseFolder()
	listed := s.nodes.GetLocalVolumes()
	s.nodes.LocalVolumes = nil
	s.nodes.Claims = nil

	st := assess.Of(s.want, s.seen, s.now)
	expect.Equal(t, "existing volumes", len(st.Coverage()), 0)
	expect.Equal(t, "the deleted volume", words.Whereabouts(st.DeletedVolumes()[0]), "the files are only in the backup nas:backup/a.vma")
	s.want.Volumes = st.Volumes()
	expect.Equal(t, "problems", len(problemsOf(s.want, s.seen, s.now)), 0)

	s.nodes.LocalVolumes = listed // a snapshot was restored
	expect.Equal(t, "after a restore", s.observe().GetPlace(), homelabv1.FilesPlace_FILES_PLACE_IN_BACKUP)
	expect.DeepEqual(t, "not awaited", assess.Of(s.want, s.seen, s.now).UnusableClaims(), []string{listed[0].GetClaim()})

	advice := problemsOf(s.want, s.seen, s.now)[0].Fix.String()
	expect.Contains(t, advice, "hlctl volumes restore apps/photos")
	expect.Absent(t, advice, "qmrestore")

	s.list.Archives = nil
	expect.Equal(t, "after the pruning", s.observe().GetPlace(), homelabv1.FilesPlace_FILES_PLACE_GONE)
}
