package agent

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/filelist"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/filename"
)

// CheckRestore refuses files that cannot be replaced now, or claims whose pods cannot.
func (s *Service) CheckRestore(ctx context.Context, req *agentv1.CheckRestoreRequest) (*agentv1.CheckRestoreResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	if req.GetPods() {
		members, err := s.cluster.CheckPodsOfClaims(ctx, req.GetWant(), req.GetFiles(), req.GetOtherClaims())
		return &agentv1.CheckRestoreResponse{Members: members}, err
	}

	if err := checkTargets(req.GetFiles()); err != nil {
		return nil, err
	}
	return &agentv1.CheckRestoreResponse{}, s.restorer.Check(ctx, req.GetWant(), req.GetFiles())
}

// CopyFiles copies files from a backup into a guest, or tests them there, and streams the progress.
func (s *Service) CopyFiles(req *agentv1.CopyFilesRequest, stream agentv1.AgentService_CopyFilesServer) error {
	if err := cmp.Or(checkFields(req), checkTargets(req.GetFiles()), s.checkIdentity(nil, req.GetWant().GetIdentity())); err != nil {
		return err
	}
	if why := s.whyPaused(); why != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "host %s is paused: %s", s.name, why)
	}

	ctx, cancel := s.running.withShutdownCancel(stream.Context())
	defer cancel()
	send := func(e *homelabv1.Event) { _ = stream.Send(&agentv1.CopyFilesResponse{Event: e}) } // without a caller, ctx ends
	if !req.GetTests() {
		return s.restorer.Copy(ctx, req, send, func() { send(nil) })
	}

	contents, err := s.restorer.Test(ctx, req, send)
	if err != nil {
		return err
	}
	return stream.Send(&agentv1.CopyFilesResponse{Contents: contents})
}

// EndCopy ends a CopyFiles, and waits for its clean-up.
func (s *Service) EndCopy(ctx context.Context, req *agentv1.EndCopyRequest) (*agentv1.EndCopyResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	return &agentv1.EndCopyResponse{}, s.restorer.End(ctx, req.GetId())
}

// CompareFolder compares a folder in a guest with the file lists of its backups.
func (s *Service) CompareFolder(ctx context.Context, req *agentv1.CompareFolderRequest) (*agentv1.CompareFolderResponse, error) {
	if err := cmp.Or(checkFields(req), checkTarget(req.GetTarget())); err != nil {
		return nil, err
	}

	saved := s.fileLists.SavedListings(req.GetSaved())
	comparison, err := filelist.Compare(ctx, s.fileLists.RunnerOf(req.GetWant()), filelist.FolderOf(req.GetTarget()), saved, req.GetFindsMissing())
	if err != nil {
		return nil, err
	}
	result, err := comparison.Describe(ctx)
	return &agentv1.CompareFolderResponse{Comparison: result}, err
}

func checkTargets(files *homelabv1.FileRestore) error {
	for _, t := range files.GetTargets() {
		if err := checkTarget(t); err != nil {
			return err
		}
		if t.GetEntry() == "" {
			return errdefs.Errorf(errdefs.ErrInvalid, "the restore of %q has no entry", t.GetName())
		}
	}
	return nil
}

// checkTarget refuses a path that could leave its volume, a volume that is not on its disk, and the whole system disk.
func checkTarget(t *homelabv1.RestoreTarget) error {
	isClean := func(name string) bool { return path.Clean("/"+name) == "/"+name }
	volume, absolute := strings.CutPrefix(t.GetVolume(), "/")
	onDisk := path.IsAbs(t.GetMount()) && strings.HasPrefix(t.GetVolume()+"/", strings.TrimSuffix(t.GetMount(), "/")+"/")
	areClean := isClean(volume) && isClean(filename.Unquote(t.GetPath())) && isClean(t.GetSource())
	if !absolute || volume+t.GetPath() == "" || !onDisk || !areClean || !readsComparedBackups(t.GetAddition()) {
		return errdefs.Errorf(errdefs.ErrInvalid, "%q is not a valid target of a restore", t.GetName())
	}
	return nil
}

func readsComparedBackups(addition *homelabv1.FileAddition) bool {
	compared := len(addition.GetCompared())
	isUnknown := func(backup int32) bool { return backup < 0 || int(backup) >= compared }
	return (compared == 0 || len(addition.GetRead()) > 0) && !slices.ContainsFunc(addition.GetRead(), isUnknown)
}
