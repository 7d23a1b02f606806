package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/spec"
)

// backedUpBy is who asks for the runs that take etcd snapshots as often as the Spec says.
const backedUpBy = "snapshots"

// backups takes etcd snapshots by itself. What is due is remembered in the store, so a controller
// that was off makes up for it. With several controllers, the one that gets the lock takes it.
type backups struct {
	c      *Controller
	taking atomic.Bool
}

// take begins a run when a snapshot is due.
func (b *backups) take(ctx context.Context, sp *spec.Spec, w fleet.State) {
	c := b.c
	if w.Paused != "" || b.taking.Load() {
		return
	}
	last, err := c.Store.Snapshots.Get(ctx)
	if err != nil || !c.snapshotDue(sp, w, last) {
		return
	}
	if _, held, err := c.Store.RunLock.Holder(ctx); err != nil || held {
		return
	}
	w.Request = fleet.Request{Op: &plan.Operation{Kind: plan.OpSnapshot}}
	p := c.plan(sp, w)
	b.taking.Store(true)
	c.runs.Go(func() {
		defer b.taking.Store(false)
		why := ""
		if len(p.GetSteps()) > 0 {
			why = c.runAlone(ctx, backedUpBy, sp, p, w.Request)
		} else if notes := p.GetNotes(); len(notes) > 0 {
			why = notes[0].GetText()
		}
		if why == "" {
			return // the run has remembered the snapshot
		}
		last.Failed, last.Tried = why, c.Now().UTC()
		if err := c.Store.Snapshots.Put(context.WithoutCancel(ctx), last); err != nil {
			c.Log.Warn("failed snapshot not stored", "error", err)
		}
	})
}

// snapshotDue says whether the last snapshot is too old, and the last attempt not too young.
func (c *Controller) snapshotDue(sp *spec.Spec, w fleet.State, last store.SnapshotStatus) bool {
	since := snapshotsSince(sp, w, last)
	if since.IsZero() || c.Now().Sub(last.Tried) < c.pace.backup {
		return false
	}
	every := sp.K3s.Snapshots.Every
	if len(last.Hosts) == 1 && answering(sp, w) > 1 {
		every /= 4 // the last one has no copy, and a new one can have it
	}
	return c.Now().Sub(since) >= every
}

// answering counts the enabled hosts that answer.
func answering(sp *spec.Spec, w fleet.State) (n int) {
	for name, h := range sp.Hosts {
		if h.Enabled && fleet.Answers(w.Hosts[name]) {
			n++
		}
	}
	return n
}

// snapshotsSince is when the time until the next snapshot began: with the last one, or with the
// cluster. It is zero when none is to be taken: there is no cluster yet, or it is being restored.
func snapshotsSince(sp *spec.Spec, w fleet.State, last store.SnapshotStatus) time.Time {
	server := slices.ContainsFunc(sp.GuestNames(), func(name string) bool { return sp.Guests[name].IsServer() })
	if sp.K3s == nil || sp.K3s.Snapshots.Every == 0 || w.Cluster.GetCaHash() == "" || w.Cluster.GetRestoration() != nil || !server {
		return time.Time{}
	}
	if !last.At.IsZero() {
		return last.At
	}
	created, err := time.Parse(time.RFC3339, w.Cluster.GetCreated())
	if err != nil {
		return time.Unix(0, 0)
	}
	return created
}

// addSnapshots adds to the cluster's status when the last snapshot was taken, and what is wrong
// with that.
func (c *Controller) addSnapshots(ctx context.Context, sp *spec.Spec, w fleet.State, s *controllerv1.ClusterStatus) error {
	if s == nil {
		return nil
	}
	last, err := c.Store.Snapshots.Get(ctx)
	if err != nil {
		return err
	}
	s.LastSnapshot, s.LastSnapshotOn = stamp(last.At), last.Hosts
	since := snapshotsSince(sp, w, last)
	late := !since.IsZero() && c.Now().Sub(since) > sp.K3s.Snapshots.Every+c.pace.backup
	if !late && last.Failed == "" {
		return nil
	}
	text := "there is no etcd snapshot yet"
	if !last.At.IsZero() {
		text = "the last etcd snapshot was taken " + human.Span(c.Now().Sub(last.At)) + " ago"
	}
	why, _, _ := strings.Cut(cmp.Or(last.Failed, w.Paused), "\n")
	if why != "" {
		text += ": " + why
	}
	s.Findings = append(s.Findings, &controllerv1.ClusterFinding{Kind: "snapshot", Text: text + "; to take one now: hlctl k3s snapshot", Bad: true})
	return nil
}

// ListSnapshots lists the etcd snapshots that the hosts keep.
func (s *service) ListSnapshots(ctx context.Context, _ *controllerv1.ListSnapshotsRequest) (*controllerv1.ListSnapshotsResponse, error) {
	sp, err := s.c.LastSpec(ctx)
	if err != nil {
		return nil, err
	}
	all, _, err := s.c.snapshots(ctx, sp, "")
	return all, err
}

// snapshots lists them. Each host reads its copy of the snapshot verify back; unusable says, by host, why
// that cannot be restored.
func (c *Controller) snapshots(ctx context.Context, sp *spec.Spec, verify string) (resp *controllerv1.ListSnapshotsResponse, unusable map[string]string, err error) {
	resp, unusable = new(controllerv1.ListSnapshotsResponse), map[string]string{}
	var mu sync.Mutex
	resp.Unknown = c.askAll(ctx, c.Observer.Observe(ctx, c.targets(ctx, sp)), func(ctx context.Context, host string, client agentv1.AgentServiceClient) error {
		got, err := client.ListSnapshots(ctx, &agentv1.ListSnapshotsRequest{Verify: verify})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		unusable[host] = got.GetUnusable()
		for _, snapshot := range got.GetSnapshots() {
			snapshot.Host = host
			resp.Snapshots = append(resp.Snapshots, snapshot)
		}
		return nil
	})
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	slices.SortFunc(resp.GetSnapshots(), func(a, b *homelabv1.Snapshot) int {
		return cmp.Or(b.GetAt().AsTime().Compare(a.GetAt().AsTime()), cmp.Compare(a.GetHost(), b.GetHost()), cmp.Compare(a.GetName(), b.GetName()))
	})
	return resp, unusable, nil
}

// checkSnapshotName refuses a name that a snapshot on any host has: a restore could not tell the two apart.
func (c *Controller) checkSnapshotName(ctx context.Context, sp *spec.Spec, name string) error {
	all, _, err := c.snapshots(ctx, sp, "")
	if slices.ContainsFunc(all.GetSnapshots(), func(s *homelabv1.Snapshot) bool { return s.GetName() == name }) {
		return errdefs.Errorf(errdefs.ErrExists, "snapshot %s already exists, so choose another name; see: hlctl k3s snapshot ls", name)
	}
	return err
}

// findSnapshot completes an operation that names a snapshot: what it is, and which hosts have a copy
// that can be restored.
func (c *Controller) findSnapshot(ctx context.Context, sp *spec.Spec, op *plan.Operation) error {
	name := op.Snapshot.GetName()
	all, unusable, err := c.snapshots(ctx, sp, "")
	if slices.ContainsFunc(all.GetSnapshots(), func(s *homelabv1.Snapshot) bool { return s.GetName() == name }) {
		all, unusable, err = c.snapshots(ctx, sp, name)
	}
	if err != nil {
		return err
	}
	op.Snapshot = nil
	var faults []string
	for _, snapshot := range all.GetSnapshots() {
		switch {
		case snapshot.GetName() != name:
			continue
		case unusable[snapshot.GetHost()] != "":
			faults = append(faults, "on "+snapshot.GetHost()+": "+unusable[snapshot.GetHost()])
			continue
		case op.Snapshot == nil:
			op.Snapshot = snapshot
		case op.Snapshot.GetSha256() != snapshot.GetSha256():
			return errdefs.Errorf(errdefs.ErrRefused, "%s and %s have different snapshots named %s; see: hlctl k3s snapshot ls", op.Snapshot.GetHost(), snapshot.GetHost(), name)
		}
		op.SnapshotOn = append(op.SnapshotOn, snapshot.GetHost())
	}
	if op.Snapshot != nil {
		return nil
	}
	more := ""
	if n := len(all.GetUnknown()); n > 0 {
		more = fmt.Sprintf(" on the hosts that answer (%d did not)", n)
	}
	if len(faults) > 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "nothing was done: no copy of snapshot %s%s can be restored\n  %s\n  to choose another one: hlctl k3s snapshot ls", name, more, strings.Join(faults, "\n  "))
	}
	if i := slices.IndexFunc(all.GetSnapshots(), func(s *homelabv1.Snapshot) bool { return strings.HasPrefix(s.GetName(), name) }); i >= 0 {
		more += " (did you mean " + all.GetSnapshots()[i].GetName() + "?)"
	}
	return errdefs.Errorf(errdefs.ErrNotFound, "there is no snapshot %q%s; see: hlctl k3s snapshot ls", name, more)
}
