// Package assess is the first stage of the planner. It works out what is: the situation and health of each
// guest, the cluster and its voters, and the capacity of each host. It decides nothing and knows no steps.
// All quorum arithmetic of the controller is here (quorum.go) and in the folder cluster.
//
// # Health
//
// A guest is unhealthy when a signal (signals.go) has lasted long enough (health.go):
//
//   - stopped, paused, I/O error, QEMU error, kernel panic: one current observation is enough
//   - neither guest agent nor SSH answers: timeouts.unwellAfter, and timeouts.boot after a start or while
//     somebody else has cordoned the Node
//   - k3s is not running or the Node is not Ready, while the k3s API answers: timeouts.join
//   - k3s is stopped, keeps crashing, or has expired certificates: at once
//   - k3s has data that the cluster cannot use (unusabledata.go): at once
//   - the agent is locked out, and the guest agent answers: the guest is reclaimed at once
//   - SSH is refused, another machine answers, cloud-init failed, wrong address: only reported
//
// A guest that lacks one of its data disks is unhealthy at once, which leads to no repair.
//
// The signals of k3s do not count while etcd is full.
//
// A guest counts as booting while its host has been up for less than ten minutes, is shutting
// down, or runs a task on the VM. A guest that was healthy after that boot is reported as unhealthy,
// but its repair waits for those ten minutes.
package assess

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// State is the assessment of a fleet. Nothing changes its results after Of returns. It caches parsed files, so
// goroutines must not share it.
type State struct {
	Desired Desired
	Spec    *spec.Spec
	Now     time.Time
	Fleet   *inventory.Fleet
	Cluster *cluster.State
	// ClusterExists is true if the Spec names a cluster, one is recorded, or k3s was seen in any guest.
	ClusterExists bool
	// InRecreation is the only server, from its stop for a recreation until it works again. It is nil otherwise.
	InRecreation *Guest
	Guests       []*Guest // the Spec's guests, sorted by name
	Servers      []*Guest // the Guests that are to be servers of the cluster
	// Unmanaged are the nodes that are no guests: as the cluster describes them, or else as it last did.
	Unmanaged []records.UnmanagedNode
	Work      PendingWork
	Quorum    *Quorum
	Images    *Images
	Failures  Failures
	// UnhealthyNodes are the nodes on enabled hosts that have joined and are not healthy now.
	UnhealthyNodes []*Guest
	RetainedDisks  []RetainedDisk // sorted by guest, oldest first
	VIPTaken       string         // the machine that has k3s.endpoint.vip as its own address, or else VIPProvider
	VIPProvider    string         // the user's own program that provides the API at k3s.endpoint.vip, if any

	capacity       *Capacity
	byName, byNode map[string]*Guest
	droppedAt      map[string]string // running guests that left the Spec, by address
	droppedNames   []string          // the names of the records that the Spec lacks, sorted
	formerNames    map[string]bool   // the names in "was" of guests that have no VM under their new name

	// These are filled at their first use. Searching the fleet for each guest would take quadratic time.
	machines       map[netip.Addr][]inventory.Machine // for OtherAddressOwner
	othersAt       map[netip.Addr]string              // the addresses of other Specs
	blockedUpdates func() []BlockedUpdate
	coverage       func() judgedVolumes
	retiredVMs     func() []PlaceholderVM
	holds          map[*Guest]map[string]hold    // for holdsOf
	storageSites   map[storageOfHost]storageSite // for locateStorage
	services       map[*inventory.Host][]Service // for ServicesOf
	markers        map[savedVM]markerReading     // for readMarker

	// Nodes share these files, so each is parsed once.
	k3sSettings k3s.SettingsCache
	manifests   k3s.Manifests
}

// Of assesses a fleet. Each part below reads only the parts above it.
func Of(want Desired, seen Observed, now time.Time) *State {
	want.Spec = records.WithVIPNames(want.Spec, want.Guests)
	st := &State{Desired: want, Spec: want.Spec, Now: now, byName: map[string]*Guest{}, byNode: map[string]*Guest{}, k3sSettings: k3s.SettingsCache{}}
	hosts := withoutClaimedBackups(seen.Hosts, want)
	st.Fleet = inventory.New(inventory.Input{
		Spec: st.Spec, Hosts: hosts, Paused: want.Paused, Removed: want.Removed,
		LastVMIDs: want.LastVMIDs, VerifyMark: want.VerifyMark, Now: now, MoveCopies: findMoveCopies(want, hosts),
	})
	st.blockedUpdates = sync.OnceValue(func() []BlockedUpdate { return findBlockedUpdates(st) })
	st.coverage = sync.OnceValue(func() judgedVolumes { return judgeVolumes(st) })
	st.retiredVMs = sync.OnceValue(st.RetiredVMs)
	st.markers = map[savedVM]markerReading{}
	st.Desired.Archives = st.separateStaleArchives()
	st.holds = map[*Guest]map[string]hold{}
	st.storageSites = map[storageOfHost]storageSite{}
	st.services = map[*inventory.Host][]Service{}

	markDrained(st, seen)
	st.Cluster = clusterOf(want, seen, st.Fleet.SortedHosts)
	st.Work = pendingWorkOf(st)
	st.Images = imagesOf(st)
	st.RetainedDisks = retainedDisks(st)
	st.droppedNames = droppedGuestNames(st)
	st.droppedAt = addressesOfDropped(st)
	st.formerNames = formerNames(st)

	for _, name := range st.Spec.GuestNames() {
		g := specGuest(st, name)
		st.Guests = append(st.Guests, g)
		st.byName[name] = g
		if g.SpecEntry.K3s != nil {
			st.byNode[g.Want.NodeName()] = g
		}
		if g.Want.IsServer() && g.Want.IsK3sNode() {
			st.Servers = append(st.Servers, g)
		}
	}

	taken := takenVMIDs(st)
	assignVMIDs(st, taken)
	st.capacity = reserveCapacity(st, newVMIDPool(st, taken))

	st.Unmanaged = findUnmanaged(st)
	st.Quorum = &Quorum{st: st, Voters: votersOf(st)}
	st.Cluster.Datastore = cmp.Or(st.Cluster.Datastore, st.Quorum.recordedDatastore())
	for _, g := range st.Quorum.Voters {
		if g.Record.SQLite {
			st.Cluster.CheckConversion(g.Name, g.Probe.GetK3S())
		}
	}
	st.InRecreation = serverInRecreation(st)
	if !st.isDataOnlyInSnapshot() {
		st.Cluster.Lost = st.Quorum.whyClusterLost()
		st.ClusterExists = st.Spec.K3s != nil && clusterExists(st)
	}
	st.Cluster.Mismatch = checkIdentity(st)
	st.VIPProvider = vipProvider(st)
	st.VIPTaken = cmp.Or(vipOwner(st), st.VIPProvider)

	findUsedAddresses(st)
	for _, g := range slices.Concat(st.Guests, st.Quorum.Dropped()) {
		g.setIdentity()
		g.Condition = conditionOf(st, g)
		g.CutOff = isCutOff(st, g)
	}
	st.Quorum.TooFewRun = st.Quorum.tooFewRun()
	st.Quorum.Partitioned = st.Quorum.checkPartitioned()
	st.Quorum.Damaged = cmp.Or(st.Quorum.checkDamaged(), st.Quorum.checkConflict())
	st.Failures = countFailures(st)
	st.UnhealthyNodes = unhealthyNodes(st)
	return st
}

// Guest returns the guest with that name, also one that left the Spec. It returns nil if there is
// neither a record nor a VM of it.
func (st *State) Guest(name string) *Guest {
	if g := st.byName[name]; g != nil {
		return g
	}
	g := droppedGuest(st, name)
	if g != nil {
		g.setIdentity()
		g.Condition = conditionOf(st, g)
	}
	return g
}

// GuestOfNode returns the Spec's guest whose Node has that name, or nil.
func (st *State) GuestOfNode(node string) *Guest { return st.byNode[node] }

// KeyPosition returns the place of a key in the Spec, such as homelab.yaml:14. If the line is unknown, it returns
// the file name alone.
func (st *State) KeyPosition(path string) string { return Position(st.Spec, path) }

// Position returns the Spec's file with the line of a key or of its parent. If the file has neither, it returns no line.
func Position(sp *spec.Spec, path string) string {
	grandparent := "?" // Line answers an unknown key with the start of the file
	if keys := strings.Split(path, "."); len(keys) > 2 {
		grandparent = strings.Join(keys[:len(keys)-2], ".")
	}

	file := cmp.Or(sp.File, "homelab.yaml")
	line, column := sp.Line(path)
	outerLine, outerColumn := sp.Line(grandparent)
	if line == 0 || (line == outerLine && column == outerColumn) {
		return file
	}
	return fmt.Sprintf("%s:%d", file, line)
}

// File returns the name of the Spec's file, for a command.
func (st *State) File() string { return cmp.Or(st.Spec.File, "homelab.yaml") }

// UnseenHosts returns the hosts in service whose VMs cannot be listed.
func (st *State) UnseenHosts() []string {
	var names []string
	for _, h := range st.Fleet.SortedHosts {
		if h.InService() && !fact.IsYes(h.Obs.GetVmsKnown()) {
			names = append(names, h.Name)
		}
	}
	return names
}
