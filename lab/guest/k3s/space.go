package k3s

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// quota returns the quota-backend-bytes of etcd-arg, or 0 for etcd's default.
func (p *process) quota() (quota int64, err error) {
	for _, arg := range p.cfg.list("etcd-arg") {
		if name, value, _ := strings.Cut(strings.TrimLeft(arg, "-"), "="); name == "quota-backend-bytes" {
			if quota, err = strconv.ParseInt(value, 10, 64); err != nil {
				return 0, fmt.Errorf("etcd-arg %s: %w", name, err)
			}
		}
	}
	return quota, nil
}

// hasNoSpaceAlarm reports whether etcd has raised NOSPACE.
func (s *server) hasNoSpaceAlarm() bool {
	return slices.ContainsFunc(s.etcd.Server.Alarms(), func(a *etcdserverpb.AlarmMember) bool { return a.GetAlarm() == etcdserverpb.AlarmType_NOSPACE })
}

// freeSpace defragments this member and disarms the alarms, as k3s does at its start. It compacts nothing, so a member
// that is still at its quota raises the alarm again with the next write.
func (s *server) freeSpace(ctx context.Context) error {
	if !s.hasNoSpaceAlarm() {
		return nil
	}
	s.info("Defragmenting etcd database")
	if _, err := s.client.Defragment(ctx, clientURL(s.addr)); err != nil {
		return err
	}
	_, err := s.client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	return err
}

// unlessFull drops the error of a write that a full etcd refused.
func unlessFull(err error) error {
	if errors.Is(err, rpctypes.ErrNoSpace) {
		return nil
	}
	return err
}

// leaseCheckTime returns the time at which the leases decide whether Nodes are Ready. A Node's status is a write too, so it
// stays as it was when etcd became full.
func (s *server) leaseCheckTime(leases map[string]*lease) (at time.Time) {
	if !s.hasNoSpaceAlarm() {
		return time.Now()
	}
	for _, l := range leases {
		if l.Renew.After(at) {
			at = l.Renew
		}
	}
	return at
}
