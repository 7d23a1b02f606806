package years

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// guests is the model of what one host agent does inside guests, and inside the system of its host. Its exported methods wait.
type guests struct {
	w    *world
	host *host
}

// findBootedVM returns a guest's VM on this host if its system answers.
func (g *guests) findBootedVM(want *homelabv1.GuestWant) (*memorytest.VM, error) {
	id := want.GetIdentity()
	v := g.host.VMs[id.GetVmid()]
	switch {
	case v == nil:
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d", id.GetVmid())
	case v.UUID != id.GetUuid() || v.Mark != id.GetMark():
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is another one", id.GetVmid())
	case !isUp(v):
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "guest %s does not answer", id.GetGuest())
	case !g.w.answers(v):
		return nil, errdefs.Unknownf("ssh: timeout")
	}
	return v, nil
}

func (g *guests) Probe(_ context.Context, req *agentv1.LookRequest, _ *homelabv1.VirtualMachine) *homelabv1.GuestLook {
	w := g.w
	defer w.lock()()
	look := &homelabv1.GuestLook{Identity: req.GetWant().GetIdentity(), At: timestamppb.Now()}
	v, err := g.findBootedVM(req.GetWant())
	if err != nil {
		noAnswer := fact.Unknown("it does not answer")
		look.Ssh = fact.No("timeout")
		look.SshWhy = "timeout"
		look.GuestAgent = fact.No("")
		look.Booted = noAnswer
		look.CloudInit = noAnswer
		look.K3S = &homelabv1.K3SLook{Looked: noAnswer}
		return look
	}

	e := w.entryOf(v)
	s := w.systemOf(v)
	yes := fact.Yes("")
	look.Ssh = yes
	look.GuestAgent = yes
	look.CloudInit = yes
	look.Booted = yes
	look.Hostname = e.name
	look.MachineId = s.machineID
	look.Addresses = []string{e.address + "/24"}
	look.Packages = s.kernels.packages()
	look.K3S = w.probeK3s(v, req.GetCluster())
	w.probeDataDisk(v, look)
	return look
}

func (g *guests) AwaitBoot(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	return g.runStep(ctx, req, e, stepModel{takes: bootTime, do: (*world).reportBoot})
}

func (w *world) reportBoot(s *guestStep) error {
	s.learned.MachineId = w.systemOf(s.vm).machineID
	s.learned.Addresses = []string{w.entryOf(s.vm).address}
	s.learned.HostKeys = []string{w.sshd.publicKey()}
	return nil
}

// stepModel stands for a step whose scripts run inside a guest or on the host.
type stepModel struct {
	// takes is the time before do, and settles the time after it.
	takes, settles time.Duration
	// changes says that the step counts as a change.
	changes bool
	// do may be nil. It runs with the world's mutex held.
	do func(*world, *guestStep) error
}

// guestStep is a step in progress.
type guestStep struct {
	*agentv1.RunRequest
	host *host
	// vm is where the step runs: its guest, or the server that it goes through. It is nil for a step of the host.
	vm      *memorytest.VM
	learned *agentv1.Learned
}

var stepModels = map[homelabv1.Action]stepModel{
	homelabv1.Action_ACTION_INIT:     {takes: k3sStartTime, changes: true, do: (*world).initCluster},
	homelabv1.Action_ACTION_JOIN:     {takes: k3sStartTime, changes: true, do: (*world).joinCluster},
	homelabv1.Action_ACTION_RESTORE:  {takes: k3sStartTime, changes: true, do: (*world).restoreCluster},
	homelabv1.Action_ACTION_UPDATE:   {takes: callTime, settles: k3sStartTime, changes: true, do: (*world).restartK3s},
	homelabv1.Action_ACTION_RESTART:  {takes: callTime, settles: k3sStartTime, changes: true, do: (*world).restartK3s},
	homelabv1.Action_ACTION_TAKEOVER: {takes: callTime, settles: k3sStartTime, changes: true, do: (*world).takeOverK3s},
	homelabv1.Action_ACTION_HALT:     {takes: callTime, changes: true, do: (*world).haltK3s},
	homelabv1.Action_ACTION_CLEAN:    {takes: callTime, changes: true, do: (*world).cleanK3s},
	homelabv1.Action_ACTION_LEAVE:    {takes: callTime, changes: true, do: (*world).removeNode},
	homelabv1.Action_ACTION_SNAPSHOT: {takes: callTime, do: (*world).takeSnapshot},
	homelabv1.Action_ACTION_DRAIN: {takes: callTime, changes: true, do: func(w *world, s *guestStep) error {
		w.cluster.Cordon(s.GetMember().GetNode())
		return nil
	}},
	homelabv1.Action_ACTION_UNCORDON: {takes: callTime, changes: true, do: func(w *world, s *guestStep) error {
		w.cluster.Uncordon(s.GetMember().GetNode(), s.GetOwnCordonOnly())
		return nil
	}},

	homelabv1.Action_ACTION_INSTALL: {takes: installTime, changes: true, do: func(w *world, s *guestStep) error {
		w.changeSystem(s.vm, func(s *system) { s.kernels.install() })
		s.learned.RebootNeeded = w.systemOf(s.vm).kernels.packages().GetRebootNeeded()
		return nil
	}},
	homelabv1.Action_ACTION_HOST_INSTALL: {takes: installTime, changes: true, do: func(_ *world, s *guestStep) error {
		s.host.kernels.install()
		s.learned.RebootNeeded = s.host.kernels.packages().GetRebootNeeded()
		return nil
	}},
	homelabv1.Action_ACTION_REBOOT:     {takes: callTime, changes: true, do: (*world).rebootHost},
	homelabv1.Action_ACTION_SWAP_FILES: {takes: callTime, changes: true, do: (*world).swapFiles},

	// These only need their guest to answer.
	homelabv1.Action_ACTION_ADMIT: {}, homelabv1.Action_ACTION_CHECK: {}, homelabv1.Action_ACTION_DEFRAG: {},
	homelabv1.Action_ACTION_DOWNLOAD: {}, homelabv1.Action_ACTION_HOST_DOWNLOAD: {}, homelabv1.Action_ACTION_HOST_REMOVE_KERNELS: {},
	homelabv1.Action_ACTION_LABEL: {}, homelabv1.Action_ACTION_MOUNT: {}, homelabv1.Action_ACTION_REMOVE_KERNELS: {},
	homelabv1.Action_ACTION_SETTLE: {}, homelabv1.Action_ACTION_SOAK: {}, homelabv1.Action_ACTION_VERIFY: {},
	homelabv1.Action_ACTION_REPLACE_PODS: {}, homelabv1.Action_ACTION_VERIFY_CLUSTER: {},
}

// WrapStep leaves the steps on VMs, images and archives to the agent.
func (g *guests) WrapStep(own step.Handler) step.Handler {
	return func(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
		s := req.GetStep()
		if g.w.holds(func() bool { return g.w.takeFailure(s) }) {
			return nil, errors.New("exit status 255")
		}

		model, isModelled := stepModels[s.GetAction()]
		switch {
		case s.GetAction() == homelabv1.Action_ACTION_SNAPSHOT && len(req.GetImagePeers()) > 0: // a copy from another host
			isModelled = false
		case s.GetAction() == homelabv1.Action_ACTION_SOAK:
			model.takes = req.GetSoak().AsDuration()
		case action.RequestedVariant(req) == action.RemoveLearner:
			isModelled = true // a join of the model leaves none
		case s.GetHoldsK3S():
			g.disableK3s(req.GetWant())
		}

		if !isModelled {
			return own(ctx, req, e)
		}
		return g.runStep(ctx, req, e, model)
	}
}

// disableK3s has the effect of the cloud-init data that the agent gives to a restored server. It waits.
func (g *guests) disableK3s(want *homelabv1.GuestWant) {
	defer g.w.lock()()
	if v := g.host.VMs[want.GetIdentity().GetVmid()]; v != nil && v.State != memorytest.Running {
		g.w.changeK3s(v, func(in *installation) { in.isDisabled = true })
	}
}

// runStep waits.
func (g *guests) runStep(ctx context.Context, req *agentv1.RunRequest, e step.Emit, model stepModel) (*agentv1.StepResult, error) {
	w := g.w
	verb := strings.ToLower(strings.TrimPrefix(req.GetStep().GetAction().String(), "ACTION_"))
	name := strings.TrimSpace(verb + " " + req.GetStep().GetGuest())
	if model.changes {
		w.withLock(w.beginChange)
	}
	if !sleep.For(ctx, model.takes) {
		return nil, errdefs.Unknownf("%s: %w", name, ctx.Err())
	}

	result := step.Done(model.changes, "%s", name)
	s := &guestStep{RunRequest: req, host: g.host, learned: result.GetLearned()}
	var err error
	w.withLock(func() { err = g.finishStep(s, model, name) })
	if err != nil {
		return nil, err
	}

	if model.changes {
		_ = e.Call(step.CallGuest, strings.Fields(name), func() (int, error) { return 0, nil })
	}
	sleep.For(ctx, model.settles)
	return result, nil
}

func (g *guests) finishStep(s *guestStep, model stepModel, name string) (err error) {
	info := action.Of(s.GetStep().GetAction())
	switch {
	case !g.host.On:
		return errdefs.Errorf(errdefs.ErrUnavailable, "the host is off")
	case info.Subject == action.Host:
	case info.ThroughServer():
		s.vm, err = g.findServer(s.GetThrough())
	default:
		s.vm, err = g.findBootedVM(s.GetWant())
	}

	if err == nil && model.do != nil {
		err = model.do(g.w, s)
	}
	if err == nil && model.changes {
		text := g.host.Name + ": " + name
		g.w.notef("%s", text)
		g.w.result.Changes = append(g.w.result.Changes, text)
		g.w.noteProductChange(text)
	}
	return err
}

func (w *world) rebootHost(s *guestStep) error {
	h := s.host
	switch {
	case s.GetStep().GetBootId() != h.bootID():
		return nil
	case h.IsBackingUp():
		return errdefs.Errorf(errdefs.ErrRefused, "a backup is running")
	}

	w.later(callTime, func() {
		if !h.On {
			return
		}
		w.refreshCluster()
		if !w.mayRebootMostServers(h) {
			w.judgeStopOf(h.SortedVMs()...)
		}
		w.powerOff(h, h.Shutdown)
		w.later(hostBootTime, func() { w.powerOn(h) })
	})
	return nil
}

// mayRebootMostServers reports whether oracle.ServersOnOneHost applies.
func (w *world) mayRebootMostServers(h *host) bool {
	servers := 0
	for _, v := range h.VMs {
		if in := w.systemOf(v).k3s; in.isServer() && w.cluster.isRegistered(in) {
			servers++
		}
	}
	return w.cluster != nil && 2*servers > len(w.cluster.Members) && time.Since(w.askedForReboot) < day
}

// service is a host agent's service, without the calls that would start a program or look into a guest. Its methods wait.
type service struct {
	agentv1.AgentServiceServer
	*guests
}

func (g *guests) WrapService(own agentv1.AgentServiceServer) agentv1.AgentServiceServer {
	return service{own, g}
}

// Run is the agent's call, and not the method of guests with that name.
func (s service) Run(req *agentv1.RunRequest, stream agentv1.AgentService_RunServer) error {
	return s.AgentServiceServer.Run(req, stream)
}

func (s service) Observe(ctx context.Context, req *agentv1.ObserveRequest) (*agentv1.ObserveResponse, error) {
	resp, err := s.AgentServiceServer.Observe(ctx, req)
	if err != nil {
		return nil, err
	}

	defer s.w.lock()()
	o := resp.GetObservation()
	o.RootUsedPercent = 20 // in place of that of the machine which runs the test
	o.Packages = s.host.kernels.packages()
	for _, storage := range o.GetStorages() { // the files of the host cannot hang
		storage.Hangs = storage.GetName() == memorytest.NASStorage && s.w.site.NAS.State == memorytest.NASStalls
	}
	return resp, nil
}

func (s service) Inspect(_ context.Context, req *agentv1.InspectRequest) (*agentv1.InspectResponse, error) {
	defer s.w.lock()()
	resp := &agentv1.InspectResponse{Guests: map[string]*homelabv1.Packages{}}
	for _, want := range req.GetGuests() {
		packages := &homelabv1.Packages{Known: fact.Unknown("it does not answer")}
		if v, err := s.findBootedVM(want); err == nil {
			packages = s.w.systemOf(v).kernels.packages()
		}
		resp.Guests[want.GetIdentity().GetGuest()] = packages
	}
	resp.K3S = map[int32]*homelabv1.K3SLook{}
	for _, vmid := range req.GetK3SVmids() {
		if v := s.host.VMs[vmid]; v != nil && s.w.answers(v) {
			resp.K3S[vmid] = s.w.probeK3s(v, false)
		}
	}
	if !req.GetHost() {
		return resp, nil
	}

	resp.Host = &homelabv1.HostInspection{}
	if s.host.IsBackingUp() {
		resp.Host.Busy = "a backup is running"
	}
	if req.GetHostPackages() {
		resp.Host.Packages = s.host.kernels.packages()
	}
	return resp, nil
}

// ProbeAddresses finds the VMs that run, also those of a removed host.
func (s service) ProbeAddresses(_ context.Context, req *agentv1.ProbeAddressesRequest) (*agentv1.ProbeAddressesResponse, error) {
	defer s.w.lock()()
	macs := map[string]string{}
	for _, h := range s.w.hosts {
		for _, v := range h.SortedVMs() {
			if e := s.w.entryOf(v); e != nil && isUp(v) {
				macs[e.address] = strings.ToLower(v.Hardware.GetNics()[0].GetMac())
			}
		}
	}

	resp := &agentv1.ProbeAddressesResponse{}
	for _, address := range req.GetAddresses() {
		if macs[address] != "" {
			resp.InUse = append(resp.InUse, &agentv1.AddressInUse{Address: address, Mac: macs[address]})
		}
	}
	return resp, nil
}
