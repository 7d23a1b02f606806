package web

import (
	"net/url"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
)

// problemRow is one problem, with the problems that it explains.
type problemRow struct {
	Kind     problem.Kind
	Severity problem.Severity
	Class    string
	// Title is empty if the headline above it says the same.
	Title, Href, Detail, Age string
	Fixes                    []fixRow
	Below                    []problemRow
}

// fixRow is a fix, and for an admin the button that does its first step.
type fixRow struct {
	remediation.Fix
	Do *button
}

// link leads to a page. With Post, it is a button that acts at once.
type link struct{ Text, Href, Post, Guest string }

func guestPage(name string) string { return "/guests/" + url.PathEscape(name) }

func hostPage(name string) string { return "/hosts/" + url.PathEscape(name) }

// withSpecParam returns the link to a page that is about one Spec. An empty name changes nothing.
func withSpecParam(href, spec string) string {
	switch {
	case spec == "":
		return href
	case strings.Contains(href, "?"):
		return href + "&spec=" + url.QueryEscape(spec)
	}
	return href + "?spec=" + url.QueryEscape(spec)
}

func (r *report) problemRows(list problem.List, admin bool, now time.Time) []problemRow {
	newRow := func(p problem.Problem) problemRow {
		row := newProblemRow(p, now)
		if admin {
			for i, b := range r.buttonsFor(p) {
				row.Fixes[i].Do = b
			}
		}
		return row
	}

	var rows []problemRow
	for _, e := range list.Entries() {
		row := newRow(e.Problem)
		for _, p := range e.Below {
			below := newRow(p)
			if below.Age == row.Age {
				below.Age = ""
			}
			row.Below = append(row.Below, below)
		}
		rows = append(rows, row)
	}
	return rows
}

func newProblemRow(p problem.Problem, now time.Time) problemRow {
	row := problemRow{Kind: p.Kind, Severity: p.Severity, Class: classOf(p), Title: p.Title, Href: pageOf(p.Subject, p.Spec), Detail: p.Detail, Age: formatAge(p.Since, now)}
	for _, f := range p.Fixes() {
		row.Fixes = append(row.Fixes, fixRow{Fix: f.Explained()})
	}
	return row
}

// formatAge says how long a problem has lasted. It changes only once a minute, so that a page need not be built more often.
func formatAge(since, now time.Time) string {
	switch {
	case since.IsZero():
		return ""
	case now.Sub(since) < time.Minute:
		return "just now"
	}
	return "for " + formatAgo(since, now)
}

// pageOf returns the page of a subject; empty if it has none.
func pageOf(s problem.Subject, spec string) string {
	switch {
	case s.Type == problem.Guest && s.Name != "":
		return guestPage(s.Name)
	case s.Type == problem.Cluster:
		return withSpecParam("/cluster", spec)
	case s.Type == problem.Application:
		return "/#applications"
	case s.Host != "":
		return hostPage(s.Host)
	}
	return ""
}
