package web

import (
	"io/fs"
	"net/http"
)

// Entrance is a page for somebody who has no access yet.
type Entrance struct {
	Title, Text string
	// Action is the URL that the button posts to; empty for no button.
	Action, Button string
}

var entrance = newRenderer()

// ShowEntrance writes an Entrance page with the given status code.
func ShowEntrance(w http.ResponseWriter, code int, e Entrance) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_ = entrance.all.ExecuteTemplate(w, "entrance", e)
}

// Static serves the static files, which contain nothing secret.
func Static() http.Handler {
	files, err := fs.Sub(static, "static")
	if err != nil {
		panic(err) // the folder is part of the program
	}
	return http.StripPrefix("/static/", cached(http.FileServerFS(files)))
}
