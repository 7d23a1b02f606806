package outline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/words"
)

// A recreation, a deletion or a leave has many steps, but is one entry of a plan: the effect with its reason, what happens to
// the disks, and a chain of a few lines in the order of execution.

// topic is what a line of a chain is about. In a block, the lines of one topic stand together.
type topic int

const (
	ofLoss topic = iota + 1
	ofSystemDisk
	ofDataDisks
	ofQuorum
	ofSteps // steps that no link covers; the topics after it are those of chainLinks
)

// chainLines returns all lines of a guest whose effect has a chain.
func (o describer) chainLines(g *group) []line {
	d := g.effect
	lines := []line{{mark: d.Mark, word: d.Word, tone: toneOf(d), text: leadingStep(g.steps, d).GetReason()}}
	add := func(about topic, text string) {
		if text != "" {
			lines = append(lines, line{mark: " ", tone: toneOf(d), topic: about, text: text})
		}
	}

	add(ofLoss, chainLossText(g))
	add(ofSystemDisk, retentionText(g))
	if o.summarizes(g) {
		add(ofDataDisks, keptDisksText(g))
		add(ofQuorum, FirstStepWith(g.steps, homelabv1.Action_ACTION_LEAVE).GetQuorum())
	}
	return append(lines, o.linkLines(g)...)
}

// summarizes reports whether the outcome for a guest's disks stands in place of the usual steps of its chain.
func (o describer) summarizes(g *group) bool {
	return !o.verbose && g.vmDestruction() != nil
}

// vmDestruction returns the step that destroys the VM of a recreated or deleted guest, or nil.
func (g *group) vmDestruction() *homelabv1.Step {
	s := FirstStepWith(g.steps, homelabv1.Action_ACTION_DESTROY)
	if g.effect == words.Recreate || g.effect == words.Delete && s.GetDestroys() {
		return s
	}
	return nil
}

// isUsual reports whether a step is part of any recreation or deletion.
func (g *group) isUsual(s *homelabv1.Step) bool {
	switch s.GetAction() {
	case homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_RESTORE:
		return false
	case homelabv1.Action_ACTION_CREATE:
		return s.GetHost() == g.host
	case homelabv1.Action_ACTION_DETACH: // a disk that the Spec no longer has stays in the placeholder VM
		return g.effect == words.Delete || slices.Equal(s.GetSlots(), FirstStepWith(g.steps, homelabv1.Action_ACTION_ATTACH).GetSlots())
	}
	return true
}

// keptDisksText names the data disks that outlast the guest's VM, or returns "".
func keptDisksText(g *group) string {
	slots := FirstStepWith(g.steps, homelabv1.Action_ACTION_ATTACH).GetSlots()
	outcome := "keep their files"
	if g.effect == words.Delete {
		slots = FirstStepWith(g.steps, homelabv1.Action_ACTION_DETACH).GetSlots()
		outcome = "are retained"
	}

	if len(slots) == 0 || LosesData(g.steps) {
		return ""
	}
	return "the data disks (" + strings.Join(slots, ", ") + ") " + outcome
}

// linkLines returns the steps of a chain, with a reason where that is worth showing.
func (o describer) linkLines(g *group) []line {
	d := g.effect
	lines, after := o.unlinkedLines(g)
	told := leadingStep(g.steps, d)
	steps := g.steps

	boot := slices.IndexFunc(steps, func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_BOOT })
	if boot >= 0 && FirstStepWith(steps[boot:], homelabv1.Action_ACTION_HALT) != nil { // the guest must run before its k3s can stop
		var texts []string
		for _, s := range steps[:boot+1] {
			if isInChain(s.GetAction()) {
				texts = append(texts, stepPhrase(s, false))
			}
		}
		lines = append(lines, line{topic: ofSteps, text: strings.Join(texts, ", ")})
		steps = steps[boot+1:]
	}

	summarized := o.summarizes(g)
	for i, link := range chainLinks {
		l := line{topic: ofSteps + 1 + topic(i)}
		var texts []string
		for _, s := range steps {
			do := s.GetAction()
			if !slices.Contains(link.actions, do) || o.omitsStep(g, s) || summarized && g.isUsual(s) {
				continue
			}

			text := stepPhrase(s, d == words.Delete && !LosesData(g.steps))
			if do == homelabv1.Action_ACTION_CREATE && s.GetHost() != g.host {
				text = "recreate it on " + s.GetHost() + " with the same VMID and MAC"
			}
			if len(texts) > 0 && d != words.Undo && isAttach(s) && slices.Equal(s.GetSlots(), FirstStepWith(g.steps, homelabv1.Action_ACTION_DETACH).GetSlots()) {
				text = "then to the new VM"
			}
			texts = append(texts, text)
			if s != told && slices.Contains(link.tells, do) {
				// The line's text covers the rest of a leave's reason.
				l.why = cmp.Or(s.GetQuorum(), s.GetReason())
			}
		}

		if len(texts) > 0 {
			l.text = strings.Join(slices.Compact(texts), ", ")
			lines = append(lines, l)
		}
	}
	return append(lines, after...)
}

// unlinkedLines returns a line for each step that no link covers, before or after the chain. A plan hides only
// routine steps, because any other step may destroy data.
func (o describer) unlinkedLines(g *group) (before, after []line) {
	lines := &before
	for _, s := range g.steps {
		switch {
		case isInChain(s.GetAction()):
			lines = &after
		case !o.omitsStep(g, s):
			*lines = append(*lines, line{topic: ofSteps, text: action.Name(s.GetAction()), why: s.GetReason()})
		}
	}
	return before, after
}

// chainLossText describes what a chain destroys, or returns "".
func chainLossText(g *group) string {
	s := g.vmDestruction()
	if s == nil {
		return ""
	}

	var parts []string
	switch retains := action.VariantOf(s).OnRetainedDisk(); {
	case g.effect == words.Recreate && retains:
	case g.effect == words.Recreate:
		parts = append(parts, "destroys the system disk")
	case retains:
		parts = append(parts, fmt.Sprintf("destroys VM %d", s.GetVmid()))
	case s.GetVmid() == s.GetHolderVmid():
		return fmt.Sprintf("destroys the empty placeholder VM %d", s.GetVmid())
	default:
		parts = append(parts, fmt.Sprintf("destroys VM %d and its system disk", s.GetVmid()))
	}

	if LosesData(g.steps) {
		parts = append(parts, "destroys the data disks")
	}
	if g.byName {
		parts = append(parts, "needs --destroy "+g.guest+", or its name at the prompt")
	}
	return strings.Join(parts, "; ")
}

// retentionText says how long a chain retains the system disk, or returns "".
func retentionText(g *group) string {
	s := g.vmDestruction()
	if s == nil || !action.VariantOf(s).OnRetainedDisk() {
		return ""
	}

	text := "the old system disk is retained until " + s.GetKept().GetUntil().AsTime().Local().Format(time.DateOnly)
	if len(s.GetKept().GetClaims()) > 0 {
		text += " at least"
	}
	return text
}
