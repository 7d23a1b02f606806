// Package agent is the daemon on a Proxmox host. It reports the host's state to controllers and
// executes their steps. Package vm has the steps on VMs and images; package cluster has those in
// guests and on the k3s cluster; package osupdate has updates and reboots. This package has the gRPC
// service, request validation, the observation and the trusted certificates. The agent decides
// nothing: the controller plans the steps and their order.
package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/daemon"
	"github.com/homeiac/homelab/internal/daemon/metrics"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/version"
)

// Agent is the daemon that runs on one Proxmox host.
type Agent struct {
	cfg Config
	log *slog.Logger
}

// New returns an agent. It does no I/O.
func New(cfg Config, log *slog.Logger) *Agent { return &Agent{cfg: cfg, log: log} }

// Run serves until ctx ends, waits for the running steps, and returns nil. Steps that wait or
// transfer data end at once. A step that runs a program on a VM gets up to step.StopGrace to
// finish. After that the program keeps running, and the next agent finds it.
func (a *Agent) Run(ctx context.Context) (err error) {
	trust, err := openState(ctx, a.cfg, a.log)
	if err != nil {
		return err
	}
	creds := trust.creds
	id := creds.Identity()

	proc, err := a.cfg.newDriver(a.log)
	if err != nil {
		return err
	}
	service, err := NewService(a.cfg, id.Fleet, proc, a.log)
	if err != nil {
		return err
	}
	service.trust = trust
	others := &peerClient{credentials: creds, log: a.log}
	service.images.Pull = others.Pull
	service.cluster.Snapshots.Pull = others.PullSnapshot

	var calls agentv1.AgentServiceServer = service
	if guests := a.cfg.Parts.Guests; guests != nil {
		calls = guests.WrapService(service)
	}

	address := net.JoinHostPort(a.cfg.Advertise, strconv.Itoa(a.cfg.Port))
	server, err := rpc.Listen(ctx, rpc.ServerConfig{Address: address, Credentials: creds, Allow: accessRules(), Audit: newAuditor(a.log), Log: a.log},
		func(r grpc.ServiceRegistrar) {
			agentv1.RegisterAgentServiceServer(r, calls)
			agentv1.RegisterPeerServiceServer(r, &peerService{service: service})
		})
	if err != nil {
		return err
	}

	keys, err := gossip.ReadKeys(a.cfg.GossipKeys)
	if err != nil {
		_ = server.Close()
		return err
	}
	scrapes, err := metrics.Listen(ctx, a.cfg.Metrics, creds, a.log, attachCounters(a.cfg.Metrics, service)...)
	if err != nil {
		_ = server.Close()
		return err
	}
	peers, err := a.cfg.newGossip(gossip.Config{
		Name: a.cfg.Name, Role: pki.RoleAgent, Advertise: a.cfg.Advertise, Port: a.cfg.GossipPort,
		RPCAddress: address, Version: version.String(), Seeds: a.cfg.Seeds, Keys: keys, Log: a.log,
	})
	if err != nil {
		_ = server.Close()
		_ = scrapes.Close()
		return err
	}
	trust.setKeyringUpdater(peers.SetKeys)
	service.neighbours = neighbours{net.JoinHostPort(a.cfg.Advertise, strconv.Itoa(a.cfg.GossipPort)), peers.Peers}

	life := daemon.RecordStart(a.cfg.State, a.log)
	whole := ctx
	defer func() { life.RecordExit(whole, err) }()
	a.log.Info("agent starts", "name", a.cfg.Name, "fleet", id.Fleet, "address", address, "version", version.String(), "because", life.StartReason)
	supervisor := daemon.SystemdSupervisor(a.log)
	service.running.supervisor = supervisor

	g, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() {
		supervisor.Stopping("stopping; waiting for running steps on VMs for " + step.StopGrace.String() + " at most")
		proc.End()
	})

	// The agent keeps serving until its last step has ended, because a host that stops answering
	// fails the run.
	base, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	g.Go(func() error { return proc.Run(base) })
	g.Go(func() error { defer end(); return service.RunSteps(ctx) })
	g.Go(func() error {
		if awaitDriver(ctx, proc) {
			service.restorer.RemoveLeftovers(ctx)
		}
		return nil
	})
	g.Go(func() error { return server.Run(base) })

	g.Go(func() error { return service.updater.Watch(ctx) })
	g.Go(func() error { return service.health.Watch(ctx) })
	g.Go(func() error { return service.fileLists.Watch(ctx) })
	g.Go(func() error { return peers.Run(base) })
	g.Go(func() error { return scrapes.Run(base) })
	g.Go(func() error { return trust.watchGossip(base, peers) })
	g.Go(func() error { return trust.poll(base) })
	renewal := &rpc.Renewal{Credentials: creds, Renew: trust.renew, Wake: trust.rootsChanged, Log: a.log}
	g.Go(func() error { return renewal.Run(base) })
	g.Go(func() error {
		if awaitDriver(ctx, proc) {
			supervisor.Ready(fmt.Sprintf("host %s of fleet %s, serving on %s", a.cfg.Name, id.Fleet, address))
			a.log.Info("ready", "name", a.cfg.Name)
		}
		return nil
	})

	if err = g.Wait(); err != nil {
		return fmt.Errorf("agent %s: %w", a.cfg.Name, err)
	}
	return nil
}
