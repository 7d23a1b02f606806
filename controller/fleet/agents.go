package fleet

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"

	"google.golang.org/grpc"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// Agents keeps one open connection to the agent of each host.
type Agents struct {
	creds *rpc.Credentials
	log   *slog.Logger

	mu    sync.Mutex
	conns map[string]agentConn // by host
	// versions are those that the agents have last reported, by host.
	versions map[string]string
}

type agentConn struct {
	address string
	conn    *grpc.ClientConn
}

func newAgents(creds *rpc.Credentials, log *slog.Logger) *Agents {
	return &Agents{creds: creds, log: log, conns: make(map[string]agentConn), versions: make(map[string]string)}
}

// Client returns a client for the agent of a host at IP:PORT. The certificate at that address must belong to that
// agent. Unless the agent has reported the controller's version, the client makes only frozen calls.
func (a *Agents) Client(host, address string) (agentv1.AgentServiceClient, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if c, ok := a.conns[host]; ok {
		if c.address == address {
			return agentv1.NewAgentServiceClient(rpc.VersionedConn{Conn: c.conn, PeerVersion: a.versions[host]}), nil
		}
		_ = c.conn.Close()
		delete(a.conns, host)
	}

	conn, err := rpc.Dial(rpc.Target{
		Address: address, Role: pki.RoleAgent, Name: host, Credentials: a.creds, Log: a.log,
		ReadMethods: []string{
			agentv1.AgentService_Observe_FullMethodName, agentv1.AgentService_Credentials_FullMethodName,
			agentv1.AgentService_Orphans_FullMethodName, agentv1.AgentService_ListSnapshots_FullMethodName,
			agentv1.AgentService_ResolveImage_FullMethodName, agentv1.AgentService_MayLeave_FullMethodName, agentv1.AgentService_Inspect_FullMethodName,
			agentv1.AgentService_ListBackups_FullMethodName, agentv1.AgentService_ResolveChannel_FullMethodName,
			agentv1.AgentService_ProbeAddresses_FullMethodName, agentv1.AgentService_ReadWorkloads_FullMethodName, agentv1.AgentService_CheckCluster_FullMethodName,
			agentv1.AgentService_DescribeHost_FullMethodName, agentv1.AgentService_SearchFileLists_FullMethodName, agentv1.AgentService_CompareFolder_FullMethodName,
		},
	})
	if err != nil {
		return nil, err
	}

	a.conns[host] = agentConn{address: address, conn: conn}
	return agentv1.NewAgentServiceClient(rpc.VersionedConn{Conn: conn, PeerVersion: a.versions[host]}), nil
}

// noteVersion remembers the version that the agent of a host has reported.
func (a *Agents) noteVersion(host, version string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.versions[host] = version
}

// Close closes all connections.
func (a *Agents) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for host, c := range a.conns {
		_ = c.conn.Close()
		delete(a.conns, host)
	}
}

// RunStep sends a step to an agent, passes the events to emit, and returns the result. If ctx ends, the agent
// continues the step.
func RunStep(ctx context.Context, client agentv1.AgentServiceClient, req *agentv1.RunRequest, emit func(*homelabv1.Event)) (*agentv1.StepResult, error) {
	stream, err := client.Run(ctx, req)
	if err != nil {
		return nil, err
	}

	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the host agent ended the call without a result")
		}
		if err != nil {
			return nil, err
		}

		switch part := resp.GetPart().(type) {
		case *agentv1.RunResponse_Event:
			// An agent may only report on the step that it was given.
			part.Event.Step = req.GetStep().GetId()
			part.Event.Guest = req.GetStep().GetGuest()
			part.Event.Host = req.GetStep().GetHost()
			emit(part.Event)
		case *agentv1.RunResponse_Result:
			return part.Result, nil
		}
	}
}
