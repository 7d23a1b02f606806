package api

import (
	"context"
	"fmt"
	"net"
	"strconv"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Kubeconfig reads the admin kubeconfig from a healthy server and makes it
// point at the endpoint, or at that server.
func (s *Service) Kubeconfig(ctx context.Context, _ *controllerv1.KubeconfigRequest) (*controllerv1.KubeconfigResponse, error) {
	chosen, err := s.specToUse(ctx)
	if err != nil {
		return nil, err
	}
	sp := chosen.Complete
	if sp == nil || sp.K3s == nil {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "no Spec with a k3s section was applied yet; %v", remediation.Apply.To("start with", "-f", "homelab.yaml"))
	}

	w, err := s.Fleet.ReadState(ctx, sp, rpc.ProbeGuests)
	if err != nil {
		return nil, err
	}

	err = errdefs.Errorf(errdefs.ErrUnavailable, "no server is healthy; %v", remediation.K3sStatus.See())
	for _, sv := range s.Fleet.HealthyServers(sp, w) {
		var secret k3s.Secret
		if secret, err = s.Fleet.ReadCredentials(ctx, sp, sv, agentv1.CredentialsKind_CREDENTIALS_KIND_KUBECONFIG); err != nil {
			continue
		}

		url := k3s.ServerURL(sv.Address)
		warning := ""
		if why := s.Fleet.Assess(sp, w).WhyVIPUnusable(); why != "" {
			warning = fmt.Sprintf("The virtual IP %s %s, so this kubeconfig uses the server %s. Run this command again when the virtual IP works.", sp.K3s.VIP, why, sv.Guest)
		} else if sp.K3s.Endpoint != "" {
			url = "https://" + withAPIPort(sp.K3s.Endpoint)
		}

		text, err := k3s.RewriteKubeconfig([]byte(secret.Reveal()), url, sp.Name)
		if err != nil {
			return nil, err
		}
		return &controllerv1.KubeconfigResponse{Kubeconfig: text, Warning: warning, ExternalEndpoint: externalEndpoint(sp)}, nil
	}
	return nil, s.addSpecToError(ctx, sp, err)
}

// externalEndpoint returns the HOST:PORT of the user's own load balancer, or "" if the Spec names none.
func externalEndpoint(sp *spec.Spec) string {
	if sp.K3s == nil || sp.K3s.Endpoint == "" || sp.K3s.VIP.IsValid() {
		return ""
	}
	return withAPIPort(sp.K3s.Endpoint)
}

// withAPIPort adds the API's port to the address of the cluster's VIP or load balancer, if that has none.
func withAPIPort(endpoint string) string {
	if _, _, err := net.SplitHostPort(endpoint); err == nil {
		return endpoint
	}
	return net.JoinHostPort(endpoint, strconv.Itoa(k3s.APIPort))
}
