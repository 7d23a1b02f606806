package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/text/human"
)

// confirmer asks the user to confirm a plan, as far as the command line has not done so.
type confirmer struct {
	printer show.Printer
	options applyOptions
}

// isShown reports whether a plan changes something, so that it is shown before its run.
func isShown(p *homelabv1.Plan) bool {
	return len(p.GetSteps()) > 0 || p.GetForgetsCluster() || p.GetDrain() != nil || len(p.GetNext().GetSpecs())+len(p.GetNext().GetParts()) > 0
}

// showsPlan reports whether p is printed before its run. Every question follows the plan, with its refusals and notes.
func (c confirmer) showsPlan(p *homelabv1.Plan) bool {
	return c.printer.Format == "table" && (isShown(p) || c.isInteractive() && c.mustConfirmSpec(p))
}

// confirmPlan shows a plan and asks for confirmation, unless the plan changes nothing. It returns the names whose
// destruction is confirmed, on the command line or by typing them.
func (c confirmer) confirmPlan(ctx context.Context, p *homelabv1.Plan) ([]string, error) {
	o := c.options
	if c.showsPlan(p) {
		c.printer.ShowPlan(p, o.nextPhaseText())
	}
	if !isShown(p) {
		return o.destroy, nil
	}

	var unconfirmed []string
	consequences := map[string]string{}
	flags := ""
	need := func(names []string, flag, consequence string) {
		for _, name := range names {
			if !slices.Contains(o.destroy, name) && !slices.Contains(unconfirmed, name) {
				unconfirmed = append(unconfirmed, name)
				consequences[name] = consequence
				flags += " " + cmp.Or(flag, "--destroy") + " " + name
			}
		}
	}
	need(guestsWithUnmountedClaims(p), "", "take a data disk from under its claims")
	need(p.GetByName(), o.nameFlag, o.consequence)
	need(p.GetNext().GetPreview().GetByName(), "", "")

	onlyDestroys := !slices.ContainsFunc(unconfirmed, func(name string) bool { return consequences[name] != "" })
	asks := c.isInteractive()
	switch {
	case !asks && len(unconfirmed) > 0 && onlyDestroys && o.command != "":
		return nil, fmt.Errorf("nothing was done: the destruction of %s must be confirmed by name:\n  %s --yes --destroy %s",
			human.Abbreviate(unconfirmed, maxTypedNames), o.command, strings.Join(slices.Concat(o.destroy, unconfirmed), ","))
	case asks && len(unconfirmed) > maxTypedNames && onlyDestroys:
		return slices.Concat(o.destroy, unconfirmed), c.confirmNamesByCount(ctx, unconfirmed)
	case o.yes && len(unconfirmed) > 0 && consequences[unconfirmed[0]] != "":
		return nil, fmt.Errorf("nothing was done: --yes is not enough to %s; to confirm by name, add%s", consequences[unconfirmed[0]], flags)
	case o.yes && len(unconfirmed) > 0:
		return nil, fmt.Errorf("nothing was done: --yes does not confirm that %s %s destroyed; add%s", human.Enumerate(unconfirmed), show.IsAre(len(unconfirmed)), flags)
	case !asks || len(unconfirmed) == 0:
		return o.destroy, c.askYesNo(ctx, "Do it?", flags)
	}

	for _, name := range unconfirmed {
		answer, err := c.ask(ctx, "Do it? Type "+name+" to "+cmp.Or(consequences[name], "destroy it")+": ")
		if err != nil {
			return nil, err
		}
		if answer != name {
			return nil, wrongAnswerError(answer, name)
		}
	}
	return append(slices.Clone(o.destroy), unconfirmed...), nil
}

// guestsWithUnmountedClaims returns the guests that must be named although the plan destroys nothing of them.
func guestsWithUnmountedClaims(p *homelabv1.Plan) (guests []string) {
	for _, n := range p.GetNotes() {
		guest := n.GetGuest()
		if n.GetCause() != homelabv1.Cause_CAUSE_UNMOUNTS_CLAIMS || !slices.Contains(p.GetByName(), guest) {
			continue
		}
		if !slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetGuest() == guest && s.GetDestroys() }) {
			guests = append(guests, guest)
		}
	}
	return guests
}

// askYesNo asks a question, unless --yes has answered it. flags are what must be added to --yes.
func (c confirmer) askYesNo(ctx context.Context, question, flags string) error {
	switch {
	case c.options.yes:
		return nil
	case c.printer.Format != "table":
		return fmt.Errorf("nothing was done: cannot prompt with -o %s; confirm with --yes%s", c.printer.Format, flags)
	case !c.printer.InIsTerm:
		return fmt.Errorf("nothing was done: cannot prompt without a terminal; confirm with --yes%s", flags)
	}
	answer, err := c.ask(ctx, question+" [y/N] ")
	if err == nil && !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes") {
		err = terminal.ErrDeclined
	}
	return err
}

// wrongAnswerError returns the error for an answer that is not the text which the user had to type.
func wrongAnswerError(answer, wanted string) error {
	if slices.Contains([]string{"", "n", "no"}, strings.ToLower(answer)) {
		return terminal.ErrDeclined
	}
	return fmt.Errorf("nothing was done: %q is not %s", answer, wanted)
}

// maxTypedNames is how many names a person types one by one.
const maxTypedNames = 2

// confirmNamesByCount lists the names, and has them confirmed together by their number.
func (c confirmer) confirmNamesByCount(ctx context.Context, names []string) error {
	phrase := fmt.Sprint("destroy ", len(names))
	fmt.Fprintln(c.printer.ErrOut, c.printer.Wrap("This destroys "+human.Enumerate(names)+".", 0))
	answer, err := c.ask(ctx, `Do it? Type "`+phrase+`": `)
	if err == nil && strings.Trim(answer, `"`) != phrase {
		err = wrongAnswerError(answer, strconv.Quote(phrase))
	}
	return err
}

// mustConfirmSpec reports whether storing the Spec needs its own confirmation: if the Spec is new or renamed, or lacks running
// guests. Without a plan to confirm, also if a setting leaves something less protected, or if hlctl found the changed file by itself.
func (c confirmer) mustConfirmSpec(p *homelabv1.Plan) bool {
	change := p.GetSpecChange()
	isNew := change.GetReplaces() != ""
	risky := slices.ContainsFunc(change.GetSettings(), (*homelabv1.SettingChange).GetAsks)
	foundByItself := c.options.defaultFile != "" && c.isInteractive()

	switch {
	case outline.SpecChange(change) == "": // at most the assigned values change, as after a new host
		return false
	case c.options.newSpec == change.GetName() && (isNew || !risky):
		return false
	case isNew || change.GetRenames() != "" || len(change.GetMissing()) > 0:
		return true
	}
	return !isShown(p) && (risky || foundByItself)
}

// confirmSpec asks whether this Spec is stored, and returns the confirmed name. --yes is enough, except for a new Spec.
func (c confirmer) confirmSpec(ctx context.Context, p *homelabv1.Plan) (string, error) {
	o := c.options
	change := p.GetSpecChange()
	text := outline.SpecChange(change)
	indented := strings.ReplaceAll(text, "\n", "\n  ")
	isNew := change.GetReplaces() != ""

	switch {
	case !c.mustConfirmSpec(p), o.yes && !isNew:
		if text != "" && !c.showsPlan(p) { // a plan starts with the text
			fmt.Fprintln(c.printer.ErrOut, text)
		}
		return o.newSpec, nil
	case c.isInteractive():
		return change.GetName(), c.askAboutSpec(ctx, change)
	case change.GetBeside():
		return "", fmt.Errorf("nothing was done: %s\n  to add it, confirm its name: --new-spec %s", indented, change.GetName())
	case isNew:
		return "", fmt.Errorf("nothing was done: %s\n  to replace the old Spec with this one, add --new-spec %s", indented, change.GetName())
	}
	return "", fmt.Errorf("nothing was done: %s\n  confirm with --yes", indented)
}

func (c confirmer) askAboutSpec(ctx context.Context, change *homelabv1.SpecChange) error {
	question := "Use this Spec from now on?"
	if change.GetReplaces() == "" {
		return c.askYesNo(ctx, question, "")
	}

	if change.GetBeside() {
		question = "Add this Spec?"
	}
	answer, err := c.ask(ctx, question+" Type its name: ")
	if err == nil && !strings.EqualFold(answer, change.GetName()) {
		err = wrongAnswerError(answer, change.GetName())
	}
	return err
}

// confirmRename asks whether a stored Spec gets a new name. No flag confirms a rename, because a copy of the file
// looks the same. If nobody is asked, the controller refuses, and its error names the line that confirms the rename.
func (c confirmer) confirmRename(ctx context.Context, change *homelabv1.SpecChange) (bool, error) {
	if !c.isInteractive() || c.options.newSpec != "" {
		return false, nil
	}
	answer, err := c.ask(ctx, "Rename the Spec? Type its old name: ")
	if err == nil && !strings.EqualFold(answer, change.GetRenames()) {
		err = fmt.Errorf("%w\n  to create a second cluster, give the guests different names", wrongAnswerError(answer, change.GetRenames()))
	}
	return err == nil, err
}

// isInteractive reports whether a person answers the questions.
func (c confirmer) isInteractive() bool {
	return c.printer.Format == "table" && c.printer.InIsTerm && !c.options.yes
}

// ask asks on standard error, so that a person sees it even when the plan goes to a file.
func (c confirmer) ask(ctx context.Context, text string) (string, error) {
	fmt.Fprint(c.printer.ErrOut, text)
	answer, err := c.printer.ReadLine(ctx)
	if err != nil {
		fmt.Fprintln(c.printer.ErrOut)
		return "", fmt.Errorf("nothing was done: %w", err)
	}
	return answer, nil
}
