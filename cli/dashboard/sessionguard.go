package dashboard

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/homeiac/homelab/internal/present/web"
)

// sessionGuard admits only the user who started the dashboard. Every user of this machine can reach a loopback port, and so
// can web sites, through that user's browser.
type sessionGuard struct {
	host string // 127.0.0.1:PORT
	next http.Handler
	// token is in the printed URL. once is in the URL that the browser is started with. Other users can see that
	// URL in the process list, so it works only once.
	token, once string
	used        atomic.Bool

	mu       sync.Mutex
	sessions []session
}

// session is the access of one browser.
type session struct {
	cookie string
	ended  chan struct{} // closed when the browser signs out
}

func newSessionGuard(host string, next http.Handler) *sessionGuard {
	return &sessionGuard{host: host, next: next, token: rand.Text(), once: rand.Text()}
}

func (d *sessionGuard) url(token string) string { return "http://" + d.host + "/?token=" + token }

// cookieName returns the cookie's name. The name includes the port, because browsers send cookies to all ports of a
// host.
func (d *sessionGuard) cookieName() string {
	_, port, _ := strings.Cut(d.host, ":")
	return "homelab-" + port
}

// ServeHTTP implements http.Handler.
func (d *sessionGuard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	origin := r.Header.Get("Origin")
	switch token := r.URL.Query().Get("token"); {
	case r.Host != d.host:
		// A web site can point its own name at our address (DNS rebinding).
		refuse(w, "The dashboard is only available at "+d.host+".")
	case origin != "" && origin != "http://"+d.host:
		refuse(w, "Requests from other web sites are not allowed.")
	case r.Method == http.MethodGet && r.URL.Path == "/" && token != "":
		if !constantTimeEqual(token, d.token) && !(constantTimeEqual(token, d.once) && d.used.CompareAndSwap(false, true)) {
			refuse(w, "This URL is no longer valid. Open the URL that hlctl dashboard printed.")
			return
		}
		http.SetCookie(w, &http.Cookie{Name: d.cookieName(), Value: d.signIn(r), Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode})
		w.Header().Set("Referrer-Policy", "same-origin")
		w.Header().Set("Cache-Control", "no-store")
		http.Redirect(w, r, "/", http.StatusSeeOther)
	case strings.HasPrefix(r.URL.Path, "/static/"):
		web.Static().ServeHTTP(w, r)
	case web.IsSignOut(r):
		web.Secure(http.HandlerFunc(d.signOut)).ServeHTTP(w, r)
	default:
		d.servePage(w, r)
	}
}

// signIn returns the cookie of a browser's session. A browser has only one, so that signing out closes all its tabs.
func (d *sessionGuard) signIn(r *http.Request) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := d.indexOf(r); i >= 0 {
		return d.sessions[i].cookie
	}
	s := session{cookie: rand.Text(), ended: make(chan struct{})}
	d.sessions = append(d.sessions, s)
	return s.cookie
}

// indexOf returns the position of a request's session, or -1. The caller must hold mu.
func (d *sessionGuard) indexOf(r *http.Request) int {
	c, err := r.Cookie(d.cookieName())
	return slices.IndexFunc(d.sessions, func(s session) bool { return err == nil && constantTimeEqual(c.Value, s.cookie) })
}

// endOfSession returns the channel that is closed when a request's session ends, or nil if it has no session.
func (d *sessionGuard) endOfSession(r *http.Request) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := d.indexOf(r); i >= 0 {
		return d.sessions[i].ended
	}
	return nil
}

func (d *sessionGuard) signOut(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	if i := d.indexOf(r); i >= 0 {
		close(d.sessions[i].ended)
		d.sessions = slices.Delete(d.sessions, i, i+1)
	}
	d.mu.Unlock()

	page := web.LoginPage{Title: "You are signed out", Text: "To sign in again, open the address that hlctl dashboard printed."}
	page.Handler(http.StatusOK).ServeHTTP(w, r)
}

// servePage serves a browser that has a session, until that session ends.
func (d *sessionGuard) servePage(w http.ResponseWriter, r *http.Request) {
	ended := d.endOfSession(r)
	if ended == nil {
		web.LoginPage{Title: "No access", Text: "Open the address that hlctl dashboard printed."}.Handler(http.StatusForbidden).ServeHTTP(w, r)
		return
	}

	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	go func() {
		select {
		case <-ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	d.next.ServeHTTP(w, r.WithContext(ctx))
}

func refuse(w http.ResponseWriter, text string) {
	w.Header().Set("Cache-Control", "no-store")
	http.Error(w, text, http.StatusForbidden)
}

func constantTimeEqual(a, b string) bool {
	return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}
