package fleet

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// searchTimeout limits a search in file lists, which can have millions of files.
const searchTimeout = time.Minute

// SearchFileLists asks the host of a target's guest which backups have the target. With want, it also asks that guest.
func (f *Fleet) SearchFileLists(ctx context.Context, t *assess.FileTarget, want *homelabv1.GuestWant) (*homelabv1.FileHistory, error) {
	req := &agentv1.SearchFileListsRequest{Want: want, Path: t.FullPath()}
	for _, b := range t.Archives {
		req.Saved = append(req.Saved, &agentv1.SavedPath{Backup: startOf(b.GetArchive()), Path: b.Saved.Path})
	}

	host := t.Guest.Record.Host
	client, err := f.Agents.Client(host, f.AddressOf(host))
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	resp, err := client.SearchFileLists(ctx, req)
	if err == nil && len(resp.GetHistory().GetBackups()) != len(t.Archives) {
		return nil, errors.New("the host agent has answered for other backups")
	}
	return resp.GetHistory(), err
}

// compareTimeout limits the comparison of a folder, for which the guest lists all files of its volume.
const compareTimeout = 10 * time.Minute

// CompareFolder asks the host of a target's guest how the target differs from some of its backups.
func (f *Fleet) CompareFolder(
	ctx context.Context, sp *spec.Spec, t *assess.FileTarget, archives []assess.VolumeArchive, findsMissing bool,
) (_ *homelabv1.FolderComparison, err error) {
	req := &agentv1.CompareFolderRequest{
		Target: &homelabv1.RestoreTarget{Name: t.Name, Mount: t.Mount, Volume: t.Volume, Path: t.Path},
		Saved:  assess.DescribeSaved(archives), FindsMissing: findsMissing,
	}
	if req.Want, err = f.Signer.GuestWant(sp, *t.Guest.Record); err != nil {
		return nil, err
	}
	host := t.Guest.Record.Host
	client, err := f.Agents.Client(host, f.AddressOf(host))
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	resp, err := client.CompareFolder(ctx, req)
	if err == nil && !isAboutBackups(resp.GetComparison(), len(archives)) {
		return nil, errors.New("the host agent has answered for other backups")
	}
	return resp.GetComparison(), err
}

// isAboutBackups reports whether a comparison names only the backups of its question.
func isAboutBackups(c *homelabv1.FolderComparison, count int) bool {
	return len(c.GetBackups()) == count && !slices.ContainsFunc(c.GetMissing(), func(missing *homelabv1.MissingFiles) bool {
		backups := missing.GetBackups()
		return len(backups) == 0 || slices.Min(backups) < 0 || int(slices.Max(backups)) >= count
	})
}

func startOf(a *homelabv1.Archive) *agentv1.BackupStart {
	return &agentv1.BackupStart{Vmid: a.GetVmid(), At: a.GetAt(), Volid: a.GetVolid()}
}

// pruneFileLists tells each host which backups exist, because only one host lists a shared storage. asked is when the latest listings
// began. After a failure, the next listing tries again.
func (f *Fleet) pruneFileLists(ctx context.Context, asked time.Time) {
	lists, err := f.Store.Volumes.Archives(ctx)
	if err != nil {
		return
	}

	hosts := f.Observer.All()
	f.QueryHosts(ctx, hosts, func(ctx context.Context, host string, client agentv1.AgentServiceClient) error {
		req, ok := describeArchives(lists, records.BackupStorages(host, hosts[host].Observation), asked, f.Now())
		if !ok {
			return nil
		}
		_, err := client.PruneFileLists(ctx, req)
		return err
	})
}

// describeArchives returns the known backups for a host with those storages. ok is false unless each storage has been listed.
func describeArchives(
	lists map[string]records.ArchiveList, storages map[string]*homelabv1.Storage, asked, now time.Time,
) (_ *agentv1.PruneFileListsRequest, ok bool) {
	req := &agentv1.PruneFileListsRequest{}
	oldest := asked
	for key := range storages {
		list := lists[key]
		if !list.NamesAll {
			return nil, false
		}
		if list.Listed.Before(oldest) {
			oldest = list.Listed
		}

		if !list.Listed.Before(asked) {
			req.ListedStorages = append(req.ListedStorages, list.Storage)
		}

		for _, a := range list.Archives {
			req.Backups = append(req.Backups, startOf(a))
			if a.GetUnreadable() != "" { // its time may be in another zone
				req.UnlistedVmids = append(req.UnlistedVmids, a.GetVmid())
			}
		}
		req.UnlistedVmids = append(req.UnlistedVmids, xslices.Without(list.Archived, list.Covers)...)
	}

	req.Age = durationpb.New(now.Sub(oldest))
	return req, len(storages) > 0
}
