package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/agent/guest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// A worker joins with the agent token of its cluster, or else with a bootstrap token. It never gets the server token.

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
		return &agentv1.CredentialsResponse{Refusal: explainRefusedToken(ctx, sh)}, nil
	}
	return &agentv1.CredentialsResponse{Secret: token.Bytes()}, nil
}

// explainUncreatedToken does not quote kubectl, whose error can contain the Secret.
func explainUncreatedToken(res guest.Result) string {
	const text = "Kubernetes did not create the Secret of a bootstrap token"
	if webhook := k3s.UnreachableWebhook(string(res.Stderr)); webhook != "" {
		return text + " while the admission webhook " + webhook + " is down"
	}
	if denier := k3s.DeniedBy(string(res.Stderr)); denier != "" {
		return text + ", because the " + denier + " denied it"
	}
	return text
}

func explainRefusedToken(ctx context.Context, sh *guest.Shell) string {
	const text = "the server refuses the bootstrap token"
	if res, err := sh.Run(ctx, k3s.FindBootstrapTokensOffScript, nil); err == nil && res.Exit == 0 {
		return text + ", because its kube-apiserver-arg has " + k3s.BootstrapTokensOff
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

// renewWorkerToken replaces any other token of a worker with that of its request. It restarts k3s unless the node is healthy.
func (j *joiner) renewWorkerToken(ctx context.Context) error {
	if j.token.IsZero() {
		return nil
	}
	own, err := j.sh.Run(ctx, k3s.ReadFileScript(k3s.TokenPath), nil)
	if err != nil || strings.TrimSpace(string(own.Stdout)) == strings.TrimSpace(j.token.Reveal()) {
		return err
	}

	j.progress("writing a new token")
	if err := j.writeToken(ctx, j.token); err != nil {
		return err
	}
	if missing, err := j.health.whyNotReady(ctx, false); err == nil && missing == "" {
		return nil
	}
	j.moved = true
	return j.run(ctx, "restart", k3s.RestartScript)
}
