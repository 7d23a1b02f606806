package fleet

import (
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// homelab ends only the protection that it has begun. So it records an archive before it protects that archive, and forgets the
// archive after the release. A manual archive is the exception: its tag shows whose protection it has, and the pruning ends that.

// ProtectArchive protects an archive from pruning through a host, unless a person has done that. addReason records why.
func (f *Fleet) ProtectArchive(ctx context.Context, host, volid string, addReason func(*records.ProtectedArchive)) error {
	f.protecting.Lock()
	defer f.protecting.Unlock()
	ours, err := f.Store.Volumes.Protected(ctx)
	if err != nil {
		return err
	}
	lists, err := f.Store.Volumes.Archives(ctx)
	if err != nil {
		return err
	}

	p, isOurs := ours[volid]
	if !isOurs && hasArchive(lists, func(a *homelabv1.Archive) bool { return a.GetVolid() == volid && a.GetProtected() && !f.isManual(a) }) {
		return nil
	}
	p.Host = host
	p.Volid = volid
	if err := f.Store.Volumes.PutProtected(ctx, p); err != nil {
		return err
	}
	if err := f.setProtection(ctx, p, true); err != nil { // without a reason, the archive is released in any case
		return err
	}

	addReason(&p)
	return f.Store.Volumes.PutProtected(ctx, p)
}

// ChangeProtection changes the reasons for the protection of an archive, if homelab protects it.
func (f *Fleet) ChangeProtection(ctx context.Context, volid string, change func(*records.ProtectedArchive)) error {
	f.protecting.Lock()
	defer f.protecting.Unlock()
	ours, err := f.Store.Volumes.Protected(ctx)
	p, isOurs := ours[volid]
	if !isOurs {
		return err
	}

	change(&p)
	return f.Store.Volumes.PutProtected(ctx, p)
}

// ReleaseArchives ends the protection of the archives that have no reason for it left.
func (f *Fleet) ReleaseArchives(ctx context.Context) error {
	f.protecting.Lock()
	defer f.protecting.Unlock()
	ours, err := f.Store.Volumes.Protected(ctx)
	if err != nil || len(ours) == 0 {
		return err
	}
	if paused, err := f.PauseReason(ctx); err != nil || paused != "" {
		return err
	}
	lists, err := f.Store.Volumes.Archives(ctx)
	if err != nil {
		return err
	}

	for _, p := range ours {
		isNewer := func(a *homelabv1.Archive) bool {
			return a.GetUuid() == p.RestoredUUID && a.GetAt().AsTime().After(p.Restored)
		}
		awaitsBackup := p.RestoredUUID != "" && (p.Restored.IsZero() || !hasArchive(lists, isNewer))
		if !awaitsBackup && !p.Passed && p.LostBy == "" {
			err = errors.Join(err, f.releaseArchive(ctx, p, lists))
		}
	}
	return err
}

func (f *Fleet) releaseArchive(ctx context.Context, p records.ProtectedArchive, lists map[string]records.ArchiveList) error {
	if !hasArchive(lists, func(a *homelabv1.Archive) bool { return a.GetVolid() == p.Volid && f.isManual(a) }) {
		if err := f.setProtection(ctx, p, false); err != nil {
			return err
		}
	}
	return f.Store.Volumes.DeleteProtected(ctx, p.Volid)
}

func (f *Fleet) isManual(a *homelabv1.Archive) bool {
	return backupjob.HasNotesOf(a, backupjob.ManualTag(f.JobSalt()).AddTo(""))
}

// ProtectLosses protects the newest archive with each volume that a guest of the Spec has lost, and gives up that reason for the other
// archives of its guests.
func (f *Fleet) ProtectLosses(ctx context.Context, st *assess.State) error {
	ours, err := f.Store.Volumes.Protected(ctx)
	if err != nil {
		return err
	}

	needed := map[string]bool{}
	for _, g := range st.Guests {
		for _, volid := range st.ArchivesWithLosses(g) {
			needed[volid] = true
			if host := st.FindHostWithArchive(volid); host != "" && ours[volid].LostBy == "" {
				err = errors.Join(err, f.ProtectArchive(ctx, host, volid, func(p *records.ProtectedArchive) { p.LostBy = g.Name }))
			}
		}
	}

	for volid, p := range ours {
		g := st.Guest(p.LostBy)
		isUnknown := g != nil && g.SpecEntry != nil && (g.Host == nil || g.Host.Obs == nil)
		if p.LostBy != "" && !needed[volid] && !isUnknown && !st.Desired.GuestsOfOtherSpecs[p.LostBy] {
			err = errors.Join(err, f.ChangeProtection(ctx, volid, func(p *records.ProtectedArchive) { p.LostBy = "" }))
		}
	}
	return errors.Join(err, f.ReleaseArchives(ctx))
}

func (f *Fleet) setProtection(ctx context.Context, p records.ProtectedArchive, protected bool) error {
	client, err := f.Agents.Client(p.Host, f.AddressOf(p.Host))
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, RequestedListTimeout)
	defer cancel()
	_, err = client.ProtectArchive(ctx, &agentv1.ProtectArchiveRequest{Archive: p.Volid, Protected: protected})
	return err
}

func hasArchive(lists map[string]records.ArchiveList, matches func(*homelabv1.Archive) bool) bool {
	for _, list := range lists {
		if slices.ContainsFunc(list.Archives, matches) {
			return true
		}
	}
	return false
}
