package remediation

import (
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Text is a message, and the fixes that it contains. Code that reads or changes the advice uses Fixes.
// A command that is only in the words, such as in a guest's log, is not advice.
type Text struct {
	Words string
	Fixes []Fix
}

// Textf is like fmt.Sprintf, and keeps the fixes of each argument that is a Fix, a Text or an error.
func Textf(format string, args ...any) Text {
	return Text{Words: fmt.Sprintf(format, args...), Fixes: fixesAmong(args)}
}

func fixesAmong(args []any) (fixes []Fix) {
	for _, arg := range args {
		switch arg := arg.(type) {
		case Fix:
			fixes = append(fixes, arg)
		case Text:
			fixes = append(fixes, arg.Fixes...)
		case error:
			fixes = append(fixes, FixesIn(arg)...)
		}
	}
	return slices.DeleteFunc(fixes, func(w Fix) bool { return !w.Exists() })
}

// Message is a note or an event.
type Message interface {
	GetText() string
	GetWaysOut() []*homelabv1.WayOut
}

// TextIn returns the text of a note or an event.
func TextIn(m Message) Text { return Text{Words: m.GetText(), Fixes: FromProtos(m.GetWaysOut())} }

// Fields returns the text as the fields text and ways_out of a note or an event.
func (t Text) Fields() (string, []*homelabv1.WayOut) { return t.Words, ToProtos(t.Fixes) }

// Exists reports whether the text has words.
func (t Text) Exists() bool { return t.Words != "" }

// String returns the words.
func (t Text) String() string { return t.Words }

// ForSpec returns the text with its fixes meant for one of several Specs. An empty name changes nothing.
func (t Text) ForSpec(name string) Text {
	named := Text{Words: t.Words}
	for _, w := range t.Fixes {
		named.Fixes = append(named.Fixes, w.ForSpec(name))
		for step := &w; step != nil; step = step.Next {
			named.Words = strings.ReplaceAll(named.Words, step.firstStep().String(), step.firstStep().ForSpec(name).String())
		}
	}
	return named
}

// WithoutFixes returns the words without the fixes, for a screen that gives its own advice.
func (t Text) WithoutFixes() string {
	words := t.Words
	for _, w := range t.Fixes {
		if before, after, worded := strings.Cut(words, w.String()); worded {
			words = strings.TrimRight(before, ";, \n") + after
		}
	}
	return words
}

// firstStep returns the first step alone.
func (w Fix) firstStep() Fix {
	w.Next = nil
	return w
}
