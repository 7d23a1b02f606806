package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// A restart of k3s does not free a full etcd. k3s defragments and disarms at its start, but only the API server
// compacts, and it must write a key first.

// defrag drops etcd's history, and shrinks the database of the guest's member to what is in use.
func (s *Steps) defrag(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	sh, m, closeBoth, err := s.openEtcdMember(ctx, req.GetWant())
	if err != nil {
		return nil, err
	}
	defer closeBoth()
	if err := checkCanPauseMember(m.readView(ctx), req.GetStep().GetEtcdFull()); err != nil {
		return nil, err
	}

	e.Progress("defragmenting", "compacting the etcd history")
	if err := m.compact(ctx, e); err != nil {
		return nil, err
	}
	before, err := m.status(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkSpaceForCopy(ctx, sh, before.DbSizeInUse); err != nil {
		return nil, err
	}

	e.Progress("defragmenting", "rewriting the etcd database of "+human.Size(before.DbSize))
	err = e.Call(step.CallEtcd, []string{"defrag"}, func() (int, error) {
		_, err := m.client.Defragment(ctx, "https://"+localEtcd)
		return 0, err
	})
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "etcd did not defragment its database: %w", dialCause(err))
	}

	// A linearizable call returns only when the member has caught up, so that the next one may pause.
	if _, err := m.listMembers(ctx); err != nil {
		return nil, err
	}
	after, err := m.status(ctx)
	if err != nil {
		return nil, err
	}
	return step.Done(true, "etcd's database: %s -> %s", human.Size(before.DbSize), human.Size(after.DbSize)), nil
}

// checkCanPauseMember returns an error unless the cluster can do without one healthy member for a moment. full is true if etcd
// was full when the step was planned. It does no I/O.
func checkCanPauseMember(v *homelabv1.EtcdView, full bool) error {
	if !fact.IsYes(v.GetKnown()) {
		return errdefs.Unknownf("%s", v.GetKnown().GetReason())
	}

	var voters, healthy int
	for _, member := range v.GetMembers() {
		if !member.GetLearner() {
			voters++
			if fact.IsYes(k3s.EtcdMemberHealth(member)) {
				healthy++
			}
		}
	}

	if ok, why := k3s.CanPause(voters, healthy, full); !ok {
		return unknownIfUnreachable(v, nil, errdefs.Errorf(errdefs.ErrUnavailable, "%s; %v", why, remediation.K3sMembers.See()))
	}
	return nil
}

// compact drops all old versions of keys, and waits until this member has freed their pages. The API server's next
// compaction finds its work done, and it lists again what it can no longer watch.
func (m *etcdMember) compact(ctx context.Context, e step.Emit) error {
	st, err := m.status(ctx)
	if err != nil {
		return err
	}
	return e.Call(step.CallEtcd, []string{"compact"}, func() (int, error) {
		_, err := m.client.Compact(ctx, st.Header.GetRevision(), clientv3.WithCompactPhysical())
		if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
			return 0, errdefs.Errorf(errdefs.ErrUnavailable, "etcd compaction failed: %w", dialCause(err))
		}
		return 0, nil
	})
}

// checkSpaceForCopy returns an error if the guest's disk cannot hold the new database beside the old one.
func checkSpaceForCopy(ctx context.Context, sh *guest.Shell, bytes int64) error {
	room, err := k3s.ParseDiskSpace(runCheckScript(ctx, sh, k3s.DiskSpaceScript(""), time.Minute))
	switch {
	case err != nil:
		return errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	case room.Free < bytes:
		return errdefs.Errorf(errdefs.ErrRefused, "the new database needs %s, and %s has %s free\n%v",
			human.Size(bytes), room.MountPoint, human.Size(room.Free), remediation.Apply.To("give the guest a larger disk in the Spec, then"))
	}
	return nil
}

// disarm clears the NOSPACE alarm if every member that answers has free space, and warns if little is left.
func (s *Steps) disarm(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	sh, m, closeBoth, err := s.openEtcdMember(ctx, req.GetWant())
	if err != nil {
		return nil, err
	}
	defer closeBoth()

	name, space, err := m.fullestMember(ctx, sh)
	if err != nil {
		return nil, err
	}
	if quota := space.GetQuotaBytes(); quota > 0 && space.GetBytes() >= quota {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "etcd is still full: %s", spaceAdvice(name, space))
	}

	changed, err := m.disarmNoSpace(ctx, e)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "cannot disarm the etcd alarm: %w", dialCause(err))
	}

	switch st, err := m.status(ctx); {
	case err != nil:
		return nil, err
	case slices.Contains(statusOf(st).alarms, k3s.AlarmNoSpace):
		return nil, errdefs.Errorf(errdefs.ErrRefused, "etcd is full again: %s", spaceAdvice(name, space))
	case k3s.NearQuota(space.GetBytes(), space.GetQuotaBytes()):
		e.Warnf("etcd is still nearly full: %v", spaceAdvice(name, space))
	default:
		e.Inform("etcd accepts writes, and its database size is " + human.Size(space.GetBytes()))
	}
	return step.Done(changed, "etcd accepts writes"), nil
}

// fullestMember returns the member that has the least free space, of those that answer.
func (m *etcdMember) fullestMember(ctx context.Context, sh *guest.Shell) (name string, least *homelabv1.EtcdSpace, err error) {
	list, err := m.listMembers(ctx)
	if err != nil {
		return "", nil, err
	}
	p, err := k3s.ParseProbe(runCheckScript(ctx, sh, k3s.K3sScript, time.Minute))
	if err != nil {
		return "", nil, err
	}

	statuses := m.readMemberStatuses(ctx, list.Members)
	for _, member := range list.Members {
		if space := fillQuota(statuses[member.ID].space, p.Config); space != nil && (least == nil || k3s.IsFuller(space, least)) {
			name = member.Name
			least = space
		}
	}
	if least == nil {
		return "", nil, errdefs.Errorf(errdefs.ErrUnavailable, "no etcd member reports its database size")
	}
	return name, least, nil
}

// spaceAdvice says why a member has little free space after a defragmentation, and what to do.
func spaceAdvice(member string, s *homelabv1.EtcdSpace) remediation.Text {
	if !k3s.NearQuota(s.GetUsedBytes(), s.GetQuotaBytes()) {
		return remediation.Textf("etcd member %s was not defragmented, and uses %s of %s\nto defragment it, restart k3s on that server",
			member, human.Size(s.GetBytes()), human.Size(s.GetQuotaBytes()))
	}
	return remediation.Textf("%s are in use, and its quota is %s\n%s", human.Size(s.GetUsedBytes()), human.Size(s.GetQuotaBytes()), k3s.RaiseQuotaAdvice(s.GetQuotaBytes()))
}

// disarmNoSpace clears the NOSPACE alarm of every member, and reports whether there was one. It leaves CORRUPT raised.
func (m *etcdMember) disarmNoSpace(ctx context.Context, e step.Emit) (changed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 4*etcdTimeout)
	defer cancel()
	list, err := m.client.AlarmList(ctx)
	if err != nil {
		return false, err
	}

	for _, alarm := range list.Alarms {
		if alarm.GetAlarm() != etcdserverpb.AlarmType_NOSPACE {
			continue
		}
		err := e.Call(step.CallEtcd, []string{"disarm", fmt.Sprintf("%x", alarm.GetMemberID())}, func() (int, error) {
			_, err := m.client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm))
			return 0, err
		})
		if err != nil {
			return changed, err
		}
		changed = true
	}
	return changed, nil
}
