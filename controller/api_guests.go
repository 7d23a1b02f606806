package controller

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// listTimeout bounds the listing of volumes or snapshots on one host: it may start
// programs there.
const listTimeout = time.Minute

// Why tells the story of one guest, and how it is now.
func (s *service) Why(ctx context.Context, req *controllerv1.WhyRequest) (*controllerv1.WhyResponse, error) {
	limit := int(req.GetLimit())
	if limit <= 0 {
		limit = 100
	}
	c, name := s.c, req.GetGuest()
	sp, err := c.LastSpec(ctx)
	if err != nil {
		return nil, err
	}
	resp := new(controllerv1.WhyResponse)
	if sp != nil && sp.Guests[name] != nil {
		w, err := c.present(ctx, sp, true, true)
		if err != nil {
			return nil, err
		}
		for _, g := range c.guestStatuses(sp, w) {
			if g.GetName() == name {
				resp.Now = g
			}
		}
	}
	// After the look, so that what it found is in it.
	story, err := c.Store.Stories.Latest(ctx, name, limit)
	if err != nil {
		return nil, err
	}
	if resp.GetNow() == nil && len(story) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s; see: hlctl guests", name)
	}
	for _, e := range story {
		resp.Entries = append(resp.Entries, &controllerv1.WhyEntry{Time: timestamppb.New(e.At), Kind: e.Kind, Text: e.Text, Run: e.Run})
	}
	return resp, nil
}

// Pause stops all changes. Steps at work finish; no new one begins.
func (s *service) Pause(ctx context.Context, req *controllerv1.PauseRequest) (*controllerv1.PauseResponse, error) {
	id, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	p := store.Pause{By: id.String(), Reason: req.GetReason(), At: s.c.Now().UTC()}
	if err := s.c.Store.Pause.Put(ctx, p); err != nil {
		return nil, err
	}
	s.c.Log.Info("paused", "by", p.By, "reason", p.Reason)
	return &controllerv1.PauseResponse{Paused: fleet.PauseText(p)}, nil
}

// Resume ends a pause, or the park of one guest.
func (s *service) Resume(ctx context.Context, req *controllerv1.ResumeRequest) (*controllerv1.ResumeResponse, error) {
	id, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	c, name := s.c, req.GetGuest()
	if name == "" {
		paused, err := c.PauseReason(ctx)
		if err != nil {
			return nil, err
		}
		if paused == "" {
			return &controllerv1.ResumeResponse{Text: "changes were not paused"}, nil
		}
		if err := c.Store.Pause.End(ctx); err != nil {
			return nil, err
		}
		c.Log.Info("resumed", "by", id.String())
		return &controllerv1.ResumeResponse{Text: "Changes are allowed again. They were paused: " + strings.TrimSuffix(paused, fleet.ResumeHint)}, nil
	}
	_, err = c.Store.Guests.Change(ctx, nil, name, func(g *records.Guest) error {
		if g.UUID == "" {
			return errdefs.Errorf(errdefs.ErrNotFound, "guest %s was never created, so there is nothing to retry; see: hlctl guests", name)
		}
		g.Failures, g.Attempts = 0, nil
		return nil
	})
	if err != nil {
		return nil, err
	}
	text := name + " is tried again: earlier failures no longer count"
	c.Tracker.MarkResumed(name)
	if err := c.Store.Stories.Append(ctx, name, store.StoryEntry{At: c.Now(), Kind: fleet.KindDone, Text: "resumed by " + id.String(), State: fleet.StateResumed}); err != nil {
		return nil, err
	}
	return &controllerv1.ResumeResponse{Text: text}, nil
}

// Orphans lists volumes that no configuration names, and holder VMs of ours.
func (s *service) Orphans(ctx context.Context, _ *controllerv1.OrphansRequest) (*controllerv1.OrphansResponse, error) {
	c, resp := s.c, new(controllerv1.OrphansResponse)
	sp, err := c.LastSpec(ctx)
	if err != nil {
		return nil, err
	}
	hosts := c.Observer.Observe(ctx, c.targets(ctx, sp))
	var mu sync.Mutex
	resp.Unknown = c.askAll(ctx, hosts, func(ctx context.Context, host string, client agentv1.AgentServiceClient) error {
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
	mem, err := c.Stored(ctx)
	if err != nil {
		return nil, err
	}
	markData(resp.GetOrphans(), mem.Guests)
	if sp != nil {
		resp.Holders = c.holders(sp, fleet.State{Stored: mem, Hosts: hosts})
	}
	return resp, nil
}

// markData says of which orphans a person should be careful: those that have the
// VMID of a guest with data disks, or of its holder, may be such a disk that a
// move which was cut off left without a configuration.
func markData(orphans []*homelabv1.Orphan, guests map[string]records.Guest) {
	for _, o := range orphans {
		if o.GetVmid() == 0 || fact.IsYes(o.GetOurs()) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(guests)) {
			if g := guests[name]; len(g.DataDisks) > 0 && g.Host == o.GetHost() && (g.VMID == o.GetVmid() || g.Holder.VMID == o.GetVmid()) {
				o.Guest = name
				o.Ours = &homelabv1.Fact{Truth: o.GetOurs().GetTruth(), Reason: "it may be a data disk of " + name + ": keep it until that has all of its disks"}
			}
		}
	}
}

func (c *Controller) holders(sp *spec.Spec, w fleet.State) []*controllerv1.HolderStatus {
	var list []*controllerv1.HolderStatus
	for _, h := range plan.Holders(c.Want(sp, w), fleet.Seen(sp, w)) {
		s := &controllerv1.HolderStatus{Host: h.Host, Vmid: h.VM.GetVmid(), Guest: h.Guest, Disks: h.Disks()}
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b *controllerv1.HolderStatus) int {
		return cmp.Or(cmp.Compare(a.GetHost(), b.GetHost()), cmp.Compare(a.GetVmid(), b.GetVmid()))
	})
	return list
}

// askAll asks the agents of all hosts that answer at once, and tells which could
// not be asked and why, by host. A host that the Spec disables is left out.
func (c *Controller) askAll(ctx context.Context, hosts map[string]fleet.HostState, ask func(context.Context, string, agentv1.AgentServiceClient) error) []*homelabv1.Note {
	var mu sync.Mutex
	var unknown []*homelabv1.Note
	var wg sync.WaitGroup
	for host, at := range hosts {
		if at.State == homelabv1.HostState_HOST_STATE_DISABLED {
			continue
		}
		wg.Go(func() {
			err := errdefs.Errorf(errdefs.ErrUnavailable, "host %s: %s", fleet.StateName(at.State), at.Reason)
			if fleet.Answers(at) {
				var client agentv1.AgentServiceClient
				if client, err = c.Agents.Client(host, at.Address); err == nil {
					ctx, cancel := context.WithTimeout(ctx, listTimeout)
					defer cancel()
					err = ask(ctx, host, client)
				}
			}
			if err == nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			unknown = append(unknown, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_SKIPPED, Host: host, Text: err.Error()})
		})
	}
	wg.Wait()
	slices.SortFunc(unknown, func(a, b *homelabv1.Note) int { return cmp.Compare(a.GetHost(), b.GetHost()) })
	return unknown
}
