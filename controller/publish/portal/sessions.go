package portal

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/web"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

const (
	// linkLifetime is how long a link can be opened. sessionLifetime is how long the browser then has access.
	linkLifetime    = 15 * time.Minute
	sessionLifetime = 90 * 24 * time.Hour
	// maxSessions bounds the number of sessions, and maxName the length of their names.
	maxSessions = 1000
	maxName     = 40

	cookieName = "__Host-homelab"
)

// CreateSession creates a link for one browser.
func (p *Portal) CreateSession(ctx context.Context, req *controllerv1.CreateSessionRequest) (*controllerv1.CreateSessionResponse, error) {
	by, err := rpc.PeerIdentity(ctx)
	switch {
	case err != nil:
		return nil, err
	case p.cfg.Address == "":
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "the dashboard is not enabled on this controller; add this to the controller's configuration and restart it:\n  web: {address: \"IP:8480\"}")
	case req.GetRole() != pki.RoleAdmin && req.GetRole() != pki.RoleViewer:
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "role %q: choose viewer or admin", req.GetRole())
	case !spec.IsName(req.GetName()) || len(req.GetName()) > maxName:
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "name %q: use up to %d lower-case letters, digits and inner hyphens", req.GetName(), maxName)
	}

	all, err := p.listAndPruneSessions(ctx)
	if err != nil {
		return nil, err
	}
	if len(all) >= maxSessions {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "too many sessions (%d); %v", len(all), remediation.Sessions.To("to list the sessions that you can revoke"))
	}

	secret := rand.Text()
	now := p.now().UTC()
	s := store.Session{
		ID: strings.ToLower(rand.Text()[:12]), Hash: pki.SecretHash([]byte(secret)), Name: req.GetName(), Role: req.GetRole(), By: by.String(),
		Created: now, Expires: now.Add(linkLifetime),
	}
	if _, err := p.table.Put(ctx, s); err != nil {
		return nil, err
	}
	return &controllerv1.CreateSessionResponse{Url: p.url() + "/invitation?token=" + s.ID + "." + secret, Status: s.Status()}, nil
}

// ListSessions lists the browsers that have access, and the unused links.
func (p *Portal) ListSessions(ctx context.Context, _ *controllerv1.ListSessionsRequest) (*controllerv1.ListSessionsResponse, error) {
	all, err := p.listAndPruneSessions(ctx)
	if err != nil {
		return nil, err
	}
	resp := new(controllerv1.ListSessionsResponse)
	for _, s := range all {
		resp.Sessions = append(resp.Sessions, s.Status())
	}
	return resp, nil
}

// RevokeSession ends the access of one browser, and closes its pages.
func (p *Portal) RevokeSession(ctx context.Context, req *controllerv1.RevokeSessionRequest) (*controllerv1.RevokeSessionResponse, error) {
	if _, err := p.table.Get(ctx, req.GetId()); err != nil {
		return nil, err
	}
	if err := p.table.Delete(ctx, req.GetId()); err != nil {
		return nil, err
	}
	p.closeSessionPages(req.GetId())
	return &controllerv1.RevokeSessionResponse{}, nil
}

// listAndPruneSessions returns the sessions, newest first, and deletes those that have expired.
func (p *Portal) listAndPruneSessions(ctx context.Context) ([]store.Session, error) {
	all, err := p.table.All(ctx)
	if err != nil {
		return nil, err
	}
	var valid []store.Session
	for _, s := range all {
		if p.now().Before(s.Expires) {
			valid = append(valid, s)
		} else if err := p.table.Delete(ctx, s.ID); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(valid, func(a, b store.Session) int { return b.Created.Compare(a.Created) })
	return valid, nil
}

// findSession returns the session for the ID.SECRET of a cookie (opened) or of a link. A link's secret does not work as a
// cookie, nor the reverse.
func (p *Portal) findSession(ctx context.Context, text string, opened bool) (store.Session, error) {
	id, secret, _ := strings.Cut(text, ".")
	denied := errdefs.Errorf(errdefs.ErrDenied, "This link or session is not valid any more.")
	if len(id) != 12 || !spec.IsName(id) {
		return store.Session{}, denied
	}

	s, err := p.table.Get(ctx, id)
	switch {
	case errdefs.KindOf(err) == errdefs.ErrNotFound:
		return s, denied
	case err != nil:
		return s, err
	}

	hash := pki.SecretHash([]byte(secret))
	wrongSecret := subtle.ConstantTimeCompare([]byte(s.Hash), []byte(hash)) != 1
	expired := !p.now().Before(s.Expires)
	wrongUse := s.Opened.IsZero() == opened
	if wrongSecret || expired || wrongUse {
		return store.Session{}, denied
	}
	return s, nil
}

// ServeHTTP implements http.Handler.
func (p *Portal) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case strings.HasPrefix(r.URL.Path, "/static/"):
		web.Static().ServeHTTP(w, r)
	case r.URL.Path == "/invitation":
		web.Secure(http.HandlerFunc(p.serveInvitation)).ServeHTTP(w, r)
	case web.IsSignOut(r):
		web.Secure(http.HandlerFunc(p.signOut)).ServeHTTP(w, r)
	default:
		p.servePage(w, r)
	}
}

// servePage serves a page to a browser with a session, and tells any other how to get one.
func (p *Portal) servePage(w http.ResponseWriter, r *http.Request) {
	var site http.Handler
	s, err := p.sessionOfCookie(r)
	if err == nil {
		site, err = p.siteOf(s)
	}

	switch {
	case err == nil:
		site.ServeHTTP(w, r)
	case errors.Is(err, http.ErrNoCookie):
		noAccessHandler(howToGetAccess()).ServeHTTP(w, r)
	case errors.Is(err, errdefs.ErrDenied):
		text := "This browser's access was revoked, or has expired. " + howToGetAccess()
		web.LoginPage{Title: web.AccessEnded, Text: text}.Handler(http.StatusForbidden).ServeHTTP(w, r)
	default:
		page := web.LoginPage{Title: "The controller does not respond", Text: "The controller cannot read its sessions. Try again in a moment."}
		page.Handler(http.StatusServiceUnavailable).ServeHTTP(w, r)
	}
}

func howToGetAccess() string {
	return "To get access, ask an admin for a link. " + remediation.Dashboard.To("Admins create one with", "--invite", "viewer").String()
}

// signOut ends the session of the browser that asks, so that a copy of its cookie stops working too.
func (p *Portal) signOut(w http.ResponseWriter, r *http.Request) {
	s, err := p.sessionOfCookie(r)
	if err == nil {
		_, err = p.RevokeSession(r.Context(), &controllerv1.RevokeSessionRequest{Id: s.ID})
	}
	switch {
	case err == nil:
		p.log.Info("session closed", "session", s.ID, "role", s.Role, "name", s.Name, "from", r.RemoteAddr)
	case errors.Is(err, http.ErrNoCookie), errors.Is(err, errdefs.ErrDenied), errors.Is(err, errdefs.ErrNotFound): // it has ended before
	default:
		page := web.LoginPage{Title: "You are still signed in", Text: "The controller cannot change its sessions.", Action: r.URL.Path, Button: "Try again"}
		page.Handler(http.StatusServiceUnavailable).ServeHTTP(w, r)
		return
	}

	http.SetCookie(w, &http.Cookie{Name: cookieName, Path: "/", MaxAge: -1, Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode})
	web.LoginPage{Title: "You are signed out", Text: howToGetAccess()}.Handler(http.StatusOK).ServeHTTP(w, r)
}

// sessionOfCookie returns the session that a request's cookie names.
func (p *Portal) sessionOfCookie(r *http.Request) (store.Session, error) {
	cookie, err := r.Cookie(cookieName)
	if err != nil {
		return store.Session{}, err
	}
	return p.findSession(r.Context(), cookie.Value, true)
}

func noAccessHandler(text string) http.Handler {
	return web.LoginPage{Title: "No access", Text: text}.Handler(http.StatusForbidden)
}

// serveInvitation shows what a link grants, and opens the session when the person agrees. A GET does not use up the
// link, because messengers fetch links to show a preview.
func (p *Portal) serveInvitation(w http.ResponseWriter, r *http.Request) {
	token := r.URL.Query().Get("token")
	s, err := p.findSession(r.Context(), token, false)
	if err != nil {
		noAccessHandler("This link is not valid any more. Each link works once, for 15 minutes. Ask for a new one.").ServeHTTP(w, r)
		return
	}

	if r.Method != http.MethodPost {
		web.LoginPage{
			Title: "homelab", Text: "This link, made by " + s.By + ", gives this browser access as " + s.Role + " for 90 days.",
			Action: "/invitation?token=" + url.QueryEscape(token), Button: "Open the dashboard",
		}.Handler(http.StatusOK).ServeHTTP(w, r)
		return
	}

	secret := rand.Text()
	s.Hash = pki.SecretHash([]byte(secret))
	s.Opened = p.now().UTC()
	s.Expires = p.now().Add(sessionLifetime).UTC()
	if ok, err := p.table.Put(r.Context(), s); err != nil || !ok {
		noAccessHandler("This link was just used.").ServeHTTP(w, r)
		return
	}

	p.log.Info("session opened", "session", s.ID, "role", s.Role, "name", s.Name, "from", r.RemoteAddr)
	http.SetCookie(w, &http.Cookie{
		Name: cookieName, Value: s.ID + "." + secret, Path: "/", MaxAge: int(sessionLifetime.Seconds()), Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
	http.Redirect(w, r, "/", http.StatusSeeOther)
}
