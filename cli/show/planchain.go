package show

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	lost "github.com/homeiac/homelab/internal/loss"
)

// A recreation, a deletion and a leave are one entry of a plan, though of many
// steps: the deed with its reason, and below it a few lines in the order in which
// things happen.

// chainLine is one of those lines, with the reason that is worth a place.
type chainLine struct{ text, why string }

func chainLines(g *group, d *Deed) []chainLine {
	lines, after := unlinked(g.steps)
	told := leading(g.steps, d)
	for _, link := range links {
		var line chainLine
		var texts []string
		for _, do := range link.actions {
			for _, s := range g.steps {
				if s.GetAction() != do {
					continue
				}
				text := phrase(s, d == deletion && !losesData(g.steps))
				if len(texts) > 0 && d != undoing && comesBack(s) && slices.Equal(s.GetSlots(), stepOf(g.steps, homelabv1.Action_ACTION_DETACH).GetSlots()) {
					text = "and back to the new VM"
				}
				texts = append(texts, text)
				if s != told && slices.Contains(link.tells, do) {
					// What else the reason of a leave says is told by the line already.
					line.why = cmp.Or(quorumOf(s), s.GetReason())
				}
			}
		}
		if len(texts) > 0 {
			line.text = strings.Join(texts, ", ")
			lines = append(lines, line)
		}
	}
	return append(lines, after...)
}

// unlinked gives each step that belongs to no link a line of its own, before the chain or after it. A plan must not
// hide a step: it may be the one that destroys data.
func unlinked(steps []*homelabv1.Step) (before, after []chainLine) {
	lines := &before
	for _, s := range steps {
		switch {
		case linked(s.GetAction()):
			lines = &after
		case !goesWithoutSaying(s.GetAction()):
			*lines = append(*lines, chainLine{action.Name(s.GetAction()), s.GetReason()})
		}
	}
	return before, after
}

// chainLoss is what is lost by it; empty for nothing.
func chainLoss(g *group, d *Deed) string {
	var text string
	last := stepOf(g.steps, deletion.needs[0])
	until := terminal.Day(last.GetKept().GetUntil().AsTime(), false)
	switch d {
	case recreate:
		if text = "destroys its system disk"; last.GetKept() != nil {
			text = "its system disk is kept until " + until
		}
	case deletion:
		switch {
		case last.GetKept() != nil:
			text = fmt.Sprintf("destroys VM %d; its system disk is kept until %s", last.GetVmid(), until)
		case !last.GetDestroys():
			return ""
		case last.GetVmid() == last.GetHolderVmid():
			return fmt.Sprintf("destroys the empty holder VM %d", last.GetVmid())
		default:
			text = fmt.Sprintf("destroys VM %d and its system disk", last.GetVmid())
		}
	default:
		return ""
	}
	if losesData(g.steps) {
		text += "; destroys its data disks"
	}
	if g.byName {
		text += "; confirm it by name"
	}
	return text
}

// Destroys says whether a step destroys what cannot be had again. What undoes a
// half-built VM does, and what removes an image, also when nobody said so.
func Destroys(s *homelabv1.Step) bool {
	return s.GetDestroys() || action.Of(s.GetAction()).AlwaysDestroys
}

// Destroyed are the steps of a plan that destroy something, by VM, or by template
// or file of an image.
func Destroyed(p *homelabv1.Plan) map[string]*homelabv1.Step {
	found := map[string]*homelabv1.Step{}
	for _, s := range p.GetSteps() {
		switch {
		case !Destroys(s):
		case OnImage(s):
			found[fmt.Sprint("image ", s.GetHost(), " ", s.GetVmid(), " ", s.GetStorage(), " ", s.GetImage(), " ", s.GetImageSha256())] = s
		default:
			found[fmt.Sprint(s.GetHost(), " ", s.GetVmid(), " ", s.GetGuest(), " ", s.GetAction() == homelabv1.Action_ACTION_FREE)] = s
		}
	}
	return found
}

// DestroysMore names the guests, and what of images, of which the plan now destroys
// something that the plan shown did not announce; empty when there are none. What apply waits for is
// an announcement of what may follow when the wait is over.
func DestroysMore(shown, now *homelabv1.Plan) string {
	announced, destroyed, waits := Destroyed(shown), Destroyed(now), Awaited(shown)
	maps.Copy(announced, Destroyed(shown.GetNext().GetPreview()))
	maps.Copy(destroyed, Destroyed(now.GetNext().GetPreview()))
	names := slices.DeleteFunc(slices.Clone(now.GetNext().GetRecreates()), func(guest string) bool {
		return slices.Contains(shown.GetNext().GetRecreates(), guest)
	})
	for key, s := range destroyed {
		more := announced[key] == nil || lost.Beyond(announced[key].GetLoss(), s.GetLoss()) != ""
		if more && !slices.Contains(waits, s.GetGuest()) {
			names = append(names, loses(s))
		}
	}
	slices.Sort(names)
	return Enumerate(slices.Compact(names))
}

// Awaited are the guests for which apply waits before it does anything: what was
// seen of them must last, or somebody works on them.
func Awaited(p *homelabv1.Plan) []string {
	var guests []string
	for _, n := range p.GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_WAITING, homelabv1.NoteKind_NOTE_KIND_BUSY:
			if n.GetGuest() != "" {
				guests = append(guests, n.GetGuest())
			}
		}
	}
	return guests
}
