// Package block holds the reasons for which the planner leaves something alone.
//
// A Reason has a kind, because users react to each kind differently: a refusal stays until a user changes
// something, while an unknown or busy state may end by the next observation. Reasons collects all reasons
// against one action, so that a user can correct them together.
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

// Blocks reports whether r is set.
func (r Reason) Blocks() bool { return r.Kind != homelabv1.NoteKind_NOTE_KIND_UNSPECIFIED }

// After returns the reason with text as its prefix. The zero Reason stays zero.
func (r Reason) After(text string) Reason {
	if r.Blocks() {
		r.Text = text + r.Text
	}
	return r
}

// Refused returns a reason that stays until a user changes something.
func Refused(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_REFUSED, Text: text}
}

// Skipped returns a reason that lasts while information is missing.
func Skipped(text string) Reason {
	return Reason{Kind: homelabv1.NoteKind_NOTE_KIND_SKIPPED, Text: text}
}

// Busy returns a reason that lasts while other work is in progress.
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

// Reasons collects the reasons against one action.
type Reasons []Reason

// Add appends r unless it is the zero Reason.
func (all *Reasons) Add(r Reason) {
	if r.Blocks() {
		*all = append(*all, r)
	}
}

// Refuse adds a refusal.
func (all *Reasons) Refuse(format string, args ...any) {
	all.Add(Refused(fmt.Sprintf(format, args...)))
}

// Unknown adds a Skipped reason, for missing information.
func (all *Reasons) Unknown(format string, args ...any) {
	all.Add(Skipped(fmt.Sprintf(format, args...)))
}

// Reason joins all reasons of the most severe kind: refused, then busy, then skipped. If there are only other
// kinds, it returns the first reason.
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
