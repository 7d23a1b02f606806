package show

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Maintenance shows all phases of an update, a reboot or a move as one run: lines for their events, and one report.
type Maintenance struct {
	printer Printer
	whole   *RunState
	// rebooting is the host whose reboot has begun, until the phase that waits for it has succeeded.
	rebooting *Progress
	rebooted  map[*Progress]bool
	// movers are the guests that move, each with its new host once it has arrived. It is nil for an update or a reboot.
	movers   map[string]string
	reported bool
}

// NewMaintenance returns the Maintenance for a confirmed plan.
func (pr Printer) NewMaintenance(p *homelabv1.Plan) *Maintenance {
	shown := outline.MergePhases(outline.PhasesOf(p))
	updateSteps := xslices.Without(shown.GetSteps(), func(s *homelabv1.Step) bool { return outline.IsDownload(s.GetAction()) })
	whole := NewRunState(&homelabv1.Plan{Spec: p.GetSpec(), Steps: updateSteps})
	if slices.ContainsFunc(outline.PhasesOf(p), func(phase *homelabv1.Plan) bool { return phase.GetSpec() != p.GetSpec() }) {
		whole.spec = ""
	}
	whole.Shown = shown
	whole.IsOperation = !action.MovesGuests(p)
	m := &Maintenance{printer: pr, whole: whole, rebooted: map[*Progress]bool{}}
	if action.MovesGuests(p) {
		m.movers = map[string]string{}
		m.addMovers(p)
	}
	return m
}

func (m *Maintenance) addMovers(p *homelabv1.Plan) {
	for _, guest := range append(p.GetNext().GetMoves(), p.GetNext().GetMoving()) {
		if guest != "" {
			m.movers[guest] = ""
			m.whole.guestProgress(guest, outline.HostsByGuest(p)[guest])
		}
	}
}

// View returns the view of a phase. It prints lines on a terminal too, because a live display leaves no trace of earlier phases.
func (m *Maintenance) View(phase *RunState) View {
	for guest := range m.movers { // its line has the host of the present phase
		if g := phase.guests[guest]; g != nil {
			m.whole.guestProgress(guest, g.host).host = g.host
		}
	}

	lines := m.printer.newLines(phase)
	lines.whole = m.whole
	return lines
}

// AddPhase records a phase that has ended. sum is nil if the phase was interrupted: then only what it has done counts.
func (m *Maintenance) AddPhase(phase *RunState, sum *homelabv1.Summary) {
	succeeded := sum.GetContinues() || (sum != nil && ApplyExitError(sum) == nil)
	if succeeded && m.rebooting != nil {
		m.rebooted[m.rebooting] = true
		m.rebooting = nil
	}

	whole := m.whole
	for _, key := range phase.order {
		g := phase.guests[key]
		if g.image != "" || (m.movers != nil && g.Guest == "" && g.failed == "") { // a move changes the backup jobs of both hosts
			continue
		}

		machine := whole.guestProgress(g.Guest, g.host)
		if _, moves := m.movers[g.Guest]; moves && slices.Contains(g.Done, homelabv1.Action_ACTION_ADOPT) && slices.ContainsFunc(g.Steps, action.IsOfMove) {
			m.movers[g.Guest] = g.host
		}
		machine.Done = append(machine.Done, xslices.Without(g.Done, outline.IsDownload)...)
		if slices.Contains(g.Done, homelabv1.Action_ACTION_REBOOT) || outline.FirstStepWith(g.working, homelabv1.Action_ACTION_REBOOT) != nil {
			m.rebooting = machine
			m.rebooted[machine] = false // an interrupted phase is repeated
		}

		if sum == nil {
			continue
		}
		machine.failed = cmp.Or(machine.failed, g.failed)
		if g.note != "" {
			machine.note = g.note
			machine.noteText = g.noteText
			machine.cause = g.cause
		}
	}

	for _, n := range phase.warnings {
		if !hasNote(whole.warnings, n) {
			whole.warnings = append(whole.warnings, n)
		}
	}
	maps.Copy(whole.steps, phase.steps)
	whole.unchanged = append(whole.unchanged, phase.unchanged...)
	whole.runNotes = append(whole.runNotes, phase.runNotes...)
	whole.acted = whole.acted || phase.acted
}

// Report prints the result of each machine, and the totals. sum is the summary of the phase that gives the exit code.
func (m *Maintenance) Report(sum, remarks *homelabv1.Summary, took time.Duration) {
	m.reported = true
	m.formatResults()
	if ApplyExitError(sum) != nil && !sum.GetContinues() {
		m.noteUnfinished()
	}
	total := proto.CloneOf(sum)
	total.Continues = false
	total.Overrides = remarks.GetOverrides()
	total.Replicated = remarks.GetReplicated()
	total.Unchanged = int32(outline.CountNotes(m.whole.Shown).Unchanged + m.dropUntouched())
	if m.movers != nil {
		total.Unchanged = int32(len(xslices.Without(m.whole.Shown.GetNotes(), func(n *homelabv1.Note) bool {
			return n.GetKind() != homelabv1.NoteKind_NOTE_KIND_UNCHANGED || m.whole.guests[n.GetGuest()] != nil
		})))
		m.whole.unchanged = nil
	}
	if len(m.whole.order) > 0 {
		m.printer.Println()
	}
	m.printer.printReport(m.whole, total, took)
}

// ReportSoFar prints what was done, for a command whose end was not seen. After Report, it prints nothing.
func (m *Maintenance) ReportSoFar(remarks *homelabv1.Summary) {
	if m.reported {
		return
	}
	m.formatResults()
	m.dropUntouched()
	if len(m.whole.order) > 0 {
		fmt.Fprint(m.printer.Out, "\nSo far:\n")
	}
	m.printer.ShowWarnings(m.whole)
	m.printer.showRemarks(remarks)
	m.printer.reportGuests(m.whole)
	m.printer.showNotes(m.whole.runNotes)
}

func (m *Maintenance) formatResults() {
	for _, g := range m.whole.guests {
		if m.movers != nil {
			m.formatMoveResult(g)
			continue
		}

		var results []string
		if slices.ContainsFunc(g.Done, outline.IsInstall) {
			results = append(results, installing.PastTense)
		}
		switch {
		case m.rebooted[g]:
			results = append(results, "rebooted")
		case g == m.rebooting:
			results = append(results, "reboot requested")
		case g.wasLeftStopped():
			results = append(results, action.Of(homelabv1.Action_ACTION_STOP).Done)
		case slices.Contains(g.Done, homelabv1.Action_ACTION_STOP):
			results = append(results, words.Restart.PastTense)
		}
		g.result = human.Enumerate(results)
	}
}

// formatMoveResult leaves the result of a guest that does not move to its steps.
func (m *Maintenance) formatMoveResult(g *Progress) {
	switch host, moves := m.movers[g.Guest]; {
	case !moves:
	case host != "":
		g.result = "moved to " + host
	default:
		g.result = "not moved"
		if g.note == "" {
			g.note = "skipped"
			g.noteText = "the command has ended first"
		}
	}
}

// noteUnfinished marks the machines that were not finished when the command stopped, so that they do not count as done.
func (m *Maintenance) noteUnfinished() {
	for _, g := range m.whole.guests {
		switch {
		case g.failed != "" || g.note != "", m.movers != nil:
		case g.isUntouched():
			g.note = "skipped"
			g.noteText = "the command stopped before reaching this machine"
		case g.wasLeftStopped():
			g.note = "waiting"
			g.noteText = "the guest has not started again"
		}
	}
}

// dropUntouched removes the machines that have nothing to report, and returns their number.
func (m *Maintenance) dropUntouched() int {
	whole := m.whole
	before := len(whole.guests)
	maps.DeleteFunc(whole.guests, func(_ string, g *Progress) bool { return g.isUntouched() })
	whole.order = slices.DeleteFunc(whole.order, func(key string) bool { return whole.guests[key] == nil })
	return before - len(whole.guests)
}

func (p *Progress) isUntouched() bool { return len(p.Done) == 0 && p.result+p.failed+p.note == "" }

// signsOfLife are the actions that succeed only for a guest that runs.
var signsOfLife = actionList(homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT, homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_SOAK, homelabv1.Action_ACTION_VERIFY)

// wasLeftStopped reports whether a guest was stopped, and was not seen running after that.
func (p *Progress) wasLeftStopped() bool {
	stop := slices.Index(p.Done, homelabv1.Action_ACTION_STOP)
	return stop >= 0 && !slices.ContainsFunc(p.Done[stop:], func(a homelabv1.Action) bool { return slices.Contains(signsOfLife, a) })
}
