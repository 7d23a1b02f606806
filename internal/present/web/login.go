package web

import (
	"io/fs"
	"net/http"
)

// LoginPage is a page for somebody who has no access.
type LoginPage struct {
	Title, Text string
	// Action is the URL that the button posts to; empty for no button.
	Action, Button string
}

// AccessEnded is the title of the page for a user who was revoked, or whose access has expired.
const AccessEnded = "Your access has ended"

// IsSignOut reports whether a request comes from the button that signs out. The server of the pages must handle it.
func IsSignOut(r *http.Request) bool { return r.Method == http.MethodPost && r.URL.Path == "/sign-out" }

var loginRenderer = newRenderer()

// Handler returns a handler that writes the page with the given status code. An open page gives up at 403, and tries again after
// any other error.
func (p LoginPage) Handler(code int) http.Handler {
	return Secure(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.WriteHeader(code)
		_ = loginRenderer.all.ExecuteTemplate(w, "entrance", p)
	}))
}

// Static serves the static files, which contain nothing secret.
func Static() http.Handler {
	files, err := fs.Sub(static, "static")
	if err != nil {
		panic(err) // the folder is part of the program
	}
	return http.StripPrefix("/static/", withCacheHeaders(http.FileServerFS(files)))
}
