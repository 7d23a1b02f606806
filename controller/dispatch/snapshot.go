package dispatch

import (
	"context"
	"fmt"
	"math"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// newSnapshot returns the name of a new etcd snapshot, or nil for a regular one, and how many snapshots the host
// keeps.
func newSnapshot(r *run, guest string) (snap *homelabv1.Snapshot, keep int32) {
	keep = int32(r.sp.K3s.Snapshots.Keep) //nolint:gosec // checked by the Spec
	switch op := r.state.Request.Op; {
	case r.upgrades(guest):
		snap = &homelabv1.Snapshot{Before: "upgrade"}
	case op == nil:
	case op.Kind == assess.OpDestroy:
		snap = &homelabv1.Snapshot{Before: "destroy"}
	case op.Kind == assess.OpDefrag:
		snap = &homelabv1.Snapshot{Before: "defrag"}
	case op.Kind == assess.OpRestore:
		snap = &homelabv1.Snapshot{Before: "restore"}
		keep = math.MaxInt32 // the oldest snapshot may be the one to restore
	case op.Snapshot.GetName() != "":
		snap = &homelabv1.Snapshot{Name: op.Snapshot.GetName()}
	}
	return snap, keep
}

// snapshotRef returns a snapshot without its host and path, which is how other hosts are asked for it.
func snapshotRef(snap *homelabv1.Snapshot) *homelabv1.Snapshot {
	ref := proto.CloneOf(snap)
	ref.Host, ref.Path = "", ""
	return ref
}

// snapshots replicates new etcd snapshots.
type snapshots struct {
	run    *run
	guests *guestRecords
}

// record has a second host copy a new snapshot, and stores which hosts have it. A failed copy is reported, but does
// not fail the step.
func (sn *snapshots) record(ctx context.Context, s *homelabv1.Step, snap *homelabv1.Snapshot) error {
	if snap == nil {
		return nil
	}
	r := sn.run
	taken := store.SnapshotStatus{Name: snap.GetName(), At: snap.GetAt().AsTime(), Hosts: []string{s.GetHost()}}
	err := errdefs.Errorf(errdefs.ErrUnavailable, "there is no other host that answers")
	text := ""
	for _, host := range r.sp.HostNames() {
		if host == s.GetHost() || !r.sp.Hosts[host].Enabled || !fleet.Answers(r.state.Hosts[host]) {
			continue
		}
		if err = sn.copyTo(ctx, s, snap, host); err == nil {
			taken.Hosts = append(taken.Hosts, host)
			text = "a copy is on " + host
			break
		}
		err = fmt.Errorf("%s: %w", host, err)
	}
	if err != nil && len(r.sp.HostNames()) > 1 {
		taken.Failed = "no second host has a copy: " + err.Error()
		text = taken.Failed
	}
	if text != "" {
		r.emit(&homelabv1.Event{
			Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: action.Of(s.GetAction()).Phase, Step: s.GetId(), Guest: s.GetGuest(), Host: s.GetHost(), Text: text,
		})
	}
	r.emit(&homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "info", Step: s.GetId(), Host: s.GetHost(),
		Text: "etcd snapshot " + taken.Name + " is kept on " + strings.Join(taken.Hosts, " and "),
	})
	return r.fleet.Store.Snapshots.Put(ctx, taken)
}

// copyTo has a host copy a snapshot from the host that took it.
func (sn *snapshots) copyTo(ctx context.Context, s *homelabv1.Step, snap *homelabv1.Snapshot, host string) error {
	r := sn.run
	step := &homelabv1.Step{Id: action.Verb(s.GetAction()) + "/" + host + "/" + s.GetThrough(), Action: s.GetAction(), Host: host, Through: s.GetThrough()}
	req := &agentv1.RunRequest{Fence: r.fence, Step: step, Snapshot: snapshotRef(snap), ImagePeers: r.peers([]string{s.GetHost()})}
	var err error
	if req.Through, err = r.guestWant(sn.guests.get(s.GetThrough())); err != nil {
		return err
	}
	_, req.KeepSnapshots = newSnapshot(r, "")
	client, err := r.agent(host)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, action.Deadline(req))
	defer cancel()
	_, err = fleet.RunStep(ctx, client, req, r.emit)
	return err
}
