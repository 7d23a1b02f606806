package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/agent/guest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// A worker joins with a bootstrap token. It gets the server token only if the cluster refuses that, and the run reports it.

// tokenTestTimeout is how long a server may need to learn of a new token.
const tokenTestTimeout = 5 * time.Second

// provideBootstrapToken returns the cluster's token for workers, or why there is none that works. It creates a token only if
// there is none, because a webhook whose pod has no node yet can refuse every new Secret.
func provideBootstrapToken(ctx context.Context, sh *guest.Shell) (*agentv1.CredentialsResponse, error) {
	res, err := sh.Run(ctx, k3s.WorkerTokenScript, nil)
	if err != nil {
		return nil, err
	}
	if res.Exit != 0 {
		return nil, errNoAnswer(errors.New(guest.Tail(res.Stderr, 1)))
	}
	token, err := k3s.ParseWorkerToken(res.Stdout)
	if err != nil {
		return nil, errNoAnswer(err)
	}

	if token.IsZero() {
		var manifest k3s.Secret
		token, manifest = k3s.NewWorkerToken(rand.Text())
		res, err := sh.Run(ctx, k3s.CreateWorkerTokenScript, strings.NewReader(manifest.Reveal()))
		if err != nil {
			return nil, err
		}
		if res.Exit != 0 {
			return &agentv1.CredentialsResponse{Refusal: explainUncreatedToken(res)}, nil
		}
	}

	if isTokenRefused(ctx, sh, token) {
		return &agentv1.CredentialsResponse{Refusal: "the server refuses the bootstrap token"}, nil
	}
	return &agentv1.CredentialsResponse{Secret: token.Bytes()}, nil
}

// explainUncreatedToken does not quote kubectl, whose error can contain the Secret.
func explainUncreatedToken(res guest.Result) string {
	const text = "Kubernetes did not create the Secret of a bootstrap token"
	if webhook := k3s.UnreachableWebhook(string(res.Stderr)); webhook != "" {
		return text + " while the admission webhook " + webhook + " is down"
	}
	return text
}

// isTokenRefused reports whether a server keeps refusing a token. Without an answer it returns false, and the join decides.
func isTokenRefused(ctx context.Context, sh *guest.Shell, token k3s.Secret) (refused bool) {
	api := openAPIReader(ctx, sh)
	if api.transport == nil {
		return false
	}
	api.transport.TLSClientConfig.Certificates = nil // the administrator's certificate would pass for any token
	defer api.transport.CloseIdleConnections()

	wait.Until(ctx, time.Second/4, tokenTestTimeout, func() bool {
		status := api.statusWithToken(ctx, token)
		refused = status == http.StatusUnauthorized || status == http.StatusForbidden
		return !refused
	})
	return refused
}

// statusWithToken returns the HTTP status with which a server answers a worker, or 0.
func (api *apiReader) statusWithToken(ctx context.Context, token k3s.Secret) int {
	ctx, cancel := context.WithTimeout(ctx, tokenTestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, api.server+k3s.TokenTestPath, nil)
	if err != nil {
		return 0
	}
	req.Header.Set("Authorization", "Bearer "+token.Reveal())

	resp, err := api.transport.RoundTrip(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// bootstrapTokenIDs returns the ids of the cluster's bootstrap tokens.
func (m *etcdMember) bootstrapTokenIDs(ctx context.Context) (ids []string, known bool) {
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
	defer cancel()
	r, err := m.client.Get(ctx, k3s.BootstrapTokenPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, false
	}

	for _, kv := range r.Kvs {
		ids = append(ids, strings.TrimPrefix(string(kv.Key), k3s.BootstrapTokenPrefix))
	}
	return ids, true
}

// writeJoinToken gives a node the bootstrap token of its request. Without one, it is writeToken.
func (u *k3sUnit) writeJoinToken(ctx context.Context, serverToken k3s.Secret) error {
	if !u.bootstrapToken.IsZero() {
		return u.writeToken(ctx, u.bootstrapToken)
	}
	if u.bootstrapRefusal != "" {
		u.e.Warnf("this worker gets the server token, which opens the cluster's CA keys, because %s; %v",
			u.bootstrapRefusal, remediation.Rejoin.To("to try a bootstrap token again", u.guestName()))
	}
	return u.writeToken(ctx, serverToken)
}

// mayBlameBootstrapToken reports whether the server token might cure a failed join. k3s logs most errors of its first requests
// as those of a server that is not ready.
func (j *joiner) mayBlameBootstrapToken(failure k3s.Failure) bool {
	suspects := []k3s.FailureKind{k3s.FailureToken, k3s.FailureUnreachable, k3s.FailureOther}
	return !j.bootstrapToken.IsZero() && slices.Contains(suspects, failure.Kind)
}

// retryWithServerToken repeats a worker's failed installation with the server token. The worker keeps that token only if it helps.
func (j *joiner) retryWithServerToken(ctx context.Context) error {
	bootstrapToken := j.bootstrapToken
	j.bootstrapToken = k3s.Secret{}
	j.bootstrapRefusal = "the join with a bootstrap token failed"
	if err := j.writeJoinToken(ctx, j.token); err != nil {
		return err
	}

	j.installer.deadline = time.Now().Add(action.JoinTimeout(j.want))
	if _, err := j.installer.runScript(ctx, k3s.StartByScript); err != nil {
		return errors.Join(j.abortJoin(ctx, err), j.writeToken(ctx, bootstrapToken))
	}
	return nil
}

// renewBootstrapToken replaces a worker's bootstrap token if the cluster has another. It restarts k3s unless the node is healthy.
func (j *joiner) renewBootstrapToken(ctx context.Context, p k3s.Probe) error {
	if j.token.IsZero() || p.BootstrapTokenID == k3s.BootstrapTokenID(j.bootstrapToken) {
		return nil
	}
	if j.bootstrapToken.IsZero() && j.awaitHealthyNode(ctx, j.timeToRecover()) == nil {
		return nil // its certificate still works, so it does not need the server token
	}

	j.progress("writing a new token")
	if err := j.writeJoinToken(ctx, j.token); err != nil {
		return err
	}
	if missing, err := j.health.whyNotReady(ctx, false); err == nil && missing == "" {
		return nil
	}
	j.moved = true
	return j.run(ctx, "restart", k3s.RestartScript)
}
