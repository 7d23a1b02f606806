package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/homeiac/homelab/controller/backups"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/snapshot"
	"github.com/homeiac/homelab/internal/spec"
)

// ListSnapshots lists the etcd snapshots that the hosts keep, and those that are only in the controller's backups.
// A call that names one of several Specs gets only the snapshots of that Spec.
func (s *Service) ListSnapshots(ctx context.Context, _ *controllerv1.ListSnapshotsRequest) (*controllerv1.ListSnapshotsResponse, error) {
	sp, err := s.Fleet.LastSpec(ctx)
	if err != nil {
		return nil, err
	}
	all, _, err := s.listSnapshots(ctx, sp, "")
	if err != nil || rpc.SpecOf(ctx) == "" {
		return all, err
	}
	clusters, err := s.Fleet.Clusters(ctx)
	if len(clusters) > 1 {
		all.Snapshots = clusters.SnapshotsOfSpec(rpc.SpecOf(ctx), all.GetSnapshots())
	}
	return all, err
}

// listSnapshots lists the etcd snapshots on all hosts and in the backups. If verify names a snapshot, each host reads
// its copy back, and unusable says by host why that copy cannot be restored.
func (s *Service) listSnapshots(ctx context.Context, sp *spec.Spec, verify string) (resp *controllerv1.ListSnapshotsResponse, unusable map[string]string, err error) {
	resp = new(controllerv1.ListSnapshotsResponse)
	unusable = map[string]string{}
	var mu sync.Mutex
	hosts := s.Fleet.Observer.Observe(ctx, s.Fleet.Targets(ctx, sp))
	resp.Unknown = s.Fleet.QueryHosts(ctx, hosts, func(ctx context.Context, host string, client agentv1.AgentServiceClient) error {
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

	clusters, err := s.Fleet.Clusters(ctx)
	if err != nil {
		return nil, nil, err
	}
	resp.Snapshots = append(resp.Snapshots, s.Backups.Snapshots(ctx, resp.GetSnapshots())...)
	resp.Specs = clusters.SpecNames()
	clusters.IdentifySnapshots(resp.GetSnapshots())

	slices.SortFunc(resp.GetSnapshots(), func(a, b *homelabv1.Snapshot) int {
		return cmp.Or(b.GetAt().AsTime().Compare(a.GetAt().AsTime()), cmp.Compare(a.GetHost(), b.GetHost()), cmp.Compare(a.GetName(), b.GetName()))
	})
	return resp, unusable, nil
}

// checkSnapshotName refuses a name that a snapshot on any host already has, because a restore could not tell the
// two apart.
func (s *Service) checkSnapshotName(ctx context.Context, sp *spec.Spec, name string) error {
	all, _, err := s.listSnapshots(ctx, sp, "")
	if slices.ContainsFunc(all.GetSnapshots(), func(s *homelabv1.Snapshot) bool { return s.GetName() == name }) {
		return errdefs.Errorf(errdefs.ErrExists, "snapshot %s already exists, so choose another name; %v", name, remediation.Snapshots.See())
	}
	return err
}

// findSnapshot completes a restore operation with the snapshot's details, and with the hosts that have a usable
// copy.
func (s *Service) findSnapshot(ctx context.Context, sp *spec.Spec, op *assess.Operation) error {
	name := op.Snapshot.GetName()
	all, unusable, err := s.listSnapshots(ctx, sp, "")
	if slices.ContainsFunc(all.GetSnapshots(), func(s *homelabv1.Snapshot) bool { return s.GetName() == name }) {
		all, unusable, err = s.listSnapshots(ctx, sp, name)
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
			return errdefs.Errorf(errdefs.ErrRefused, "%s and %s have different snapshots named %s; %v",
				op.Snapshot.GetHost(), snapshot.GetHost(), name, remediation.Snapshots.See())
		}
		op.SnapshotOn = append(op.SnapshotOn, snapshot.GetHost())
	}
	if op.Snapshot != nil {
		clusters, err := s.Fleet.Clusters(ctx)
		compareClusters(op, sp, clusters)
		return err
	}

	more := ""
	if n := len(all.GetUnknown()); n > 0 {
		more = fmt.Sprintf(" on the reachable hosts (%d did not respond)", n)
	}
	if len(faults) > 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "nothing was done: no copy of snapshot %s%s can be restored\n  %s\n  %v",
			name, more, strings.Join(faults, "\n  "), remediation.Snapshots.To("to choose another one"))
	}
	if i := slices.IndexFunc(all.GetSnapshots(), func(s *homelabv1.Snapshot) bool { return strings.HasPrefix(s.GetName(), name) }); i >= 0 {
		more += " (did you mean " + all.GetSnapshots()[i].GetName() + "?)"
	}
	return errdefs.Errorf(errdefs.ErrNotFound, "there is no snapshot %q%s; %v", name, more, remediation.Snapshots.See())
}

// inspectUnmanaged reads the k3s of the servers outside the Spec that run in VMs, and checks the names of --despite. A viewer
// cannot make an agent run anything in such a VM.
func (s *Service) inspectUnmanaged(ctx context.Context, sp *spec.Spec, op *assess.Operation) (map[string]*homelabv1.K3SLook, error) {
	w, err := s.Fleet.ReadState(ctx, sp, rpc.Cached) // findSnapshot has just observed the hosts
	if err != nil {
		return nil, err
	}
	st := s.Fleet.Assess(sp, w)
	voters := st.UnmanagedVoters()

	for _, name := range op.Despite {
		known := slices.ContainsFunc(voters, func(v assess.UnmanagedVoter) bool { return v.Name == name })
		if !known && len(voters) > 0 {
			return nil, errdefs.Errorf(errdefs.ErrNotFound, "--despite: %s is not a server outside the Spec; %v",
				truncateName(name), remediation.Restore.To("to see those servers", op.Snapshot.GetName(), "--dry-run"))
		}
	}

	caller, _ := rpc.PeerIdentity(ctx)
	found := map[string]*homelabv1.K3SLook{}
	for _, v := range voters {
		if v.VM.GetPower() == homelabv1.Power_POWER_RUNNING && caller.Role != pki.RoleViewer {
			found[v.Name] = s.Fleet.InspectK3s(ctx, v.Host, []int32{v.VM.GetVmid()})[v.VM.GetVmid()]
		}
	}
	return found, nil
}

// compareClusters adds to a restore which cluster its snapshot belongs to. A cluster that is restored from its own snapshot
// keeps its id. A copy of another Spec's cluster gets a new id, so that it never rotates the snapshots of the original.
func compareClusters(op *assess.Operation, sp *spec.Spec, clusters fleet.Clusters) {
	snap := op.Snapshot
	own := fleet.Cluster{Spec: sp}
	op.OtherSpec = ""
	for _, c := range clusters {
		fromItsGuest := snap.GetCluster() == "" && c.Record != nil && c.Spec.Guests[snap.GetGuest()] != nil
		if c.Spec.Name == sp.Name || c.Spec.Name == sp.Was {
			own = c
		} else if c.HasSnapshot(snap) || fromItsGuest {
			op.OtherSpec = c.Spec.Name
		}
	}

	switch {
	case own.HasSnapshot(snap):
		op.OtherCluster = false
		op.OtherSpec = ""
		op.NextCluster = snap.GetCluster()
	case op.OtherSpec == "" && own.TookSnapshot(snap):
		op.OtherCluster = snapshot.ClusterID(own.Record) != ""
		op.NextCluster = snap.GetCluster()
	default:
		op.OtherCluster = true
		op.NextCluster = fleet.NewClusterID()
	}
}

// unpackSnapshot copies the snapshot of a restore to a host, if it is only in a backup.
func (s *Service) unpackSnapshot(ctx context.Context, req request.Request) error {
	op := req.Options.Op
	if op == nil || op.Snapshot.GetHost() != backups.InBackup {
		return nil
	}
	if err := s.Backups.UnpackSnapshot(ctx, op.Snapshot, req.Spec.HostNames()); err != nil {
		return err
	}
	op.SnapshotOn = nil
	return s.findSnapshot(ctx, req.Spec, op)
}
