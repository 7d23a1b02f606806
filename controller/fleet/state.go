package fleet

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/records/correct"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Stored holds the records of earlier runs, for one Spec.
type Stored struct {
	Specs specs.Scope
	// LastSpec is the stored version of the Spec, or nil.
	LastSpec  *spec.Spec
	Others    []assess.OtherSpec
	Guests    map[string]records.Guest // of all Specs
	Images    map[string]records.Image
	Cluster   *homelabv1.ClusterRecord // nil if there is no cluster
	unmanaged []records.UnmanagedNode
	volumes   records.Volumes
	// lastSnapshot is read only while no cluster is recorded.
	lastSnapshot    store.SnapshotStatus
	check           records.ClusterCheck
	archives        map[string]records.ArchiveList
	protected       map[string]records.ProtectedArchive
	backupHistories map[string]records.BackupHistory // by uuid
	Paused          string                           // why all changes are paused; empty when they are not
	Drained         map[string]records.Drain         // by host
	Removed         map[string]bool                  // the hosts that a user has removed permanently
	replaced        map[string]records.ReplacedVM    // by uuid
	histories       map[string]assess.History        // by guest
	unaccounted     map[string]bool                  // see assess.Desired.Unaccounted
	Request         PlanOptions
	Claims          []records.GuestClaim // of all active runs
	RunningGoals    []string             // the IDs of the goals that have an active run
	// Maintenance has the machines of all Specs.
	Maintenance map[records.Machine]records.Maintenance
}

// SpecID returns the id under which the Spec's own records are stored.
func (s Stored) SpecID() store.SpecID { return s.ownSpec().ID }

// IsRecovered reports whether the Spec came from a backup, and was not applied since. Its retention may be lower than in the user's file.
func (s Stored) IsRecovered() bool { return s.ownSpec().Recovered }

// UseArchivesOf replaces the lists of archives with earlier ones, so that a second plan chooses the same archives.
func (s *Stored) UseArchivesOf(earlier Stored) { s.archives = earlier.archives }

func (s Stored) ownSpec() *specs.Spec { return cmp.Or(s.Specs.Own, &specs.Spec{}) }

// State is the fleet at one moment: its records and its observations.
type State struct {
	Stored
	// CorrectedGuests names the records that the observations corrected, for example from a mark, or because a
	// step's result was lost. The corrections are not stored yet.
	CorrectedGuests []string
	// FormerNames are the names whose stored records belong to a VM with another name by now.
	FormerNames []string
	// Pods are the pods that need attention. Only the checks in the background read them.
	Pods *homelabv1.PodFindings
	// UnusableClaims lack their files, so nothing waits for their pods.
	UnusableClaims []string
	// RestoreDecidesIdentity and HasClusterToRecord are as in assess.State.
	RestoreDecidesIdentity, HasClusterToRecord bool
	// CorrectedImages names the corrected records of images.
	CorrectedImages []string
	Hosts           map[string]HostState // every host of the Spec, and the spare targets
	unlisted        map[string]HostState // the other hosts of the fleet; only the marks of their VMs count
	external        *homelabv1.K3SLook
}

// ReadRecords reads the records of earlier runs for a Spec, or for the default Spec if sp is nil.
func (f *Fleet) ReadRecords(ctx context.Context, sp *spec.Spec) (s Stored, err error) {
	set, err := f.Specs(ctx)
	if err != nil {
		return Stored{}, err
	}
	if s.Guests, err = f.Store.Guests.All(ctx); err != nil {
		return Stored{}, err
	}

	s.Specs = set.ScopeOf(sp, specs.Usage{Guests: s.Guests, Retained: sync.OnceValue(f.retainedDisks)})
	s.LastSpec = s.Specs.Own.Complete
	s.Removed = f.Observer.removedHosts(ctx)
	s.histories = f.Tracker.histories()

	if s.Others, err = f.otherSpecs(ctx, s.Specs, sp); err != nil {
		return Stored{}, err
	}
	if s.Images, err = f.Store.Images.All(ctx, s.SpecID()); err != nil {
		return Stored{}, err
	}
	if s.Cluster, err = f.Store.Cluster.Get(ctx, s.SpecID()); err != nil {
		return Stored{}, err
	}
	if s.Cluster == nil {
		if s.lastSnapshot, err = f.Store.Snapshots.Get(ctx, s.SpecID()); err != nil {
			return Stored{}, err
		}
	}
	if s.unmanaged, err = f.Store.Cluster.UnmanagedNodes(ctx, s.SpecID()); err != nil {
		return Stored{}, err
	}
	if s.volumes, err = f.loadVolumes(ctx, s.SpecID()); err != nil {
		return Stored{}, err
	}
	if s.check, err = f.loadCheck(ctx, s.SpecID()); err != nil {
		return Stored{}, err
	}
	if s.archives, err = f.loadArchives(ctx); err != nil {
		return Stored{}, err
	}
	if err := f.loadHolds(ctx, &s); err != nil {
		return Stored{}, err
	}
	if s.unaccounted, err = f.findUnaccounted(ctx, s.Specs.Own, cmp.Or(sp, s.LastSpec)); err != nil {
		return Stored{}, err
	}

	if s.Paused, err = f.PauseReason(ctx); err != nil {
		return Stored{}, err
	}
	if s.Drained, err = f.Store.Drains.All(ctx); err != nil {
		return Stored{}, err
	}
	maps.DeleteFunc(s.Drained, func(_ string, d records.Drain) bool { return slices.Contains(d.Returned, string(s.SpecID())) })
	if s.Maintenance, err = f.Store.Maintenance.All(ctx); err != nil {
		return Stored{}, err
	}

	active, err := f.Store.Runs.Active(ctx)
	if err != nil {
		return Stored{}, err
	}
	for _, run := range active {
		s.Claims = append(s.Claims, run.Claims...)
		s.RunningGoals = append(s.RunningGoals, run.GoalID)
	}

	s.replaced, err = f.Store.Replaced.All(ctx)
	return s, err
}

// Verifier returns the function that checks whether a VM is the guest that its mark names.
func (f *Fleet) Verifier(s Stored) func(*homelabv1.VirtualMachine, string) inventory.Ownership {
	return assess.VerifyWith(f.Signer.Key, f.Name, s.replaced)
}

// Observe reads the records, and then calls ObserveWithRecords.
func (f *Fleet) Observe(ctx context.Context, sp *spec.Spec, ask PlanOptions, persist bool) (State, error) {
	mem, err := f.ReadRecords(ctx, sp)
	if err != nil {
		return State{}, err
	}
	mem.Request = ask
	return f.ObserveWithRecords(ctx, sp, mem, nil, persist), nil
}

// ObserveWithRecords observes all hosts of the Spec, and probes the guests that have records. It also recovers lost records
// from the marks on the VMs, and probes those guests. Recovered records are returned, but not stored. With
// persist, it stores the guests' histories.
func (f *Fleet) ObserveWithRecords(ctx context.Context, sp *spec.Spec, mem Stored, spare []Target, persist bool) State {
	w := State{Stored: mem}
	w.Images = maps.Clone(mem.Images)
	w.Guests = maps.Clone(mem.Guests)
	if w.Guests == nil {
		w.Guests = make(map[string]records.Guest)
	}

	targets := slices.Clone(spare)
	there := byHost(w.Guests)
	for _, name := range sp.HostNames() {
		t := targetOf(sp.Hosts[name], w.Others)
		t.ofOthers = w.Specs.IsOwnedByOtherSpec
		t.files = slices.Sorted(maps.Keys(assess.HostFiles(sp)))
		t.probeGuests = true
		t.probes = f.probeRequests(sp, w.Stored, w.Request.Op, there[name])
		targets = append(targets, t)
	}
	w.Hosts, w.unlisted = f.Observer.observeWithOthers(ctx, targets)

	byMarks := correct.FromMarks(f.Desired(sp, w), Observed(sp, w), f.Now())
	w.CorrectedGuests = byMarks.Guests
	w.FormerNames = byMarks.FormerNames
	again := byMarks.HostsToProbe
	if len(again) > 0 {
		there = byHost(w.Guests)
	}

	var more []Target
	for _, t := range targets {
		if again[t.Name] {
			t.probes = f.probeRequests(sp, w.Stored, w.Request.Op, there[t.Name])
			more = append(more, t)
		}
	}
	if len(more) > 0 {
		maps.Copy(w.Hosts, f.Observer.Observe(ctx, more))
	}

	f.recoverImages(sp, &w)
	w.external = f.probeExternalCluster(ctx, sp, w.Hosts)
	if persist && ctx.Err() == nil {
		f.external.Store(w.SpecID(), w.external)
	}

	w.CorrectedGuests = append(w.CorrectedGuests, correct.FromProbes(f.Desired(sp, w), Observed(sp, w))...)
	if persist {
		f.storeJoins(ctx, mem.Guests, w.Guests)
	}
	f.TrackGuests(ctx, sp, &w, persist)
	return w
}

// ReadState returns the state of all hosts for a stored Spec, which is nil before the first apply. If it probes
// the guests, it also stores their histories.
func (f *Fleet) ReadState(ctx context.Context, sp *spec.Spec, depth rpc.Depth) (State, error) {
	mem, err := f.ReadRecords(ctx, sp)
	if err != nil {
		return State{}, err
	}
	if depth == rpc.ProbeGuests && sp != nil {
		return f.ObserveWithRecords(ctx, sp, mem, f.targetsBeside(ctx, sp), true), ctx.Err()
	}

	w := State{Stored: mem}
	if probe, ok := f.external.Load(mem.SpecID()); ok {
		w.external, _ = probe.(*homelabv1.K3SLook)
	}
	if depth >= rpc.ObserveHosts {
		w.Hosts = f.Observer.Observe(ctx, f.Targets(ctx, sp))
	} else {
		w.Hosts = f.Observer.Cached(ctx, f.Targets(ctx, sp))
	}
	return w, ctx.Err()
}

// byHost groups the records by host, sorted by name.
func byHost(guests map[string]records.Guest) map[string][]records.Guest {
	there := make(map[string][]records.Guest)
	for _, name := range slices.Sorted(maps.Keys(guests)) {
		there[guests[name].Host] = append(there[guests[name].Host], guests[name])
	}
	return there
}

// probeRequests returns a request to probe each guest that has a VM and is in the Spec.
func (f *Fleet) probeRequests(sp *spec.Spec, mem Stored, op *assess.Operation, guests []records.Guest) []*agentv1.LookRequest {
	var probes []*agentv1.LookRequest
	for _, rec := range guests {
		name := rec.Name
		if rec.UUID == "" || sp.Guests[name] == nil || mem.Request.Unprobed[name] {
			continue
		}
		want, err := f.Signer.GuestWant(sp, rec)
		if err != nil {
			f.Log.Debug("guest not checked", "guest", name, "error", err)
			continue
		}

		probe := &agentv1.LookRequest{Want: want, Cluster: rec.AsCreated(sp.Guests[name]).IsServer(), CaHash: mem.Cluster.GetCaHash()}
		probe.FindKubeVips = probe.GetCluster() && op.Recreates()
		probe.VolumeFolders = mem.histories[name].FoldersToCheck()
		for _, h := range mem.check.HostPaths {
			if h.Node == rec.AsCreated(sp.Guests[name]).NodeName() && k3s.CanCheckFolder(h.Path) {
				probe.VolumeFolders = append(probe.VolumeFolders, h.Path)
			}
		}
		for _, d := range sp.Guests[name].DataDisks {
			if d.Mount != "" {
				probe.Folders = append(probe.Folders, d.Mount)
			}
		}

		if sp.K3s != nil && sp.Guests[name].IsK3sNode() {
			probe.RegistriesFile = sp.K3s.RegistriesFile
		}

		hasVIP := sp.K3s != nil && sp.K3s.VIP.IsValid()
		if probe.GetCluster() && rec.Lifecycle().InCluster() && hasVIP && !mem.Cluster.GetStale() {
			probe.Vip = sp.K3s.VIP.String()
			probe.FindKubeVips = op.Recreates() || records.IsVIPPending(sp, mem.Guests)
		}
		probes = append(probes, probe)
	}
	return probes
}

// Assess returns the planner's assessment of a state.
func (f *Fleet) Assess(sp *spec.Spec, w State) *assess.State {
	return assess.Of(f.Desired(sp, w), Observed(sp, w), f.Now())
}

// Desired returns the planner's input from the Spec, the records and the request.
func (f *Fleet) Desired(sp *spec.Spec, w State) assess.Desired {
	vmids := make(map[string][]int32)
	for name, s := range f.Observer.All() {
		vmids[name] = s.VMIDs
	}

	others := w.GuestsOfOtherSpecs(sp)
	ownerless := []string(nil)
	if w.Request.deletesUnnamed() {
		ownerless = w.Specs.OwnerlessGuests(others)
	}

	paused := remediation.Without(w.Paused, remediation.EndPause)
	if w.Request.DespitePause {
		paused = ""
	}

	return assess.Desired{
		Spec: sp, Last: w.LastSpec, Fleet: f.Name, Guests: w.Guests, Images: w.Images, Cluster: w.Cluster, Unmanaged: w.unmanaged, LastVMIDs: vmids,
		GuestsOfOtherSpecs: others, Ownerless: ownerless, Others: w.Others, DiscardedFor: w.ownSpec().DiscardedFor, Paused: paused,
		Drained: w.Drained, History: w.histories,
		LastSnapshot: w.lastSnapshot.Name, LastSnapshotAt: w.lastSnapshot.At,
		Volumes: w.volumes, Archives: w.archives, Check: w.check, Destroy: w.Request.Destroy, Operation: w.Request.Op, HealOnly: w.Request.Heal, NoRestart: w.Request.NoRestart,
		Escalate: w.Request.Escalate, IgnoreBudgets: w.Request.IgnoreBudgets, VerifyMark: f.Verifier(w.Stored),
		Delete: w.Request.Delete, Prune: w.Request.Prune, Removed: w.Removed, Replaced: w.replaced, Answering: w.Request.Answering,
		Inspection: w.Request.Inspection, TakeOver: w.Request.TakeOver, Maintenance: w.Maintenance, HostInMaintenance: w.ownSpec().HostInMaintenance(),
		JobSalt: f.JobSalt(), Recovered: w.IsRecovered(), Unaccounted: w.unaccounted, Restored: w.Request.Restored,
		Unconfirmed: w.Request.Unconfirmed, SkipsCleanup: w.Request.SkipsCleanup, Unclaimed: w.findUnclaimed(),
		Protected: w.protected, BackupHistories: w.backupHistories,
		Claims: w.Claims, OpenRequests: w.ownSpec().GoalIDs(), Reserved: w.Request.Reserved,
	}
}

// findUnclaimed returns assess.Desired.Unclaimed.
func (w State) findUnclaimed() []string {
	stale := map[string]bool{}
	for name, rec := range w.Guests {
		if rec.Stale {
			stale[name] = true
		}
	}
	return w.Specs.OwnerlessGuests(stale)
}

// HasOutage reports whether a request has stopped or cordoned any guest for a while.
func (w State) HasOutage() bool {
	for _, rec := range w.Guests {
		if rec.Outage.Owner != "" || rec.Move.OnbootOff {
			return true
		}
	}
	return false
}

// Observed returns the planner's input from the observations.
func Observed(sp *spec.Spec, w State) assess.Observed {
	hosts := make(map[string]inventory.Observed, len(sp.Hosts))
	for name := range sp.Hosts {
		hosts[name] = w.Hosts[name].Observed()
	}

	ofOthers := func(guest string, _ *homelabv1.GuestLook) bool {
		return sp.Guests[guest] == nil && w.Specs.IsOwnedByOtherSpec(guest)
	}
	for _, states := range []map[string]HostState{w.unlisted, w.Hosts} {
		for name, s := range states {
			if len(w.Others) > 0 { // their servers describe other clusters
				s.Probes = maps.Clone(s.Probes)
				maps.DeleteFunc(s.Probes, ofOthers)
			}
			hosts[name] = s.Observed()
		}
	}
	return assess.Observed{Hosts: hosts, External: w.external}
}

// OwnGuests returns the recorded guests, except those of other Specs, which have their own clusters.
func (w State) OwnGuests(sp *spec.Spec) []string {
	others := w.GuestsOfOtherSpecs(sp)
	return slices.DeleteFunc(slices.Collect(maps.Keys(w.Guests)), func(name string) bool { return others[name] })
}
