// Package show presents plans and runs: a plan by guest, a run as a live display, as lines or as JSON, and the
// final report. It calls no controller, and asks no questions.
package show

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Printer shows plans and runs on a terminal.
type Printer struct {
	*terminal.Terminal
	verbose bool
	brief   bool // standing notes take one line
}

// Verbose returns a Printer that, if on, also shows routine steps, and the steps and assigned values of new guests.
func (pr Printer) Verbose(on bool) Printer { return Printer{Terminal: pr.Terminal, verbose: on} }

// group holds the steps and notes of one guest. Without a guest, it holds those of a host or of the cluster.
type group struct {
	guest, host string
	changes     []*homelabv1.Change // the new settings, whose steps extractChanges has removed
	changesLast bool                // the changes follow the guest's recovery
	steps       []*homelabv1.Step
	effect      *words.Effect // nil if no step is left
	notes       []*homelabv1.Note
	byName      bool // the guest's destruction must be confirmed by name
}

// groupByGuest groups a plan by guest, in the order of their updates and then of the notes. imageGroups has the steps on
// images.
func groupByGuest(p *homelabv1.Plan) []*group {
	var order []*group
	byGuest := map[string]*group{}
	at := func(guest, host string) *group {
		key := guest
		if guest == "" {
			key = "host " + host
		}
		g, ok := byGuest[key]
		if !ok {
			g = &group{guest: guest, host: host}
			byGuest[key] = g
			order = append(order, g)
		}
		if g.host == "" {
			g.host = host
		}
		return g
	}

	homes := hostsByGuest(p)
	of := func(s *homelabv1.Step) *group {
		if s.GetGuest() == "" {
			return at("", guestlessStepHeading(s))
		}
		return at(s.GetGuest(), homes[s.GetGuest()])
	}

	steps := xslices.Without(p.GetSteps(), IsImageStep)
	// A guest's place is that of the step that must wait for the updates of other guests, if it has one.
	isNodeUpdate := func(s *homelabv1.Step) bool { return isDisruptive(s) || action.Of(s.GetAction()).Joins }
	hasNodeUpdate := map[string]bool{}
	for _, s := range steps {
		hasNodeUpdate[s.GetGuest()] = hasNodeUpdate[s.GetGuest()] || isNodeUpdate(s)
	}
	for _, s := range steps {
		if placesGuest := !hasNodeUpdate[s.GetGuest()] && !checksAll(s.GetAction()); isNodeUpdate(s) || placesGuest {
			of(s)
		}
	}

	for _, s := range steps {
		g := of(s)
		g.steps = append(g.steps, s)
	}
	for _, n := range generalizeNotes(p.GetNotes()) {
		if n.GetCause() == homelabv1.Cause_CAUSE_OTHER_CLUSTER {
			continue // the note is printed above the plan
		}
		g := at(n.GetGuest(), n.GetHost())
		g.notes = append(g.notes, n)
	}

	effects := words.Of(p)
	for _, d := range p.GetDecisions() {
		if d.GetAwaitsNode() && effects[d.GetGuest()] == joining {
			effects[d.GetGuest()] = awaiting
		}
	}

	for _, g := range order {
		g.extractChanges()
		if len(g.steps) > 0 {
			g.effect = cmp.Or(effects[g.guest], words.OfSteps(g.steps))
		}
		g.byName = g.guest != "" && slices.Contains(p.GetByName(), g.guest)
	}
	return order
}

// guestlessStepHeading returns the heading for a step without a guest. The files of a host get their own, apart from a snapshot there.
func guestlessStepHeading(s *homelabv1.Step) string {
	if s.GetAction() == homelabv1.Action_ACTION_ALLOW {
		return s.GetStorage() + " on " + s.GetHost()
	}
	if s.GetAction() == homelabv1.Action_ACTION_SWEEP {
		return "files on " + s.GetHost()
	}
	if s.GetBackupJob() != nil {
		return "backups on " + s.GetHost()
	}
	return s.GetHost()
}

// subjectName names what steps are about: their guest, else etcd, their host or the cluster.
func subjectName(guest, host string, steps []*homelabv1.Step) string {
	ofHost := slices.ContainsFunc(steps, func(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Subject != action.Etcd })
	if guest == "" && len(steps) > 0 && !ofHost {
		return "etcd"
	}
	return cmp.Or(guest, host, "cluster")
}

// hostsByGuest returns the host of each guest of a plan. It ignores steps that run through another server, because they
// name that server's host.
func hostsByGuest(p *homelabv1.Plan) map[string]string {
	homes := map[string]string{}
	for _, s := range p.GetSteps() {
		if homes[s.GetGuest()] == "" && (s.GetThrough() == "" || s.GetThrough() == s.GetGuest()) {
			homes[s.GetGuest()] = s.GetHost()
		}
	}
	return homes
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

// ShowPlan prints a plan grouped by guest, with the reasons and with what it leaves alone. It ends with a summary,
// followed by next.
func (pr Printer) ShowPlan(p *homelabv1.Plan, next string) {
	if len(p.GetNext().GetParts()) > 0 {
		pr.showPhases(p)
		return
	}

	if p.GetSpec() != "" && p.GetSpecChange().GetReplaces() == "" {
		pr.Printf("Spec %s\n\n", p.GetSpec())
	}
	if p.GetTitle() != "" {
		pr.Printf("%s:\n\n", p.GetTitle())
	}
	if lines := specChangeLines(p.GetSpecChange()); len(lines) > 0 {
		for _, text := range lines {
			pr.Println(pr.Wrap(text, 2))
		}
		pr.Println()
	}

	pr.brief = !pr.verbose && (SpecIsApplied(p) || p.GetSpecChange().GetRefused())
	all := groupByGuest(p)
	var table newGuests
	if !pr.verbose {
		for _, g := range all {
			g.dropSetUpChanges()
		}
		table = newGuestsOf(p, all)
	}
	images := xslices.Without(p.GetSteps(), table.covers)
	blocks := pr.blocks(table.remainingGroups(all))

	pr.showAssignedValues(table.otherChoices(p.GetChoices()))
	pr.showNewGuests(table, p.GetChoices())
	if len(table.rows) > 0 && (len(blocks) > 0 || slices.ContainsFunc(images, IsImageStep)) {
		pr.Println()
	}
	pr.showImages(images)
	for _, b := range blocks {
		pr.showBlock(b)
	}

	c := CountNotes(p)
	changesNothing := len(p.GetSteps()) == 0 && !p.GetForgetsCluster() && p.GetDrain() == nil
	if changesNothing && c.Skipped+c.Refused+c.Waiting == 0 {
		pr.showNoSteps(p, next)
		pr.showNextPhase(p)
		return
	}

	sum, had := imageSummary(slices.Concat(images, table.fetches))
	sum = append(sum, effectSummary(all)...)
	sum = append(sum, had...)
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
	sum = append(sum, c.summaryParts()...)

	line := pr.Wrap(strings.Join(sum, ", ")+".", 0)
	switch {
	case len(p.GetSteps()) == 0 || next == "":
	case p.GetForgetsCluster(): // next is a sentence about the second phase
		line += "\n" + pr.Wrap(next, 0)
	case len(p.GetNext().GetPreview().GetSteps())+len(p.GetNext().GetRecreates()) > 0:
		defer pr.Printf("  %s\n", next) // the command runs both phases
	case len(line)+3+len(next) > pr.Columns:
		line += "\n  " + next
	default:
		line += "   " + next
	}
	pr.Printf("\n%s\n", line)
	pr.showNextPhase(p)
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

// showNextPhase prints what the controller does after p under the same confirmation.
func (pr Printer) showNextPhase(p *homelabv1.Plan) {
	if text := words.LaterRecreations(p); text != "" {
		pr.Printf("\n%s\n", pr.Paint(terminal.Red, pr.Wrap(text, 0)))
	}

	preview := p.GetNext().GetPreview()
	if len(preview.GetSteps()) == 0 {
		if p.GetForgetsCluster() || CountNotes(preview).Refused > 0 {
			pr.showLaterNotes(preview)
		}
		return
	}

	pr.Printf("\n%s:\n\n", words.NextPhase(p))
	pr.ShowPlan(preview, "")
}

// showLaterNotes prints the notes of a preview that has no steps.
func (pr Printer) showLaterNotes(preview *homelabv1.Plan) {
	if len(preview.GetNotes()) > 0 {
		pr.Printf("\nIn the next phase:\n\n")
	}
	for _, b := range pr.blocks(groupByGuest(preview)) {
		pr.showBlock(b)
	}
}

// showNoSteps prints the summary of a plan without steps. next follows if the plan changes settings of the Spec.
func (pr Printer) showNoSteps(p *homelabv1.Plan, next string) {
	healthy := words.AllHealthy(CountNotes(p).Unchanged)
	hasKey := func(s *homelabv1.SettingChange) bool { return s.GetKey() != "" }
	if !slices.ContainsFunc(p.GetSpecChange().GetSettings(), hasKey) {
		pr.Printf("%s, nothing to do.\n", healthy)
		return
	}

	pr.Printf("%s. Only the settings above change, and no VM is affected.\n", healthy)
	if next != "" {
		pr.Printf("  %s\n", next)
	}
}

// markWidth is the column at which a sentence begins after its mark and word.
const markWidth = 16

// leadingStep returns the step that has the reason for the whole effect. For a VM that is destroyed, that is the stop.
func leadingStep(steps []*homelabv1.Step, d *words.Effect) *homelabv1.Step {
	if stop := stopStep(steps); stop != nil && (d == words.Recreate || d == words.Delete) {
		return stop
	}
	for _, s := range steps {
		if d == words.Undo && action.VariantOf(s) == action.RestoreSystemDisk { // data disks may come back before it
			return s
		}
	}
	return firstStepWith(steps, d.Needs[0])
}

// firstStepWith returns the first step with an action, or nil.
func firstStepWith(steps []*homelabv1.Step, action homelabv1.Action) *homelabv1.Step {
	for _, s := range steps {
		if s.GetAction() == action {
			return s
		}
	}
	return nil
}

// stopStep returns the step that stops the VM, or nil.
func stopStep(steps []*homelabv1.Step) *homelabv1.Step {
	return firstStepWith(steps, words.Restart.Needs[0])
}

// printSentence prints a mark, a word and a text. lost follows on the same line if it fits, else on the next.
func (pr Printer) printSentence(mark, word, colour, text, lost string) {
	fmt.Fprint(pr.Out, pr.markedLine(mark, word, colour, pr.WrapBeside(text, lost, colour, markWidth, markWidth)))
}

func (pr Printer) markedLine(mark, word, colour, text string) string {
	return fmt.Sprintf("  %s %s %s\n", pr.Paint(colour, mark), pr.Paint(colour, fmt.Sprintf("%-11s", word)), text)
}

// noteText returns the text of a note, with the end of its wait if it has one.
func (pr Printer) noteText(n *homelabv1.Note) string {
	if pr.brief && n.GetCause() == homelabv1.Cause_CAUSE_STANDING {
		return human.FirstLine(n.GetText())
	}
	if n.GetUntil() == nil {
		return n.GetText()
	}
	return strings.TrimSuffix(n.GetText(), ".") + "; until " + terminal.FormatFuture(n.GetUntil().AsTime(), pr.Now())
}

// lossText describes what a step destroys, or returns "".
func lossText(s *homelabv1.Step) string {
	switch text := action.Of(s.GetAction()).Loss; {
	case text != "":
		return text
	case s.GetAction() == homelabv1.Action_ACTION_FREE && s.GetHolderVmid() != 0: // the guest's own VM may be gone
		return fmt.Sprintf("destroys VM %d", s.GetHolderVmid())
	case action.Destroys(s) && s.GetVmid() != 0:
		return fmt.Sprintf("destroys VM %d", s.GetVmid())
	case action.Destroys(s):
		return "destroys"
	}
	return ""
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
	return FormatCounts(LabelledCount{c.Unchanged - c.alsoBlocked, "unchanged"}, LabelledCount{c.Waiting, "waiting"}, LabelledCount{c.Skipped, "skipped"}, LabelledCount{c.Refused, "refused"})
}
