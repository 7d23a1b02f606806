package fleet

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// Server is a k3s server through which guests can join.
type Server struct {
	Guest        string
	Record       records.Guest
	Address      netip.Addr
	AgentAddress string // IP:PORT of the agent on the server's host
}

// HealthyServers returns the servers that were healthy in w.
func (f *Fleet) HealthyServers(sp *spec.Spec, w State) []Server {
	return f.Servers(sp, f.HealthyServerNames(sp, w), w.Guests)
}

// Servers returns the named guests as servers. It omits guests whose address is unknown.
func (f *Fleet) Servers(sp *spec.Spec, names []string, guests map[string]records.Guest) []Server {
	var servers []Server
	for _, name := range names {
		rec := guests[name]
		if address, known := GuestAddress(sp, rec.AsCreated(sp.Guests[name]), rec.Addresses); known {
			servers = append(servers, Server{Guest: name, Record: rec, Address: address, AgentAddress: f.AddressOf(rec.Host)})
		}
	}
	return servers
}

// ReadCredentials reads a secret from a server guest.
func (f *Fleet) ReadCredentials(ctx context.Context, sp *spec.Spec, sv Server, kind agentv1.CredentialsKind) (k3s.Secret, error) {
	resp, err := f.askServer(ctx, sp, sv, kind)
	return k3s.NewSecret(string(resp.GetSecret())), err
}

// ReadSavedStatuses reads the statuses in the etcd data that a restore has moved aside in a server. It returns nil if there is no such data.
func (f *Fleet) ReadSavedStatuses(ctx context.Context, sp *spec.Spec, sv Server) (*agentv1.SavedStatuses, error) {
	resp, err := f.askServer(ctx, sp, sv, agentv1.CredentialsKind_CREDENTIALS_KIND_SAVED_STATUSES)
	return resp.GetSavedStatuses(), err
}

// Tokens are the tokens that a server requires from joining servers and workers.
type Tokens k3s.Tokens

// TokensOf returns the tokens in an agent's answer.
func TokensOf(resp *agentv1.CredentialsResponse) Tokens {
	return Tokens{Server: k3s.NewSecret(string(resp.GetSecret())), Agent: k3s.NewSecret(string(resp.GetAgentToken()))}
}

// AddTo puts the tokens into a request.
func (t Tokens) AddTo(req *agentv1.RunRequest) {
	req.Token = t.Server.Bytes()
	req.AgentToken = t.Agent.Bytes()
}

// ReadTokens reads the join tokens from a server.
func (f *Fleet) ReadTokens(ctx context.Context, sp *spec.Spec, sv Server) (Tokens, error) {
	resp, err := f.askServer(ctx, sp, sv, agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN)
	return TokensOf(resp), err
}

// ProvideBootstrapToken has a server read or create the bootstrap token for workers. A server without a guest is that of the
// existing cluster.
func (f *Fleet) ProvideBootstrapToken(ctx context.Context, sp *spec.Spec, sv Server, hosts map[string]HostState) (*agentv1.CredentialsResponse, error) {
	const kind = agentv1.CredentialsKind_CREDENTIALS_KIND_BOOTSTRAP_TOKEN
	if sv.Guest == "" {
		return f.askExternalServer(ctx, sp, hosts, kind)
	}
	return f.askServer(ctx, sp, sv, kind)
}

func (f *Fleet) askServer(ctx context.Context, sp *spec.Spec, sv Server, kind agentv1.CredentialsKind) (*agentv1.CredentialsResponse, error) {
	want, err := f.Signer.GuestWant(sp, sv.Record)
	if err != nil {
		return nil, err
	}
	return f.requestCredentials(ctx, sv.Record.Host, sv.AgentAddress, &agentv1.CredentialsRequest{Want: want, Kind: kind})
}

func (f *Fleet) requestCredentials(ctx context.Context, host, address string, req *agentv1.CredentialsRequest) (*agentv1.CredentialsResponse, error) {
	client, err := f.Agents.Client(host, address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(slowCredentials[req.GetKind()], CredentialsTimeout))
	defer cancel()
	return client.Credentials(ctx, req)
}

// AddressOf returns the address of a host's agent: from the gossip, else the last known.
func (f *Fleet) AddressOf(host string) string {
	return f.Observer.addressOf(Target{Name: host}, f.Observer.AgentPeers()[host])
}

// HealthyServerNames returns the servers whose Node is Ready and whose etcd member is a healthy voter. The guest
// that started the cluster comes first.
func (f *Fleet) HealthyServerNames(sp *spec.Spec, w State) []string {
	cluster := assess.ClusterOf(f.Desired(sp, w), Observed(sp, w))
	var names []string
	for _, name := range sp.GuestNames() {
		rec := w.Guests[name]
		g := rec.AsCreated(sp.Guests[name])
		if !g.IsServer() || rec.Name == "" {
			continue
		}
		if !IsReachable(w.Hosts[rec.Host]) || !fact.IsYes(cluster.Node(g.NodeName()).GetReady()) {
			continue
		}
		member := cluster.EtcdMember(g.NodeName(), Addresses(sp, g, rec))
		if member == nil || member.GetLearner() || !fact.IsYes(member.GetHealthy()) {
			continue
		}

		if name == w.Cluster.GetFirstGuest() {
			names = slices.Insert(names, 0, name)
		} else {
			names = append(names, name)
		}
	}
	return names
}

// CredentialsTimeout bounds the reading of a token or a kubeconfig.
const CredentialsTimeout = 15 * time.Second

// slowCredentials has the timeouts of the kinds that can take longer.
var slowCredentials = map[agentv1.CredentialsKind]time.Duration{
	agentv1.CredentialsKind_CREDENTIALS_KIND_BOOTSTRAP_TOKEN: time.Minute,     // it may wait for a webhook
	agentv1.CredentialsKind_CREDENTIALS_KIND_SAVED_STATUSES:  5 * time.Minute, // it copies etcd's database
}

// reachServer returns the agent of a server's host, and what that agent needs to log in to the server.
func (f *Fleet) reachServer(sp *spec.Spec, sv Server) (agentv1.AgentServiceClient, *homelabv1.GuestWant, error) {
	client, err := f.Agents.Client(sv.Record.Host, sv.AgentAddress)
	if err != nil {
		return nil, nil, err
	}
	through, err := f.Signer.GuestWant(sp, sv.Record)
	return client, through, err
}
