// Package outline describes a plan for people: its entries by guest, with their reasons, losses and warnings. The terminal and the
// dashboard show all of this description, and choose only its layout.
package outline

import (
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Section describes one phase of a plan. A screen shows its fields in this order.
type Section struct {
	// Intro introduces a phase that follows under the same confirmation.
	Intro string
	// Spec is set if the fleet has several.
	Spec, Title string
	// Sentences concern the whole phase, such as the settings of the Spec that change.
	Sentences []string
	// Assigned are the values that are assigned automatically.
	Assigned  []Assignment
	NewGuests *Table
	Entries   []Entry
	Summary   string
	// Recreations and Moves announce the guests that are recreated, or that move, afterwards.
	Recreations, Moves string

	// IsStage is true for the sections of an update or a reboot. Only the last one has a Summary.
	IsStage bool
	// IsIdle is true if the phase affects no VM, and leaves nothing undone.
	IsIdle bool
}

// Assignment has values that the Spec leaves open, with the subjects that get them.
type Assignment struct{ Names, Values string }

// Table has a row for each guest that is only created.
type Table struct {
	Columns []string
	Rows    [][]string
	Remarks []string
}

// Entry is what happens to an image, a host, the cluster, or some guests.
type Entry struct {
	// Heading names the subjects. A screen may break the line between its items.
	Heading []string
	Lines   []Line
}

// Line is a step, a change, a loss or a note. Without a Word, it continues the line before it.
type Line struct {
	Form       Form
	Mark, Word string
	Tone       Tone
	Text       string
	// Aside is the loss of a step, the cost of a change, or the reason for a link.
	Aside     string
	AsideTone Tone
}

// Form says what a Line is about.
type Form int

// The forms of a Line.
const (
	Sentence Form = iota // an effect, a loss or a note
	Step                 // a step that only follows from the effect
	Link                 // some steps of a chain
	Setting              // the change of a setting
)

// Tone says how much attention a text needs.
type Tone int

// The tones.
const (
	Plain Tone = iota
	Quiet
	Good
	Caution
	Danger
)

// describer holds the options of a description.
type describer struct {
	now     time.Time
	verbose bool
	brief   bool // standing notes take one line
}

// Of describes a plan, and all phases that its confirmation covers. With verbose, it also has routine steps, and the steps and assigned
// values of new guests.
func Of(p *homelabv1.Plan, verbose bool, now time.Time) []Section {
	o := describer{now: now, verbose: verbose}
	if len(p.GetNext().GetParts()) > 0 {
		return o.describeStages(p)
	}

	o.brief = !verbose && (SpecIsApplied(p) || p.GetSpecChange().GetRefused())
	sections := []Section{o.describePhase(p)}
	preview := p.GetNext().GetPreview()
	if len(preview.GetSteps()) > 0 {
		later := Of(preview, verbose, now)
		later[0].Intro = words.NextPhase(p)
		return append(sections, later...)
	}

	notesMatter := p.GetForgetsCluster() || len(p.GetNext().GetSpecs()) > 0 || CountNotes(preview).Refused > 0
	if notes := o.entries(groupByGuest(preview)); notesMatter && len(notes) > 0 {
		sections = append(sections, Section{Intro: "In the next phase", Entries: notes})
	}
	return sections
}

func (o describer) describePhase(p *homelabv1.Plan) Section {
	all := groupByGuest(p)
	var created newGuests
	if !o.verbose {
		for _, g := range all {
			g.dropSetUpChanges()
		}
		created = newGuestsOf(p, all)
	}
	images := xslices.Without(p.GetSteps(), created.covers)

	s := Section{
		Title: p.GetTitle(), Sentences: specChangeLines(p.GetSpecChange()), Recreations: words.LaterRecreations(p),
		Assigned: assignments(created.otherChoices(p.GetChoices())), NewGuests: created.table(p.GetChoices()),
		Entries: slices.Concat(imageEntries(images), o.entries(created.remainingGroups(all))),
	}
	if p.GetSpecChange().GetReplaces() == "" {
		s.Spec = p.GetSpec()
	}

	c := CountNotes(p)
	changesNothing := len(p.GetSteps()) == 0 && !p.GetForgetsCluster() && p.GetDrain() == nil
	s.Moves = words.LaterMoves(p)
	s.IsIdle = changesNothing && c.Skipped+c.Refused+c.Waiting == 0
	if s.IsIdle {
		s.Summary = summarizeIdle(p)
	} else {
		s.Summary = summarize(p, all, slices.Concat(images, created.fetches))
	}
	return s
}

// OtherCluster returns the warnings that a snapshot is of another cluster. They stand above all phases of a restore.
func OtherCluster(p *homelabv1.Plan) (texts []string) {
	for _, n := range p.GetNotes() {
		if n.GetCause() == homelabv1.Cause_CAUSE_OTHER_CLUSTER {
			texts = append(texts, n.GetText())
		}
	}
	return texts
}

// SpecChange describes a new or renamed Spec, the guests that are no longer managed, and the settings that change. It
// returns "" if there is none of that.
func SpecChange(c *homelabv1.SpecChange) string { return strings.Join(specChangeLines(c), "\n") }

func specChangeLines(c *homelabv1.SpecChange) []string {
	lines := words.SpecChange(c)
	for _, s := range c.GetSettings() {
		lines = append(lines, human.Join(": ", s.GetKey(), s.GetText()))
	}
	return lines
}

// SpecIsApplied reports whether the Spec of a plan is already applied, so that the user has seen its warnings. A fleet's
// first Spec has no SpecChange either, but none of its guests is unchanged.
func SpecIsApplied(p *homelabv1.Plan) bool {
	return p.GetSpecChange() == nil && CountNotes(p).Unchanged > 0
}
