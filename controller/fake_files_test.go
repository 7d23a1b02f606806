package controller

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// fakeFiles is what restores of files change in worker-1. The fleet's mutex guards it.
type fakeFiles struct {
	archives []*homelabv1.Archive
	backups  int // how many were ever made
	job      *homelabv1.BackupJob
	saved    *homelabv1.VolumeContent // what the newest archive has of each volume
	tests    []*homelabv1.FileRestore
	created  *timestamppb.Timestamp // when the claim was
	copies   []*homelabv1.RestoreTarget
	setAside []*homelabv1.SetAsideFiles
	restarts int
	manual   int     // how many archives backup create has made
	lostVM   *fakeVM // as a restore brings it back

	notesFail      error
	isBackingUp    bool
	listsHang      bool
	whileUnpacking func()       // if set, the unpacking lasts until its call ends
	check          func() error // answers CheckRestore
	hasDatabase    bool         // the claim's backup has one, and its pod has the claim apps/wal too

	copyEnded chan struct{}
}

// withBackup gives worker-1 a backup.
func withBackup(f *cliFleet) {
	created := timestamppb.New(f.clock.now())
	f.withLock(func() { f.files.created = created })
	f.mustRun("volumes")
	f.addBackup(&homelabv1.VolumeContent{Files: 3})
}

// addBackup lets an hour pass, and backs up worker-1.
func (f *cliFleet) addBackup(content *homelabv1.VolumeContent) {
	f.clock.advance(time.Hour)

	at := timestamppb.New(f.clock.now())
	f.eachVM(func(vm *fakeVM) {
		if vm.name == "worker-1" {
			f.files.saved = content
			f.files.backups++
			f.files.archives = append(f.files.archives, &homelabv1.Archive{
				Volid: fmt.Sprintf("local:backup/%d.vma", f.files.backups), Vmid: vm.id.GetVmid(), Uuid: vm.id.GetUuid(), Mark: vm.id.GetMark(),
				At: at, Disks: map[string]string{"scsi1": "local"},
			})
		}
	})
}

func withBackupStorage(f *cliFleet) {
	withBackup(f)
	f.mustRun("volumes")
	f.Write("homelab.yaml", append(cliCommand{hosts: 1, quickStart: true}.spec(), "\nheal: auto\nbackups: {storage: local, test: off}\n"...))
	f.mustRun("apply -f homelab.yaml --yes")
}

// withLostWorker destroys the VM of worker-1, which has a backup.
func withLostWorker(f *cliFleet) {
	withBackupStorage(f)
	f.eachVM(func(vm *fakeVM) {
		if vm.name == "worker-1" {
			f.files.archives[0].Disks["scsi0"] = "local"
			f.files.lostVM = vm
			f.powerOff(vm)
			delete(f.agents["pve1"].vms, vm.id.GetVmid())
		}
	})
}

func (s *fakeFiles) addFacts(o *homelabv1.Observation) {
	if s.created == nil {
		return
	}

	const folder, logFolder = k3s.StorageDir + "/pvc-1", k3s.StorageDir + "/pvc-2"
	o.Storages[0].Content = append(o.Storages[0].Content, "backup")
	if s.job != nil {
		o.BackupJobs = []*homelabv1.BackupJob{proto.CloneOf(s.job)}
	}
	if s.isBackingUp {
		o.Vms[0].Lock = "backup"
	}
	for _, probe := range o.GetLooks() {
		for _, v := range probe.GetK3S().GetNodes().GetLocalVolumes() {
			v.Created = s.created
		}
		if nodes := probe.GetK3S().GetNodes(); s.hasDatabase && len(nodes.GetLocalVolumes()) == 1 {
			log := &homelabv1.LocalVolume{Node: "worker-1", Claim: "apps/wal", Name: "pvc-2", Path: logFolder, Created: s.created}
			nodes.LocalVolumes = append(nodes.LocalVolumes, log)
		}
		if probe.GetIdentity().GetGuest() == "worker-1" {
			disks := map[string]*homelabv1.FolderDisk{folder: {Slot: "scsi1", Created: s.created}}
			probe.VolumeFolders = &homelabv1.VolumeFolders{WithFiles: []string{folder}, Disks: disks}
			if s.hasDatabase {
				probe.VolumeFolders.WithFiles = append(probe.VolumeFolders.WithFiles, logFolder)
				probe.VolumeFolders.Disks[logFolder] = probe.VolumeFolders.Disks[folder]
			}
			for _, aside := range s.setAside {
				probe.SetAside = append(probe.SetAside, proto.CloneOf(aside))
			}
		}
	}
}

func (s *fakeFiles) swap(files *homelabv1.FileRestore) error {
	for _, t := range files.GetTargets() {
		entry := path.Join(t.GetMount(), ".hl-restore", t.GetEntry())
		earlier := slices.IndexFunc(s.setAside, func(aside *homelabv1.SetAsideFiles) bool { return aside.GetEntry() == entry })
		copied := slices.IndexFunc(s.copies, func(c *homelabv1.RestoreTarget) bool { return c.GetEntry() == t.GetEntry() })
		switch {
		case files.GetUndo():
			s.setAside[earlier].Undone = true
			s.setAside[earlier].InUse = t.GetClaim() != ""
		case copied < 0:
			return errors.New("there is no copy of " + t.GetName())
		default:
			s.copies = slices.Delete(s.copies, copied, copied+1)
			s.setAside = append(s.setAside, &homelabv1.SetAsideFiles{
				Entry: entry, Target: path.Join(t.GetVolume(), t.GetPath()), Files: entry + "/replaced", InUse: t.GetClaim() != "",
			})
		}
	}
	return nil
}

func (s *fakeFiles) replacePods() {
	s.restarts++
	for _, aside := range s.setAside {
		aside.InUse = false
	}
}

func (s *fakeFiles) describe() string {
	text := fmt.Sprint("copies ", len(s.copies), ", restarts ", s.restarts, ", backed up ", s.manual > 0)
	for _, aside := range s.setAside {
		text += fmt.Sprint(", ", aside.GetTarget(), " undone ", aside.GetUndone(), " in use ", aside.GetInUse())
	}
	return text
}

func (a cliAgent) ListArchives(context.Context, *agentv1.ListArchivesRequest) (*agentv1.ListArchivesResponse, error) {
	resp := &agentv1.ListArchivesResponse{}
	a.f.withLock(func() {
		for _, archive := range a.fleet.files.archives {
			resp.Archives = append(resp.Archives, proto.CloneOf(archive))
		}
	})
	return resp, nil
}

func (a cliAgent) CheckRestore(_ context.Context, req *agentv1.CheckRestoreRequest) (*agentv1.CheckRestoreResponse, error) {
	if check := a.fleet.files.check; check != nil {
		return &agentv1.CheckRestoreResponse{}, check()
	}

	resp := &agentv1.CheckRestoreResponse{}
	if a.fleet.files.hasDatabase && req.GetPods() {
		resp.Members = []*homelabv1.ClaimUser{{Pod: "apps/db", Claims: []string{"apps/photos", "apps/wal"}}}
	}
	return resp, a.checkReachable(&agentv1.RunRequest{Want: req.GetWant()})
}

// CompareFolder finds that only the folder 2026 exists, and that the newest backup has a file which it lacks. Another file has changed.
func (a cliAgent) CompareFolder(_ context.Context, req *agentv1.CompareFolderRequest) (*agentv1.CompareFolderResponse, error) {
	found := &homelabv1.FolderComparison{IsFolder: req.GetTarget().GetPath() == "2026"}
	for range req.GetSaved() {
		found.Backups = append(found.Backups, &homelabv1.ComparedBackup{Listed: true, ChangedFiles: 1})
	}

	a.f.withLock(func() {
		if files := &a.fleet.files; files.hasDatabase && len(files.copies) > 0 && strings.HasSuffix(req.GetTarget().GetVolume(), files.copies[0].GetEntry()+"/copy") {
			found.Databases = []*homelabv1.FoundDatabase{{OfServer: true}}
		}
		if found.GetIsFolder() && len(a.fleet.files.setAside) == 0 {
			found.Missing = []*homelabv1.MissingFiles{{Backups: []int32{0}, Files: 1, Examples: []string{"a.jpg"}}}
		}
	})
	return &agentv1.CompareFolderResponse{Comparison: found}, nil
}

func (a cliAgent) CopyFiles(req *agentv1.CopyFilesRequest, stream agentv1.AgentService_CopyFilesServer) error {
	guest := req.GetWant().GetIdentity().GetGuest()
	s := &homelabv1.Step{Id: "copy/" + guest, Action: homelabv1.Action_ACTION_COPY_FILES, Host: a.Name, Guest: guest}
	ended := make(chan struct{})
	defer close(ended)
	a.f.withLock(func() { a.fleet.files.copyEnded = ended })

	err := a.fleet.runAround(s, func() error {
		if !req.GetTests() {
			a.f.withLock(func() { a.fleet.files.copies = append(a.fleet.files.copies, req.GetFiles().GetTargets()...) })
		}
		return nil
	})
	if err != nil {
		return err
	}

	if event := a.fleet.files.whileUnpacking; event != nil {
		event()
		<-stream.Context().Done()
	}
	if err := stream.Send(a.fleet.answerTest(req)); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

func (a cliAgent) BackUpGuest(req *agentv1.BackUpGuestRequest, _ agentv1.AgentService_BackUpGuestServer) error {
	guest := req.GetIdentity().GetGuest()
	s := &homelabv1.Step{Id: "back_up/" + guest, Action: homelabv1.Action_ACTION_BACK_UP, Host: a.Name, Guest: guest}
	return a.fleet.runAround(s, func() error {
		a.f.withLock(func() {
			a.fleet.files.manual++
			a.saveForMove(req)
		})
		return nil
	})
}

func (a cliAgent) EndCopy(context.Context, *agentv1.EndCopyRequest) (*agentv1.EndCopyResponse, error) {
	var ended chan struct{}
	a.f.withLock(func() { ended = a.fleet.files.copyEnded })
	if ended != nil {
		<-ended
	}

	a.f.withLock(func() { a.fleet.files.copies = nil })
	return &agentv1.EndCopyResponse{}, nil
}
