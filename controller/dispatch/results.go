package dispatch

import (
	"context"
	"errors"
	"strings"

	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Results stores what the steps of a run have done and found out.
type Results struct {
	run       *run
	guests    *guestRecords
	progress  *progress
	cluster   *clusterRecord
	servers   *servers
	manifests *manifests
	fetches   *Fetches
	snapshots *snapshots
	release   *Release
}

// Record stores the result of a step that succeeded on its host. An error fails the step.
func (rs *Results) Record(ctx context.Context, s *homelabv1.Step, l *agentv1.Learned) error {
	switch action.Of(s.GetAction()).Subject {
	case action.Etcd:
		return rs.snapshots.copyAndRecordSnapshot(ctx, s, l.GetSnapshot())
	case action.Image:
		return rs.fetches.recordFetchedImage(ctx, s, l)
	case action.OldDisk, action.Host, action.VM, action.Cluster:
	}

	guest := s.GetGuest()
	if s.GetVmRestore() != nil {
		rs.run.fleet.Tracker.Forget(guest) // the history belongs to the lost VM
		return nil
	}

	old := rs.guests.get(guest)
	rs.recordProgress(s, l, old)
	rs.run.recordGoingBack(ctx, s, old.UUID)
	if s.GetAction() == homelabv1.Action_ACTION_BOOT {
		defer rs.release.markBooted(guest) // the copy needs the addresses and host keys that are stored below
	}

	result := records.Result{Now: rs.run.fleet.Now(), Learned: l, Started: rs.progress.started.get(guest), Withheld: rs.manifests.withheld.get(guest)}
	changes := rs.run.RecordStepSuccess(s, rs.guests.lookup, result)
	if err := rs.guests.write(ctx, changes...); err != nil {
		return err
	}

	if isJoinStep(s) {
		return rs.recordJoinedNode(ctx, guest, l, old)
	}
	return checkNewAddressesTaken(old, rs.guests.get(guest))
}

// checkNewAddressesTaken fails a boot that has not brought the guest its new address. The agent accepts either address, because
// it does not know whether the guest has restarted since the change.
func checkNewAddressesTaken(before, after records.Guest) error {
	missed := change.MissedAddresses(before.GuestSettings, after.GuestSettings)
	if len(missed) == 0 {
		return nil
	}
	return errdefs.Errorf(errdefs.ErrRefused, "the guest has booted without its new address %s, because cloud-init did not apply it; set the address inside the guest; %v",
		strings.Join(missed, ", "), remediation.Recreate.To("or, to replace its system disk", after.Name))
}

// recordProgress records what the later steps of the run must know of a step. old is the guest's record before the step's result.
func (rs *Results) recordProgress(s *homelabv1.Step, l *agentv1.Learned, old records.Guest) {
	switch guest := s.GetGuest(); s.GetAction() {
	case homelabv1.Action_ACTION_TAKEOVER:
		rs.progress.soaked.set(guest, l.GetSoaked())
	case homelabv1.Action_ACTION_UPDATE:
		rs.progress.soaked.set(guest, l.GetSoaked())
		if old.Role == spec.RoleServer && !rs.run.sp.K3s.Charts().KeepManifests(s.GetChanges()) {
			rs.manifests.serverUpdated.Store(true)
		}
	case homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_HALT, homelabv1.Action_ACTION_LEAVE:
		rs.servers.markUnavailable(guest)
	case homelabv1.Action_ACTION_DESTROY:
		rs.servers.markUnavailable(guest)
		rs.run.fleet.Tracker.Forget(guest)
	case homelabv1.Action_ACTION_CREATE:
		rs.progress.created.set(guest, true)
		rs.run.fleet.Tracker.Forget(guest) // the new VM keeps the uuid, but the history belongs to the old VM
	case homelabv1.Action_ACTION_START:
		rs.progress.started.set(guest, true)
	default:
	}
}

// recordJoinedNode lets other guests join through a guest that has joined. old is its record before that.
func (rs *Results) recordJoinedNode(ctx context.Context, guest string, l *agentv1.Learned, old records.Guest) (err error) {
	// A node that only restarted may report the CA from before a rotation.
	restarted := old.Lifecycle().InCluster() && !rs.progress.created.get(guest) && rs.cluster.get().GetCaHash() != ""
	if !restarted {
		err = rs.cluster.recordCA(ctx, l.GetCaHash())
	}
	g := old.AsCreated(rs.run.sp.Guests[guest])
	rs.servers.markJoined(guest, g != nil && g.IsServer())
	return err
}

// RecordFailure stores why a start or verify commands have failed. Other steps are ignored.
func (rs *Results) RecordFailure(ctx context.Context, s *homelabv1.Step, err error) error {
	return rs.guests.write(ctx, records.RecordStepFailure(s, err.Error())...)
}

// RecordAttempt stores an attempt to repair a guest, whether or not it succeeded. An attempt that never reached the
// VM does not count, so that the next repair is not harsher. Other steps are ignored.
func (rs *Results) RecordAttempt(ctx context.Context, s *homelabv1.Step, err error) error {
	for _, kind := range []error{errdefs.ErrUnavailable, errdefs.ErrBusy, errdefs.ErrRefused, errdefs.ErrNotFound, errdefs.ErrInvalid, context.Canceled} {
		if errors.Is(err, kind) {
			return nil
		}
	}
	return rs.guests.write(ctx, records.RecordRepairAttempt(s, rs.run.fleet.Now())...)
}

// OutageOf returns the present outage of a guest.
func (rs *Results) OutageOf(guest string) records.Outage { return rs.guests.get(guest).Outage }

// RegainOutage stores the result of records.RegainOutage.
func (rs *Results) RegainOutage(ctx context.Context, s *homelabv1.Step, before records.Outage, mayHaveRun bool) error {
	return rs.guests.write(ctx, records.RegainOutage(s, before, mayHaveRun, rs.run.fleet.Now())...)
}
