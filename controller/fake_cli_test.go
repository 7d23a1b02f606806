package controller

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homeiac/homelab/cli"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
)

const (
	// A stall lasts for stallTime on the fleet's clock. Each call that it holds up takes stalledCallTime of that.
	stallTime       = 30 * time.Second
	stalledCallTime = 3 * time.Second
)

// cliFleet adds to a fakeFleet what an interrupted command meets: guests boot by themselves, k3s can be disabled, etcd can
// lose its quorum, and hosts and guests can stall. The real hlctl drives it.
type cliFleet struct {
	*fakeFleet
	link       *link
	c          *testController
	quickStart bool
	// around carries a step out by calling do, and adds a fault.
	around atomic.Pointer[func(s *homelabv1.Step, do func() error) error]

	// The fleet's mutex guards the rest.
	halted, servers map[*fakeVM]bool
	layouts         map[*fakeVM]homelabv1.K3SLayout
	results         map[string]*agentv1.StepResult // by step
	stalled         string                         // a host agent or a guest
	stallLeft       time.Duration
	lostQuorum      bool
	files           fakeFiles
	move            *fakeMoves // nil unless the hosts are standalone
}

// newCLIFleet returns hosts with one running guest each.
func newCLIFleet(t *testing.T, hosts int) *cliFleet {
	t.Helper()
	return newCLIFleetFor(t, cliCommand{hosts: hosts})
}

// newCLIFleetFor returns the running guests for a command.
func newCLIFleetFor(t *testing.T, command cliCommand) *cliFleet {
	t.Helper()
	f := &cliFleet{
		fakeFleet: newFleet(t), halted: map[*fakeVM]bool{}, servers: map[*fakeVM]bool{},
		layouts: map[*fakeVM]homelabv1.K3SLayout{}, results: map[string]*agentv1.StepResult{},
	}
	f.supportsMaintenance = true
	f.restoresFiles = true
	f.quickStart = command.quickStart
	if f.quickStart {
		f.sourceDigest = strings.Repeat("b", 64)
	}
	f.prepared = make(chan string, 1000)
	f.wrap = func(a *fakeAgent) agentv1.AgentServiceServer { return cliAgent{a, f} }
	f.whileWaiting = func() { f.stall("") } // minutes pass
	f.addHosts(hostNames(command.hosts))

	f.tune = func(c *Controller) {
		c.engine.Timing.Poll = time.Millisecond
		c.engine.Timing.ResponseTimeout = stallTime + 10*time.Second
		c.engine.Timing.PodMinWait = 0
		c.engine.Timing.EvidenceSlack = time.Minute
		c.planner.MakePlan = f.planAndWait
	}
	f.c = f.startController()
	f.writeHlctlConfig()

	f.Write("homelab.yaml", command.spec())
	f.mustRun("apply -f homelab.yaml --yes")
	if f.quickStart {
		f.withLock(func() { f.apps.pods = []*workload.Pod{wt.Pod("shop-1", "worker-1")} })
	}
	return f
}

func (f *cliFleet) writeHlctlConfig() {
	f.link = startLink(f.T, f.c.address)
	f.Write("hlctl.yaml", fmt.Appendf(nil, "current: lab\ncontexts:\n  lab: {controllers: [%q], ca: %q, cert: %q, key: %q}\n",
		f.link.address(), f.Path("ca.pem"), f.Path("admin-1.pem"), f.Path("admin-1.key")))
}

// hlctl runs a command until the controller is idle, and returns its exit code and its output. The end of ctx is Ctrl-C.
func (f *cliFleet) hlctl(ctx context.Context, args ...string) (int, string) {
	code, out := f.hlctlBesideRuns(ctx, args...)
	f.c.reconciler.Wait()
	return code, out
}

// hlctlBesideRuns is hlctl while other runs go on.
func (f *cliFleet) hlctlBesideRuns(ctx context.Context, args ...string) (int, string) {
	args = append([]string{"--config", f.Path("hlctl.yaml")}, args...)
	if i := slices.Index(args, "homelab.yaml"); i >= 0 {
		args[i] = f.Path("homelab.yaml")
	}
	out := must(os.CreateTemp(f.Dir, "out"))
	defer out.Close()

	code := cli.Main(ctx, args, out, out, out)
	return code, "$ hlctl " + strings.Join(args[2:], " ") + "\n" + string(must(os.ReadFile(out.Name())))
}

func (f *cliFleet) mustRun(line string) {
	f.T.Helper()
	if code, out := f.hlctl(f.T.Context(), strings.Fields(line)...); code != 0 {
		f.T.Fatalf("exit code = %d, want 0\n%s", code, out)
	}
}

// stall makes a host agent or a guest stall. The empty name ends that.
func (f *cliFleet) stall(name string) {
	f.withLock(func() {
		f.stalled = name
		f.stallLeft = stallTime
	})
}

// timesOut reports whether a call that needs these hosts or guests times out.
func (f *cliFleet) timesOut(names ...string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stalled == "" || !slices.Contains(names, f.stalled) {
		return false
	}

	f.clock.advance(stalledCallTime)
	f.stallLeft -= stalledCallTime
	if f.stallLeft <= 0 {
		f.stalled = ""
	}
	return true
}

// eachVM calls do with the fleet's mutex held, in the order of hosts and VMIDs.
func (f *cliFleet) eachVM(do func(*fakeVM)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, host := range slices.Sorted(maps.Keys(f.agents)) {
		for _, id := range slices.Sorted(maps.Keys(f.agents[host].vms)) {
			do(f.agents[host].vms[id])
		}
	}
}

// settle lets the guests and the cluster react to a step.
func (f *cliFleet) settle() {
	f.eachVM(func(vm *fakeVM) {
		vm.booted = vm.power == homelabv1.Power_POWER_RUNNING
		works := vm.booted && !f.halted[vm]
		if node := f.Nodes[vm.k3s]; node != nil {
			node.Ready = boolFact(works)
		}
		if member := f.Members[vm.k3s]; member != nil {
			member.Healthy = boolFact(works)
			f.servers[vm] = true
		}
	})
	f.withLock(func() { f.lostQuorum = f.lostQuorum || !f.hasQuorum("") })
}

// hasQuorum reports whether etcd works without a guest. The fleet's mutex is held.
func (f *cliFleet) hasQuorum(without string) bool {
	healthy := 0
	for name, member := range f.Members {
		if fact.IsYes(member.GetHealthy()) && name != without {
			healthy++
		}
	}
	return healthy >= k3s.Quorum(len(f.Members))
}

type cliAgent struct {
	*fakeAgent
	fleet *cliFleet
}

func timedOut(f *homelabv1.Fact) *homelabv1.Fact {
	f.Cause = homelabv1.Cause_CAUSE_NO_ANSWER
	return f
}

func (a cliAgent) Observe(ctx context.Context, req *agentv1.ObserveRequest) (*agentv1.ObserveResponse, error) {
	if a.fleet.timesOut(a.Name) {
		return nil, errNoAnswer
	}

	resp, err := a.fakeAgent.Observe(ctx, req)
	for i, probe := range resp.GetObservation().GetLooks() {
		stalls := a.fleet.timesOut(probe.GetIdentity().GetGuest())
		a.f.withLock(func() {
			if vm := a.vms[probe.GetIdentity().GetVmid()]; stalls {
				resp.Observation.Looks[i] = a.f.probeGuest(&fakeVM{id: probe.GetIdentity(), hung: true}, false)
			} else if vm != nil && vm.k3s != "" {
				a.fleet.correctProbe(vm, probe.GetK3S())
			}
		})
	}
	if err == nil && a.fleet.quickStart {
		addQuickStartFacts(resp.GetObservation())
		a.f.withLock(func() {
			a.fleet.files.addFacts(resp.GetObservation())
			a.addMoveFacts(resp.GetObservation())
		})
	}
	return resp, err
}

// addQuickStartFacts adds what a short Spec takes from its host, and a claim on the data disk of worker-1.
func addQuickStartFacts(o *homelabv1.Observation) {
	o.Bridges[0].Networks = []*homelabv1.HostNetwork{{Address: "10.0.0.1" + strings.TrimPrefix(o.GetHost(), "pve") + "/24", Gateway: "10.0.0.1"}}
	for _, vm := range o.GetVms() {
		for _, d := range vm.GetDisks() {
			d.SizeBytes = 32 << 30
		}
	}

	for _, probe := range o.GetLooks() {
		if nodes := probe.GetK3S().GetNodes(); fact.IsYes(nodes.GetKnown()) {
			nodes.LocalVolumes = []*homelabv1.LocalVolume{{Name: "pvc-1", Node: "worker-1", Claim: "apps/photos", Path: k3s.StorageDir + "/pvc-1"}}
		}
	}
}

func (cliAgent) ProbeAddresses(context.Context, *agentv1.ProbeAddressesRequest) (*agentv1.ProbeAddressesResponse, error) {
	return &agentv1.ProbeAddressesResponse{}, nil
}

func (cliAgent) ResolveChannel(context.Context, *agentv1.ResolveChannelRequest) (*agentv1.ResolveChannelResponse, error) {
	return &agentv1.ResolveChannelResponse{Version: "v1.35.0+k3s1"}, nil
}

// correctProbe adds what fakeFleet does not know about a guest's k3s. The fleet's mutex is held.
func (f *cliFleet) correctProbe(vm *fakeVM, k *homelabv1.K3SLook) {
	k.Version = f.Nodes[vm.k3s].GetVersion()
	k.ServerData = boolFact(f.servers[vm])
	if layout, adopted := f.layouts[vm]; adopted {
		k.Installation = &homelabv1.K3SInstallation{Layout: layout, Unit: "k3s.service", Role: homelabv1.Role_ROLE_SERVER, NodeName: vm.k3s, CaHash: caOfToken}
	}
	if f.halted[vm] {
		k.ServerActive = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Reason: "inactive", Cause: homelabv1.Cause_CAUSE_K3S_DEAD}
		k.AgentActive = k.GetServerActive()
	}

	if k.GetEtcd() != nil && (f.halted[vm] || !f.hasQuorum(f.stalled)) {
		k.Nodes = &homelabv1.NodesView{Known: fact.Unknown("no response")}
		k.Etcd = &homelabv1.EtcdView{Known: fact.Unknown("no response")}
	}
	for _, member := range k.GetEtcd().GetMembers() {
		if k3s.IsEtcdMemberOf(member.GetName(), f.stalled) {
			member.Healthy = timedOut(fact.No("the etcd member does not respond"))
		}
	}
}

func (a cliAgent) Inspect(ctx context.Context, req *agentv1.InspectRequest) (*agentv1.InspectResponse, error) {
	if a.fleet.timesOut(a.Name) {
		return nil, errNoAnswer
	}

	resp, err := a.fakeAgent.Inspect(ctx, req)
	for guest := range resp.GetGuests() {
		if a.fleet.timesOut(guest) {
			resp.Guests[guest] = &homelabv1.Packages{Known: timedOut(fact.Unknown("no response"))}
		}
	}
	return resp, err
}

func (a cliAgent) Credentials(ctx context.Context, req *agentv1.CredentialsRequest) (*agentv1.CredentialsResponse, error) {
	if a.fleet.timesOut(a.Name, req.GetWant().GetIdentity().GetGuest()) {
		return nil, errHostOff
	}
	return a.fakeAgent.Credentials(ctx, req)
}

func (a cliAgent) Run(req *agentv1.RunRequest, stream agentv1.AgentService_RunServer) error {
	if req.GetStep().GetAction() == homelabv1.Action_ACTION_ADMIT {
		return a.fakeAgent.Run(req, stream)
	}
	if req.GetStep().GetAction() == homelabv1.Action_ACTION_PRUNE_ARCHIVES {
		if err := a.fleet.changeArchives(req.GetStep().GetPruning()); err != nil {
			return err
		}
		return stream.Send(&agentv1.RunResponse{Part: &agentv1.RunResponse_Result{Result: &agentv1.StepResult{}}})
	}

	var result *agentv1.StepResult
	do := func() (err error) {
		if err = a.checkReachable(req); err == nil {
			a.f.withLock(func() { result, err = a.executeOnce(req) })
			a.fleet.settle()
		}
		return err
	}

	if err := a.fleet.runAround(req.GetStep(), do); err != nil {
		return err
	}
	return stream.Send(&agentv1.RunResponse{Part: &agentv1.RunResponse_Result{Result: result}})
}

// runAround carries a step out by calling do, with the fault of the run if it has one.
func (f *cliFleet) runAround(s *homelabv1.Step, do func() error) error {
	if around := f.around.Load(); around != nil {
		return (*around)(s, do)
	}
	return do()
}

// checkReachable returns the error of a step that needs something which stalls.
func (a cliAgent) checkReachable(req *agentv1.RunRequest) error {
	f := a.fleet
	needs := []string{cmp.Or(req.GetThrough(), req.GetWant()).GetIdentity().GetGuest()}
	f.withLock(func() {
		if req.GetThrough() != nil && f.Members[f.stalled] != nil && !f.hasQuorum(f.stalled) {
			needs = append(needs, f.stalled)
		}
	})

	switch {
	case f.timesOut(a.Name):
		return errHostOff
	case f.timesOut(needs...):
		return errdefs.Unknownf("ssh: timeout")
	}
	return nil
}

// executeOnce does a step, unless an earlier attempt has. The fleet's mutex is held.
func (a cliAgent) executeOnce(req *agentv1.RunRequest) (result *agentv1.StepResult, err error) {
	f := a.fleet
	s := req.GetStep()
	key := fmt.Sprint(req.GetFence().GetRun(), s.GetId())
	if earlier := f.results[key]; earlier != nil && req.GetRepeats() {
		return earlier, nil
	}

	vm := a.vms[req.GetWant().GetIdentity().GetVmid()]
	result = &agentv1.StepResult{}
	if a.executeMoveStep(req, vm) {
		f.results[key] = result
		return result, nil
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_MOUNT: // the records have the mounts
	case homelabv1.Action_ACTION_LABEL:
		node := f.Nodes[s.GetGuest()]
		for _, c := range s.GetChanges() {
			node.Labels = append(node.Labels, c.GetTo())
		}
	case homelabv1.Action_ACTION_UPDATE:
		f.Nodes[vm.k3s].Version = req.GetK3S().GetVersion()
	case homelabv1.Action_ACTION_TAKEOVER:
		f.layouts[vm] = homelabv1.K3SLayout_K3S_LAYOUT_MANAGED
	case homelabv1.Action_ACTION_SETTLE:
		f.setOnlyServerCordon(false)
	case homelabv1.Action_ACTION_RESTART:
		f.halted[vm] = false
	case homelabv1.Action_ACTION_SWAP_FILES:
		if err := f.files.swap(s.GetFiles()); err != nil {
			return nil, err
		}
	case homelabv1.Action_ACTION_RESTORE_VM:
		a.vms[s.GetVmid()] = f.files.lostVM
	case homelabv1.Action_ACTION_SCHEDULE:
		f.files.job = s.GetBackupJob()
	case homelabv1.Action_ACTION_REPLACE_PODS:
		f.files.replacePods()
	default:
		if result, _, err = a.executeStep(req); err != nil {
			return nil, err
		}
	}

	if s.GetAction() == homelabv1.Action_ACTION_HALT || action.Of(s.GetAction()).Joins {
		f.halted[vm] = s.GetAction() == homelabv1.Action_ACTION_HALT
	}
	if action.Of(s.GetAction()).Joins && f.quickStart && len(f.Nodes[vm.k3s].GetLabels()) == 0 {
		f.Nodes[vm.k3s].Labels = []string{"topology.kubernetes.io/region=lab"}
	}
	if o := req.GetOutage(); o.GetOnlyServer() != nil && !o.GetKeepsContainers() && len(f.Nodes) == 2 {
		f.setOnlyServerCordon(true)
	}
	f.results[key] = result
	return result, nil
}

// setOnlyServerCordon does what the drain of the only worker does to the server, or undoes it. The fleet's mutex is held.
func (f *cliFleet) setOnlyServerCordon(cordoned bool) {
	server := f.Nodes["server-1"]
	server.Cordoned = cordoned
	server.OwnCordon = cordoned
	server.Taints = nil
	if cordoned {
		server.Taints = []string{k3s.OnlyServerKey + "=0:PreferNoSchedule"}
	}
}
