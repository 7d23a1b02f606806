package dispatch

import (
	"context"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// The server token opens the keys of the cluster's CAs, so no request for a worker contains it.

// workerToken is the full token for workers, or why the cluster has none.
type workerToken struct {
	secret  k3s.Secret
	refusal string
}

func (w workerToken) check() error {
	if w.refusal == "" {
		return nil
	}
	return errdefs.Errorf(errdefs.ErrRefused, "workers have no token: %s; %v", w.refusal, remediation.Apply.To("once the cluster allows bootstrap tokens"))
}

func isForWorker(req *agentv1.RunRequest) bool {
	return req.GetK3S().GetRole() == homelabv1.Role_ROLE_AGENT
}

// provideForWorkers returns the agent token of the cluster, or else its bootstrap token, which the server creates if it is missing.
func (t *tokens) provideForWorkers(ctx context.Context, secrets fleet.Tokens, from fleet.Server) (workerToken, error) {
	if agentToken, separate := k3s.SeparateAgentToken(secrets.Server, secrets.Agent); separate {
		return workerToken{secret: agentToken.Full()}, nil
	}
	server, err := k3s.ParseToken(secrets.Server)
	if err != nil {
		return workerToken{}, errdefs.Errorf(errdefs.ErrUnavailable, "join token: %w", err)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bootstrap.IsZero() {
		resp, err := t.run.fleet.ProvideBootstrapToken(ctx, t.run.sp, from, t.run.state.Hosts)
		if err != nil {
			return workerToken{}, errdefs.Unknownf("the bootstrap token cannot be read: %v", err)
		}
		if resp.GetRefusal() != "" {
			return workerToken{refusal: resp.GetRefusal()}, nil
		}
		t.bootstrap = k3s.NewSecret(string(resp.GetSecret()))
	}
	return workerToken{secret: k3s.Token{CAHash: server.CAHash, Password: t.bootstrap}.Full()}, nil
}

// addToWorkerJoin adds a worker's token to its join. A node that cannot get a token starts with the one that it has. So does a node
// whose k3s another tool manages, because homelab creates no Secret for it.
func (t *tokens) addToWorkerJoin(ctx context.Context, req *agentv1.RunRequest, secrets fleet.Tokens, from fleet.Server) error {
	guest := req.GetStep().GetGuest()
	hasOwnToken := t.isOptionalFor(guest)
	if hasOwnToken && t.hasForeignK3s(guest) {
		return nil
	}

	token, err := t.provideForWorkers(ctx, secrets, from)
	req.Token = token.secret.Bytes()
	req.BootstrapRefusal = token.refusal
	if hasOwnToken {
		return nil
	}
	if err != nil {
		return err
	}
	return token.check()
}

func (t *tokens) hasForeignK3s(guest string) bool {
	rec := t.guests.get(guest)
	if rec.Installation == nil {
		return rec.Generation == 0
	}
	return rec.Installation.GetLayout() != homelabv1.K3SLayout_K3S_LAYOUT_MANAGED
}

// addToWorkerUpdate adds a worker's token to a step that replaces the token.
func (t *tokens) addToWorkerUpdate(ctx context.Context, req *agentv1.RunRequest) error {
	secrets, from, err := t.readFor(ctx, req.GetStep().GetGuest())
	if err != nil {
		return err
	}
	token, err := t.provideForWorkers(ctx, secrets, from)
	if err != nil {
		return err
	}

	req.Token = token.secret.Bytes()
	req.K3S.ServerUrl = k3s.ServerURL(from.Address)
	return token.check()
}

// checkWorkerCanRejoin refuses to take a worker out of a cluster that would give it no token to return with. Without an answer, the
// join decides.
func (t *tokens) checkWorkerCanRejoin(ctx context.Context, guest string) error {
	var token workerToken
	if secrets, from, err := t.read(ctx, guest); err == nil {
		token, _ = t.provideForWorkers(ctx, secrets, from)
	}
	return token.check()
}
