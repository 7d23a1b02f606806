package agent

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/gossip"
)

// Parts are what an agent uses outside its own process. The agent builds each part that is nil from its configuration.
type Parts struct {
	Driver Plugin
	Gossip gossip.Member
	Guests Guests
}

// Plugin is a driver that runs beside the agent, as a driver.Process does.
type Plugin interface {
	driver.Full
	Run(ctx context.Context) error
	WaitUp(ctx context.Context) error
	End()
}

// Guests takes over the agent's work inside guests.
type Guests interface {
	guest.Interceptor
	// Probe inspects a guest whose VM runs.
	Probe(context.Context, *agentv1.LookRequest, *homelabv1.VirtualMachine) *homelabv1.GuestLook
	// AwaitBoot waits until a guest has booted.
	AwaitBoot(context.Context, *agentv1.RunRequest, step.Emit) (*agentv1.StepResult, error)
	// WrapStep and WrapService return what runs in place of the agent's own handler of a step, and of its own calls.
	WrapStep(own step.Handler) step.Handler
	WrapService(own agentv1.AgentServiceServer) agentv1.AgentServiceServer
}

func (c Config) newDriver(log *slog.Logger) (Plugin, error) {
	if c.Parts.Driver != nil {
		return c.Parts.Driver, nil
	}

	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return driver.New(driver.Config{Command: c.driverCommand(self), Sockets: filepath.Join(c.State, "plugin"), Log: log.With("part", "driver")}), nil
}

func (c Config) newGossip(cfg gossip.Config) (gossip.Member, error) {
	if c.Parts.Gossip != nil {
		return c.Parts.Gossip, nil
	}
	return gossip.New(cfg)
}
