package outline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/words"
)

// summarize returns the last sentence of a plan that has steps, or leaves something undone. images are its steps on images.
func summarize(p *homelabv1.Plan, all []*group, images []*homelabv1.Step) string {
	removals, additions := imageSummary(images)
	sum := slices.Concat(removals, effectSummary(all), additions)
	switch {
	case p.GetForgetsCluster() && p.GetNext() != nil:
		sum = append(sum, "the cluster to replace")
	case p.GetForgetsCluster():
		sum = append(sum, "the cluster to remove")
	case len(p.GetSteps()) == 0 && p.GetDrain() != nil:
		sum = append(sum, "the guests of "+p.GetDrain().GetHost()+" stay stopped while the host is drained")
	case len(p.GetSteps()) == 0:
		sum = append(sum, "nothing to do now")
	}
	sum = append(sum, CountNotes(p).summaryParts()...)
	return strings.Join(sum, ", ") + "."
}

// summarizeIdle is summarize for a plan that affects no VM, and leaves nothing undone.
func summarizeIdle(p *homelabv1.Plan) string {
	healthy := words.AllHealthy(CountNotes(p).Unchanged)
	if ChangesSettings(p) {
		return healthy + ". Only the settings above change, and no VM is affected."
	}
	return healthy + ", nothing to do."
}

// ChangesSettings reports whether a plan changes settings of the Spec that belong to no guest.
func ChangesSettings(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSpecChange().GetSettings(), func(s *homelabv1.SettingChange) bool { return s.GetKey() != "" })
}

// effectSummary counts the groups by their effect, for the summary of a plan.
func effectSummary(all []*group) (sum []string) {
	for _, d := range append(slices.Clone(words.All), words.Rename, words.Reclaim, awaiting) {
		switch d {
		case changing:
			continue
		case words.Restart: // count the changes first, because they cause most restarts
			sum = append(sum, summaryPart(changing, countChangedGuests(all))...)
		}

		n := 0
		for _, g := range all {
			if g.effect == d {
				n++
			}
		}
		sum = append(sum, summaryPart(d, n)...)
	}
	return sum
}

// summaryPart returns the part of a plan's summary for n guests, such as "2 to recreate", or nothing for none.
func summaryPart(d *words.Effect, n int) []string {
	if n > 0 && strings.Contains(d.Sum, "%s") {
		what := "guest"
		if action.Of(d.Needs[0]).Subject == action.Host {
			what = "host"
		}
		return []string{fmt.Sprintf(d.Sum, plural(n, what, what+"s"))}
	}
	return FormatCounts(
		LabelledCount{n, cmp.Or(d.Sum, "to "+d.Word)})
}

// CountNotes counts the notes of a plan by kind.
func CountNotes(p *homelabv1.Plan) Counts {
	c := Counts{alsoBlocked: countBlockedUnchanged(p.GetNotes())}
	for _, n := range p.GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_UNCHANGED:
			c.Unchanged++
		case homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_BUSY:
			c.Skipped++
		case homelabv1.NoteKind_NOTE_KIND_REFUSED:
			c.Refused++
		case homelabv1.NoteKind_NOTE_KIND_WAITING:
			c.Waiting++
		}
	}
	return c
}

// Counts are the numbers of a plan's notes.
type Counts struct {
	Unchanged, Waiting, Skipped, Refused int

	alsoBlocked int // of the unchanged guests
}

func (c Counts) summaryParts() []string {
	return FormatCounts(LabelledCount{c.Unchanged - c.alsoBlocked, "unchanged"}, LabelledCount{c.Waiting, "waiting"},
		LabelledCount{c.Skipped, "skipped"}, LabelledCount{c.Refused, "refused"},
	)
}

// LabelledCount is a count with its label.
type LabelledCount struct {
	N    int
	Word string
}

// FormatCounts formats the parts whose count is not zero.
func FormatCounts(list ...LabelledCount) []string {
	var texts []string
	for _, p := range list {
		if p.N > 0 {
			texts = append(texts, fmt.Sprintf("%d %s", p.N, p.Word))
		}
	}
	return texts
}

func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
