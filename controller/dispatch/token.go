package dispatch

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// After k3s token rotate, only the server where it ran has the token that opens the cluster's keys.

// serverToken reads the token from a server, and refuses one from before a rotation.
func (d *Dispatcher) serverToken(ctx context.Context, sv fleet.Server) (k3s.Secret, error) {
	token, err := d.fleet.Credentials(ctx, d.sp, sv, agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN)
	if err == nil && k3s.TokenOutdated(k3s.TokenID(token), d.seen.TokenID) {
		return k3s.Secret{}, errdefs.Errorf(errdefs.ErrUnavailable, "it is from before k3s token rotate, and no server that answers has the new one; see: hlctl k3s status")
	}
	return token, err
}

// addToken adds the present token to a snapshot, and to an update that names it. If no server gives it, the
// agent tries the one in its guest, and says what is missing.
func (d *Dispatcher) addToken(ctx context.Context, req *agentv1.RunRequest) {
	s := req.GetStep()
	named := slices.ContainsFunc(s.GetChanges(), func(c *homelabv1.Change) bool { return c.GetSetting() == k3s.TokenSetting })
	if named {
		req.K3S.TokenId = d.seen.TokenID
	} else if action.Of(s.GetAction()).Subject != action.Etcd || !d.seen.Rotated {
		return
	}
	token, from, err := d.askToken(ctx, "")
	if err != nil {
		return
	}
	if req.Token = []byte(token.Reveal()); named {
		req.K3S.ServerUrl = k3s.ServerURL(from.Address)
	}
}
