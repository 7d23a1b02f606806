package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/sys/version"
)

// fakeFleet is a fleet of fake agents, and the cluster that their guests form.
type fakeFleet struct {
	snapshots int         // how many were taken
	prepared  chan string // gets the host of each call of Prepare
	*fleettest.Fleet
	*fleettest.Cluster // guarded by mu

	fail     func(*homelabv1.Step) error // why an agent cannot carry a step out; may be nil
	evidence []*homelabv1.Evidence       // of each step that fails
	// waitsForever reports whether a step only waits, and never ends; may be nil.
	waitsForever func(*homelabv1.Step) bool

	// stepHook is called before and after each step is executed, with no lock held.
	stepHook func(when, host string, s *homelabv1.Step)
	// tune changes a controller before it serves; nil changes nothing.
	tune func(*Controller)

	// wrap returns what serves in place of an agent; may be nil.
	wrap func(*fakeAgent) agentv1.AgentServiceServer

	// channels simulates the channel server for a host. If it is nil, that server is unreachable.
	channels func(host, channel string) (string, error)

	// reportsHardware says that agents report the hardware of VMs.
	reportsHardware bool

	// standaloneHosts says that each host is a PVE cluster by itself.
	standaloneHosts bool
	restoresFiles   bool
	// reportsCluster says that a probe of a server identifies its cluster.
	reportsCluster bool

	// supportsMaintenance says that agents report packages, and update and reboot machines.
	supportsMaintenance bool
	// whileWaiting is called whenever a plan of a maintainable fleet waits; may be nil.
	whileWaiting func()
	// whileInspecting is called before an agent inspects, with no lock held; may be nil.
	whileInspecting func()
	// notifyURLs get the notifications.
	notifyURLs []string

	clock    fakeClock
	observed atomic.Int64 // the number of Observe calls

	mu           sync.Mutex
	agents       map[string]*fakeAgent
	inits        int
	calls        int // the number of calls that changed something
	steps        []string
	reboots      []string // the hosts that a step has rebooted
	sourceDigest string   // the digest of the file that image URLs serve now; empty: the requested digest
	sourceError  string   // why image URLs serve no file
	sourceReads  int      // how often an image URL was read
	// mayLeave is the agents' response before a server is stopped. If it is nil, they allow it.
	mayLeave         *homelabv1.Fact
	token            string // the cluster's; empty: k3sToken
	kubeSystem       string // the UID of the namespace kube-system; empty: not reported
	kubeSystemAt     time.Time
	manifests        []*homelabv1.Manifest // on every server
	serversReturn    bool                  // a server that was stopped is healthy after its join
	apps             fakePods
	inspectionsFail  bool
	drainsBlocked    bool // pods stay on every Node that is drained
	unansweredProbes int  // the API and etcd of servers do not respond to this many more probes
}

// joinToken is called with the mutex held.
func (f *fakeFleet) joinToken() string { return cmp.Or(f.token, k3sToken) }

const (
	fleetName = fleettest.Name
	k3sToken  = "K10" + caOfToken + "::server:s3cret"
	caOfToken = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
)

func newFleet(t *testing.T, hosts ...string) *fakeFleet {
	t.Helper()
	f := &fakeFleet{
		Fleet: fleettest.New(t), Cluster: fleettest.NewCluster(), agents: map[string]*fakeAgent{},
		stepHook: func(string, string, *homelabv1.Step) {},
	}
	f.addHosts(hosts)
	return f
}

func (f *fakeFleet) addHosts(hosts []string) {
	for _, name := range hosts {
		f.agents[name] = &fakeAgent{Agent: f.NewAgent(name), f: f, vms: map[int32]*fakeVM{}, requests: map[string]*agentv1.RunRequest{}, inFlight: map[string]*homelabv1.StepInFlight{}}
		f.startAgent(name)
	}
	f.T.Cleanup(func() {
		for _, name := range hosts {
			f.stopAgent(name)
		}
	})
}

// startAgent serves a host's agent again, at the address it had.
func (f *fakeFleet) startAgent(name string) {
	methods := []string{
		agentv1.AgentService_Observe_FullMethodName, agentv1.AgentService_Run_FullMethodName, agentv1.AgentService_Prepare_FullMethodName,
		agentv1.AgentService_Orphans_FullMethodName, agentv1.AgentService_ListSnapshots_FullMethodName, agentv1.AgentService_DeleteSnapshot_FullMethodName,
		agentv1.AgentService_Exec_FullMethodName, agentv1.AgentService_Credentials_FullMethodName,
		agentv1.AgentService_ResolveChannel_FullMethodName, agentv1.AgentService_ResolveImage_FullMethodName, agentv1.AgentService_ReadWorkloads_FullMethodName,
		agentv1.AgentService_CheckCluster_FullMethodName, agentv1.AgentService_MayLeave_FullMethodName,
		agentv1.AgentService_KeepBackup_FullMethodName, agentv1.AgentService_GetSnapshot_FullMethodName,
		agentv1.AgentService_Inspect_FullMethodName, agentv1.AgentService_ProbeAddresses_FullMethodName,
	}
	if f.restoresFiles {
		methods = append(methods, agentv1.AgentService_ListArchives_FullMethodName, agentv1.AgentService_CheckRestore_FullMethodName,
			agentv1.AgentService_CopyFiles_FullMethodName, agentv1.AgentService_EndCopy_FullMethodName, agentv1.AgentService_CountFiles_FullMethodName,
			agentv1.AgentService_CompareFolder_FullMethodName,
			agentv1.AgentService_BackUpGuest_FullMethodName)
	}

	var service agentv1.AgentServiceServer = f.agents[name]
	if f.wrap != nil {
		service = f.wrap(f.agents[name])
	}
	f.agents[name].Start(service, methods...)
}

func (a *fakeAgent) KeepBackup(stream agentv1.AgentService_KeepBackupServer) error {
	if _, err := io.Copy(io.Discard, rpc.ReadChunks(stream.Recv, nil)); err != nil {
		return err
	}
	return stream.SendAndClose(&agentv1.KeepBackupResponse{})
}

// stopAgent stops a host's agent, so that the host refuses connections.
func (f *fakeFleet) stopAgent(name string) { f.agents[name].Stop() }

// installIssuingCA gives the fleet's controller an issuing CA, and the fleet gossip keys.
func (f *fakeFleet) installIssuingCA() {
	ca := must(f.CA.NewIssuingCA("controller-1", time.Hour, time.Now()))
	err := errors.Join(ca.Write(f.Path("issuing-ca.pem"), f.Path("issuing-ca.key")), gossip.WriteKeys(f.Path("gossip.keys"), [][]byte{gossip.NewKey()}))
	if err != nil {
		f.T.Fatal(err)
	}
}

// fakeVM is one VM.
type fakeVM struct {
	id        *homelabv1.Identity
	name      string
	power     homelabv1.Power
	booted    bool
	hung      bool // nothing in the guest responds
	template  bool
	started   time.Time              // when the VM's process started
	restored  *timestamppb.Timestamp // when Proxmox restored it; nil for never
	hw        *homelabv1.Hardware
	address   string
	k3s       string            // node name once k3s is there
	disks     map[string]string // the contents of the data disks, by slot
	deniesSSH bool              // SSH denies access to the agent of the VM's current host
	system    fakeSystem
	broken    bool // its host cannot start it

	protected bool // it has Proxmox's protection flag
}

// fakeAgent simulates one host and its agent. Its state survives a restart, like the disk of a host.
type fakeAgent struct {
	*fleettest.Agent
	f           *fakeFleet
	claimedHost string // the host name that the agent reports; empty: its real name

	// All below is guarded by the fleet's mutex.
	vms             map[int32]*fakeVM
	requests        map[string]*agentv1.RunRequest // the latest by step
	snaps           []*homelabv1.Snapshot
	images          []*homelabv1.ImageCopy
	fence           *homelabv1.Fence
	inFlight        map[string]*homelabv1.StepInFlight
	system          fakeSystem
	off             bool
	snippetsEnabled bool
	storageType     string // of the storage local; empty: dir
	staysOff        bool   // after its next reboot

	snapshotFault      string // why its snapshots cannot be restored
	savedAgentToken    string
	savedAgentTokenErr error
}

func yesFact() *homelabv1.Fact { return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES} }
func noFact() *homelabv1.Fact  { return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO} }
func boolFact(b bool) *homelabv1.Fact {
	if b {
		return yesFact()
	}
	return noFact()
}

func (a *fakeAgent) Observe(_ context.Context, req *agentv1.ObserveRequest) (*agentv1.ObserveResponse, error) {
	f := a.f
	f.observed.Add(1)
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.off {
		return nil, errNoAnswer
	}

	const gib = 1 << 30
	o := &homelabv1.Observation{
		Host: a.Name, NodeName: a.Name, At: timestamppb.New(f.clock.now()), PveVersion: "9.2.11", AgentVersion: version.String(), BootId: a.system.bootID(),
		PveCluster: yesFact(), PveClusterName: "lab", Quorate: yesFact(), Driver: yesFact(), VmsKnown: yesFact(), ClusterVmidsKnown: yesFact(),
		BridgesKnown: yesFact(), StoragesKnown: yesFact(), ShuttingDown: noFact(), UptimeSeconds: 86400, AllowsContent: true,
		PoolsKnown: yesFact(), Uptimes: &homelabv1.Uptimes{}, MemoryUse: &homelabv1.MemoryUse{}, K3SCache: &homelabv1.K3SCache{Arch: "amd64"},
		FileRoots: []string{"/"}, DnsServers: []string{"10.0.0.1"},
		MemoryBytes: 64 * gib, Cpus: 16, CpuLoad: 0.1, RootUsedPercent: 20, Fence: a.fence, Images: a.images,
		Bridges: []*homelabv1.Bridge{{Name: "vmbr0", Kind: homelabv1.BridgeKind_BRIDGE_KIND_LINUX, Ports: []string{"eno1"}, Up: yesFact(), Carrier: yesFact(),
			VlanAware: yesFact(), Mtu: 1500}},
		Storages: []*homelabv1.Storage{{
			Name: "local", Type: cmp.Or(a.storageType, "dir"), Content: []string{"images", "iso"}, Active: yesFact(), SpaceKnown: yesFact(),
			TotalBytes: 1000 * gib, FreeBytes: 900 * gib, Path: "/var/lib/vz",
		}},
	}
	if a.allowsSnippets() {
		o.Storages[0].Content = append(o.Storages[0].Content, "snippets")
	}
	if f.supportsMaintenance {
		o.Packages = a.system.observedPackages(f.clock.now())
	}

	for _, id := range slices.Sorted(maps.Keys(a.vms)) {
		vm := a.vms[id]
		o.Vms = append(o.Vms, &homelabv1.VirtualMachine{
			Vmid: id, Name: vm.name, Uuid: vm.id.GetUuid(), Mark: vm.id.GetMark(), Power: vm.power, Readable: yesFact(), Protection: vm.protected,
			MemoryBytes: vm.hw.GetMemoryBytes(), Cpus: vm.hw.GetCpus(), GuestAgent: boolFact(vm.booted && !vm.hung), Digest: "d",
			Template: vm.template, Process: boolFact(vm.power != homelabv1.Power_POWER_STOPPED), Volumes: vm.volumes(), Disks: vm.dataDisks(),
			LastRestore: vm.restored,
		})
		o.Vms[len(o.Vms)-1].Drives = plantest.DrivesOf(o.Vms[len(o.Vms)-1])
		if f.reportsHardware {
			o.Vms[len(o.Vms)-1].Hardware = vm.hw
		}
		o.Vms[len(o.Vms)-1].Onboot = f.supportsMaintenance && vm.hw.GetOnboot()
		if vm.power == homelabv1.Power_POWER_RUNNING {
			o.Vms[len(o.Vms)-1].ProcessStarted = timestamppb.New(vm.started)
			o.GuestsMemoryBytes += vm.hw.GetMemoryBytes()
		}
	}

	// One PVE cluster: each host reads the others' configurations in /etc/pve.
	nodes := slices.Sorted(maps.Keys(f.agents))
	if f.standaloneHosts {
		o.PveClusterName = ""
		nodes = []string{a.Name}
	}
	for _, name := range nodes {
		o.PveNodes = append(o.PveNodes, &homelabv1.PveNode{Name: name, Online: !f.agents[name].off})
		for id, vm := range f.agents[name].vms {
			o.ClusterVmids = append(o.ClusterVmids, &homelabv1.ClusterVmid{Vmid: id, Node: name, Type: "qemu", Name: vm.name, Mark: vm.id.GetMark(), Uuid: vm.id.GetUuid()})
		}
	}

	for _, s := range slices.Sorted(maps.Keys(a.inFlight)) {
		o.Steps = append(o.Steps, a.inFlight[s])
	}
	for _, l := range req.GetLooks() {
		vm := a.vms[l.GetWant().GetIdentity().GetVmid()]
		if vm == nil || vm.id.GetUuid() != l.GetWant().GetIdentity().GetUuid() || vm.power != homelabv1.Power_POWER_RUNNING {
			continue
		}
		o.Looks = append(o.Looks, f.probeGuest(vm, l.GetCluster()))
	}

	if a.claimedHost != "" {
		o.Host = a.claimedHost
	}
	return &agentv1.ObserveResponse{Observation: o}, nil
}

// allowsSnippets reports whether a step has enabled snippets on the host, or in its PVE cluster. The fleet's mutex is held.
func (a *fakeAgent) allowsSnippets() bool {
	for _, other := range a.f.agents {
		if other.snippetsEnabled && (other == a || !a.f.standaloneHosts) {
			return true
		}
	}
	return false
}

// Run executes a step in the background. As with a real agent, the step continues if the caller disconnects.
func (a *fakeAgent) Run(req *agentv1.RunRequest, stream agentv1.AgentService_RunServer) error {
	f := a.f
	s := req.GetStep()
	if s.GetAction() == homelabv1.Action_ACTION_ADMIT {
		return stream.Send(&agentv1.RunResponse{Part: &agentv1.RunResponse_Result{Result: &agentv1.StepResult{}}}) // the fake cluster has no passwords
	}

	f.mu.Lock()
	if now := req.GetFence(); cmp.Or(cmp.Compare(now.GetEpoch(), a.fence.GetEpoch()), cmp.Compare(now.GetRun(), a.fence.GetRun())) < 0 {
		f.mu.Unlock()
		return errdefs.Errorf(errdefs.ErrRefused, "older run")
	}

	a.fence = req.GetFence()
	boot := a.system.bootID()
	key := s.GetGuest() + "/" + s.GetImage()
	if a.inFlight[key] != nil {
		f.mu.Unlock()
		return errdefs.Errorf(errdefs.ErrBusy, "in flight")
	}
	a.inFlight[key] = &homelabv1.StepInFlight{Step: s.GetId(), Guest: s.GetGuest(), Run: req.GetFence().GetRun(), Since: timestamppb.New(f.clock.now())}
	f.mu.Unlock()

	if f.waitsForever != nil && f.waitsForever(s) {
		err := stream.Send(&agentv1.RunResponse{Part: &agentv1.RunResponse_Event{Event: &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, OnlyWaits: true}}})
		f.stepHook("before", a.Name, s)
		<-stream.Context().Done()
		f.mu.Lock()
		delete(a.inFlight, key)
		f.mu.Unlock()
		return err
	}

	type end struct {
		result *agentv1.StepResult
		events []*homelabv1.Event
		err    error
	}
	done := make(chan end, 1)
	go func() {
		f.stepHook("before", a.Name, s)
		f.mu.Lock()
		e := end{err: errHostOff}
		if !a.off && a.system.bootID() == boot {
			e.result, e.events, e.err = a.executeStep(req)
		}
		delete(a.inFlight, key)
		at := f.stepHook // a test may replace the hook as soon as the step has ended
		f.mu.Unlock()
		at("after", a.Name, s)
		done <- e
	}()

	select {
	case <-stream.Context().Done():
		return stream.Context().Err()
	case e := <-done:
		for _, ev := range e.events {
			if err := stream.Send(&agentv1.RunResponse{Part: &agentv1.RunResponse_Event{Event: ev}}); err != nil {
				return err
			}
		}
		if e.err != nil {
			return e.err
		}
		return stream.Send(&agentv1.RunResponse{Part: &agentv1.RunResponse_Result{Result: e.result}})
	}
}

// executeStep does a step, safely repeatable. The fleet's mutex is held.
func (a *fakeAgent) executeStep(req *agentv1.RunRequest) (*agentv1.StepResult, []*homelabv1.Event, error) {
	f := a.f
	s := req.GetStep()
	want := req.GetWant()
	f.steps = append(f.steps, s.GetId())
	a.requests[s.GetId()] = req
	if req.GetK3S().GetRole() == homelabv1.Role_ROLE_AGENT && strings.Contains(string(req.GetToken())+string(req.GetAgentToken()), "::server:") {
		return nil, nil, errdefs.Errorf(errdefs.ErrInvalid, "the request for a worker has the server token")
	}
	if f.fail != nil {
		if err := f.fail(s); err != nil {
			return nil, []*homelabv1.Event{{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Step: s.GetId(), Evidence: f.evidence}}, err
		}
	}

	result := &agentv1.StepResult{Learned: &agentv1.Learned{}}
	var events []*homelabv1.Event
	change := func(program string, args ...string) {
		result.Changed = true
		f.calls++
		events = append(events, &homelabv1.Event{
			Time: timestamppb.New(f.clock.now()), Kind: homelabv1.EventKind_EVENT_KIND_CALL, Step: s.GetId(), Guest: s.GetGuest(), Host: a.Name,
			Call: &homelabv1.Call{Program: program, Args: args, Mutating: true},
		})
	}

	if s.GetAction() == homelabv1.Action_ACTION_ALLOW {
		change("pvesm", "set", s.GetStorage())
		a.snippetsEnabled = true
		return result, events, nil
	}
	if action.Of(s.GetAction()).Subject == action.Image {
		told, err := a.executeImageStep(req, result, change)
		return result, append(events, told...), err
	}
	if s.GetAction() == homelabv1.Action_ACTION_ROLLBACK && req.GetK3S() != nil {
		return result, nil, nil // nothing was left in etcd
	}
	if s.GetAction() == homelabv1.Action_ACTION_VERIFY_CLUSTER || len(s.GetTrialStorages()) > 0 {
		return result, nil, nil
	}
	if known, err := a.executeMaintenanceStep(req, result, change); known {
		return result, events, err
	}
	if known, err := a.executeLifecycleStep(req, result, change); known {
		return result, events, err
	}

	id := want.GetIdentity()
	vm := a.vms[id.GetVmid()]
	if vm != nil && (vm.id.GetUuid() != id.GetUuid() || vm.id.GetMark() != id.GetMark()) {
		return nil, nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is another one", id.GetVmid())
	}
	if vm == nil && s.GetAction() != homelabv1.Action_ACTION_CREATE {
		return nil, nil, errdefs.Errorf(errdefs.ErrNotFound, "no VM %d", id.GetVmid())
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_CREATE:
		if vm == nil {
			change("qm", "create", fmt.Sprint(id.GetVmid()))
			a.vms[id.GetVmid()] = &fakeVM{
				id: id, name: want.GetHardware().GetName(), power: homelabv1.Power_POWER_STOPPED, hw: want.GetHardware(),
				address: strings.Split(want.GetHardware().GetNics()[0].GetAddress(), "/")[0], disks: map[string]string{},
			}
			a.vms[id.GetVmid()].disks["scsi0"] = fmt.Sprintf("of generation %d", id.GetGeneration())
			for _, d := range want.GetHardware().GetDataDisks() {
				a.vms[id.GetVmid()].disks[d.GetSlot()] = fmt.Sprintf("of generation %d", id.GetGeneration())
			}
		}
	case homelabv1.Action_ACTION_START:
		if vm.power != homelabv1.Power_POWER_RUNNING {
			change("qm", "start", fmt.Sprint(id.GetVmid()))
			vm.power, vm.started = homelabv1.Power_POWER_RUNNING, f.clock.now()
			vm.system.boot()
		}
	case homelabv1.Action_ACTION_BOOT:
		vm.booted = true
		result.Learned.MachineId = "machine-" + id.GetUuid()
		result.Learned.Addresses = []string{vm.address}
		result.Learned.HostKeys = []string{"ssh-ed25519 AAAA"}
	case homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_RESTORE, homelabv1.Action_ACTION_JOIN:
		if s.GetAction() == homelabv1.Action_ACTION_RESTORE {
			maps.DeleteFunc(f.Nodes, func(node string, _ *homelabv1.Node) bool { return !f.hasK3sOf(node) })
			clear(f.Members)
		}
		if err := a.joinNode(req, vm, change); err != nil {
			return nil, events, err
		}
		result.Learned.CaHash = f.joinToken()[3:][:len(caOfToken)]
	case homelabv1.Action_ACTION_VERIFY, homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_UPDATE:
	default:
		return nil, nil, errdefs.Errorf(errdefs.ErrUnsupported, "%s", s.GetAction())
	}
	return result, events, nil
}

// hasK3sOf reports whether a VM still has the k3s of a Node. The fleet's mutex is held.
func (f *fakeFleet) hasK3sOf(node string) bool {
	for _, a := range f.agents {
		for _, vm := range a.vms {
			if vm.k3s == node {
				return true
			}
		}
	}
	return false
}

func (a *fakeAgent) joinNode(req *agentv1.RunRequest, vm *fakeVM, change func(string, ...string)) error {
	f := a.f
	node := req.GetWant().GetNodeName()
	if f.Nodes[node] != nil && vm.k3s == node {
		if f.Members[node] != nil && f.serversReturn {
			f.SetResponding(node, true)
		}
		return nil
	}

	token := f.joinToken()
	if req.GetK3S().GetRole() == homelabv1.Role_ROLE_AGENT {
		caHash, _, _ := strings.Cut(token, "::")
		token = caHash + "::" + fakeBootstrapToken
	}
	if req.GetK3S().GetClusterInit() {
		f.inits++
	} else if string(req.GetToken()) != token || !strings.HasPrefix(req.GetK3S().GetServerUrl(), "https://10.0.0.") {
		return errdefs.Errorf(errdefs.ErrRefused, "token or server wrong: %s", req.GetK3S().GetServerUrl())
	}

	if err := f.Register(node, vm.address, req.GetK3S()); err != nil {
		return err
	}
	change("guest", "install")
	vm.k3s = node
	return nil
}

const fakeBootstrapToken = "abcdef.0123456789abcdef"

func (a *fakeAgent) Credentials(_ context.Context, req *agentv1.CredentialsRequest) (*agentv1.CredentialsResponse, error) {
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	vm := a.vms[req.GetWant().GetIdentity().GetVmid()]
	if req.GetKind() == agentv1.CredentialsKind_CREDENTIALS_KIND_NODE_PASSWORD {
		return &agentv1.CredentialsResponse{}, nil
	}
	if req.GetKind() == agentv1.CredentialsKind_CREDENTIALS_KIND_SAVED_AGENT_TOKEN {
		return &agentv1.CredentialsResponse{Secret: []byte(a.savedAgentToken)}, a.savedAgentTokenErr
	}
	if req.GetKind() == agentv1.CredentialsKind_CREDENTIALS_KIND_SAVED_STATUSES {
		return &agentv1.CredentialsResponse{}, nil
	}
	if vm == nil || a.f.Members[vm.k3s] == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "no server")
	}
	if req.GetKind() == agentv1.CredentialsKind_CREDENTIALS_KIND_BOOTSTRAP_TOKEN {
		return &agentv1.CredentialsResponse{Secret: []byte(fakeBootstrapToken)}, nil
	}
	if req.GetKind() == agentv1.CredentialsKind_CREDENTIALS_KIND_KUBECONFIG {
		return &agentv1.CredentialsResponse{Secret: []byte(kubeconfig)}, nil
	}
	return &agentv1.CredentialsResponse{Secret: []byte(a.f.joinToken())}, nil
}

const kubeconfig = `apiVersion: v1
kind: Config
clusters: [{name: default, cluster: {server: "https://127.0.0.1:6443"}}]
users: [{name: default, user: {token: x}}]
contexts: [{name: default, context: {cluster: default, user: default}}]
current-context: default
`

func (a *fakeAgent) MayLeave(context.Context, *agentv1.MayLeaveRequest) (*agentv1.MayLeaveResponse, error) {
	return &agentv1.MayLeaveResponse{Allowed: cmp.Or(a.f.mayLeave, yesFact())}, nil
}

// errTimedOut is the error of an agent's wait that timed out.
type errTimedOut struct{}

func (errTimedOut) Error() string { return "not reachable within 30s: waiting for SSH" }
func (errTimedOut) Unwrap() error { return context.DeadlineExceeded }

func (a *fakeAgent) Exec(req *agentv1.ExecRequest, stream agentv1.AgentService_ExecServer) error {
	if slices.Contains(req.GetArgv(), k3s.ClusterScript) {
		a.f.mu.Lock()
		out := fmt.Sprintf(`{"kind":"Namespace","metadata":{"name":"kube-system","uid":%q,"creationTimestamp":%q}}`, a.f.kubeSystem, a.f.kubeSystemAt.Format(time.RFC3339))
		a.f.mu.Unlock()
		if err := stream.Send(&agentv1.ExecResponse{Part: &agentv1.ExecResponse_Stdout{Stdout: []byte(out)}}); err != nil {
			return err
		}
		return stream.Send(&agentv1.ExecResponse{Part: &agentv1.ExecResponse_Exit{}})
	}
	if err := stream.Send(&agentv1.ExecResponse{Part: &agentv1.ExecResponse_Stdout{Stdout: []byte(strings.Join(req.GetArgv(), " "))}}); err != nil {
		return err
	}
	return stream.Send(&agentv1.ExecResponse{Part: &agentv1.ExecResponse_Exit{Exit: 7}})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// identityOf returns the identity of a guest's VM, with its mark.
func identityOf(c *testController, rec records.Guest) *homelabv1.Identity {
	return must(c.Signer.GuestWant(&spec.Spec{}, rec)).GetIdentity()
}
