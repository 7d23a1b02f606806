package cluster

import (
	"context"
	"errors"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// "k3s token rotate" changes the token in etcd, and in k3s's token file on the server where it
// runs. All other files keep the old token, which can neither start k3s nor decrypt a snapshot.

// tokenID returns the id of the cluster's current token, or "" if it is unknown.
func (m *etcdMember) tokenID(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
	defer cancel()
	r, err := m.client.Get(ctx, k3s.BootstrapPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil || len(r.Kvs) != 1 {
		return ""
	}
	return k3s.TokenIDOfKey(string(r.Kvs[0].Key))
}

var errTokenRotated = remediation.Errorf("the cluster's token was rotated, and no reachable server has the new token\n"+
	"the new token is in %s on the server where k3s token rotate ran; %v", k3s.ServerToken, remediation.K3sStatus.To("to see which servers are reachable"))

// currentToken returns the token with the given id: the token from the controller, or else the
// server's own. An empty id matches any token.
func currentToken(ctx context.Context, sh *guest.Shell, id string, given k3s.Secret) (k3s.Secret, error) {
	if t, err := k3s.ParseToken(given); err == nil && k3s.TokenID(given) == id {
		return t.Full(), nil
	}
	own, err := readServerToken(ctx, sh)
	if id != "" && k3s.TokenID(own) != id && err == nil {
		err = errdefs.Errorf(errdefs.ErrRefused, "%w", errTokenRotated)
	}
	return own, err
}

// readServerToken reads the full server token. A restore needs it, because it encrypts the cluster's
// keys in etcd.
func readServerToken(ctx context.Context, sh *guest.Shell) (k3s.Secret, error) {
	res, err := sh.Run(ctx, k3s.ReadFileScript(k3s.ServerToken), nil)
	if err != nil {
		return k3s.Secret{}, err
	}
	if res.Exit != 0 {
		return k3s.Secret{}, errdefs.Errorf(errdefs.ErrUnavailable, "the server token cannot be read, and a snapshot cannot be restored without it: exit %d: %s", res.Exit, guest.Tail(res.Stderr, 1))
	}

	t, err := k3s.ParseToken(k3s.NewSecret(string(res.Stdout)))
	if err == nil && t.CAHash == "" {
		err = errors.New("it is in the short format, without a CA hash")
	}
	if err != nil {
		return k3s.Secret{}, errdefs.Errorf(errdefs.ErrUnavailable, "the server token: %w", err)
	}
	return t.Full(), nil
}

// renewToken replaces an outdated token in a server's token file, and reports whether it did. id and given
// are those of currentToken.
func (u *k3sUnit) renewToken(ctx context.Context, p k3s.Probe, id string, given k3s.Secret) (renewed bool, err error) {
	if u.role != k3s.Server || !k3s.TokenOutdated(p.TokenID, id) {
		return false, nil
	}
	token, err := currentToken(ctx, u.sh, id, given)
	if err != nil {
		return false, err
	}

	u.progress("writing the cluster's new token")
	if !isUnitActive(p, u.role) {
		if err := u.run(ctx, "token", k3s.DropPasswordsScript); err != nil {
			return false, err
		}
	}
	return true, u.writeToken(ctx, token)
}

func (u *k3sUnit) writeToken(ctx context.Context, token k3s.Secret) error {
	return u.writeFile(ctx, "token", k3s.TokenPath, 0o600, strings.NewReader(token.Reveal()+"\n"))
}

// writeWorkerToken gives a worker the token of its request, if that has one.
func (u *k3sUnit) writeWorkerToken(ctx context.Context, token k3s.Secret) error {
	if u.role != k3s.Agent || token.IsZero() {
		return nil
	}
	return u.writeToken(ctx, token)
}

// acceptAgentToken gives a server the agent token of its cluster, if there is one. Otherwise the server would reject the
// workers, and fail at its second start.
func (j *joiner) acceptAgentToken(ctx context.Context) error {
	forAgents, separate := k3s.SeparateAgentToken(j.token, j.agentToken)
	if !separate || j.role != k3s.Server {
		return nil
	}
	return j.writeSecret(ctx, "token", k3s.AgentTokenConfigPath, k3s.AgentTokenConfig(forAgents))
}

// startWithToken updates the token and restarts k3s on a node that cannot start with the token
// from before a rotation, or with a bootstrap token that is gone.
func (j *joiner) startWithToken(ctx context.Context, p k3s.Probe) error {
	if j.role == k3s.Agent {
		return j.renewWorkerToken(ctx)
	}
	if isUnitActive(p, j.role) {
		return nil // the next apply restarts the nodes one at a time
	}
	switch renewed, err := j.renewToken(ctx, p, j.k3s.GetTokenId(), j.token); {
	case errors.Is(err, errTokenRotated):
		return nil // k3s reports it if it needs the new token
	case err != nil || !renewed:
		return err
	}
	return j.run(ctx, "restart", k3s.RestartScript)
}
