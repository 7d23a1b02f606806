// Package dispatch turns the steps of a run into requests to agents. A plan names guests, hosts and
// actions. What an agent needs beyond that (addresses, sizes, the join token, which host gives an
// image to which) is found out right before a step is sent, because the steps before it change it.
// Whatever a second attempt must know is stored before the first one, so that no attempt makes a
// second VM, cluster or disk. Package controller decides when a step begins, and sends it.
package dispatch

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/cluster"
	"github.com/homeiac/homelab/controller/plan/records"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// Dispatcher turns the steps of one run into requests to agents: what a step
// leaves out (addresses, sizes, secrets) is resolved here, at the last moment,
// and what a create needs is remembered before it is sent.
type Dispatcher struct {
	// Emit takes the events of steps that the dispatcher itself sends. Stopped is closed when
	// nothing new begins; nil is never. Both are set before the first request.
	Emit    func(*homelabv1.Event)
	Stopped <-chan struct{}

	fleet      *fleet.Fleet
	poll, gone time.Duration
	sp         *spec.Spec
	lock       *store.Lock
	fence      *homelabv1.Fence
	state      fleet.State      // when the run began
	seen       *cluster.State   // the cluster then
	observed   time.Time        // when that was
	sizes      map[string]int64 // memory in bytes of guests that the plan creates

	remade    map[string]bool   // guests that the plan destroys and makes again
	steps     []*homelabv1.Step // of the plan
	transfers *transfers        // images on their way

	mu             sync.Mutex
	guests         map[string]records.Guest
	cluster        *homelabv1.ClusterRecord
	images         map[string]string               // digest of an image fetched in this run, by host/imageKey
	known          map[string]records.Image        // what images' names stand for
	templates      map[string]*homelabv1.Identity  // made in this run, by step
	servers        []string                        // guests that became servers in this run, first to last
	recovered      []string                        // servers seen healthy when no other was
	away           map[string]bool                 // guests that this run has stopped or taken out, and not brought back
	made           map[string]bool                 // guests whose VMs were made in this run
	started        map[string]bool                 // guests that this run has started
	soaked         map[string]bool                 // guests that have stayed healthy within their update
	anew           map[string]string               // uuids given to new guests in this run
	macsSeen       map[string]bool                 // hardware addresses that no new guest may get
	learnerRemoved map[string]bool                 // servers whose earlier join's remains were taken back in this run
	mayInit        bool                            // it was looked once more whether a cluster may be started
	allowed        map[string]bool                 // steps of which it was looked once more whether they may be carried out
	withheld       map[string][]string             // paths of the manifests that a server joins without
	serverUpdated  bool                            // a server got the manifests of the Spec in this run
	cordons        map[string]bool                 // guests that this run began to drain, and whether the cordon is ours
	members        map[string]*homelabv1.MemberRef // what the cluster held of a guest before the step, by step
}

// ErrCancelled ends what waits when the run was cancelled.
var ErrCancelled = errors.New("cancelled, no new step was started; run it again: hlctl apply")

// New prepares the dispatch of a plan. While a host is away, it is asked again each poll,
// for as long as gone.
func New(f *fleet.Fleet, sp *spec.Spec, lock *store.Lock, fence *homelabv1.Fence, w fleet.State, p *homelabv1.Plan, poll, gone time.Duration) *Dispatcher {
	known := maps.Clone(w.Images)
	if known == nil {
		known = make(map[string]records.Image)
	}
	return &Dispatcher{
		fleet: f, poll: poll, gone: gone, remade: remaking(p), steps: p.GetSteps(), sp: sp, lock: lock, fence: fence, state: w, observed: f.Now(),
		sizes: plan.MemorySizes(f.Want(sp, w), fleet.Seen(sp, w), f.Now()),
		seen:  plan.ClusterOf(f.Want(sp, w), fleet.Seen(sp, w)), soaked: make(map[string]bool),
		guests: maps.Clone(w.Guests), cluster: w.Cluster, images: make(map[string]string),
		known: known, templates: make(map[string]*homelabv1.Identity), transfers: newTransfers(),
		away: make(map[string]bool), made: make(map[string]bool), started: make(map[string]bool), anew: make(map[string]string), learnerRemoved: make(map[string]bool),
		allowed: make(map[string]bool), cordons: make(map[string]bool), withheld: make(map[string][]string), members: make(map[string]*homelabv1.MemberRef),
	}
}

// Request is everything an agent needs for a step.
func (d *Dispatcher) Request(ctx context.Context, s *homelabv1.Step) (*agentv1.RunRequest, error) {
	req := &agentv1.RunRequest{Fence: d.fence, Step: s}
	switch action.Of(s.GetAction()).Subject {
	case action.Image:
		return req, d.imageStep(ctx, s, req)
	case action.OldDisk:
		if s.GetKept() == nil { // data disks, which a person wants destroyed
			req.Named = true
			return req, d.holder(ctx, s, req)
		}
		return req, d.keeper(ctx, s, req)
	case action.VM, action.Cluster, action.Etcd:
	}
	w, err := d.guard(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := d.begun(ctx, s); err != nil {
		return nil, err
	}
	rec, err := d.record(ctx, s, w)
	if err != nil {
		return nil, err
	}
	if req.Want, err = d.fleet.Signer.GuestWant(d.sp, rec); err != nil {
		return nil, err
	}
	if action.Of(s.GetAction()).ThroughServer() {
		d.cordonStep(s, w, req)
		d.addToken(ctx, req)
		return req, d.through(s, w, req)
	}
	return req, d.fill(ctx, s, w, rec, req)
}

// remembered is the record of a guest that exists, checked against the step.
func (d *Dispatcher) remembered(s *homelabv1.Step) (records.Guest, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	rec, ok := d.guests[s.GetGuest()]
	if ok && rec.VMID == s.GetVmid() && rec.UUID == s.GetUuid() && rec.UUID != "" {
		rec.Host = s.GetHost() // the planner knows by its mark that Proxmox moved it there
	}
	switch {
	case !ok:
		return rec, errdefs.Errorf(errdefs.ErrNotFound, "the controller has no record of guest %s", s.GetGuest())
	case rec.Host != s.GetHost() || rec.VMID != s.GetVmid() || s.GetUuid() != "" && rec.UUID != s.GetUuid():
		return rec, errdefs.Errorf(errdefs.ErrRefused, "guest %s is recorded as VM %d (%s) on %s, the step is for VM %d (%s) on %s",
			rec.Name, rec.VMID, rec.UUID, rec.Host, s.GetVmid(), s.GetUuid(), s.GetHost())
	case action.Of(s.GetAction()).Disruptive && rec.Generation != s.GetGeneration():
		// The old one is taken away, the new one is made: never the other way round.
		return rec, errdefs.Errorf(errdefs.ErrRefused, "guest %s is recorded in generation %d, the step is for generation %d", rec.Name, rec.Generation, s.GetGeneration())
	}
	return rec, nil
}

// halfBuilt is the guest as the intent on its host says it was being made: that
// may be an attempt that is no longer remembered.
func (d *Dispatcher) halfBuilt(s *homelabv1.Step) (records.Guest, error) {
	d.mu.Lock()
	rec := d.guests[s.GetGuest()]
	d.mu.Unlock()
	for _, i := range d.state.Hosts[s.GetHost()].Observation.GetIntents() {
		if id := i.GetIdentity(); id.GetVmid() == s.GetVmid() && id.GetGuest() == s.GetGuest() {
			rec.Name, rec.Host, rec.VMID, rec.UUID, rec.Generation = id.GetGuest(), s.GetHost(), id.GetVmid(), id.GetUuid(), id.GetGeneration()
			return rec, nil
		}
	}
	return rec, errdefs.Errorf(errdefs.ErrRefused, "%s has no record of starting to create %s as VM %d", s.GetHost(), s.GetGuest(), s.GetVmid())
}

// madeNow are the guests whose VMs were made in this run so far, also those of which
// that was not heard yet: with a uuid that was drawn in this run there was none before.
func (d *Dispatcher) madeNow() map[string]bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	made := maps.Clone(d.made)
	for guest := range d.anew {
		made[guest] = true
	}
	return made
}

// init fills in how the first server starts the cluster, after one more look
// whether it may: the plan is as old as the boots it waited for. The look is not
// repeated when the step is, since its own first attempt is what it would find.
func (d *Dispatcher) init(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	if !d.mayInit {
		w, err := d.fleet.Observe(ctx, d.sp, d.state.Request, true)
		if err != nil {
			return err
		}
		if why := plan.InitBlocked(d.fleet.Want(d.sp, w), fleet.Seen(d.sp, w), d.madeNow(), d.fleet.Now()); why != "" {
			return errdefs.Errorf(errdefs.ErrRefused, "no cluster is started: %s", why)
		}
		d.mayInit = true
	}
	want, err := d.k3sWant(s.GetGuest(), nil)
	if err != nil {
		return err
	}
	want.ClusterInit = true
	req.K3S = want
	return d.clusterBegun(ctx, s.GetGuest())
}

// restore is init with the data of an etcd snapshot.
func (d *Dispatcher) restore(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	d.mu.Lock()
	from := d.cluster.GetRestoration()
	d.mu.Unlock()
	req.Restoration, req.Snapshot, req.ImagePeers = from.GetId(), reference(from.GetSnapshot()), d.peers(from.GetHosts())
	return d.init(ctx, s, req)
}

// clusterBegun remembers that a cluster-init was begun: if the controller dies
// now, no second cluster is started elsewhere.
func (d *Dispatcher) clusterBegun(ctx context.Context, guest string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cluster.GetFirstGuest() != "" {
		return nil
	}
	record := &homelabv1.ClusterRecord{
		FirstGuest: guest, Version: d.sp.K3s.Version, Created: d.fleet.Now().UTC().Format(time.RFC3339),
		Restoration: d.cluster.GetRestoration(), Restoring: d.cluster.GetRestoring(),
	}
	if err := d.fleet.Store.Cluster.Put(ctx, d.lock, record); err != nil {
		return err
	}
	d.cluster = record
	return nil
}

// clusterSeen remembers the cluster's identity. d.mu is held.
func (d *Dispatcher) clusterSeen(ctx context.Context, caHash string) error {
	if caHash == "" || d.cluster.GetCaHash() == caHash {
		return nil
	}
	if have := d.cluster.GetCaHash(); have != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "the cluster's CA is %.12s…, but it was %.12s…: this is another cluster; see: hlctl k3s status", caHash, have)
	}
	return d.rememberCluster(ctx, caHash, d.cluster.GetUid())
}

// rememberCluster keeps by what the cluster is known. d.mu is held.
func (d *Dispatcher) rememberCluster(ctx context.Context, caHash, uid string) error {
	record := &homelabv1.ClusterRecord{
		CaHash: caHash, Uid: uid, Version: d.sp.K3s.Version, FirstGuest: d.cluster.GetFirstGuest(), Created: d.cluster.GetCreated(),
		Restoring: d.cluster.GetRestoring(),
	}
	if err := d.fleet.Store.Cluster.Put(ctx, d.lock, record); err != nil {
		return err
	}
	d.cluster = record
	return nil
}

// caHash is what a token says of its cluster's CA; empty when it says nothing.
func caHash(token k3s.Secret) (string, error) {
	t, err := k3s.ParseToken(token)
	if err != nil {
		return "", errdefs.Errorf(errdefs.ErrUnavailable, "join token: %w", err)
	}
	return t.CAHash, nil
}
