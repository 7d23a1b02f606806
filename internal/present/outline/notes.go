package outline

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// generalizeNotes gives the same text to remarks that differ only in the guest that their commands name, so that they are
// printed once. A note that blocks a guest keeps its commands, because the user needs to copy them.
func generalizeNotes(notes []*homelabv1.Note) []*homelabv1.Note {
	count := map[string]int{}
	for _, n := range notes {
		count[generalText(n)]++
	}

	general := slices.Clone(notes)
	for i, n := range notes {
		if text := generalText(n); count[text] > 1 && !blocksGuest(n) {
			general[i] = proto.CloneOf(n)
			general[i].Text = text
		}
	}
	return general
}

// generalText returns the text of a note, with GUEST in place of its guest in the commands.
func generalText(n *homelabv1.Note) string {
	text := n.GetText()
	for _, fix := range remediation.FromProtos(n.GetWaysOut()) {
		if i := slices.Index(fix.Args, n.GetGuest()); i >= 0 {
			general := fix
			general.Args = slices.Clone(fix.Args)
			general.Args[i] = "GUEST"
			text = strings.ReplaceAll(text, fix.String(), general.String())
		}
	}
	return text
}

// extractSharedRemarks removes the remarks that guests of different blocks have in common, and returns a group for each
// removed note. A note that blocks a guest stays beside that guest's steps.
func extractSharedRemarks(blocks []block) (extracted []*group) {
	blockCount := map[string]int{}
	for _, b := range blocks {
		texts := map[string]bool{}
		for _, g := range b {
			for _, n := range g.notes {
				texts[n.GetText()] = true
			}
		}
		for text := range texts {
			blockCount[text]++
		}
	}

	for _, g := range slices.Concat(blocks...) {
		var own []*homelabv1.Note
		for _, n := range g.notes {
			if g.guest != "" && !blocksGuest(n) && blockCount[n.GetText()] > 1 {
				extracted = append(extracted, &group{guest: g.guest, host: g.host, notes: []*homelabv1.Note{n}})
			} else {
				own = append(own, n)
			}
		}
		g.notes = own
	}
	return extracted
}

// blocksGuest reports whether a note says why something is left undone.
func blocksGuest(n *homelabv1.Note) bool {
	switch n.GetKind() {
	case homelabv1.NoteKind_NOTE_KIND_UNCHANGED, homelabv1.NoteKind_NOTE_KIND_INFO, homelabv1.NoteKind_NOTE_KIND_WARNING:
		return false
	}
	return true
}

// MergeNotes returns each different text of the notes once, after the names of its subjects.
func MergeNotes(notes []*homelabv1.Note, subjectOf func(*homelabv1.Note) string) (merged []string) {
	var texts []string
	subjects := map[string][]string{}
	for _, n := range generalizeNotes(notes) {
		text := n.GetText()
		if !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
		if name := subjectOf(n); name != "" && !slices.Contains(subjects[text], name) {
			subjects[text] = append(subjects[text], name)
		}
	}

	for _, text := range texts {
		merged = append(merged, human.Join(": ", human.Enumerate(subjects[text]), text))
	}
	return merged
}

// countBlockedUnchanged counts the guests that are noted as unchanged, and that another note blocks. A summary counts
// them only as blocked.
func countBlockedUnchanged(notes []*homelabv1.Note) (count int) {
	blocked := map[string]bool{}
	for _, n := range notes {
		if n.GetGuest() != "" && blocksGuest(n) {
			blocked[n.GetGuest()] = true
		}
	}

	for _, n := range notes {
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_UNCHANGED && blocked[n.GetGuest()] {
			count++
		}
	}
	return count
}

// noteText returns the text of a note, with the end of its wait if it has one.
func (o describer) noteText(n *homelabv1.Note) string {
	if o.brief && n.GetCause() == homelabv1.Cause_CAUSE_STANDING {
		return human.FirstLine(n.GetText())
	}
	if n.GetUntil() == nil {
		return n.GetText()
	}
	return strings.TrimSuffix(n.GetText(), ".") + "; until " + words.FormatFuture(n.GetUntil().AsTime(), o.now)
}

// noteStyle is how a note's kind is shown.
type noteStyle struct {
	mark, Word string
	tone       Tone
}

// NoteStyles holds the style of each kind of note. Unchanged guests have no style, because they are only counted.
var NoteStyles = map[homelabv1.NoteKind]noteStyle{
	homelabv1.NoteKind_NOTE_KIND_SKIPPED: {"-", "skipped", Caution},
	homelabv1.NoteKind_NOTE_KIND_REFUSED: {"!", "refused", Danger},
	homelabv1.NoteKind_NOTE_KIND_BUSY:    {"-", "busy", Caution},
	homelabv1.NoteKind_NOTE_KIND_INFO:    {" ", "note", Plain},
	homelabv1.NoteKind_NOTE_KIND_WARNING: {"!", "warning", Caution},
	homelabv1.NoteKind_NOTE_KIND_WAITING: {"-", "waiting", Caution},
}
