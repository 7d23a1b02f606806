package dashboard

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"strings"
	"sync/atomic"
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
	session     string // the cookie's value
}

func newSessionGuard(host string, next http.Handler) *sessionGuard {
	return &sessionGuard{host: host, next: next, token: rand.Text(), once: rand.Text(), session: rand.Text()}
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
		http.SetCookie(w, &http.Cookie{Name: d.cookieName(), Value: d.session, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode})
		w.Header().Set("Referrer-Policy", "same-origin")
		w.Header().Set("Cache-Control", "no-store")
		http.Redirect(w, r, "/", http.StatusSeeOther)
	default:
		if c, err := r.Cookie(d.cookieName()); err != nil || !constantTimeEqual(c.Value, d.session) {
			refuse(w, "Open the address that hlctl dashboard printed.")
			return
		}
		d.next.ServeHTTP(w, r)
	}
}

func refuse(w http.ResponseWriter, text string) {
	w.Header().Set("Cache-Control", "no-store")
	http.Error(w, text, http.StatusForbidden)
}

func constantTimeEqual(a, b string) bool {
	return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}
