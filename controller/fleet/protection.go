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
	"github.com/homeiac/homelab/internal/pve/parse"
)

// homelab ends only the protection that it has begun. So it records an archive before it protects that archive, and forgets the
// archive after the release. A manual archive is the exception: its tag shows whose protection it has, and the pruning ends that.

// ProtectArchive protects an archive from pruning through a host, unless a person has done that. addReason records why.
func (f *Fleet) ProtectArchive(ctx context.Context, host, volid string, addReason func(*records.ProtectedArchive)) error {
	defer f.lockProtection()()
	ours, err := f.Store.Volumes.Protected(ctx)
	if err != nil {
		return err
	}
	lists, err := f.Store.Volumes.Archives(ctx)
	if err != nil {
		return err
	}

	p, isOurs := ours[volid]
	if !isOurs && hasArchive(lists, func(a *homelabv1.Archive) bool {
		return a.GetVolid() == volid && a.GetProtected() && !backupjob.IsManual(a, f.JobSalt())
	}) {
		return nil
	}
	p.Host = host
	p.Volid = volid
	if err := f.Store.Volumes.PutProtected(ctx, p); err != nil {
		return err
	}
	if err := f.setProtection(ctx, host, volid, true); err != nil { // without a reason, the archive is released in any case
		return err
	}

	addReason(&p)
	return f.Store.Volumes.PutProtected(ctx, p)
}

// ChangeProtection changes the reasons for the protection of an archive, if homelab protects it.
func (f *Fleet) ChangeProtection(ctx context.Context, volid string, change func(*records.ProtectedArchive)) error {
	defer f.lockProtection()()
	ours, err := f.Store.Volumes.Protected(ctx)
	p, isOurs := ours[volid]
	if !isOurs {
		return err
	}

	change(&p)
	return f.Store.Volumes.PutProtected(ctx, p)
}

// ReleaseArchives ends the protection of the archives that have no reason for it left, that are damaged, or that are gone.
func (f *Fleet) ReleaseArchives(ctx context.Context) error {
	defer f.lockProtection()()
	ours, err := f.Store.Volumes.Protected(ctx)
	if err != nil {
		return err
	}
	damaged, err := f.Store.Volumes.Damaged(ctx)
	if err != nil || len(ours)+len(damaged) == 0 {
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
			_, isDamaged := damaged[a.GetVolid()]
			return a.GetUuid() == p.RestoredUUID && a.GetAt().AsTime().After(p.Restored) && !isDamaged
		}
		awaitsBackup := p.RestoredUUID != "" && (p.Restored.IsZero() || !hasArchive(lists, isNewer))
		_, isDamaged := damaged[p.Volid]

		switch {
		case isGone(lists, p.Volid):
			err = errors.Join(err, f.Store.Volumes.DeleteProtected(ctx, p.Volid))
		case isDamaged, !awaitsBackup && !p.Passed && p.LostBy == "":
			err = errors.Join(err, f.releaseArchive(ctx, p.Volid, lists))
		}
	}
	return errors.Join(err, f.releaseDamagedArchives(ctx, damaged, lists))
}

// releaseArchive uses any host that has the archive, because the one that has protected it may have been removed.
func (f *Fleet) releaseArchive(ctx context.Context, volid string, lists map[string]records.ArchiveList) error {
	host := f.findHostWithArchive(lists, volid)
	if host == "" { // a later listing tries again
		return nil
	}

	if !hasArchive(lists, func(a *homelabv1.Archive) bool { return a.GetVolid() == volid && backupjob.IsManual(a, f.JobSalt()) }) {
		if err := f.setProtection(ctx, host, volid, false); err != nil {
			return err
		}
	}
	return f.Store.Volumes.DeleteProtected(ctx, volid)
}

// findHostWithArchive returns a reachable host whose last listing has an archive, or "".
func (f *Fleet) findHostWithArchive(lists map[string]records.ArchiveList, volid string) string {
	hosts := f.Observer.All()
	for _, list := range lists {
		if list.Has(volid) && list.Failure == "" && IsReachable(hosts[list.Host]) {
			return list.Host
		}
	}
	return ""
}

// isGone reports whether a storage was listed without an archive. An empty list proves nothing, because a disk may not be mounted.
func isGone(lists map[string]records.ArchiveList, volid string) (listed bool) {
	for _, list := range lists {
		if list.Has(volid) {
			return false
		}
		listed = listed || (list.Storage == parse.Storage(volid) && len(list.Archives) > 0)
	}
	return listed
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

func (f *Fleet) setProtection(ctx context.Context, host, volid string, protected bool) error {
	client, err := f.Agents.Client(host, f.AddressOf(host))
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, RequestedListTimeout)
	defer cancel()
	_, err = client.ProtectArchive(ctx, &agentv1.ProtectArchiveRequest{Archive: volid, Protected: protected})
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

func (f *Fleet) lockProtection() (unlock func()) {
	f.protecting <- struct{}{}
	return func() { <-f.protecting }
}
