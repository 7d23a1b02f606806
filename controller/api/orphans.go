package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// Orphans lists volumes that no configuration names, and the VMs of ours that retain disks.
func (s *Service) Orphans(ctx context.Context, _ *controllerv1.OrphansRequest) (*controllerv1.OrphansResponse, error) {
	resp := new(controllerv1.OrphansResponse)
	sp, err := s.Fleet.LastSpec(ctx)
	if err != nil {
		return nil, err
	}

	hosts := s.Fleet.Observer.Observe(ctx, s.Fleet.Targets(ctx, sp))
	var mu sync.Mutex
	resp.Unknown = s.Fleet.QueryHosts(ctx, hosts, func(ctx context.Context, host string, client agentv1.AgentServiceClient) error {
		got, err := client.Orphans(ctx, &agentv1.OrphansRequest{})
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		for _, o := range got.GetOrphans() {
			o.Host = host
			resp.Orphans = append(resp.Orphans, o)
		}
		if !fact.IsYes(got.GetKnown()) {
			return errdefs.Errorf(errdefs.ErrUnavailable, "%s", fleet.WithReason("not all of its volumes are known", got.GetKnown()))
		}
		return nil
	})
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	slices.SortFunc(resp.GetOrphans(), func(a, b *homelabv1.Orphan) int {
		return cmp.Or(cmp.Compare(a.GetHost(), b.GetHost()), cmp.Compare(a.GetVolid(), b.GetVolid()))
	})

	mem, err := s.Fleet.ReadRecords(ctx, sp)
	if err != nil {
		return nil, err
	}
	markPossibleDataDisks(resp.GetOrphans(), mem.Guests)
	if sp != nil {
		st := s.Fleet.Assess(withHosts(sp, hosts), fleet.State{Stored: mem, Hosts: hosts})
		resp.Holders = placeholderStatuses(st)
		resp.Kept = st.DescribeRetainedDisks()
		markMovedDisks(resp.GetOrphans(), st)
	}
	return resp, nil
}

// withHosts returns a copy of the Spec that also has the other hosts that answer. They may retain disks too.
func withHosts(sp *spec.Spec, hosts map[string]fleet.HostState) *spec.Spec {
	all := *sp
	all.Hosts = maps.Clone(sp.Hosts)
	for name, h := range hosts {
		if all.Hosts[name] == nil && fleet.IsReachable(h) {
			all.Hosts[name] = &spec.Host{Name: name, Enabled: true}
		}
	}
	return &all
}

// markPossibleDataDisks warns of orphans that have the VMID of a guest with data disks, or of its placeholder VM. Such
// an orphan may be a data disk that an interrupted move left out of all configurations.
func markPossibleDataDisks(orphans []*homelabv1.Orphan, guests map[string]records.Guest) {
	for _, o := range orphans {
		if o.GetVmid() == 0 || fact.IsYes(o.GetOurs()) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(guests)) {
			if g := guests[name]; len(g.DataDisks) > 0 && g.Host == o.GetHost() && (g.VMID == o.GetVmid() || g.Placeholder.VMID == o.GetVmid()) {
				o.Guest = name
				o.Ours = &homelabv1.Fact{Truth: o.GetOurs().GetTruth(), Reason: "it may be a data disk of " + name + "; keep it until that guest has all its disks"}
			}
		}
	}
}

// markMovedDisks does the same by the marks of the VMs that retain disks, so also for system disks and without records.
func markMovedDisks(orphans []*homelabv1.Orphan, st *assess.State) {
	keepers := st.Placeholders()
	for _, k := range st.RetainedDisks {
		keepers = append(keepers, assess.PlaceholderVM{Guest: k.RetainedDisk.Guest, Host: k.Host, VM: k.VM})
	}
	for _, o := range orphans {
		for _, k := range keepers {
			g := st.Guest(k.Guest)
			ofPair := o.GetVmid() == k.VM.GetVmid() || (g != nil && o.GetVmid() == g.VMID)
			if ofPair && o.GetHost() == k.Host && o.GetGuest() == "" {
				o.Guest = k.Guest
				o.Ours = &homelabv1.Fact{Truth: o.GetOurs().GetTruth(), Reason: "it may be a disk of " + k.Guest + "; keep it until that guest has all its disks"}
			}
		}
	}
}

func placeholderStatuses(st *assess.State) []*controllerv1.HolderStatus {
	var list []*controllerv1.HolderStatus
	for _, h := range append(st.Placeholders(), st.RetiredVMs()...) {
		s := &controllerv1.HolderStatus{Host: h.Host, Vmid: h.VM.GetVmid(), Guest: h.Guest, Disks: h.Disks(), DisksUnknown: !fact.IsYes(h.VM.GetReadable()), Needed: st.NeedsPlaceholder(h)}
		s.Retired = h.IsRetired()
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b *controllerv1.HolderStatus) int {
		return cmp.Or(cmp.Compare(a.GetHost(), b.GetHost()), cmp.Compare(a.GetVmid(), b.GetVmid()))
	})
	return list
}
