// Package plantest models a fleet for the planner's tests and benchmarks: hosts, VMs and a k3s cluster as
// plain data. Tests run steps in the model, and can make them fail. World holds the true state, and Observed
// returns what the planner can observe of it.
//
// The model checks each step by its own safety rules, not by the planner's, and records every breach in
// Violations.
package plantest

import (
	"bytes"
	"fmt"
	"maps"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// Fleet is the name of the model's fleet.
const Fleet = "homelab"

// World is a fleet at one moment.
type World struct {
	Spec      *spec.Spec
	Dropped   map[string]*spec.Guest // guests that left the Spec, as they were in it
	Now       time.Time
	Hosts     map[string]*Host
	Nodes     map[string]*K3sNode // by node name; nil before there is a cluster
	Records   map[string]records.Guest
	Cluster   *homelabv1.ClusterRecord
	LastVMIDs map[string][]int32
	Paused    string
	History   map[string]assess.History
	Drained   map[string]records.Drain
	// ClusterFailsFrom is the run of k3s.verify, from 1, with which it begins to fail; 0 for never.
	ClusterFailsFrom int
	// Failed has the guests whose verify commands have failed at their last run, and ClusterCheck.
	Failed map[string]bool
	// Data lists every data volume ever created, by guest and slot. None may be lost.
	Data map[string]map[string]string
	// DataClaims has, by guest, a claim whose volume is in the folder of local volumes.
	DataClaims map[string]string
	// ClaimDisks has, by guest, the data volume with the files of that claim. Only these guests show their folders.
	ClaimDisks map[string]string
	Volumes    records.Volumes
	// Archives are on every backup storage. ListingFails is why those storages cannot be listed.
	Archives     []*homelabv1.Archive
	ListingFails string

	Violations []string

	key    mark.Key
	number int               // for uuids and ids
	named  []string          // guests that the user named in the current operation
	op     *assess.Operation // the current operation; nil for an apply

	run     *records.Run    // the present run
	started map[string]bool // guests that the present run has started
	pauses  bool            // its plan says that Kubernetes stops
}

// Host is a Proxmox machine.
type Host struct {
	System
	Ceph              bool
	StaysOff          bool   // it does not come back from a reboot
	Name, Node, PVE   string // PVE is its PVE cluster; empty for none
	Off, AgentGone    bool
	PVEGone, NoQuorum bool
	NoCorosync        bool // it is without quorum, and its .members names no cluster
	Paused            bool
	RootPercent       float64
	Clock             time.Duration
	Uptime            time.Duration
	Since             time.Time // boot time; if zero, the uptime is always Uptime
	MemoryBytes       int64
	CPUs              int32
	Processor         string
	VMs               map[int32]*VM
	Containers        []int32
	// ContainerLimits is the memory that its containers may take, and ContainerUse what they take. ZFSCache is the limit
	// of that cache, and Programs what else runs on it. All are in bytes.
	ContainerLimits, ContainerUse, ZFSCache, Programs int64
	Leftovers                                         []int32
	Intents                                           []*homelabv1.Intent
	Images                                            []*homelabv1.ImageCopy
	Bridges                                           []*homelabv1.Bridge
	Storages                                          []*homelabv1.Storage
	Steps                                             []*homelabv1.StepInFlight
	BackupJobs                                        []*homelabv1.BackupJob
	LastSeen                                          *homelabv1.Observation
}

// VM is a VM, ours or not.
type VM struct {
	System
	FailsVerify      bool
	VMID             int32
	Name, UUID, Mark string
	Vmgenid          string
	Guest            string // the guest that it truly is; empty for someone else's
	Ours             bool   // true for a template that we created
	Template         bool
	Base             int32 // the template of a linked clone; 0 for none
	Generation       int32
	Power            homelabv1.Power
	QEMU             string            // what QEMU says when it is paused
	Started          time.Time         // of its process
	DataDisks        map[string]string // volumes by slot
	Snapshots        []string
	Lock             string
	HA, Protection   bool
	HalfBuilt        bool
	Unreachable      bool // the guest does not answer
	Ruined           bool // the guest is unreachable after every start and reset
	K3sRuined        bool // its k3s does not start
	Booted           bool
	MachineID        string
	Data, Active     bool // k3s
	Agent            bool
	Memory           int64
	OnBoot           bool
	Claims           []string // claims whose volumes exist only on this VM
	// Hardware is the configuration after the next start; nil for a foreign VM. Pending lists the Proxmox keys
	// that wait for that start.
	Hardware *homelabv1.Hardware
	Pending  []string
	// Mounts are the folders of its data disks in its /etc/fstab, by slot.
	Mounts map[string]string
	// Inside is what the guest itself has, as change.GuestSettings names it.
	Inside map[string]string
	// Network are its addresses and gateway since its last start. Inside has those for the next one.
	Network map[string]string
	// Unused are data volumes that were detached from it and that it still holds, by slot (unused0).
	Unused map[string]string
	// Installation is the k3s that another tool has installed, or nil.
	Installation *homelabv1.K3SInstallation
	// Plugged are the slots with a volume of another VMID, as the Proxmox CSI plugin attaches them.
	Plugged []string
}

// K3sNode is a k3s node and, for a server, its etcd member.
type K3sNode struct {
	Node    string
	VM      *VM
	Server  bool
	Learner bool
	NoNode  bool // its Node is not registered yet
	ID      string
	Version string
	// Cordoned is true if the Node is unschedulable.
	Cordoned bool
	// Labels and Taints are those of its Node, Config what is in its config.yaml.
	Labels, Taints []string
	Config         map[string]string
	Address        string // the node-ip in its config.yaml
}

// New returns a world with the Spec's hosts as they are installed: they have no VMs, and allow no snippets.
func New(s *spec.Spec) *World {
	key, err := mark.NewKey(bytes.Repeat([]byte{42}, mark.KeySize))
	if err != nil {
		panic(err) // the size is right
	}

	w := &World{
		Spec: s, Now: time.Date(2026, 11, 22, 14, 2, 0, 0, time.UTC), Hosts: map[string]*Host{},
		Records: map[string]records.Guest{}, Dropped: map[string]*spec.Guest{}, LastVMIDs: map[string][]int32{}, key: key, Data: map[string]map[string]string{}, started: map[string]bool{},
		Drained: map[string]records.Drain{}, Failed: map[string]bool{}, DataClaims: map[string]string{},
	}
	for _, name := range s.HostNames() {
		w.Hosts[name] = &Host{
			Name: name, Node: name, PVE: "lab", RootPercent: 30, Uptime: 24 * time.Hour,
			MemoryBytes: 64 << 30, CPUs: 16, Processor: "Example CPU", VMs: map[int32]*VM{},
			Bridges: []*homelabv1.Bridge{{Name: "vmbr0", Up: Yes(), Carrier: Yes(), VlanAware: Yes(), Mtu: 1500}},
			Storages: []*homelabv1.Storage{
				{Name: "local", Type: "dir", Content: []string{"images", "iso"}, Active: Yes(), TotalBytes: 4 << 40, FreeBytes: 2 << 40, SpaceKnown: Yes(), Path: "/var/lib/vz"},
			},
		}
	}
	return w
}

// Yes returns a true Fact.
func Yes() *homelabv1.Fact { return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES} }

// No returns a false Fact.
func No(why string) *homelabv1.Fact {
	return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Reason: why}
}

// Unknown returns a Fact that could not be observed.
func Unknown(why string) *homelabv1.Fact {
	return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: why}
}

func factOf(is bool, why string) *homelabv1.Fact {
	if is {
		return Yes()
	}
	return No(why)
}

// guest returns a guest of the Spec, or a guest that left the Spec.
func (w *World) guest(name string) *spec.Guest {
	if g := w.Spec.Guests[name]; g != nil {
		return g
	}
	return w.Dropped[name]
}

// UUID returns the next uuid of a deterministic sequence.
func (w *World) UUID() string {
	w.number++
	return fmt.Sprintf("00000000-0000-4000-8000-%012d", w.number)
}

// Mark returns the mark of a guest of ours.
func (w *World) Mark(guest string, vmid int32, uuid string, generation int32) string {
	return mark.Make(w.key, Fleet, guest, vmid, uuid, generation)
}

// Key returns the key that signs the fleet's marks.
func (w *World) Key() mark.Key { return w.key }

// Desired returns the planner's first argument.
func (w *World) Desired() assess.Desired {
	return assess.Desired{
		Spec: w.Spec, Fleet: Fleet, Guests: maps.Clone(w.Records), Cluster: w.Cluster, LastVMIDs: w.LastVMIDs,
		Paused: w.Paused, VerifyMark: assess.VerifyWith(w.key, Fleet, nil), History: w.History, Volumes: w.Volumes, Drained: maps.Clone(w.Drained), Escalate: true,
		Archives: w.archiveLists(),
	}
}

// Plan observes as the controller does, and then plans.
func (w *World) Plan() *homelabv1.Plan { return w.PlanWith(func(*assess.Desired) {}) }

// PlanWith is Plan for another request, such as that of heal.
func (w *World) PlanWith(ask func(*assess.Desired)) *homelabv1.Plan {
	var asked assess.Desired
	ask(&asked)
	seen := w.observeAndRecord(asked.Last)
	want := w.Desired()
	ask(&want)
	return plan.Make(want, seen, w.Now)
}

// Votes reports whether a guest is a voter whose k3s works.
func (w *World) Votes(guest string) bool {
	m := w.Nodes[w.nodeName(guest)]
	return m != nil && m.Server && !m.Learner && w.isK3sUp(m.VM)
}

// ObserveFor advances the clock by d, as if the controller had observed the unchanged world throughout.
func (w *World) ObserveFor(d time.Duration) {
	if d == 0 {
		return
	}
	w.History = assess.Of(w.Desired(), w.Observed(), w.Now).UpdatedHistories()
	w.Now = w.Now.Add(d)
	for _, h := range w.History {
		for i := range h {
			if h[i].Signal != assess.SignalHealthy {
				h[i].Last = w.Now
			}
		}
	}
}

// AddGuestVM adds and records a VM for a guest of the Spec, as a finished CREATE would.
func (w *World) AddGuestVM(guest string, vmid int32) *VM {
	g := w.Spec.Guests[guest]
	s := &homelabv1.Step{Action: homelabv1.Action_ACTION_CREATE, Guest: guest, Host: g.Host, Vmid: vmid, Generation: 1}
	if err := w.recordStepStart(w.runWithoutPlan(), s); err != nil {
		w.recordViolation("%s cannot be made: %v", guest, err)
	}
	if h := w.Hosts[g.Host]; !h.allowsSnippets() {
		w.allowSnippets(h, &homelabv1.Step{Storage: w.Spec.Hosts[g.Host].Storages[assess.KindSnippets]}, Succeeds)
	}
	vm := w.newVM(g, w.Records[guest])
	w.Hosts[g.Host].VMs[vmid] = vm
	w.addDataDisks(vm, g, nil)
	w.recordSetupStep(homelabv1.Action_ACTION_CREATE, vm)
	return vm
}

// newVM returns a guest's new VM, without its data disks.
func (w *World) newVM(g *spec.Guest, r records.Guest) *VM {
	hw := w.hardware(g, g.Host, r)
	hw.DataDisks = nil
	vm := &VM{
		VMID: r.VMID, Name: g.Name, UUID: r.UUID, Guest: g.Name, Generation: r.Generation, Mark: w.Mark(g.Name, r.VMID, r.UUID, r.Generation),
		Power: homelabv1.Power_POWER_STOPPED, Agent: g.IsWorker(), Memory: hw.GetMemoryBytes(), OnBoot: g.OnBoot, Hardware: hw, Inside: change.GuestSettings(w.Spec, g),
	}
	vm.applyNetworkConfig()
	return vm
}

// StartGuest starts and boots a guest's VM, and updates its record.
func (w *World) StartGuest(vm *VM) {
	vm.Power = homelabv1.Power_POWER_RUNNING
	vm.Booted = true
	vm.MachineID = "m-" + vm.UUID
	vm.Started = w.Now
	w.recordSetupStep(homelabv1.Action_ACTION_BOOT, vm)
}

// JoinNode makes a running VM a node of the cluster, as a finished INIT or JOIN would.
func (w *World) JoinNode(vm *VM) {
	vm.Data = true
	vm.Active = true
	w.addK3sNode(vm)
	w.recordSetupStep(homelabv1.Action_ACTION_JOIN, vm)
	if w.Cluster == nil {
		w.Cluster = &homelabv1.ClusterRecord{FirstGuest: vm.Guest}
	}
	w.Cluster.CaHash = "ca"
}

func (w *World) addK3sNode(vm *VM) *K3sNode {
	g := w.guest(vm.Guest)
	if w.Nodes == nil {
		w.Nodes = map[string]*K3sNode{}
	}
	w.number++
	m := &K3sNode{Node: w.nodeName(vm.Guest), VM: vm, Server: g.IsServer(), ID: fmt.Sprintf("%x", 0xa000+w.number), Version: w.Spec.K3s.Version, Address: vm.Address()}
	w.Nodes[m.Node] = m
	w.applyK3sSettings(m)
	return m
}

// HostOf returns a VM's host, or nil if the VM is gone.
func (w *World) HostOf(vm *VM) *Host {
	for _, h := range w.Hosts {
		if h.VMs[vm.VMID] == vm {
			return h
		}
	}
	return nil
}

// isK3sUp reports whether k3s works in a VM. k3s does not start with an address that its guest no longer has.
func (w *World) isK3sUp(vm *VM) bool {
	h := w.HostOf(vm)
	if m := w.Nodes[w.nodeName(vm.Guest)]; m != nil && m.VM == vm && m.Address != vm.Address() {
		return false
	}
	runs := h != nil && !h.Off && vm.Power == homelabv1.Power_POWER_RUNNING
	answers := vm.Booted && !vm.Unreachable
	return runs && answers && vm.Active && !vm.K3sRuined
}

// Quorum counts etcd's voters and healthy voters, and reports whether they have a quorum.
func (w *World) Quorum() (voters, healthy int, ok bool) {
	for _, m := range w.Nodes {
		if !m.Server || m.Learner {
			continue
		}
		voters++
		if w.isK3sUp(m.VM) {
			healthy++
		}
	}
	return voters, healthy, voters > 0 && healthy >= voters/2+1
}
