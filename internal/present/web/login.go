package web

import (
	"io/fs"
	"net/http"
)

// LoginPage is a page for somebody who has no access yet.
type LoginPage struct {
	Title, Text string
	// Action is the URL that the button posts to; empty for no button.
	Action, Button string
}

var loginRenderer = newRenderer()

// ShowLoginPage writes a LoginPage with the given status code.
func ShowLoginPage(w http.ResponseWriter, code int, e LoginPage) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_ = loginRenderer.all.ExecuteTemplate(w, "entrance", e)
}

// Static serves the static files, which contain nothing secret.
func Static() http.Handler {
	files, err := fs.Sub(static, "static")
	if err != nil {
		panic(err) // the folder is part of the program
	}
	return http.StripPrefix("/static/", withCacheHeaders(http.FileServerFS(files)))
}
