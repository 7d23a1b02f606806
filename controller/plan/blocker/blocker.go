// Package blocker holds the reasons for which the planner leaves something alone.
//
// A Reason names its fixes twice: in its text for people, and as values for programs. It has a kind, because users react to each kind
// differently: a refusal stays until a user changes something, while an unknown or busy state may end by the next observation. Reasons
// collects all reasons against one action, so that a user can correct them together.
package blocker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// Reason is why something is not done. The zero Reason blocks nothing.
type Reason struct {
	Kind homelabv1.NoteKind
	Text string
	// Until is when a reason of the kind "waiting" ends; zero if that is unknown.
	Until time.Time
	// Cause is set only where a program must tell this reason from others.
	Cause homelabv1.Cause

	obstacle string             // the line of Text that the next fixes address
	fixes    *[]remediation.Fix // a pointer, so that reasons can be compared; the list never changes
}

// Fixes returns the fixes that Text names.
func (r Reason) Fixes() []remediation.Fix {
	if r.fixes == nil {
		return nil
	}
	return *r.fixes
}

// TextWithFixes returns the text with its fixes.
func (r Reason) TextWithFixes() remediation.Text {
	return remediation.Text{Words: r.Text, Fixes: r.Fixes()}
}

// With returns the reason with further fixes, each on a line of its own.
func (r Reason) With(fixes ...remediation.Fix) Reason {
	if len(fixes) == 0 {
		return r
	}
	all := slices.Clone(r.Fixes())
	for _, w := range fixes {
		w.Because = r.obstacle
		r.Text = r.Text + "\n" + w.String()
		all = append(all, w)
	}
	r.fixes = &all
	return r
}

// AddFixes adds fixes to a reason that Reasons has collected.
func (r *Reason) AddFixes(fixes ...remediation.Fix) { *r = r.With(fixes...) }

// And returns the reason with the text and the fixes of another reason below it.
func (r Reason) And(more Reason) Reason {
	r.Text += "\n" + more.Text
	r.obstacle = more.obstacle
	if more.fixes != nil {
		r.fixes = new(slices.Concat(r.Fixes(), more.Fixes()))
	}
	return r
}

// As returns the reason with the kind that a function such as Skipped gives. The zero Reason stays zero.
func (r Reason) As(kind func(string) Reason) Reason {
	if r.Blocks() {
		r.Kind = kind("").Kind
	}
	return r
}

// Headline returns the first line of the text.
func (r Reason) Headline() string {
	return human.FirstLine(r.Text)
}

// Line returns the text in one line.
func (r Reason) Line() string { return strings.ReplaceAll(r.Text, "\n", "; ") }

// Note returns the reason as a note of a plan.
func (r Reason) Note(guest, host string) *homelabv1.Note {
	n := &homelabv1.Note{Kind: r.Kind, Guest: guest, Host: host, Text: r.Text, Cause: cmp.Or(r.Cause, homelabv1.Cause_CAUSE_OTHER), WaysOut: remediation.ToProtos(r.Fixes())}
	if !r.Until.IsZero() {
		n.Until = timestamppb.New(r.Until)
	}
	return n
}

// Blocks reports whether r is set.
func (r Reason) Blocks() bool { return r.Kind != homelabv1.NoteKind_NOTE_KIND_UNSPECIFIED }

// WithPrefix returns the reason with text as its prefix. The zero Reason stays zero.
func (r Reason) WithPrefix(text string) Reason {
	if !r.Blocks() {
		return r
	}

	if r.Text == r.obstacle {
		r.obstacle = text + r.obstacle
	}
	r.Text = text + r.Text
	return r
}

// Below returns the reason below lines that give its context. The zero Reason stays zero.
func (r Reason) Below(context string) Reason {
	if r.Blocks() {
		r.Text = context + "\n" + r.Text
	}
	return r
}

// New returns a reason of the given kind. The first line of text states the obstacle, and further lines are details.
func New(kind homelabv1.NoteKind, text string) Reason {
	return Reason{Kind: kind, Text: text, obstacle: human.FirstLine(text)}
}

// Refused returns a reason that stays until a user changes something.
func Refused(text string) Reason {
	return New(homelabv1.NoteKind_NOTE_KIND_REFUSED, text)
}

// RefusedWith is Refused for a text that names its fixes.
func RefusedWith(text remediation.Text) Reason {
	r := Refused(text.Words)
	r.fixes = &text.Fixes
	return r
}

// Skipped returns a reason that lasts while information is missing.
func Skipped(text string) Reason {
	return New(homelabv1.NoteKind_NOTE_KIND_SKIPPED, text)
}

// Busy returns a reason that lasts while other work is in progress.
func Busy(text string) Reason {
	return New(homelabv1.NoteKind_NOTE_KIND_BUSY, text)
}

// Waiting returns a reason that ends by itself after a short time.
func Waiting(text string) Reason {
	return New(homelabv1.NoteKind_NOTE_KIND_WAITING, text)
}

// Unchanged returns the reason that there is nothing to do.
func Unchanged(text string) Reason {
	return New(homelabv1.NoteKind_NOTE_KIND_UNCHANGED, text)
}

// Info returns a remark. It does not make a run incomplete.
func Info(text string) Reason {
	return New(homelabv1.NoteKind_NOTE_KIND_INFO, text)
}

// Warning returns a remark about a risk.
func Warning(text string) Reason {
	return New(homelabv1.NoteKind_NOTE_KIND_WARNING, text)
}

// IsObstacle reports whether a kind of note says that something is refused, skipped or awaited.
func IsObstacle(kind homelabv1.NoteKind) bool {
	return slices.Contains([]homelabv1.NoteKind{
		homelabv1.NoteKind_NOTE_KIND_REFUSED, homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_BUSY, homelabv1.NoteKind_NOTE_KIND_WAITING,
	}, kind)
}

// Reasons collects the reasons against one action.
type Reasons []Reason

// Add appends r unless it is the zero Reason.
func (all *Reasons) Add(r Reason) {
	if r.Blocks() {
		*all = append(*all, r)
	}
}

// Refuse adds a refusal, and returns it for AddFixes.
func (all *Reasons) Refuse(format string, args ...any) *Reason {
	all.Add(Refused(fmt.Sprintf(format, args...)))
	return &(*all)[len(*all)-1]
}

// Unknown adds a Skipped reason, for missing information, and returns it for AddFixes.
func (all *Reasons) Unknown(format string, args ...any) *Reason {
	all.Add(Skipped(fmt.Sprintf(format, args...)))
	return &(*all)[len(*all)-1]
}

// AddOnce is Add, unless there is a reason with the same text.
func (all *Reasons) AddOnce(r Reason) {
	if !slices.ContainsFunc(*all, func(have Reason) bool { return have.Text == r.Text }) {
		all.Add(r)
	}
}

// Reason joins all reasons of the most severe kind: refused, then busy, then skipped. If there are only other
// kinds, it returns the first reason.
func (all *Reasons) Reason() Reason {
	for _, kind := range []homelabv1.NoteKind{
		homelabv1.NoteKind_NOTE_KIND_REFUSED, homelabv1.NoteKind_NOTE_KIND_BUSY, homelabv1.NoteKind_NOTE_KIND_SKIPPED,
	} {
		var joined Reason
		for _, r := range *all {
			switch {
			case r.Kind != kind:
			case joined.Blocks():
				joined = joined.And(r)
			default:
				joined = Reason{Kind: kind, Text: r.Text, obstacle: r.obstacle, fixes: r.fixes}
			}
		}
		if joined.Blocks() {
			return joined
		}
	}

	if len(*all) > 0 {
		return (*all)[0]
	}
	return Reason{}
}
