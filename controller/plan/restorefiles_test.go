package plan_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/test/expect"
)

// restoreStory is a backupStory with the archives 1.vma and 3.vma, which are that many days old and have both of the worker's disks.
type restoreStory struct {
	*backupStory
	request *assess.FilesRequest
	worker  *homelabv1.GuestLook
}

func newRestoreStory(t *testing.T, targets ...string) *restoreStory {
	s := &restoreStory{backupStory: newBackupStory(t), request: &assess.FilesRequest{Targets: targets, ID: "id"}}
	s.worker = s.seen.Hosts["pve1"].Probes["worker"]
	s.list.Archives = nil
	s.addNight(3)
	s.addNight(1)
	s.observe()
	return s
}

func (s *restoreStory) addNight(days int) {
	s.addArchive(time.Duration(days) * day)
	s.archive.Volid = fmt.Sprintf("nas:backup/%d.vma", days)
	s.archive.Disks["scsi1"] = "local"
}

// deleteClaim removes the claim and its folder, and returns a function that installs its application again.
func (s *restoreStory) deleteClaim() (install func()) {
	s.folders.Reset()
	s.nodes.LocalVolumes = nil
	s.want.Volumes = assess.Of(s.want, s.seen, s.now).Volumes()

	return func() {
		const folder = "/data/pvc-2_apps_photos"
		s.now = s.now.Add(time.Hour)
		s.nodes.LocalVolumes = []*homelabv1.LocalVolume{{Node: "worker", Claim: "apps/photos", Name: "pvc-2", Path: folder, Created: s.ago(time.Minute)}}
		s.folders.WithFiles = []string{folder}
		s.folders.Disks = map[string]*homelabv1.FolderDisk{folder: {Slot: "scsi1", Created: s.ago(time.Minute)}}
		s.observe()
	}
}

func (s *restoreStory) planRestore() *homelabv1.Plan {
	s.updateRecords()
	s.want.Operation = &assess.Operation{Kind: assess.OpRestoreFiles, Files: s.request}
	return s.plan()
}

func (s *restoreStory) setAside(inUse bool) {
	s.worker.SetAside = []*homelabv1.SetAsideFiles{{Entry: "/.hl-restore/old-1", Target: photosFolder, Files: "/.hl-restore/old-1/replaced", InUse: inUse}}
}

func actionsOf(p *homelabv1.Plan) (actions []homelabv1.Action) {
	for _, s := range p.GetSteps() {
		actions = append(actions, s.GetAction())
	}
	return actions
}

const (
	copyFiles   = homelabv1.Action_ACTION_COPY_FILES
	swapFiles   = homelabv1.Action_ACTION_SWAP_FILES
	replacePods = homelabv1.Action_ACTION_REPLACE_PODS
)

func TestRestoreReplacesPodsOnlyForAWholeClaim(t *testing.T) {
	for target, want := range map[string][]homelabv1.Action{
		"apps/photos":                    {copyFiles, swapFiles, replacePods},
		"worker:/opt/stack/compose.yaml": {copyFiles, swapFiles},
		"apps/photos/2026/it's a.jpg":    {copyFiles, swapFiles},
		"worker:/data/wiki":              {copyFiles, swapFiles},
	} {
		p := newRestoreStory(t, target).planRestore()
		expect.DeepEqual(t, target+"\n"+render(p), actionsOf(p), want)
	}
}

func TestRestoreChoosesItsBackup(t *testing.T) {
	for name, c := range map[string]struct {
		want   string
		change func(*restoreStory)
	}{
		"the newest":           {"1.vma", func(*restoreStory) {}},
		"by its name":          {"3.vma", func(s *restoreStory) { s.request.Archive = "3.vma" }},
		"by its volume id":     {"3.vma", func(s *restoreStory) { s.request.Archive = "nas:backup/3.vma" }},
		"up to a time":         {"3.vma", func(s *restoreStory) { s.request.Before = s.now.Add(-2 * day) }},
		"not of another VM":    {"3.vma", func(s *restoreStory) { s.archive.Uuid = uuidOf(1) }},
		"not without the disk": {"3.vma", func(s *restoreStory) { delete(s.archive.Disks, "scsi0") }},
		"one night for all targets": {"3.vma", func(s *restoreStory) {
			s.request.Targets = append(s.request.Targets, "worker:/data/wiki")
			delete(s.archive.Disks, "scsi1")
		}},
	} {
		s := newRestoreStory(t, "apps/photos/a.jpg")
		c.change(s)
		p := s.planRestore()

		expect.DeepEqual(t, name+"\n"+render(p), actionsOf(p), []homelabv1.Action{copyFiles, swapFiles})
		expect.Equal(t, name, p.GetSteps()[0].GetFiles().GetArchive(), "nas:backup/"+c.want)
	}
}

func TestRestoreNamesTheBackupToTryNext(t *testing.T) {
	for from, want := range map[string]string{"": "nas:backup/3.vma", "3.vma": ""} {
		s := newRestoreStory(t, "apps/photos/a.jpg")
		s.request.Archive = from
		expect.Equal(t, "before "+from, s.planRestore().GetSteps()[0].GetFiles().GetTargets()[0].GetEarlierArchive(), want)
	}
}

func TestRestoreNeedsNoRoomOnTheHostAndSaysHowLongItTakes(t *testing.T) {
	for want, indexed := range map[string][]string{"about 2 h to read the archive once": nil, "this takes about 10 s for each GiB": {"nas:backup/1.vma"}} {
		s := newRestoreStory(t, "apps/photos/a.jpg")
		s.host.Storages[0].FreeBytes = 1 << 30
		for _, a := range s.list.Archives {
			a.Bytes = 600e9
		}
		s.request.Indexed = indexed

		expect.Contains(t, s.planRestore().GetSteps()[0].GetReason(), want)
	}
}

// A backup locks the VM, and the pruning of its archives is a task of the VM.
func TestBackupAndPruningStopNoRestoreAndNoTest(t *testing.T) {
	s := newRestoreStory(t, "apps/photos/a.jpg")
	for _, vm := range s.host.Vms {
		vm.Lock = "backup"
		vm.Tasks = []string{"imgdel"}
	}

	expect.DeepEqual(t, "the restore", actionsOf(s.planRestore()), []homelabv1.Action{copyFiles, swapFiles})
	expect.Equal(t, "volumes that the test reads", len(s.planTest().GetFiles().GetTargets()) > 0, true)
}

// planTest returns the step that tests the worker's backup.
func (s *restoreStory) planTest() *homelabv1.Step {
	s.want.Operation = &assess.Operation{Kind: assess.OpTest, Archives: &assess.ArchiveRequest{Names: []string{"worker"}}}
	return plan.Make(s.want, s.seen, s.now).GetSteps()[0]
}

func TestOnlyALastingObstacleMakesABackupUntestable(t *testing.T) {
	for name, c := range map[string]struct {
		ssh  *homelabv1.Fact
		want bool
	}{
		"no SSH":    {fact.No("refused"), true},
		"a timeout": {fact.Unknown("timeout"), false},
	} {
		s := newRestoreStory(t)
		s.updateRecords()
		s.worker.Ssh = c.ssh

		expect.Equal(t, name, s.planTest().GetTests()[0].GetUnsupported(), c.want)
	}
}

func TestVolumeOnTheSystemDiskIsTested(t *testing.T) {
	s := newRestoreStory(t)
	s.want.Volumes.All = nil
	for _, disk := range s.folders.GetDisks() {
		disk.Slot = "scsi0"
	}
	s.archive.Disks["scsi0"] = "local"
	s.updateRecords()

	expect.Equal(t, "the disk", s.planTest().GetFiles().GetTargets()[0].GetSourceSlot(), "scsi0")
}

func TestRestoreIsRefusedBeforeItsFirstStep(t *testing.T) {
	targets := func(names ...string) func(*restoreStory) {
		return func(s *restoreStory) { s.request.Targets = names }
	}
	for want, change := range map[string]func(*restoreStory){
		`and no ".."`:                           targets("apps/photos/../db"),
		`.hl-restore" is not a target`:          targets("worker:/data/.hl-restore"),
		"there is no claim apps/wiki":           targets("apps/photos", "apps/wiki"),
		"there is no guest nas":                 targets("nas:/data"),
		"the whole system disk of worker":       targets("worker:/"),
		"/etc has files of k3s itself":          targets("worker:/etc"),
		"agent/client-ca.crt has files of k3s":  targets("worker:/var/lib/rancher/k3s/agent/client-ca.crt"),
		`../db" is not a target`:                targets(`apps/photos/"\x2e."/db`),
		"overlap; name only one":                targets("apps/photos", "apps/photos/2026"),
		"install its application again":         func(s *restoreStory) { s.deleteClaim() },
		"no backup is known to have":            func(s *restoreStory) { s.list.Archives = nil },
		"no backup matches --from":              func(s *restoreStory) { s.request.Archive = "2.vma" },
		"there is no restore of apps/photos to": func(s *restoreStory) { s.request.Undo = true },
		"the guest does not respond":            func(s *restoreStory) { s.worker.Ssh = fact.Unknown("timeout") },
		"is not on the disk of one guest":       func(s *restoreStory) { s.nodes.Claims = map[string]string{"pvc-9": "apps/db"}; targets("apps/db")(s) },
		"no backups from the same night": func(s *restoreStory) {
			targets("apps/photos", "worker:/data/wiki")(s)
			delete(s.list.Archives[0].Disks, "scsi0")
			delete(s.list.Archives[1].Disks, "scsi1")
		},
	} {
		s := newRestoreStory(t, "apps/photos")
		change(s)
		p := s.planRestore()

		expect.Contains(t, renderProse(p), want)
		expect.Equal(t, "steps despite: "+want, len(p.GetSteps()), 0)
	}
}

func TestRestoreOfAReinstalledClaimNeverPicksTheNewOneSilently(t *testing.T) {
	s := newRestoreStory(t, "apps/photos")
	s.deleteClaim()()

	p := s.planRestore()
	expect.Contains(t, renderProse(p), "from the deleted claim's backup")
	target := p.GetSteps()[0].GetFiles().GetTargets()[0]
	expect.Equal(t, "from", target.GetSourceSlot()+" /"+target.GetSource(), "scsi0 "+photosFolder)
	expect.Equal(t, "to", target.GetVolume(), "/data/pvc-2_apps_photos")

	s.addNight(0)
	p = s.planRestore()
	expect.Equal(t, "steps", len(p.GetSteps()), 0)
	expect.Contains(t, renderProse(p), "hlctl volumes restore apps/photos --from 1.vma", "hlctl volumes restore apps/photos --from 0.vma")

	s.request.Archive = "1.vma"
	expect.Contains(t, renderProse(s.planRestore()), "from the deleted claim's backup")
}

func TestUndoOfARestoreNeedsNoBackup(t *testing.T) {
	s := newRestoreStory(t, "apps/photos")
	s.setAside(false)
	s.list.Archives = nil

	problems := problemsOf(s.want, s.seen, s.now)
	expect.Equal(t, "problem", problems[0].Kind, problem.FilesSetAside)
	expect.Contains(t, problems[0].Fix.String()+problems[0].Else.String(), "rm -rf /.hl-restore/old-1", "hlctl volumes restore apps/photos --undo")

	s.request.Undo = true
	p := s.planRestore()
	expect.DeepEqual(t, "actions", actionsOf(p), []homelabv1.Action{swapFiles, replacePods})
	expect.Equal(t, "entry", p.GetSteps()[0].GetFiles().GetTargets()[0].GetEntry(), "old-1")

	s.worker.SetAside[0].Entry = "/.hl-restore/20261020T100000.000Z-1"
	s.request.Zone = []assess.ZonePeriod{{Since: time.Date(2026, 10, 25, 1, 0, 0, 0, time.UTC), Offset: 3600}, {Offset: 7200}}
	expect.Contains(t, s.planRestore().GetSteps()[0].GetReason(), "the restore of apps/photos on 2026-10-20 12:00")

	s.worker.SetAside[0].Undone = true
	expect.Contains(t, renderProse(s.planRestore()), "there is no restore of apps/photos to undo")
}

func TestInterruptedRestoreIsFinishedAndItsFilesAreNotOfferedForDeletion(t *testing.T) {
	s := newRestoreStory(t, "apps/photos")
	s.setAside(true)

	problems := problemsOf(s.want, s.seen, s.now)
	expect.Equal(t, "problem", problems[0].Kind, problem.FilesRestoreUnfinished)
	expect.Absent(t, fmt.Sprint(problems), "rm -rf")
	expect.DeepEqual(t, "the same command", actionsOf(s.planRestore()), []homelabv1.Action{replacePods})

	s.want.Operation = nil
	s.want.Spec.Guests["worker"].DataDisks[0].Mount = "/data"
	expect.DeepEqual(t, "apply", actionsOf(s.plan()), []homelabv1.Action{replacePods})
}
