package agent

import (
	"context"
	"errors"
	"io"
	"path"
	"slices"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// SearchFileLists looks for a path in the file lists of backups.
func (s *Service) SearchFileLists(ctx context.Context, req *agentv1.SearchFileListsRequest) (*agentv1.SearchFileListsResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	if req.GetWant() != nil && !path.IsAbs(req.GetPath()) {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s is not an absolute path", quoteForError(req.GetPath()))
	}

	var backups []*agentv1.BackupStart
	for _, saved := range req.GetSaved() {
		backups = append(backups, saved.GetBackup())
	}
	_ = s.fileLists.Fetch(backups) // without its list, the answer for a backup is unknown

	history, err := s.fileLists.Search(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, saved := range req.GetSaved() {
		if volid := saved.GetBackup().GetVolid(); s.restorer.Archives.IsIndexed(volid) {
			history.Indexed = append(history.Indexed, volid)
		}
	}
	return &agentv1.SearchFileListsResponse{History: history}, nil
}

// CountFiles returns the totals of folders in the file lists of backups.
func (s *Service) CountFiles(ctx context.Context, req *agentv1.CountFilesRequest) (*agentv1.CountFilesResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	return s.fileLists.Count(ctx, req), nil
}

// locateArchiveFile returns "" unless an archive is in a folder.
func (s *Service) locateArchiveFile(volid string) string {
	location, _ := s.host.LocateArchive(volid)
	return location.Path
}

// PruneFileLists puts the file lists beside their archives, and deletes the lists and the indexes of backups that do not exist.
func (s *Service) PruneFileLists(_ context.Context, req *agentv1.PruneFileListsRequest) (*agentv1.PruneFileListsResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}

	isGone := func(volid string) bool {
		return !slices.ContainsFunc(req.GetBackups(), func(b *agentv1.BackupStart) bool { return b.GetVolid() == volid })
	}
	return &agentv1.PruneFileListsResponse{}, errors.Join(s.fileLists.Publish(req), s.fileLists.Prune(req), s.restorer.Archives.Forget(isGone))
}

// runOverSSH streams the output of a command in a guest. Through the QEMU guest agent, all of it would be stored in the guest's memory.
func (s *Service) runOverSSH(ctx context.Context, want *homelabv1.GuestWant, argv []string, stdout io.Writer) (exit int, err error) {
	shell, err := s.guests.Open(ctx, want)
	if err != nil {
		return 0, err
	}
	defer shell.Close()

	if err := shell.SSHError(); err != nil {
		return 0, err
	}
	return shell.RunCommand(ctx, argv, nil, stdout, io.Discard) // errors have file names, which must stay out of the log
}
