// Package show presents plans and runs: the outline of a plan, a run as a live display, as lines or as JSON, and the
// final report. It calls no controller, and asks no questions.
package show

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/outline"
)

// Printer shows plans and runs on a terminal.
type Printer struct {
	*terminal.Terminal
	verbose bool
}

// Verbose returns a Printer that, if on, also shows routine steps, and the steps and assigned values of new guests.
func (pr Printer) Verbose(on bool) Printer { return Printer{Terminal: pr.Terminal, verbose: on} }

// markWidth is the column at which a sentence begins after its mark and word.
const markWidth = 16

var toneColours = map[outline.Tone]string{
	outline.Quiet: terminal.Dim, outline.Good: terminal.Green, outline.Caution: terminal.Yellow, outline.Danger: terminal.Red,
}

// ShowPlan prints a plan grouped by guest, with the reasons and with what it leaves alone. It ends with a summary,
// followed by next.
func (pr Printer) ShowPlan(p *homelabv1.Plan, next string) {
	sections := outline.Of(p, pr.verbose, pr.Now())
	first := sections[0]

	var beside, below, atEnd string
	switch {
	case next == "" || first.IsStage:
	case first.IsIdle && outline.ChangesSettings(p):
		below = "  " + next
	case len(p.GetSteps()) == 0:
	case p.GetForgetsCluster(): // next is a sentence about the second phase
		below = pr.Wrap(next, 0)
	case len(p.GetNext().GetPreview().GetSteps())+len(p.GetNext().GetRecreates()) > 0: // the command runs both phases
		atEnd = "  " + next + "\n"
	case len(pr.Wrap(first.Summary, 0))+3+len(next) > pr.Columns:
		below = "  " + next
	default:
		beside = "   " + next
	}
	if below != "" {
		beside = "\n" + below
	}

	pr.showSection(first, beside)
	for _, s := range sections[1:] {
		pr.showSection(s, "")
	}
	pr.Printf("%s", atEnd)
}

// showSection prints one phase of a plan. more follows its summary.
func (pr Printer) showSection(s outline.Section, more string) {
	if s.Intro != "" {
		pr.Printf("\n%s:\n\n", s.Intro)
	}
	if s.IsStage {
		pr.showStage(s)
		return
	}

	if s.Spec != "" {
		pr.Printf("Spec %s\n\n", s.Spec)
	}
	if s.Title != "" {
		pr.Printf("%s:\n\n", s.Title)
	}
	pr.showSentences(s.Sentences)
	if len(s.Sentences) > 0 {
		pr.Println()
	}

	pr.showAssignedValues(s.Assigned)
	if s.NewGuests != nil {
		pr.showNewGuests(s.NewGuests)
	}
	if s.NewGuests != nil && len(s.Entries) > 0 {
		pr.Println()
	}
	pr.showEntries(s.Entries)

	if s.IsIdle {
		pr.Println(s.Summary + more)
	} else if s.Summary != "" {
		pr.Printf("\n%s\n", pr.Wrap(s.Summary, 0)+more)
	}
	if s.Moves != "" {
		pr.Println(pr.Wrap(s.Moves, 0))
	}
	if s.Recreations != "" {
		pr.Printf("\n%s\n", pr.Paint(terminal.Red, pr.Wrap(s.Recreations, 0)))
	}
}

// showStage prints one phase of an update or a reboot, or the summary of all.
func (pr Printer) showStage(s outline.Section) {
	if len(s.Entries) > 0 {
		pr.Printf("%s:\n", s.Title)
	}
	pr.showSentences(s.Sentences)
	pr.showEntries(s.Entries)
	pr.Println(pr.Wrap(s.Summary, 0))
}

func (pr Printer) showSentences(texts []string) {
	for _, text := range texts {
		pr.Println(pr.Wrap(text, 2))
	}
}

func (pr Printer) showAssignedValues(all []outline.Assignment) {
	if len(all) == 0 {
		return
	}

	pr.Println("assigned automatically (later plans reuse these values)")
	for _, a := range all {
		names := "  " + pr.Wrap(a.Names, 2)
		if len(names) >= markWidth {
			pr.Println(names)
			names = ""
		}
		pr.Printf("%-*s%s\n", markWidth, names, pr.Wrap(a.Values, markWidth))
	}
	pr.Println()
}

func (pr Printer) showNewGuests(t *outline.Table) {
	var heading []string
	for _, column := range t.Columns {
		heading = append(heading, strings.ToUpper(column))
	}
	var rows [][]terminal.Cell
	for _, texts := range t.Rows {
		row := terminal.PlainRow(texts...)
		row[0].Colour = terminal.Green
		rows = append(rows, row)
	}

	pr.PrintTable(heading, rows)
	pr.Println()
	pr.showSentences(t.Remarks)
	pr.Println(pr.Wrap("To see all steps, assigned values and reasons, add --verbose.", 2))
}

func (pr Printer) showEntries(entries []outline.Entry) {
	for _, e := range entries {
		pr.Println(wrapItems(e.Heading, pr.Columns))
		width := settingsWidth(e.Lines)
		for _, l := range e.Lines {
			pr.showLine(l, width)
		}
	}
}

// wrapItems joins items, and breaks lines only between them.
func wrapItems(items []string, columns int) string {
	var rows []string
	for _, item := range items {
		if n := len(rows) - 1; n >= 0 && len(rows[n])+1+len(item) <= columns {
			rows[n] += " " + item
		} else {
			rows = append(rows, item)
		}
	}
	return strings.Join(rows, "\n")
}

// widestSetting leaves room for the cost of a change on the same line.
const widestSetting = 40

// settingsWidth returns the width of the column of changed settings.
func settingsWidth(lines []outline.Line) (width int) {
	for _, l := range lines {
		if n := len([]rune(l.Text)); l.Form == outline.Setting && n <= widestSetting {
			width = max(width, n)
		}
	}
	return width
}

func (pr Printer) showLine(l outline.Line, settingsWidth int) {
	colour := toneColours[l.Tone]
	asideColour := toneColours[l.AsideTone]
	start := fmt.Sprintf("  %s %s", pr.Paint(colour, l.Mark), pr.Paint(colour, fmt.Sprintf("%-11s", l.Word)))

	switch length := len([]rune(l.Text)); {
	case l.Form == outline.Link:
		pr.Printf("      %s\n", pr.WrapBeside(l.Text, l.Aside, asideColour, 6, 8))
	case l.Form == outline.Step:
		pr.Printf("      %-11s %s\n", l.Word, pr.WrapBeside(l.Text, l.Aside, asideColour, 18, 18))
	case l.Form == outline.Setting && length <= widestSetting:
		pr.Printf("%s %-*s   %s\n", start, settingsWidth, l.Text, pr.Paint(asideColour, l.Aside))
	case l.Form == outline.Setting && markWidth+length > pr.Columns:
		pr.Println(start, pr.Wrap(l.Text+" ("+l.Aside+")", markWidth))
	default:
		pr.Println(start, pr.WrapBeside(l.Text, l.Aside, asideColour, markWidth, markWidth))
	}
}
