package years

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/test/years/oracle"
)

const (
	fileBytes    = 4 << 20
	libraryFiles = 40
)

func fileName(file int) string { return fmt.Sprint(file, ".jpg") }

// folder returns where a guest keeps its files.
func (e *entry) folder() string {
	if e.role == worker {
		return e.mount + "/" + claimVolume + "_" + strings.ReplaceAll(claim, "/", "_")
	}
	return e.mount + "/photos"
}

// probeDataDisk adds the mount of the data disk, and the claim's folder, to a probe.
func (w *world) probeDataDisk(v *memorytest.VM, look *homelabv1.GuestLook) {
	e := w.entryOf(v)
	data := w.dataOf(v)
	look.MountsKnown = true
	look.VolumeFolders = &homelabv1.VolumeFolders{}
	look.K3S.System = &homelabv1.GuestSystem{}
	if data == nil {
		return
	}

	look.K3S.System.Disks = []string{dataSlot}
	if w.setAside != nil && data.Includes(w.setAside.disk) {
		look.SetAside = []*homelabv1.SetAsideFiles{proto.CloneOf(w.setAside.record)}
	}
	if e.hasUnnamedDisk && e.recreations > 0 { // the user has unmounted it, because homelab refuses if a mount would not return
		return
	}

	look.K3S.System.Mounts = []*homelabv1.DiskMount{{Slot: dataSlot, Path: e.mount, Supported: true, InFstab: true}}
	if !e.isAdopted() && !e.hasUnnamedDisk {
		look.Mounts = []*homelabv1.Mount{{Slot: dataSlot, Path: e.mount, Mounted: true}}
	}

	if e.role == worker && w.cluster.hasClaim() {
		created := w.cluster.claimCreated
		if data.Origin.After(created) {
			created = data.Origin
		}
		look.VolumeFolders.WithFiles = []string{e.folder()}
		look.VolumeFolders.Disks = map[string]*homelabv1.FolderDisk{e.folder(): {Slot: dataSlot, Created: timestamppb.New(created)}}
	}
}

// stagedCopy has the files that a restore has copied from one archive beside the present ones.
type stagedCopy struct {
	files []int
	entry string
	call  string
	end   context.CancelFunc
}

func (s service) CheckRestore(_ context.Context, req *agentv1.CheckRestoreRequest) (*agentv1.CheckRestoreResponse, error) {
	defer s.w.lock()()
	_, err := s.findBootedVM(req.GetWant())
	return &agentv1.CheckRestoreResponse{}, err
}

// CountFiles answers as if each archive had a list beside it.
func (s service) CountFiles(_ context.Context, req *agentv1.CountFilesRequest) (*agentv1.CountFilesResponse, error) {
	w := s.w
	defer w.lock()()
	if w.site.NAS.State != memorytest.NASOnline {
		return &agentv1.CountFilesResponse{Pending: true}, nil
	}

	resp := &agentv1.CountFilesResponse{}
	for _, backup := range req.GetBackups() {
		totals := &agentv1.BackupTotals{}
		if a := w.findArchive(backup.GetVolid()); a != nil && w.dataOf(a.VM) != nil {
			files := int64(len(w.filesOf(a.VM)))
			all := &homelabv1.FileTotals{Files: files, Bytes: files * fileBytes}
			totals.Folders = map[string]*homelabv1.FileTotals{w.entryOf(a.VM).mount: all, w.entryOf(a.VM).folder(): all}
		}
		resp.Backups = append(resp.Backups, totals)
	}
	return resp, nil
}

// findArchive returns nil if the NAS has no such archive.
func (w *world) findArchive(volid string) *memorytest.Archive {
	if i := slices.IndexFunc(w.site.NAS.Archives, func(a *memorytest.Archive) bool { return a.Volid == volid }); i >= 0 {
		return w.site.NAS.Archives[i]
	}
	return nil
}

// CompareFolder answers as if each archive had a list. A file has only one version.
func (s service) CompareFolder(_ context.Context, req *agentv1.CompareFolderRequest) (*agentv1.CompareFolderResponse, error) {
	w := s.w
	defer w.lock()()
	v, err := s.findBootedVM(req.GetWant())
	if err != nil {
		return nil, err
	}

	found := &homelabv1.FolderComparison{IsFolder: path.Join(req.GetTarget().GetVolume(), req.GetTarget().GetPath()) == w.entryOf(v).folder()}
	missing := map[int]*homelabv1.MissingFiles{}
	for backup, saved := range req.GetSaved() {
		a := w.findArchive(saved.GetVolid())
		found.Backups = append(found.Backups, &homelabv1.ComparedBackup{Listed: a != nil})
		if a == nil || !found.GetIsFolder() {
			continue
		}

		for _, file := range xslices.Without(w.filesOf(a.VM), func(file int) bool { return slices.Contains(w.filesOf(v), file) }) {
			if missing[file] == nil {
				missing[file] = &homelabv1.MissingFiles{Files: 1, Bytes: fileBytes, Examples: []string{fileName(file)}}
				found.Missing = append(found.Missing, missing[file])
			}
			missing[file].Backups = append(missing[file].Backups, int32(backup))
		}
	}
	return &agentv1.CompareFolderResponse{Comparison: found}, nil
}

// CopyFiles tests whole volumes, or copies single files, or all that a folder may lack.
func (s service) CopyFiles(req *agentv1.CopyFilesRequest, stream agentv1.AgentService_CopyFilesServer) error {
	defer s.w.beginLongCall()()
	ctx, end := context.WithCancel(stream.Context())
	defer end()
	files, err := s.readArchive(ctx, req)
	if err != nil {
		return err
	}

	targets := req.GetFiles().GetTargets()
	if req.GetTests() {
		content := &homelabv1.VolumeContent{Files: int64(len(files)), Bytes: int64(len(files)) * fileBytes}
		return stream.Send(&agentv1.CopyFilesResponse{Contents: slices.Repeat([]*homelabv1.VolumeContent{content}, len(targets))})
	}

	for _, t := range targets {
		isFile := t.GetAddition() == nil && t.GetPath() != ""
		wanted := xslices.Filter(files, func(file int) bool { return !isFile || fileName(file) == path.Base(t.GetPath()) })
		if len(wanted) == 0 && isFile {
			return errdefs.Errorf(errdefs.ErrNotFound, "the backup does not have %s", t.GetName())
		}

		key := t.GetEntry() + req.GetId()
		s.w.withLock(func() { s.w.staged[key] = stagedCopy{files: wanted, entry: t.GetEntry(), call: req.GetId(), end: end} })
		defer s.w.withLock(func() { delete(s.w.staged, key) })
	}

	if err := stream.Send(&agentv1.CopyFilesResponse{}); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// readArchive returns the files of an archive. A test reads all of it.
func (s service) readArchive(ctx context.Context, req *agentv1.CopyFilesRequest) (files []int, err error) {
	w := s.w
	takes := smallCopyTime
	if req.GetTests() && req.GetWant().GetIdentity().GetGuest() == "photos" {
		takes = w.start.backupTime
	}
	if !sleep.For(ctx, takes) {
		return nil, ctx.Err()
	}

	defer w.lock()()
	w.stir()
	a := w.findArchive(req.GetFiles().GetArchive())
	if a == nil || w.site.NAS.State != memorytest.NASOnline {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%s cannot be read", req.GetFiles().GetArchive())
	}
	_, err = s.findBootedVM(req.GetWant())
	return w.filesOf(a.VM), err
}

func (s service) EndCopy(_ context.Context, req *agentv1.EndCopyRequest) (*agentv1.EndCopyResponse, error) {
	defer s.w.lock()()
	for _, staged := range s.w.staged {
		if staged.call == req.GetId() {
			staged.end()
		}
	}
	return &agentv1.EndCopyResponse{}, nil
}

// setAside is what the restore of a whole claim has replaced.
type setAside struct {
	record *homelabv1.SetAsideFiles
	files  []int
	disk   *oracle.Write // directly after the restore
}

func (w *world) swapFiles(s *guestStep) error {
	if s.GetStep().GetFiles().GetUndo() {
		if !w.setAside.record.GetUndone() {
			w.setAside.record.Undone = true
			w.writeFiles(s.vm, w.setAside.files)
		}
		return nil
	}

	for _, t := range s.GetStep().GetFiles().GetTargets() {
		copies := xslices.Filter(slices.Collect(maps.Values(w.staged)), func(c stagedCopy) bool { return c.entry == t.GetEntry() })
		switch {
		case len(copies) == 0:
			return errdefs.Errorf(errdefs.ErrNotFound, "the copy of %s is gone", t.GetName())
		case t.GetAddition() == nil && t.GetPath() == "":
			w.replaceFiles(s.vm, t, copies[0])
		default:
			w.addMissingFiles(s.vm, copies)
		}
	}
	return nil
}

func (w *world) replaceFiles(v *memorytest.VM, t *homelabv1.RestoreTarget, with stagedCopy) {
	entry := path.Join(t.GetMount(), ".hl-restore", t.GetEntry())
	if w.setAside != nil && w.setAside.record.GetEntry() == entry { // the step is repeated
		return
	}

	replaced := w.filesOf(v)
	w.writeFiles(v, with.files)
	w.setAside = &setAside{record: &homelabv1.SetAsideFiles{Entry: entry, Target: t.GetVolume(), Files: entry + "/replaced"}, files: replaced, disk: w.dataOf(v)}
}

func (w *world) addMissingFiles(v *memorytest.VM, copies []stagedCopy) {
	var added []int
	for _, c := range copies {
		added = append(added, xslices.Without(c.files, w.dataOf(v).HasFile)...)
	}
	if len(added) > 0 {
		w.writeFiles(v, append(w.filesOf(v), slices.Compact(slices.Sorted(slices.Values(added)))...))
	}
}

// restoreFolder asks for all files that the folder of a deleted file lacks.
func (w *world) restoreFolder(e event) {
	guest := w.findEntry(e.target)
	go func() {
		if file := w.chooseDeletedFile(guest); file.command != "" {
			w.hlctl(file.folderCommand())
		}
	}()
}

// wipe deletes all files of a guest.
func (w *world) wipe(e event) {
	if v, found := w.findCurrentVM(e.target); found && isUp(v.VM) {
		w.oracle.Wipe(e.target)
		w.writeFiles(v.VM, nil)
	}
}

func (w *world) acceptLoss(e event) {
	w.oracle.AcceptLoss(e.target)
	w.typef("volumes test --accept --yes %s", e.target)
}

// undoWipe asks for the missing files of a wiped folder, and judges that. It waits.
func (w *world) undoWipe(e *entry) {
	w.awaitCalm()
	command := w.chooseDeletedFile(e).folderCommand()
	if command == "" || !w.holds(func() bool { return w.oracle.CanUndoWipe(e.name) }) {
		return
	}

	if !w.tryRestore(command) {
		w.hlctl(command)
	}
	w.withLock(func() { w.oracle.FinishFolderRestore(e.name) })
}
