// Package block holds the reasons for which the planner leaves something alone.
//
// A Reason has a kind, since people react to it differently: a refusal stays until somebody
// changes something, while what is unknown or busy may be over at the next look. Reasons gathers
// all that speaks against one thing, so that a person can correct everything at once.
package block

import (
	"fmt"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Reason is why something is not done. The zero Reason blocks nothing.
type Reason struct {
	Kind homelabv1.NoteKind
	Text string
	// Until is when a reason of the kind "waiting" ends; zero if that is unknown.
	Until time.Time
	// Cause is set only where a program must tell this reason from others.
	Cause homelabv1.Cause
}

// Blocks says whether there is a reason.
func (r Reason) Blocks() bool { return r.Kind != homelabv1.NoteKind_NOTE_KIND_UNSPECIFIED }

// After puts a text before the reason. The zero Reason stays zero.
func (r Reason) After(text string) Reason {
	if r.Blocks() {
		r.Text = text + r.Text
	}
	return r
}

// Refused is a reason that stays until a person changes something.
func Refused(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_REFUSED, Text: text}
}

// Skipped is a reason for as long as something cannot be seen.
func Skipped(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_SKIPPED, Text: text}
}

// Busy is a reason for as long as something else is at work.
func Busy(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_BUSY, Text: text}
}

// Waiting returns a reason that ends by itself after a short time.
func Waiting(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_WAITING, Text: text}
}

// Unchanged returns the reason that there is nothing to do.
func Unchanged(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Text: text}
}

// Info returns a remark. It does not make a run incomplete.
func Info(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: text}
}

// Warning returns a remark about a risk.
func Warning(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_WARNING, Text: text}
}

// Reasons are all reasons against one thing.
type Reasons []Reason

// Add adds a reason, if there is one.
func (all *Reasons) Add(r Reason) {
	if r.Blocks() {
		*all = append(*all, r)
	}
}

// Refuse adds a refusal.
func (all *Reasons) Refuse(format string, args ...any) {
	all.Add(Refused(fmt.Sprintf(format, args...)))
}

// Unknown adds something that cannot be seen.
func (all *Reasons) Unknown(format string, args ...any) {
	all.Add(Skipped(fmt.Sprintf(format, args...)))
}

// Reason joins the refusals into one reason; without any, what is busy; without that, what is
// not known.
func (all *Reasons) Reason() Reason {
	for _, kind := range []homelabv1.NoteKind{
		homelabv1.NoteKind_NOTE_KIND_REFUSED, homelabv1.NoteKind_NOTE_KIND_BUSY, homelabv1.NoteKind_NOTE_KIND_SKIPPED,
	} {
		var texts []string
		for _, r := range *all {
			if r.Kind == kind {
				texts = append(texts, r.Text)
			}
		}
		if len(texts) > 0 {
			return Reason{Kind: kind, Text: strings.Join(texts, "\n")}
		}
	}
	if len(*all) > 0 {
		return (*all)[0]
	}
	return Reason{}
}
