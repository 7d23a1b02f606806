package dispatch

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
)

var errNoServer = errdefs.Errorf(errdefs.ErrUnavailable, "no server is healthy, so nothing can join; %v", remediation.K3sStatus.See())

// tokens reads the cluster's join token from its servers.
type tokens struct {
	run      *run
	guests   *guestRecords
	progress *progress
	servers  *servers

	mu        sync.Mutex // workers that join at once must not each create a bootstrap token
	bootstrap k3s.Secret // as ID.SECRET; zero until a server has provided it
}

// isOptionalFor reports whether a guest can start k3s without a token, because it is a node that still has its data.
func (t *tokens) isOptionalFor(guest string) bool {
	return t.guests.get(guest).Lifecycle().InCluster() && !t.progress.created.get(guest) && !t.run.Recreates(guest)
}

// readFor reads the token for a joining guest. The result is unknown while no server answers.
func (t *tokens) readFor(ctx context.Context, joining string) (fleet.Tokens, fleet.Server, error) {
	token, server, err := t.read(ctx, joining)
	if errors.Is(err, errNoServer) && !t.isOptionalFor(joining) {
		t.servers.refresh(ctx)
		token, server, err = t.read(ctx, joining)
	}
	if errors.Is(err, errdefs.ErrUnavailable) {
		err = errdefs.Unknownf("%w", err)
	}
	return token, server, err
}

// read returns the token of the first healthy server that has it, else that of the Spec's existing cluster. It does
// not ask the joining guest.
func (t *tokens) read(ctx context.Context, joining string) (fleet.Tokens, fleet.Server, error) {
	r := t.run
	last := errNoServer
	for _, sv := range t.servers.healthyExcept(joining) {
		secret, err := t.readFrom(ctx, sv)
		if err == nil {
			return secret, sv, nil
		}
		last = fmt.Errorf("read the join token from %s on %s: %w", sv.Guest, sv.Record.Host, err)
	}

	if e := r.sp.K3s.Existing; e != nil {
		resp, err := r.fleet.QueryExternalCluster(ctx, r.sp, r.state.Hosts)
		if err == nil {
			return fleet.TokensOf(resp), fleet.Server{Address: e.Address}, nil
		}
		last = fmt.Errorf("read the join token from %s: %w", fleet.ExternalServer(e), err)
	}
	return fleet.Tokens{}, fleet.Server{}, last
}

// readFrom reads the token from one server, and refuses a token from before a rotation. After k3s token rotate,
// only the server on which it ran has the token that decrypts the cluster's keys.
func (t *tokens) readFrom(ctx context.Context, sv fleet.Server) (fleet.Tokens, error) {
	token, err := t.run.fleet.ReadTokens(ctx, t.run.sp, sv)
	if err == nil && k3s.TokenOutdated(k3s.TokenID(token.Server), t.run.cluster.TokenID) {
		return fleet.Tokens{}, errdefs.Errorf(errdefs.ErrUnavailable, "the token is from before k3s token rotate, and no reachable server has the new token; %v",
			remediation.K3sStatus.See())
	}
	return token, err
}

// addTo adds the present token to an update that changes a server's token, and to a snapshot after a rotation. If no
// server returns the token, the agent tries the token in its guest, and reports what is missing.
func (t *tokens) addTo(ctx context.Context, req *agentv1.RunRequest) {
	s := req.GetStep()
	changesToken := setting.Contains(s.GetChanges(), setting.K3sToken)
	if s.GetAction() == homelabv1.Action_ACTION_TAKEOVER {
		changesToken = !t.run.cluster.Rotated
	}
	if changesToken {
		req.K3S.TokenId = t.run.cluster.TokenID
	} else if action.Of(s.GetAction()).Subject != action.Etcd || !t.run.cluster.Rotated {
		return
	}

	token, from, err := t.read(ctx, "")
	if err != nil {
		return
	}
	token.AddTo(req)
	if changesToken {
		req.K3S.ServerUrl = k3s.ServerURL(from.Address)
	}
}
