package cli

import (
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
)

// problemDoc is one problem in JSON; its fields are a contract.
type problemDoc struct {
	ID          problem.ID          `json:"id"`
	Kind        problem.Kind        `json:"kind"`
	SubjectType problem.SubjectType `json:"subjectType"`
	Subject     string              `json:"subject"`
	Severity    string              `json:"severity"`
	Since       *string             `json:"since"`
	Intended    bool                `json:"intended"`
	// Cause is the id of the problem below which this one is listed.
	Cause   *problem.ID `json:"cause"`
	Text    string      `json:"text"`
	Command string      `json:"command"`
	// CommandHost is where to type the command. It is empty for a command of hlctl.
	CommandHost string `json:"commandHost"`
	// Spec is set for a problem of one of several Specs.
	Spec  string   `json:"spec,omitempty"`
	Fixes []fixDoc `json:"waysOut"`
}

func problemsJSON(list problem.List) []problemDoc {
	docs := []problemDoc{}
	for _, p := range list {
		first := p.Fix.FirstCommand()
		doc := problemDoc{
			ID: p.ID(), Kind: p.Kind, SubjectType: p.Subject.Type, Subject: p.Subject.Name, Severity: p.Severity.String(),
			Since: terminal.TimeOrNull(p.Since), Intended: p.Intended, Text: p.Text(), Command: first.Line(), CommandHost: first.Host, Spec: p.Spec,
			Fixes: fixesJSON(p.Fixes()),
		}
		if p.Cause != "" {
			doc.Cause = &p.Cause
		}
		docs = append(docs, doc)
	}
	return docs
}

// showProblems prints each root cause with the problems below it, and the fix.
func showProblems(term *terminal.Terminal, list problem.List) {
	for _, e := range list.Entries() {
		showProblemEntry(term, e, "")
	}
}

// showProblemEntry prints one entry, after a label that may be empty.
func showProblemEntry(term *terminal.Terminal, e problem.Entry, label string) {
	indent := 2 + len(label)
	line := func(more int, text string) {
		term.Printf("%*s%s\n", indent+more, "", term.Wrap(text, indent+more))
	}

	if !e.Since.IsZero() {
		e.Title += ", since " + terminal.FormatPast(e.Since, term.Now())
	}
	mark := term.Paint(terminal.Red, "!")
	text := e.Text()
	switch e.Severity {
	case problem.Warning:
		mark = term.Paint(terminal.Yellow, "!")
		text = "warning: " + text
	case problem.Info, problem.None:
		mark = term.Paint(terminal.Dim, "-")
	case problem.Critical:
	}

	term.Printf("%s %s%s\n", mark, label, term.Wrap(text, indent))
	for _, p := range e.Below {
		term.Printf("%*s- %s\n", indent, "", term.Wrap(p.Text(), indent+2))
		for _, advice := range p.Advice() {
			line(2, advice)
		}
	}
	for _, advice := range e.Advice() {
		line(0, advice)
	}
}

// showUnreachableHosts prints the hosts that could not be asked.
func showUnreachableHosts(term *terminal.Terminal, notes []*homelabv1.Note) {
	for _, n := range notes {
		term.Printf("%s %s\n", term.Paint(terminal.Red, "!"), term.Wrap(n.GetHost()+" did not respond: "+n.GetText(), 2))
	}
}

// parenthesize returns " (text)", or "" for an empty text.
func parenthesize(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}
