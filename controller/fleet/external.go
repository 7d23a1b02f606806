package fleet

import (
	"cmp"
	"context"
	"strconv"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// probeExternalCluster returns the Nodes of the Spec's existing cluster, or nil if the Spec has none. If no agent reaches
// that cluster, the facts in the result are unknown.
func (f *Fleet) probeExternalCluster(ctx context.Context, sp *spec.Spec, hosts map[string]HostState) *homelabv1.K3SLook {
	if sp.K3s == nil || sp.K3s.Existing == nil {
		return nil
	}
	resp, err := f.QueryExternalCluster(ctx, sp, hosts)
	if err != nil {
		why := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: err.Error()}
		return &homelabv1.K3SLook{Looked: why, Nodes: &homelabv1.NodesView{Known: why}, Etcd: &homelabv1.EtcdView{Known: why}}
	}
	return &homelabv1.K3SLook{
		Looked: &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES}, Version: cmp.Or(resp.GetK3S().GetVersion(), sp.K3s.Version), Nodes: resp.GetNodes(),
		Datastore: resp.GetK3S().GetDatastore(), Installation: resp.GetK3S().GetInstallation(),
	}
}

// QueryExternalCluster asks the existing cluster's server for its token and Nodes.
func (f *Fleet) QueryExternalCluster(ctx context.Context, sp *spec.Spec, hosts map[string]HostState) (*agentv1.CredentialsResponse, error) {
	return f.askExternalServer(ctx, sp, hosts, agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN)
}

// askExternalServer tries the agents until the existing cluster's server accepts one, because each has its own SSH key.
func (f *Fleet) askExternalServer(
	ctx context.Context, sp *spec.Spec, hosts map[string]HostState, kind agentv1.CredentialsKind,
) (*agentv1.CredentialsResponse, error) {
	req := &agentv1.CredentialsRequest{
		Kind: kind, ExternalServer: ExternalServer(sp.K3s.Existing), ExternalHostKey: sp.K3s.Existing.HostKey, FindKubeVips: sp.K3s.VIP.IsValid(),
	}

	last := errdefs.Errorf(errdefs.ErrUnavailable, "no host agent is available to contact the server")
	for _, host := range sp.HostNames() {
		if !IsReachable(hosts[host]) {
			continue
		}
		resp, err := f.requestCredentials(ctx, host, hosts[host].Address, req)
		if err == nil {
			return resp, nil
		}
		last = err
	}
	return nil, last
}

// ExternalServer returns user@address, with the port if the Spec sets one.
func ExternalServer(e *spec.Existing) string {
	at := e.Address.String()
	if e.Port != 0 {
		at += ":" + strconv.Itoa(e.Port)
	}
	return e.User + "@" + at
}
