package authority

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
)

// revokeGrants revokes the sessions, links and unused tokens that an admin has created, and lists them in resp. Call it after
// revoking the certificates, so that the admin creates no more. Open pages close when the portal no longer finds their session.
func (a *Authority) revokeGrants(ctx context.Context, admin string, resp *controllerv1.RevokeCertificateResponse) (err error) {
	resp.Admin = admin
	if resp.Sessions, err = a.revokeSessionsBy(ctx, admin); err != nil {
		return err
	}
	resp.Tokens, err = a.revokeTokensBy(ctx, admin)
	return err
}

// revokeGrantsOfSerial calls revokeGrants if a revoked certificate was an admin's last valid one. Grants record only their subject.
func (a *Authority) revokeGrantsOfSerial(ctx context.Context, serial string, resp *controllerv1.RevokeCertificateResponse) error {
	issued, err := a.listAndPruneCertificates(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(issued, func(c store.Certificate) bool { return c.Serial == serial && c.Role == pki.RoleAdmin })
	if i < 0 {
		return nil
	}

	others, err := a.usableCertificates(ctx, pki.RoleAdmin, issued[i].Name)
	if err != nil {
		return err
	}

	admin := pki.RoleAdmin + "@" + issued[i].Name
	if slices.ContainsFunc(others, func(c store.Certificate) bool { return a.now().Before(c.NotAfter) }) {
		resp.RemainingAdmin = admin
		return nil
	}
	return a.revokeGrants(ctx, admin, resp)
}

func (a *Authority) revokeSessionsBy(ctx context.Context, admin string) (ended []*controllerv1.SessionStatus, err error) {
	all, err := a.store.Sessions.All(ctx)
	if err != nil {
		return nil, err
	}

	for _, s := range all {
		if s.By != admin || !a.now().Before(s.Expires) {
			continue
		}
		if err := a.store.Sessions.Delete(ctx, s.ID); err != nil {
			return nil, err
		}
		a.log.Info("session ended: its creator was revoked", "session", s.ID, "name", s.Name, "by", admin)
		ended = append(ended, s.Status())
	}
	return ended, nil
}

// revokeTokensBy revokes an admin's unused tokens. It also returns the used tokens, whose hosts stay enrolled because the
// fleet may depend on them.
func (a *Authority) revokeTokensBy(ctx context.Context, admin string) (listed []*controllerv1.TokenStatus, err error) {
	all, err := a.listAndPruneTokens(ctx)
	if err != nil {
		return nil, err
	}

	for _, t := range all {
		switch {
		case t.By != admin:
		case t.UsedBy != "":
			listed = append(listed, tokenStatus(t))
		case a.now().Before(t.Expires):
			if err := a.store.Tokens.Delete(ctx, t.ID); err != nil {
				return nil, err
			}
			a.log.Info("token dropped: its creator was revoked", "token", t.ID, "name", t.Name, "by", admin)
			listed = append(listed, tokenStatus(t))
		}
	}
	return listed, nil
}

// hasRevokedSessionOrToken reports whether a revocation has ended a session or a token.
func hasRevokedSessionOrToken(resp *controllerv1.RevokeCertificateResponse) bool {
	unused := func(t *controllerv1.TokenStatus) bool { return t.GetUsed() == nil }
	return len(resp.GetSessions()) > 0 || slices.ContainsFunc(resp.GetTokens(), unused)
}
