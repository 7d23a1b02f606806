package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/guest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// Credentials reads a secret from a guest, or from a server of an external cluster.
func (s *Steps) Credentials(ctx context.Context, req *agentv1.CredentialsRequest) (*agentv1.CredentialsResponse, error) {
	read, err := s.credentialsReader(req)
	if err != nil {
		return nil, err
	}
	sh, err := s.openServer(ctx, req)
	if err != nil {
		return nil, err
	}
	defer sh.Close()

	answer, err := read(ctx, sh)
	if err != nil {
		return nil, err
	}
	answer.At = timestamppb.New(s.Now())
	return answer, nil
}

type credentialsReader func(context.Context, *guest.Shell) (*agentv1.CredentialsResponse, error)

func (s *Steps) credentialsReader(req *agentv1.CredentialsRequest) (credentialsReader, error) {
	switch req.GetKind() {
	case agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN:
		return func(ctx context.Context, sh *guest.Shell) (*agentv1.CredentialsResponse, error) {
			return readJoinTokens(ctx, sh, req)
		}, nil
	case agentv1.CredentialsKind_CREDENTIALS_KIND_BOOTSTRAP_TOKEN:
		return provideBootstrapToken, nil
	case agentv1.CredentialsKind_CREDENTIALS_KIND_KUBECONFIG:
		return outputReader(k3s.ReadFileScript(k3s.Kubeconfig), k3s.Kubeconfig), nil
	case agentv1.CredentialsKind_CREDENTIALS_KIND_NODE_PASSWORD:
		return outputReader(k3s.NodePasswordScript, k3s.NodePass), nil
	case agentv1.CredentialsKind_CREDENTIALS_KIND_SAVED_AGENT_TOKEN:
		return outputReader(k3s.SavedAgentTokenScript, "the agent token in "+k3s.OldServerDir), nil
	case agentv1.CredentialsKind_CREDENTIALS_KIND_SAVED_STATUSES:
		return s.Snapshots.readSavedStatuses, nil
	default:
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "credentials of kind %s", req.GetKind())
	}
}

// outputReader returns the reader of a secret that a script prints. what names that secret in an error.
func outputReader(script, what string) credentialsReader {
	return func(ctx context.Context, sh *guest.Shell) (*agentv1.CredentialsResponse, error) {
		secret, err := readOutput(ctx, sh, script, what)
		return &agentv1.CredentialsResponse{Secret: secret}, err
	}
}

// readJoinTokens reads a server's token and its agent token. It also describes an external server.
func readJoinTokens(ctx context.Context, sh *guest.Shell, req *agentv1.CredentialsRequest) (*agentv1.CredentialsResponse, error) {
	answer, err := outputReader(k3s.ReadFileScript(k3s.ServerToken), k3s.ServerToken)(ctx, sh)
	if err != nil {
		return nil, err
	}
	if answer.AgentToken, err = readAgentToken(ctx, sh); err != nil {
		return nil, err
	}
	if req.GetExternalServer() == "" {
		return answer, nil
	}
	return answer, describeExternal(ctx, sh, req, answer)
}

// describeExternal adds the Nodes and the k3s installation of an external cluster's server to answer.
func describeExternal(ctx context.Context, sh *guest.Shell, req *agentv1.CredentialsRequest, answer *agentv1.CredentialsResponse) error {
	p, err := runProbe(ctx, sh, k3s.ProbeScript)
	if err != nil {
		return err
	}

	answer.Nodes = withVolumes(nodesView(p.Nodes), p.Volumes)
	answer.K3S = &homelabv1.K3SLook{Version: p.Version.Value, Datastore: p.Datastore, Installation: p.Installation.Description()}
	if req.GetFindKubeVips() && p.Nodes.Known {
		answer.Nodes.KubeVips, err = findKubeVIPs(ctx, sh, serverCallTimeout)
	}
	return err
}

func readAgentToken(ctx context.Context, sh *guest.Shell) ([]byte, error) {
	return readOutput(ctx, sh, k3s.AgentTokenScript, "the agent token")
}

// openServer opens a shell on the requested server: one of our guests, or user@address in an
// external cluster.
func (s *Steps) openServer(ctx context.Context, req *agentv1.CredentialsRequest) (*guest.Shell, error) {
	external := req.GetExternalServer()
	if external == "" {
		return s.Guests.Open(ctx, req.GetWant())
	}
	user, address, port, err := splitServer(external)
	if err != nil {
		return nil, err
	}

	sh, err := guest.Open(ctx, guest.Target{
		User: user, Addresses: []string{address}, Port: port,
		HostKeys: []string{req.GetExternalHostKey()}, Key: s.Guests.Keys.Agent(),
	}, nil, nil, guest.Identity{})
	var refused *guest.SSHError
	switch {
	case errors.As(err, &refused) && refused.Why == guest.Auth:
		return nil, fmt.Errorf("server %s: %w\n  to let the host agent log in, add this line to authorized_keys on that server: %s", external, err, s.Guests.Keys.AgentLine())
	case err != nil:
		return nil, fmt.Errorf("server %s: %w", external, err)
	}
	return sh, nil
}

// splitServer parses user@address or user@address:port. The port defaults to 22, even if the guests
// use another port.
func splitServer(s string) (user, address string, port int, err error) {
	user, at, _ := strings.Cut(s, "@")
	host, err := netip.ParseAddrPort(at)
	if err != nil {
		ip, err := netip.ParseAddr(at)
		if err != nil || user == "" {
			return "", "", 0, errdefs.Errorf(errdefs.ErrInvalid, "server %q is not user@address or user@address:port", s)
		}
		return user, ip.String(), 22, nil
	}
	if user == "" {
		return "", "", 0, errdefs.Errorf(errdefs.ErrInvalid, "server %q names no user", s)
	}
	return user, host.Addr().String(), int(host.Port()), nil
}
