package fleet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/records"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// CredentialsTimeout bounds the reading of a token or a kubeconfig.
const CredentialsTimeout = 15 * time.Second

// Stored is what is remembered of earlier runs.
type Stored struct {
	Guests    map[string]records.Guest
	Images    map[string]records.Image
	Cluster   *homelabv1.ClusterRecord      // nil for none
	Paused    string                        // why all changes are paused; empty when they are not
	Drained   map[string]records.Drain      // by host
	histories map[string]plan.History       // since when guests are as they are
	asides    map[string]store.InactiveSpec // Specs that the fleet followed once, by name
	Request   Request
	// LastSpec is the Spec that the fleet follows; nil for none, or when it was not asked for.
	LastSpec *spec.Spec
}

// ReplacedSpec is the Spec that the fleet would follow no longer with sp; nil when sp is a later version
// of it. With another name and one of the same guests it was only renamed.
func (s Stored) ReplacedSpec(sp *spec.Spec) *spec.Spec {
	if s.LastSpec == nil || s.LastSpec.Name == sp.Name || slices.ContainsFunc(s.LastSpec.GuestNames(), func(name string) bool { return sp.Guests[name] != nil }) {
		return nil
	}
	return s.LastSpec
}

// ofOthers are the guests of other Specs. They have clusters of their own.
func (s Stored) ofOthers(sp *spec.Spec) map[string]bool {
	others := make(map[string]bool)
	for name, aside := range s.asides {
		for _, guest := range aside.Guests {
			others[guest] = name != sp.Name && sp.Guests[guest] == nil
		}
	}
	if last := s.ReplacedSpec(sp); last != nil {
		for _, guest := range last.GuestNames() {
			others[guest] = true
		}
	}
	return others
}

// State is the fleet at one moment: what is remembered and what was seen.
type State struct {
	Stored
	// CorrectedGuests are guests of which more was seen than was remembered: recovered
	// from their mark, or a step's answer never came back.
	CorrectedGuests []string
	// CorrectedImages are names of images likewise.
	CorrectedImages []string
	Hosts           map[string]HostState // every host of the Spec, and the spare ones
	external        *homelabv1.K3SLook
}

// Stored reads what is remembered of earlier runs.
func (f *Fleet) Stored(ctx context.Context) (Stored, error) {
	guests, err := f.Store.Guests.All(ctx)
	if err != nil {
		return Stored{}, err
	}
	images, err := f.Store.Images.All(ctx)
	if err != nil {
		return Stored{}, err
	}
	cluster, err := f.Store.Cluster.Get(ctx)
	if err != nil {
		return Stored{}, err
	}
	paused, err := f.PauseReason(ctx)
	if err != nil {
		return Stored{}, err
	}
	asides, err := f.Store.Specs.Inactive(ctx)
	if err != nil {
		return Stored{}, err
	}
	drained, err := f.Store.Drains.All(ctx)
	if err != nil {
		return Stored{}, err
	}
	return Stored{Guests: guests, Images: images, Cluster: cluster, Paused: paused, Drained: drained, histories: f.Tracker.histories(), asides: asides}, nil
}

// LastSpec is the Spec of the last run; nil before the first.
func (f *Fleet) LastSpec(ctx context.Context) (*spec.Spec, error) {
	text, ok, err := f.Store.Specs.Last(ctx)
	if err != nil || !ok {
		return nil, err
	}
	sp, faults := spec.Parse(text.Name, text.Text)
	if len(faults) > 0 {
		// It was without faults when it was stored: an older version of this
		// program is running. Status still tells what the gossip knows.
		f.Log.Warn("the stored Spec cannot be read", "faults", len(faults))
	}
	return sp, nil // nil with faults
}

// Observe surveys the world as it is now, for what is asked.
func (f *Fleet) Observe(ctx context.Context, sp *spec.Spec, ask Request, keep bool) (State, error) {
	mem, err := f.Stored(ctx)
	if err != nil {
		return State{}, err
	}
	mem.Request = ask
	if mem.LastSpec, err = f.LastSpec(ctx); err != nil {
		return State{}, err
	}
	// A rename was cut off after the VM had its new name.
	maps.DeleteFunc(mem.Guests, func(name string, old records.Guest) bool {
		return sp.Guests[name] == nil && slices.ContainsFunc(sp.GuestNames(), func(now string) bool {
			return sp.Guests[now].Was == name && old.UUID != "" && mem.Guests[now].UUID == old.UUID
		})
	})
	if mem.ReplacedSpec(sp) != nil {
		mem.Cluster = mem.asides[sp.Name].Cluster // the one that is remembered is the other Spec's
	}
	return f.Survey(ctx, sp, mem, nil, keep), nil
}

// Survey observes all hosts of the Spec and looks into the guests that are
// remembered. Guests of ours that are not remembered, because the store was
// lost, are recovered from their marks and looked into as well. It changes
// nothing; what it recovered is only in what it returns. With keep, since when
// guests are as they are is remembered.
func (f *Fleet) Survey(ctx context.Context, sp *spec.Spec, mem Stored, spare []Target, keep bool) State {
	w := State{Stored: mem}
	w.Images = maps.Clone(mem.Images)
	if w.Guests = maps.Clone(mem.Guests); w.Guests == nil {
		w.Guests = make(map[string]records.Guest)
	}
	targets, there := slices.Clone(spare), byHost(w.Guests)
	for _, name := range sp.HostNames() {
		t := TargetOf(sp.Hosts[name])
		t.inside, t.looks = true, f.looks(sp, there[name])
		targets = append(targets, t)
	}
	w.Hosts = f.Observer.Observe(ctx, targets)

	again := f.recover(sp, &w)
	if len(again) > 0 {
		there = byHost(w.Guests)
	}
	var more []Target
	for _, t := range targets {
		if again[t.Name] {
			t.looks = f.looks(sp, there[t.Name])
			more = append(more, t)
		}
	}
	if len(more) > 0 {
		maps.Copy(w.Hosts, f.Observer.Observe(ctx, more))
	}
	f.recoverHolders(sp, &w)
	f.recoverDropped(sp, &w)
	f.recoverImages(sp, &w)
	w.external = f.external(ctx, sp, w.Hosts)
	for name, rec := range learnFromSight(sp, w) {
		w.Guests[name] = rec
		w.CorrectedGuests = append(w.CorrectedGuests, name)
	}
	f.TrackGuests(ctx, sp, &w, keep)
	return w
}

// byHost are the guests that are remembered on each host, by name.
func byHost(guests map[string]records.Guest) map[string][]records.Guest {
	there := make(map[string][]records.Guest)
	for _, name := range slices.Sorted(maps.Keys(guests)) {
		there[guests[name].Host] = append(there[guests[name].Host], guests[name])
	}
	return there
}

// looks asks for a look into each of the guests that are remembered on a host.
func (f *Fleet) looks(sp *spec.Spec, guests []records.Guest) []*agentv1.LookRequest {
	var looks []*agentv1.LookRequest
	for _, rec := range guests {
		name := rec.Name
		if rec.UUID == "" || sp.Guests[name] == nil {
			continue
		}
		want, err := f.Signer.GuestWant(sp, rec)
		if err != nil {
			f.Log.Debug("guest not checked", "guest", name, "error", err)
			continue
		}
		looks = append(looks, &agentv1.LookRequest{Want: want, Cluster: rec.AsCreated(sp.Guests[name]).IsServer()})
	}
	return looks
}

// PlainAddresses are addresses without their prefix lengths.
func PlainAddresses(list []string) []string {
	var out []string
	for _, a := range list {
		a, _, _ = strings.Cut(a, "/")
		out = append(out, a)
	}
	return out
}

// Answers says whether a host's observation is of now.
func Answers(s HostState) bool {
	return s.Observation != nil && (s.State == homelabv1.HostState_HOST_STATE_ONLINE || s.State == homelabv1.HostState_HOST_STATE_DEGRADED)
}

// external asks the server of a cluster that was made elsewhere for its Nodes,
// through the first agent that can; nil when there is none such or none can.
func (f *Fleet) external(ctx context.Context, sp *spec.Spec, hosts map[string]HostState) *homelabv1.K3SLook {
	if sp.K3s == nil || sp.K3s.Existing == nil {
		return nil
	}
	resp, err := f.AskExternal(ctx, sp, hosts)
	if err != nil {
		why := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: err.Error()}
		return &homelabv1.K3SLook{Looked: why, Nodes: &homelabv1.NodesView{Known: why}, Etcd: &homelabv1.EtcdView{Known: why}}
	}
	return &homelabv1.K3SLook{
		Looked: &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES}, Version: sp.K3s.Version, Nodes: resp.GetNodes(),
	}
}

// AskExternal asks the existing cluster's server for its token and Nodes, through
// the first agent that it lets in: each has a key of its own, and one is enough.
func (f *Fleet) AskExternal(ctx context.Context, sp *spec.Spec, hosts map[string]HostState) (*agentv1.CredentialsResponse, error) {
	last := errdefs.Errorf(errdefs.ErrUnavailable, "no agent answers that can reach it")
	for _, host := range sp.HostNames() {
		if !Answers(hosts[host]) {
			continue
		}
		resp, err := f.askExternalFrom(ctx, sp, host, hosts[host].Address)
		if err == nil {
			return resp, nil
		}
		last = err
	}
	return nil, last
}

func (f *Fleet) askExternalFrom(ctx context.Context, sp *spec.Spec, host, address string) (*agentv1.CredentialsResponse, error) {
	client, err := f.Agents.Client(host, address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, CredentialsTimeout)
	defer cancel()
	return client.Credentials(ctx, &agentv1.CredentialsRequest{
		Kind: agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN, ExternalServer: ExternalServer(sp.K3s.Existing),
		ExternalHostKey: sp.K3s.Existing.HostKey,
	})
}

// ExternalServer is user@address, with the port when it is not SSH's own.
func ExternalServer(e *spec.Existing) string {
	at := e.Address.String()
	if e.Port != 0 {
		at += ":" + strconv.Itoa(e.Port)
	}
	return e.User + "@" + at
}

// Want and seen are the planner's input.
func (f *Fleet) Want(sp *spec.Spec, w State) plan.Want {
	vmids := make(map[string][]int32)
	for name, s := range f.Observer.All() {
		vmids[name] = s.VMIDs
	}
	return plan.Want{
		Spec: sp, Last: w.LastSpec, Fleet: f.Name, Guests: w.Guests, Images: w.Images, Cluster: w.Cluster, LastVMIDs: vmids,
		OfOthers: w.ofOthers(sp), Paused: w.Paused, Drained: w.Drained, History: w.histories,
		Destroy: w.Request.Destroy, Operation: w.Request.Op, HealOnly: w.Request.Heal, NoRestart: w.Request.NoRestart,
		IgnoreBudgets: w.Request.IgnoreBudgets, VerifyMark: plan.VerifyWith(f.Signer.Key, f.Name),
	}
}

// Seen is what the planner gets of the state.
func Seen(sp *spec.Spec, w State) plan.Seen {
	hosts := make(map[string]inventory.Observed, len(sp.Hosts))
	for name := range sp.Hosts {
		s := w.Hosts[name]
		hosts[name] = inventory.Observed{
			State: s.State, Since: s.Since, Reason: s.Reason, Observation: s.Observation, ClockOffset: s.ClockOffset, Looked: s.Looks,
		}
	}
	return plan.Seen{Hosts: hosts, External: w.external}
}

// StepsInFlight are the steps that agents carry out now, by host and step.
func StepsInFlight(hosts map[string]HostState) []*homelabv1.StepInFlight {
	var steps []*homelabv1.StepInFlight
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		if s := hosts[name]; Answers(s) {
			steps = append(steps, s.Observation.GetSteps()...)
		}
	}
	return steps
}

// newest is the highest fence of this fleet that any agent has accepted.
func newest(fleet string, hosts map[string]HostState) *homelabv1.Fence {
	highest := &homelabv1.Fence{Fleet: fleet}
	for _, s := range hosts {
		if f := s.Observation.GetFence(); f.GetFleet() == fleet && compareFences(f, highest) > 0 {
			highest = f
		}
	}
	return highest
}

func compareFences(a, b *homelabv1.Fence) int {
	return cmp.Or(cmp.Compare(a.GetEpoch(), b.GetEpoch()), cmp.Compare(a.GetRun(), b.GetRun()))
}

// Fence is what orders the run before all that agents have seen: the present
// epoch, or a new one when the store was lost and agents know of later runs.
func (f *Fleet) Fence(ctx context.Context, run int64, hosts map[string]HostState) (*homelabv1.Fence, error) {
	epoch, err := f.Store.Epoch.Get(ctx)
	if err != nil {
		return nil, err
	}
	next := &homelabv1.Fence{Fleet: f.Name, Epoch: epoch, Run: run}
	if high := newest(f.Name, hosts); compareFences(next, high) <= 0 {
		if next.Epoch, err = f.Store.Epoch.Raise(ctx, high.GetEpoch()+1); err != nil {
			return nil, fmt.Errorf("a new epoch after %d: %w", high.GetEpoch(), err)
		}
	}
	return next, nil
}
