package backups

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// offSiteDestination is a folder or a bucket that at least one Spec names.
type offSiteDestination struct {
	where   string                   // for people
	configs []*homelabv1.BackupPlace // as each of those Specs names it; their credentials can differ
	keep    int                      // the highest retention among those Specs
}

// keepAll is ten years of daily backups.
const keepAll = 3650

// offSiteDestinations returns the destinations of the given kind. Each gets every backup, so no Spec can stop the copies of another.
func offSiteDestinations(specs fleet.Clusters, k kind) (all []*offSiteDestination) {
	for _, c := range specs {
		var config *homelabv1.BackupPlace
		switch want := c.Spec.Backups; {
		case want == nil:
			continue
		case k == inFolder && want.Folder != "":
			config = &homelabv1.BackupPlace{Folder: want.Folder}
		case k == inS3 && want.S3URL != "":
			config = &homelabv1.BackupPlace{S3Url: want.S3URL, S3Credentials: want.S3Credentials}
		default:
			continue
		}

		where := cmp.Or(config.GetFolder(), config.GetS3Url())
		i := slices.IndexFunc(all, func(o *offSiteDestination) bool { return o.isSameDestination(where) })
		if i < 0 {
			i = len(all)
			all = append(all, &offSiteDestination{where: where})
		}

		o := all[i]
		o.keep = max(o.keep, c.Spec.Backups.Keep)
		if c.Recovered {
			o.keep = max(o.keep, keepAll)
		}
		sameCredentials := func(w *homelabv1.BackupPlace) bool { return w.GetS3Credentials() == config.GetS3Credentials() }
		if !slices.ContainsFunc(o.configs, sameCredentials) {
			o.configs = append(o.configs, config)
		}
	}
	return all
}

// isSameDestination also matches another spelling, whose lower keep would otherwise delete the backups there.
func (o *offSiteDestination) isSameDestination(where string) bool {
	return path.Clean(o.where) == path.Clean(where)
}

// tryHosts calls use with one host after the other, until a host is set up for the destination. It returns that host.
func (o *offSiteDestination) tryHosts(hosts []host, use func(backup.Agent) error) (by string, failure error) {
	for _, config := range o.configs {
		by, err := useThroughAnyHost(hosts, config, use)
		if err == nil {
			return by, nil
		}
		failure = cmp.Or(failure, err)
	}
	return "", failure
}

func useThroughAnyHost(hosts []host, place *homelabv1.BackupPlace, use func(backup.Agent) error) (string, error) {
	var refused error
	for _, h := range hosts {
		switch err := use(backup.Agent{Client: h.client, Destination: place}); {
		case err == nil:
			return h.name, nil
		case errors.Is(err, errdefs.ErrRefused) || rpc.IsUnknownCall(err):
			refused = cmp.Or(refused, h.wrapError(err))
		default:
			return "", h.wrapError(err)
		}
	}
	return "", cmp.Or(refused, errdefs.Errorf(errdefs.ErrUnavailable, "no host is reachable"))
}

// copyOffSite copies the latest backup to each destination of the given kind that lacks it. It forgets the destinations
// that no Spec names.
func (b *Backups) copyOffSite(ctx context.Context, k kind, status store.BackupStatus) error {
	specs, err := b.fleet.Clusters(ctx)
	if err != nil {
		return err
	}

	places := offSiteDestinations(specs, k)
	left := func(p store.BackupDestination) bool {
		return !slices.ContainsFunc(places, func(o *offSiteDestination) bool { return o.where == p.Location })
	}
	if slices.ContainsFunc(status.Of(k), left) {
		forget := func(s *store.BackupStatus) { s.Set(k, slices.DeleteFunc(s.Of(k), left)) }
		if _, err := b.fleet.Store.Backups.Change(ctx, forget); err != nil {
			return err
		}
	}

	file, here := b.ownFile(ctx, status.Destinations[onController].Name)
	if !here {
		return nil
	}

	var failure error
	for _, o := range places {
		last := store.BackupDestination{Location: o.where}
		if i := slices.IndexFunc(status.Of(k), func(p store.BackupDestination) bool { return p.Location == o.where }); i >= 0 {
			last = status.Of(k)[i]
		}
		if last.Name == file.Name && last.Failed == "" {
			continue
		}

		by, err := o.tryHosts(b.reachableHosts(ctx), func(a backup.Agent) error {
			if err := b.sendBackup(ctx, a, file, o.keep); err != nil {
				return err
			}

			ctx, cancel := context.WithTimeout(ctx, listTimeout)
			defer cancel()
			if onRoot, err := a.IsOnRoot(ctx); err == nil { // otherwise, the last answer stays
				last.OnRoot = onRoot
			}
			return nil
		})
		if err == nil {
			last.Name = file.Name
			last.At = b.fleet.Now().UTC()
			last.Hosts = []string{by}
		}
		failure = cmp.Or(failure, b.recordAttempt(ctx, k, last, err))
	}
	return failure
}
