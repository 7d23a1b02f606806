package dispatch

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// snapshot fills in the name that a new snapshot gets, and how many the host keeps.
func (d *Dispatcher) snapshot(req *agentv1.RunRequest) {
	req.KeepSnapshots = int32(d.sp.K3s.Snapshots.Keep) //nolint:gosec // checked by the Spec
	switch op := d.state.Request.Op; {
	case d.upgrades(req.GetStep().GetGuest()):
		req.Snapshot = &homelabv1.Snapshot{Before: "upgrade"}
	case op == nil:
	case op.Kind == plan.OpDestroy:
		req.Snapshot = &homelabv1.Snapshot{Before: "destroy"}
	case op.Kind == plan.OpRestore:
		req.Snapshot = &homelabv1.Snapshot{Before: "restore"}
		req.KeepSnapshots = math.MaxInt32 // none may make room for this one: it may be the one that is restored
	case op.Snapshot.GetName() != "":
		req.Snapshot = &homelabv1.Snapshot{Name: op.Snapshot.GetName()}
	}
}

// upgrades says whether the plan gives a guest another version of k3s.
func (d *Dispatcher) upgrades(guest string) bool {
	return slices.ContainsFunc(d.steps, func(s *homelabv1.Step) bool {
		return s.GetGuest() == guest && action.Upgrades(s.GetChanges())
	})
}

// snapshotTaken has a second host copy a new snapshot, and remembers who has it. The step has
// done what it should also when nobody copies it, so that is only told.
func (d *Dispatcher) snapshotTaken(ctx context.Context, s *homelabv1.Step, snap *homelabv1.Snapshot) error {
	if snap == nil {
		return nil
	}
	taken := store.SnapshotStatus{Name: snap.GetName(), At: snap.GetAt().AsTime(), Hosts: []string{s.GetHost()}}
	err := errdefs.Errorf(errdefs.ErrUnavailable, "there is no other host that answers")
	text := ""
	for _, host := range d.sp.HostNames() {
		if host == s.GetHost() || !d.sp.Hosts[host].Enabled || !fleet.Answers(d.state.Hosts[host]) {
			continue
		}
		if err = d.copySnapshot(ctx, s, snap, host); err == nil {
			taken.Hosts = append(taken.Hosts, host)
			text = "a copy is on " + host
			break
		}
		err = fmt.Errorf("%s: %w", host, err)
	}
	if err != nil && len(d.sp.HostNames()) > 1 {
		taken.Failed = "no second host has a copy: " + err.Error()
		text = taken.Failed
	}
	if text != "" {
		d.Emit(&homelabv1.Event{
			Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: action.Of(s.GetAction()).Phase, Step: s.GetId(), Guest: s.GetGuest(), Host: s.GetHost(), Text: text,
		})
	}
	d.Emit(&homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "info", Step: s.GetId(), Host: s.GetHost(),
		Text: "etcd snapshot " + taken.Name + " is kept on " + strings.Join(taken.Hosts, " and "),
	})
	return d.fleet.Store.Snapshots.Put(ctx, taken)
}

// copySnapshot has one host copy a snapshot from the host that took it.
func (d *Dispatcher) copySnapshot(ctx context.Context, s *homelabv1.Step, snap *homelabv1.Snapshot, host string) error {
	step := &homelabv1.Step{Id: action.Verb(s.GetAction()) + "/" + host + "/" + s.GetThrough(), Action: s.GetAction(), Host: host, Through: s.GetThrough()}
	req := &agentv1.RunRequest{Fence: d.fence, Step: step, Snapshot: reference(snap), ImagePeers: d.peers([]string{s.GetHost()})}
	d.mu.Lock()
	rec := d.guests[s.GetThrough()]
	d.mu.Unlock()
	var err error
	if req.Through, err = d.fleet.Signer.GuestWant(d.sp, rec); err != nil {
		return err
	}
	keep := new(agentv1.RunRequest)
	d.snapshot(keep)
	req.KeepSnapshots = keep.GetKeepSnapshots()
	client, err := d.fleet.Agents.Client(host, d.fleet.AddressOf(host))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, action.Deadline(req))
	defer cancel()
	_, err = fleet.RunStep(ctx, client, req, d.Emit)
	return err
}

// reference is a snapshot as other hosts are asked for it: its path is that of one host.
func reference(snap *homelabv1.Snapshot) *homelabv1.Snapshot {
	ref := proto.CloneOf(snap)
	ref.Host, ref.Path = "", ""
	return ref
}
