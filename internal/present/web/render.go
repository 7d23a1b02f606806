package web

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"html/template"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// The timeouts of the calls for one page: usually, and while the controller is unreachable.
const (
	viewTimeout    = 2 * time.Minute
	oldViewTimeout = 3 * time.Second
)

//go:embed pages
var templates embed.FS

// renderer renders views as HTML.
type renderer struct{ all *template.Template }

// frame holds the content of a page, and the data that all pages show around it.
type frame struct {
	Page, Title, Who string
	Admin            bool
	Live             bool // whether the content follows the fleet
	Summary          pageSummary
	Content          any
	Confirmation     confirmation
	Error            string
}

// pageSummary is the summary, and the planned reboot that explains it if the controller or the dashboard stops responding.
type pageSummary struct {
	summary
	Reboot string // a headline; empty if no host is rebooting
}

func (s *site) newPageSummary(fleet *report, at time.Time) pageSummary {
	sum := pageSummary{summary: newSummary(fleet, at)}
	now, _ := s.watch.current()
	if host := now.requests.rebootingHost(at); host != "" {
		sum.Reboot = rebootHeadline(host)
	}
	return sum
}

// tab is a link to a page at the top of all pages.
type tab struct {
	Href, Text string
	Current    bool
}

func newTab(f interface{ page() string }, href, page, text string) tab {
	return tab{href, text, f.page() == page}
}

func (f frame) page() string { return f.Page }

func newRenderer() *renderer {
	version := staticVersion()
	t := template.New("").Funcs(template.FuncMap{
		"static":  func(name string) string { return "/static/" + name + "?" + version },
		"version": func() string { return version },
		"count":   countWithNoun, "number": formatNumber, "firstLine": human.FirstLine,
		"tab": newTab, "forSpec": withSpecParam, "tone": toneClass,
		"list": func(values ...any) []any { return values },
		"rest": func(text string) string { _, rest, _ := strings.Cut(text, "\n"); return rest },
	})
	return &renderer{template.Must(t.ParseFS(templates, "pages/*.html"))}
}

// staticVersion returns a value that changes with any static file.
func staticVersion() string {
	sum := sha256.New()
	err := fs.WalkDir(static, "static", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := static.ReadFile(path)
		sum.Write(data)
		return err
	})
	if err != nil {
		panic(err) // the files are part of the program
	}
	return hex.EncodeToString(sum.Sum(nil)[:6])
}

// renderMain renders the content of a page without its frame.
func (r *renderer) renderMain(f frame) ([]byte, error) {
	var out bytes.Buffer
	name := f.Page
	if f.Error != "" {
		name = "error"
	}
	err := r.all.ExecuteTemplate(&out, name, f)
	return out.Bytes(), err
}

// renderSummary renders the part above the content.
func (r *renderer) renderSummary(s pageSummary) ([]byte, error) {
	var out bytes.Buffer
	err := r.all.ExecuteTemplate(&out, "summary", s)
	return out.Bytes(), err
}

// renderPage renders a page with its frame.
func (r *renderer) renderPage(f frame) ([]byte, error) {
	content, err := r.renderMain(f)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = r.all.ExecuteTemplate(&out, "frame", struct {
		frame
		Main template.HTML
	}{f, template.HTML(content)}) // our own templates escaped it
	return out.Bytes(), err
}

func (s *site) newFrame(fleet *report, name, title string) frame {
	return frame{Page: name, Title: title, Who: s.Who, Admin: s.Admin, Summary: s.newPageSummary(fleet, s.Now())}
}

// buildFrame builds the content of a page, and returns the HTTP status. An error replaces the content.
func (s *site) buildFrame(r *http.Request, p page, fleet *report) (frame, int) {
	f := s.newFrame(fleet, p.name, p.title)
	timeout := viewTimeout
	f.Live = p.depends != nil
	if fleet.stale {
		timeout = oldViewTimeout
	}

	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	var view any
	var err error
	if p.isConfirmable {
		f.Confirmation, err = s.newConfirmation(ctx)
	}
	if err == nil {
		view, err = p.view(r.WithContext(ctx), fleet)
	}
	if err != nil {
		f.Error = s.explainError(err, f.Summary)
		return f, httpStatus(err)
	}

	f.Content = view
	if t, ok := view.(interface{ title() string }); ok {
		f.Title = t.title()
	}
	return f, http.StatusOK
}

// showPage writes a page, or only its content if the request has the header X-Content: main.
func (s *site) showPage(w http.ResponseWriter, r *http.Request, p page) {
	f, code := s.buildFrame(r, p, s.watch.recentReport(r.Context()))
	s.writeFrame(w, r, f, code)
}

func (s *site) writeFrame(w http.ResponseWriter, r *http.Request, f frame, code int) {
	render := s.pages.renderPage
	if r.Header.Get("X-Content") == "main" {
		render = s.pages.renderMain
	}
	page, err := render(f)
	if err != nil {
		s.Log.Error("page not rendered", "page", f.Page, "error", err)
		http.Error(w, "this page cannot be shown: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_, _ = w.Write(page)
}

func (s *site) showNotFound(w http.ResponseWriter, r *http.Request) {
	s.showError(w, r, "Not found", errdefs.Errorf(errdefs.ErrNotFound, "There is no page %s.", r.URL.Path))
}

func (s *site) showError(w http.ResponseWriter, r *http.Request, title string, err error) {
	f := s.newFrame(s.watch.recentReport(r.Context()), "", title)
	f.Error = s.explainError(err, f.Summary)
	s.writeFrame(w, r, f, httpStatus(err))
}

// explainError returns the text of an error, unless its advice would mislead the reader of a page.
func (s *site) explainError(err error, sum pageSummary) string {
	switch code := httpStatus(err); {
	case code == http.StatusBadGateway && sum.Reboot != "" && sum.Old != nil:
		return "This page is available again after the reboot."
	case code == http.StatusForbidden && s.Invited && !s.Admin:
		return "This browser has access as a viewer, and only admins can do this.\n" +
			remediation.Dashboard.To("An admin can create a link with that role", "--invite", "admin").String()
	}
	return errorText(err)
}

// errorText returns the message of an error without gRPC's prefix.
func errorText(err error) string {
	if s, ok := status.FromError(err); ok {
		return s.Message()
	}
	return err.Error()
}

func httpStatus(err error) int {
	switch errdefs.KindOf(rpc.FromStatus(err)) {
	case errdefs.ErrNotFound:
		return http.StatusNotFound
	case errdefs.ErrDenied:
		return http.StatusForbidden
	case errdefs.ErrInvalid:
		return http.StatusBadRequest
	case errdefs.ErrBusy, errdefs.ErrRefused, errdefs.ErrExists:
		return http.StatusConflict
	}
	return http.StatusBadGateway
}
