package dispatch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sleep"
	"github.com/homeiac/homelab/internal/spec"
)

// learnerTimeout bounds the removal of a learner.
const learnerTimeout = 30 * time.Second

// join fills in how a guest joins: through which server, with which token.
func (d *Dispatcher) join(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	d.mu.Lock()
	cluster := d.cluster
	d.mu.Unlock()
	want, err := d.k3sWant(s.GetGuest(), cluster)
	if err != nil {
		return err
	}
	if want.GetRole() == homelabv1.Role_ROLE_SERVER || !d.seen.Rotated { // no server accepts it before its restart
		want.TokenId = d.seen.TokenID
	}
	token, through, err := d.token(ctx, s)
	if errors.Is(err, errdefs.ErrUnavailable) && d.comesBack(s.GetGuest()) {
		// Its k3s has all that it needs, and may be what the other servers wait for.
		req.K3S = want
		return nil
	}
	if err != nil {
		return err
	}
	hash, err := caHash(token)
	if err != nil {
		return err
	}
	if err := d.sameCluster(ctx, through, hash); err != nil {
		return err
	}
	if hash != "" {
		want.CaHash = hash
	}
	want.ServerUrl = k3s.ServerURL(through.Address)
	req.K3S, req.Token = want, []byte(token.Reveal())
	if want.GetRole() == homelabv1.Role_ROLE_SERVER && through.Guest != "" && d.leftBehind(s.GetGuest()) {
		// It would keep this one out: etcd allows one learner at a time.
		if err := d.removeStaleLearner(ctx, s, through); err != nil {
			return fmt.Errorf("remove what an earlier join left: %w", err)
		}
	}
	return nil
}

// k3sWant is how a guest joins. A member keeps its role until it is recreated, and stays a member
// when its key k3s leaves the Spec.
func (d *Dispatcher) k3sWant(guest string, cluster *homelabv1.ClusterRecord) (*homelabv1.K3SWant, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	want, err := fleet.K3sWant(d.sp, d.guests[guest].AsCreated(d.sp.Guests[guest]), cluster)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(d.guests)) {
		if rec := d.guests[name]; rec.Joined && rec.Role == spec.RoleServer && d.sp.K3s.Existing == nil {
			want.Servers = append(want.Servers, rec.Addresses...)
		}
	}
	return want, nil
}

// update fills in what k3s of a member is to be. It is remembered before: an update that is cut off is
// carried on, also when the files show no difference any more. A check before it changes nothing.
func (d *Dispatcher) update(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	d.mu.Lock()
	cluster := d.cluster
	d.mu.Unlock()
	want, err := d.k3sWant(s.GetGuest(), cluster)
	if err != nil {
		return err
	}
	req.K3S = want
	if action.Of(s.GetAction()).OnlyWaits {
		d.check(s, req)
		return nil
	}
	if action.LiveOnly(s.GetChanges()) {
		return nil
	}
	req.Soak = durationpb.New(d.sp.Guests[s.GetGuest()].Timeouts.Soak)
	d.addToken(ctx, req)
	_, err = d.change(ctx, s.GetGuest(), func(rec *records.Guest) error {
		rec.Updating = true
		return nil
	})
	return err
}

// check fills in what follows the check. Before a restore, the host of the first server gets the snapshot.
func (d *Dispatcher) check(s *homelabv1.Step, req *agentv1.RunRequest) {
	req.Reinstalls = !d.upgrades(s.GetGuest())
	first := slices.IndexFunc(d.steps, func(o *homelabv1.Step) bool {
		return o.GetAction() == s.GetAction() && d.sp.Guests[o.GetGuest()].IsServer()
	})
	if op := d.state.Request.Op; op != nil && op.Kind == plan.OpRestore && first >= 0 && d.steps[first].GetId() == s.GetId() {
		req.Snapshot, req.ImagePeers = reference(op.Snapshot), d.peers(op.SnapshotOn)
	}
}

// rejoins has the first step of a recreation check that the guest's host can give it k3s again.
func (d *Dispatcher) rejoins(s *homelabv1.Step, req *agentv1.RunRequest) (err error) {
	if g := d.sp.Guests[s.GetGuest()]; d.remade[s.GetGuest()] && d.sp.K3s != nil && g != nil && g.IsMember() && g.Host == s.GetHost() {
		req.K3S, err = fleet.K3sWant(d.sp, g, nil)
		req.Reinstalls = true
	}
	return err
}

// comesBack says whether a guest is a member that only starts again: it has the data
// that it had, and needs no other server's word.
func (d *Dispatcher) comesBack(guest string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.guests[guest].Joined && !d.made[guest] && !d.remade[guest]
}

// token reads the join token, with patience for a server whose host's agent is
// just being restarted.
func (d *Dispatcher) token(ctx context.Context, s *homelabv1.Step) (k3s.Secret, fleet.Server, error) {
	until := d.fleet.Now().Add(d.gone)
	for {
		token, through, err := d.askToken(ctx, s.GetGuest())
		if errors.Is(err, errNoServer) && !d.comesBack(s.GetGuest()) {
			d.lookForServers(ctx)
			token, through, err = d.askToken(ctx, s.GetGuest())
		}
		if err == nil || !errors.Is(err, errdefs.ErrUnavailable) || d.comesBack(s.GetGuest()) || d.fleet.Now().After(until) || !sleep.For(ctx, d.poll) {
			return token, through, err
		}
	}
}

// askToken reads the join token from the first healthy server that gives it, or
// from the existing cluster's. It does not ask the guest that joins.
func (d *Dispatcher) askToken(ctx context.Context, joining string) (k3s.Secret, fleet.Server, error) {
	var last error
	for _, sv := range d.healthyServers(joining) {
		secret, err := d.serverToken(ctx, sv)
		if err == nil {
			return secret, sv, nil
		}
		last = fmt.Errorf("read the join token from %s on %s: %w", sv.Guest, sv.Record.Host, err)
	}
	if e := d.sp.K3s.Existing; e != nil {
		resp, err := d.fleet.AskExternal(ctx, d.sp, d.state.Hosts)
		if err == nil {
			return k3s.NewSecret(string(resp.GetSecret())), fleet.Server{Address: e.Address}, nil
		}
		last = fmt.Errorf("read the join token from %s: %w", fleet.ExternalServer(e), err)
	}
	if last != nil {
		return k3s.Secret{}, fleet.Server{}, last
	}
	return k3s.Secret{}, fleet.Server{}, errNoServer
}

var errNoServer = errdefs.Errorf(errdefs.ErrUnavailable, "no server is healthy, so nothing can join; see: hlctl k3s status")

// lookForServers sees who is a healthy server by now. Before the run there may have
// been none: a guest that is started may be what the quorum waited for.
func (d *Dispatcher) lookForServers(ctx context.Context) {
	mem, err := d.fleet.Stored(ctx)
	if err != nil {
		return // asked again, like what it is for
	}
	names := d.fleet.HealthyServerNames(d.sp, d.fleet.Survey(ctx, d.sp, mem, nil, false))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recovered = names
}

// healthyServers are the guests to join through, but for the one that joins:
// those that became servers in this run, then those seen healthy before it, or since.
func (d *Dispatcher) healthyServers(joining string) []fleet.Server {
	d.mu.Lock()
	defer d.mu.Unlock()
	names := slices.Clone(d.servers)
	for _, name := range append(d.fleet.HealthyServerNames(d.sp, d.state), d.recovered...) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == joining || d.away[name] })
	return d.fleet.Servers(d.sp, names, d.guests)
}

// leftBehind says, once a run, whether an earlier join of a server left a learner,
// or a member that never started, which no k3s of it serves any more. One that is
// being served must not be taken away: it will be promoted.
func (d *Dispatcher) leftBehind(guest string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.learnerRemoved[guest] {
		return false
	}
	rec := d.guests[guest]
	g := rec.AsCreated(d.sp.Guests[guest])
	all := fleet.Seen(d.sp, d.state)
	member := d.seen.Member(g.NodeName(), fleet.Addresses(d.sp, g, rec))
	if member == nil || !member.GetLearner() && member.GetName() != "" {
		return false
	}
	k := all.Hosts[rec.Host].Looked[guest].GetK3S()
	if !d.made[guest] && k.GetServerActive().GetTruth() != homelabv1.Truth_TRUTH_NO {
		return false
	}
	d.learnerRemoved[guest] = true
	return true
}

// removeStaleLearner has a healthy server's host remove the learner, or the member that
// never started, that a join of this guest left behind. Never a voter.
func (d *Dispatcher) removeStaleLearner(ctx context.Context, s *homelabv1.Step, through fleet.Server) error {
	d.mu.Lock()
	rec := d.guests[s.GetGuest()]
	d.mu.Unlock()
	g := rec.AsCreated(d.sp.Guests[s.GetGuest()])
	address, known := fleet.GuestAddress(d.sp, g, rec.Addresses)
	if !known {
		return nil // it never had an address, so it never joined
	}
	want, err := d.fleet.Signer.GuestWant(d.sp, through.Record)
	if err != nil {
		return err
	}
	client, err := d.fleet.Agents.Client(through.Record.Host, through.AgentAddress)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, learnerTimeout)
	defer cancel()
	_, err = fleet.RunStep(ctx, client, &agentv1.RunRequest{
		Fence: d.fence, Want: want,
		Step: removesLearner(s.GetGuest(), through.Record.Host, rec.Generation),
		K3S:  &homelabv1.K3SWant{Role: homelabv1.Role_ROLE_SERVER, Version: d.sp.K3s.Version, ServerUrl: k3s.ServerURL(address)},
	}, func(e *homelabv1.Event) { d.Emit(e) })
	return err
}

// RemoveFailedLearner removes what a failed join of a server left, so that the
// cluster stays well and the next one can join. It is tried on each healthy
// server once.
func (d *Dispatcher) RemoveFailedLearner(ctx context.Context, s *homelabv1.Step) error {
	if !joins(s) {
		return nil
	}
	if g := d.sp.Guests[s.GetGuest()]; g == nil || !g.IsServer() {
		return nil
	}
	var errs []error
	for _, sv := range d.healthyServers(s.GetGuest()) {
		err := d.removeStaleLearner(ctx, s, sv)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
