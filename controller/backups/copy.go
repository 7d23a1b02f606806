package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// slowestRate is the least speed of a transfer with its reading back, in bytes per second.
const slowestRate = 50 << 10

func transferTimeout(bytes int64) time.Duration {
	return 30*time.Second + time.Duration(bytes/slowestRate)*time.Second
}

// host is a host whose agent answers.
type host struct {
	name   string
	client agentv1.AgentServiceClient
}

// hosts returns the hosts that answer, by name. The controller's own host comes last, because its loss is the reason
// for a backup.
func (b *Backups) hosts(ctx context.Context) []host {
	var others, own []host
	all, removed := b.fleet.Observer.All(), b.cfg.Removed(ctx)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !fleet.Answers(all[name]) || removed[name] {
			continue
		}
		client, err := b.fleet.Agents.Client(name, all[name].Address)
		switch ip, _, _ := net.SplitHostPort(all[name].Address); {
		case err != nil:
		case ip == b.cfg.Address:
			own = append(own, host{name, client})
		default:
			others = append(others, host{name, client})
		}
	}
	return append(others, own...)
}

// blame says on which host a call has failed.
func (h host) blame(err error) error {
	switch {
	case rpc.IsUnknownCall(err):
		err = errors.New("its agent is too old for backups; to upgrade it: hlctl hosts upgrade")
	case errors.Is(err, context.DeadlineExceeded):
		err = errors.New("it took too long, and was stopped")
	}
	return fmt.Errorf("on %s: %w", h.name, err)
}

// offSite returns the Spec's place of a kind and its name for people, or nil if the Spec has none.
func offSite(sp *spec.Spec, k kind) (*homelabv1.BackupPlace, string) {
	switch {
	case sp == nil || sp.Backups == nil:
	case k == inFolder && sp.Backups.Folder != "":
		return &homelabv1.BackupPlace{Folder: sp.Backups.Folder}, sp.Backups.Folder
	case k == inS3 && sp.Backups.S3URL != "":
		return &homelabv1.BackupPlace{S3Url: sp.Backups.S3URL, S3Credentials: sp.Backups.S3Credentials}, sp.Backups.S3URL
	}
	return nil, ""
}

// throughAHost calls use with one host after the other, until a host is set up for the off-site place. It returns
// that host.
func throughAHost(hosts []host, place *homelabv1.BackupPlace, use func(backup.Agent) error) (string, error) {
	var refused error
	for _, h := range hosts {
		switch err := use(backup.Agent{Client: h.client, Place: place}); {
		case err == nil:
			return h.name, nil
		case errors.Is(err, errdefs.ErrRefused) || rpc.IsUnknownCall(err):
			refused = cmp.Or(refused, h.blame(err))
		default:
			return "", h.blame(err)
		}
	}
	return "", cmp.Or(refused, errdefs.Errorf(errdefs.ErrUnavailable, "no host answers"))
}

// copyLatest copies the latest backup to a place, unless it is there.
func (b *Backups) copyLatest(ctx context.Context, k kind) error {
	status, err := b.fleet.Store.Backups.Get(ctx)
	if err != nil {
		return err
	}
	sp, err := b.fleet.LastSpec(ctx)
	if err != nil {
		return err
	}
	last, used := status.Places[k]
	place, where := offSite(sp, k)
	if used && last.Place != where { // the Spec has left that place
		last = store.BackupPlace{}
		if _, err := b.fleet.Store.Backups.Change(ctx, func(s *store.BackupStatus) { delete(s.Places, k) }); err != nil {
			return err
		}
	}
	file, here := b.ownFile(ctx, status.Places[onController].Name)
	switch {
	case !here:
		return nil
	case k == onHosts:
		return b.copyToHosts(ctx, file, last)
	case place == nil || last.Name == file.Name && last.Failed == "":
		return nil
	}
	by, err := throughAHost(b.hosts(ctx), place, func(a backup.Agent) error { return b.send(ctx, a, file, sp.Backups.Keep) })
	if last.Place = where; err == nil {
		last.Name, last.At, last.Hosts = file.Name, b.fleet.Now().UTC(), []string{by}
	}
	return b.record(ctx, k, last, err)
}

// copyToHosts gives a backup to the first hostCopies hosts that take it. It skips agents that are too old.
func (b *Backups) copyToHosts(ctx context.Context, file backup.File, last store.BackupPlace) error {
	var keepers []string
	var failure error
	for _, h := range b.hosts(ctx) {
		var err error
		if last.Name != file.Name || !slices.Contains(last.Hosts, h.name) {
			err = b.send(ctx, backup.Agent{Client: h.client}, file, keepNearby)
		}
		if err == nil {
			keepers = append(keepers, h.name)
		} else if !rpc.IsUnknownCall(err) {
			failure = cmp.Or(failure, h.blame(err))
		}
		if len(keepers) == hostCopies {
			failure = nil
			break
		}
	}
	switch {
	case len(keepers) > 0 && (last.Name != file.Name || !slices.Equal(keepers, last.Hosts)):
		last.Name, last.At, last.Hosts = file.Name, b.fleet.Now().UTC(), keepers
	case failure == nil && last.Failed == "":
		return nil
	}
	return b.record(ctx, onHosts, last, failure)
}

func (b *Backups) send(ctx context.Context, to backup.Agent, file backup.File, keep int) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout(file.Bytes))
	defer cancel()
	data, err := b.own.Get(ctx, file.Name)
	if err != nil {
		return err
	}
	defer data.Close()
	return to.Keep(ctx, file, data, keep)
}
