package show

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/link/oldtext"
	"github.com/homeiac/homelab/internal/present/words"
)

// A recreation, a deletion or a leave has many steps, but is one entry of a plan: the effect with its reason, and
// below it a chain of a few lines in the order of execution.

// chainLine is one line of a chain, with its reason if that is worth showing.
type chainLine struct{ text, why string }

func (pr Printer) chainLines(g *group, d *words.Effect) []chainLine {
	lines, after := pr.unlinkedLines(g)
	told := leadingStep(g.steps, d)
	steps := g.steps

	boot := slices.IndexFunc(steps, func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_BOOT })
	if boot >= 0 && firstStepWith(steps[boot:], homelabv1.Action_ACTION_HALT) != nil { // the guest must run before its k3s can stop
		var texts []string
		for _, s := range steps[:boot+1] {
			if isInChain(s.GetAction()) {
				texts = append(texts, stepPhrase(s, false))
			}
		}
		lines = append(lines, chainLine{text: strings.Join(texts, ", ")})
		steps = steps[boot+1:]
	}

	for _, link := range chainLinks {
		var line chainLine
		var texts []string
		for _, s := range steps {
			do := s.GetAction()
			if !slices.Contains(link.actions, do) || pr.omitsStep(g, s) {
				continue
			}

			text := stepPhrase(s, d == words.Delete && !losesData(g.steps))
			if do == homelabv1.Action_ACTION_CREATE && s.GetHost() != g.host {
				text = "recreate it on " + s.GetHost() + " with the same VMID and MAC"
			}
			if len(texts) > 0 && d != words.Undo && isAttach(s) && slices.Equal(s.GetSlots(), firstStepWith(g.steps, homelabv1.Action_ACTION_DETACH).GetSlots()) {
				text = "then to the new VM"
			}
			texts = append(texts, text)
			if s != told && slices.Contains(link.tells, do) {
				// The line's text covers the rest of a leave's reason.
				line.why = cmp.Or(oldtext.Quorum(s), s.GetReason())
			}
		}

		if len(texts) > 0 {
			line.text = strings.Join(slices.Compact(texts), ", ")
			lines = append(lines, line)
		}
	}
	return append(lines, after...)
}

// unlinkedLines returns a line for each step that no link covers, before or after the chain. A plan hides only
// routine steps, because any other step may destroy data.
func (pr Printer) unlinkedLines(g *group) (before, after []chainLine) {
	lines := &before
	for _, s := range g.steps {
		switch {
		case isInChain(s.GetAction()):
			lines = &after
		case !pr.omitsStep(g, s):
			*lines = append(*lines, chainLine{action.Name(s.GetAction()), s.GetReason()})
		}
	}
	return before, after
}

// chainLossText describes what a chain destroys, or returns "".
func chainLossText(g *group, d *words.Effect) string {
	var text string
	last := firstStepWith(g.steps, words.Delete.Needs[0])
	until := terminal.FormatDate(last.GetKept().GetUntil().AsTime(), false)
	if len(last.GetKept().GetClaims()) > 0 {
		until += " at least"
	}

	switch d {
	case words.Recreate:
		text = "destroys the system disk"
		if action.VariantOf(last).OnRetainedDisk() {
			text = "the old system disk is retained until " + until
		}
	case words.Delete:
		switch {
		case action.VariantOf(last).OnRetainedDisk():
			text = fmt.Sprintf("destroys VM %d; its system disk is retained until %s", last.GetVmid(), until)
		case !last.GetDestroys():
			return ""
		case last.GetVmid() == last.GetHolderVmid():
			return fmt.Sprintf("destroys the empty placeholder VM %d", last.GetVmid())
		default:
			text = fmt.Sprintf("destroys VM %d and its system disk", last.GetVmid())
		}
	default:
		return ""
	}

	if losesData(g.steps) {
		text += "; destroys the data disks"
	}
	if g.byName {
		text += "; needs --destroy " + g.guest + ", or its name at the prompt"
	}
	return text
}
