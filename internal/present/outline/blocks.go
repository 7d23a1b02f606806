package outline

import (
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// block holds the guests that share one entry of a plan, in the order of the plan. A line that is the same for all of
// them is printed once. Any other line names its guests, so nothing is lost.
type block []*group

// line is one step or note of a guest.
type line struct {
	mark, word      string // a step that only follows from the guest's effect has no mark
	tone            Tone
	text, lost, why string
	late            bool  // the step follows the one with the mark
	topic           topic // zero, unless the line belongs to a chain
}

// isLike reports whether two lines differ at most in their texts.
func (l line) isLike(other line) bool {
	return l.mark == other.mark && l.word == other.word && l.late == other.late && l.topic == other.topic
}

// slot is one line of a block, as each guest has it. A guest without that line has nil.
type slot struct {
	like  line // the first of them
	lines []*line
}

// blocks returns the entries of a plan. A remark that would stand in several entries follows them in an entry of its own.
func (o describer) blocks(all []*group) []block {
	shared := extractSharedRemarks(o.mergeGroups(all))
	return append(o.mergeGroups(all), o.mergeGroups(shared)...)
}

// mergeGroups puts guests with the same effect and the same new settings into one block. A guest is never listed before a
// guest that it waits for, unless the plan already has it there.
func (o describer) mergeGroups(all []*group) []block {
	var list []block
	byKey := map[string]int{}
	byStep := map[string]int{}
	for _, g := range all {
		if len(g.steps)+len(g.changes)+len(o.noteLines(g)) == 0 {
			continue
		}

		key := o.blockKey(g)
		i, shares := byKey[key]
		for _, s := range g.steps {
			shares = shares && !slices.ContainsFunc(s.GetAfter(), func(id string) bool { return byStep[id] > i })
		}
		if !shares || key == "" {
			i = len(list)
			list = append(list, nil)
		}

		byKey[key] = i
		list[i] = append(list[i], g)
		for _, s := range g.steps {
			if !ChecksAll(s.GetAction()) {
				byStep[s.GetId()] = i
			}
		}
	}
	return list
}

// blockKey returns what guests must have in common to share a block. It returns "" for a group that needs its own, such as
// a guest whose steps each destroy another VM with retained disks.
func (o describer) blockKey(g *group) string {
	d := g.effect
	changes := fmt.Sprint(g.changeLines())
	switch {
	case g.guest == "":
		return ""
	case d != nil && d.Chain:
		return d.Word + leadingStep(g.steps, d).GetReason() + changes
	case slices.ContainsFunc(g.steps, action.Destroys):
		return ""
	case d != nil:
		return d.Word + changes
	case len(g.changes) > 0:
		return changes
	}
	return fmt.Sprint(o.noteLines(g))
}

// entries describes the groups, one entry for each block.
func (o describer) entries(all []*group) (entries []Entry) {
	for _, b := range o.blocks(all) {
		entries = append(entries, Entry{Heading: b.heading(), Lines: o.blockLines(b)})
	}
	return entries
}

func (o describer) blockLines(b block) []Line {
	first := b[0]
	linesOf := o.stepLines
	if d := first.effect; d != nil && d.Chain {
		linesOf = o.chainLines
	}

	before := first.changeLines()
	after := b.mergeLines(linesOf)
	followBoot := first.has(homelabv1.Action_ACTION_CREATE) && first.onlySetsUp()
	if followBoot || first.changesLast {
		before, after = after, before
	}
	return slices.Concat(before, after, b.lossLines(), b.mergeLines(o.noteLines))
}

// heading names the guests of a block with their hosts.
func (b block) heading() []string {
	first := b[0]
	if len(b) == 1 {
		name := SubjectName(first.guest, first.host, first.steps)
		if first.host == "" || name == first.host {
			return []string{name}
		}
		return []string{name + "  on " + first.host}
	}

	oneHost := !slices.ContainsFunc(b, func(g *group) bool { return g.host != first.host })
	var items []string
	for i, g := range b {
		item := g.guest
		if g.host != "" && (!oneHost || i == len(b)-1) {
			item += " on " + g.host
		}
		if i < len(b)-1 {
			item += ","
		}
		items = append(items, item)
	}
	if b.isSequential() {
		items = append(items, "(one at a time, in this order)")
	}
	return items
}

// isSequential reports whether each guest is interrupted only after the last step of the guest before it.
func (b block) isSequential() bool {
	for i, g := range b[1:] {
		firstDisruptive := slices.IndexFunc(g.steps, isDisruptive)
		before := b[i].steps
		if firstDisruptive < 0 || len(before) == 0 || !slices.ContainsFunc(g.steps[:firstDisruptive+1], func(s *homelabv1.Step) bool {
			return slices.Contains(s.GetAfter(), before[len(before)-1].GetId())
		}) {
			return false
		}
	}
	return true
}

func isDisruptive(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Disruptive }

// slots aligns the lines of all guests by their mark and word. The lines of each guest keep their order.
func (b block) slots(linesOf func(*group) []line) []slot {
	var slots []slot
	for n, g := range b {
		var added []slot
		next := 0
		for _, l := range linesOf(g) {
			i := slices.IndexFunc(slots[next:], func(s slot) bool { return s.like.isLike(l) })
			if i < 0 {
				added = append(added, slot{l, make([]*line, len(b))})
				added[len(added)-1].lines[n] = &l
				continue
			}

			slots[next+i].lines[n] = &l
			slots = slices.Insert(slots, next+i, added...)
			next = next + i + len(added) + 1
			added = nil
		}
		slots = append(slots, added...)
	}
	return slots
}

// mergeLines returns each different text of a slot once, with its guests unless all have it.
func (b block) mergeLines(linesOf func(*group) []line) (merged []Line) {
	for _, s := range b.slots(linesOf) {
		var texts []line
		guests := map[line][]string{}
		for i, l := range s.lines {
			if l == nil {
				continue
			}
			if guests[*l] == nil {
				texts = append(texts, *l)
			}
			guests[*l] = append(guests[*l], b[i].guest)
		}

		for i, l := range texts {
			l.text = b.prefix(guests[l]) + l.text
			if i > 0 {
				l.mark = strings.Repeat(" ", len(l.mark))
				l.word = ""
			}
			merged = append(merged, l.finished())
		}
	}
	return merged
}

// prefix names the guests that a line is for, or the others if those are far fewer. It returns "" for all guests.
func (b block) prefix(guests []string) string {
	switch others := len(b) - len(guests); {
	case others == 0:
		return ""
	case 2*others >= len(guests):
		return human.Enumerate(guests) + ": "
	}

	var others []string
	for _, g := range b {
		if len(guests) > 0 && guests[0] == g.guest {
			guests = guests[1:]
		} else {
			others = append(others, g.guest)
		}
	}
	return "all but " + human.Enumerate(others) + ": "
}

// finished returns the line as a screen gets it.
func (l line) finished() Line {
	switch {
	case l.topic == ofLoss:
		return Line{Mark: " ", Tone: l.tone, Aside: l.text, AsideTone: l.tone}
	case l.topic >= ofSteps:
		return Line{Form: Link, Text: l.text, Aside: l.why}
	case l.mark == "":
		return Line{Form: Step, Word: l.word, Text: l.text, Aside: l.lost, AsideTone: Danger}
	}
	return Line{Mark: l.mark, Word: l.word, Tone: l.tone, Text: l.text, Aside: l.lost, AsideTone: l.tone}
}

// lossLines returns everything that the steps of a block destroy, one item on each line.
func (b block) lossLines() (lines []Line) {
	mark := "!"
	word := "destroys"
	for _, g := range b {
		for _, s := range g.steps {
			for _, loss := range action.Losses(s) {
				lines = append(lines, Line{Mark: mark, Word: word, Tone: Danger, Text: b.prefix([]string{g.guest}) + loss})
				mark = " "
				word = ""
			}
		}
	}
	return lines
}

// omitsStep reports whether a printed plan omits a step, because the guest's effect implies it.
func (o describer) omitsStep(g *group, s *homelabv1.Step) bool {
	switch {
	case o.verbose, !action.Of(s.GetAction()).Routine, s == leadingStep(g.steps, g.effect), action.Destroys(s):
		return false
	case s.GetAction() == homelabv1.Action_ACTION_START: // after other effects, the VM might as well stay stopped
		return g.effect == words.Restart || g.effect == words.Recreate || g.effect == creation
	case s.GetAction() == homelabv1.Action_ACTION_JOIN: // a real join changes the cluster
		return !g.effect.Chain && slices.ContainsFunc(g.steps, StaysInCluster)
	}
	return true
}

// stepLines returns the steps of a guest in the order of execution. The step that leads its effect has the mark.
func (o describer) stepLines(g *group) []line {
	d := g.effect
	if d == nil {
		return nil
	}

	var lines []line
	first := slices.Index(g.steps, leadingStep(g.steps, d))
	for i, s := range g.steps {
		if o.omitsStep(g, s) {
			continue
		}

		l := line{word: words.StepName(s), text: s.GetReason(), lost: lossText(s), late: i > first}
		if s.GetIfRebootNeeded() { // one line stands for the whole restart
			l.word = words.Restart.Word
			if s != stopStep(g.steps) {
				continue
			}
		}
		if i == first {
			l.mark = d.Mark
			l.word = d.Word
			l.tone = toneOf(d)
			l.text = g.reason(d)
		}
		lines = append(lines, l)
	}
	return lines
}

// noteLines returns the notes of a guest that a plan shows.
func (o describer) noteLines(g *group) []line {
	var lines []line
	for _, n := range g.notes {
		if style, ok := NoteStyles[n.GetKind()]; ok {
			lines = append(lines, line{mark: style.mark, word: style.Word, tone: style.tone, text: o.noteText(n)})
		}
	}
	return lines
}
