package engine

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/specs"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// checkConfirmation compares p with what was confirmed. It returns an error if p must not run. If the caller must see
// and confirm p first, it returns changed.
func (pl *stagePlanner) checkConfirmation(p *homelabv1.Plan) (changed bool, err error) {
	if err := specs.CheckConfirmed(p.GetSpecChange(), pl.req.NewSpec, pl.req.RenamesSpec); err != nil {
		return false, err
	}

	if earlier := pl.req.Earlier; earlier != nil && earlier.GetDigest() == p.GetDigest() {
		return false, errdefs.Errorf(errdefs.ErrRefused, "the move has stopped, because phase %d has not had its effect: %s\n  %v",
			pl.req.Number-1, describeSteps(p.GetSteps()), pl.continueFix("to try again"))
	}

	if pl.req.Options.Op.Returns() && !slices.ContainsFunc(p.GetSteps(), action.Destroys) { // it only undoes what was confirmed
		return false, nil
	}

	if pl.req.IsLater() {
		steps := pl.findUnapprovedSteps(p)
		if len(steps) > 0 && pl.req.Resumed {
			return false, errdefs.Errorf(errdefs.ErrRefused, "the interrupted command was not resumed, because it would now %s, which was not in the confirmed plan\n  %v",
				describeSteps(steps), pl.continueFix("to see the new plan and continue"))
		}
		if len(steps) > 0 {
			ended := "is done"
			if len(pl.req.Approval.GetRepairs()) > 0 {
				ended = "did not help"
			}
			return false, errdefs.Errorf(errdefs.ErrRefused, "phase %d %s, but phase %d was not started, because it would now %s, which was not in the confirmed plan\n  %v",
				pl.req.Number-1, ended, pl.req.Number, describeSteps(steps), pl.continueFix("to see the new plan and continue"))
		}
	} else if p.GetDigest() != pl.req.Digest && !pl.yesConfirms(p) {
		return true, nil
	}

	names := slices.Concat(p.GetByName(), p.GetNext().GetPreview().GetByName())
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return pl.req.Options.Destroy[name] })
	if len(names) > 0 {
		return false, errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: %s would be destroyed, and --yes does not confirm that; add --destroy %s",
			strings.Join(names, ", "), strings.Join(names, ","))
	}
	return false, nil
}

func (pl *stagePlanner) findUnapprovedSteps(p *homelabv1.Plan) []*homelabv1.Step {
	steps := goal.WithoutRestoredGuests(goal.UnapprovedSteps(p, pl.req.Approval), pl.req.Options.Restored)
	if pl.restoring != "" {
		return goal.WithoutRestoredNodes(steps, p)
	}
	return steps
}

// skipUnconfirmedCleanup makes a later stage leave the expired disks to the next apply, if the confirmed plan did not name one of them.
// A refusal would leave the guests of the request off. It reports whether the stage must plan again.
func (pl *stagePlanner) skipUnconfirmedCleanup(p *homelabv1.Plan) (hasSkipped bool) {
	if !pl.req.IsLater() || pl.req.Options.SkipsCleanup {
		return false
	}

	freesDisk := func(s *homelabv1.Step) bool { return action.VariantOf(s) == action.FreeSystemDisk }
	pl.req.Options.SkipsCleanup = slices.ContainsFunc(pl.findUnapprovedSteps(p), freesDisk)
	return pl.req.Options.SkipsCleanup
}

// skipUnconfirmedGuests makes the stage after a restore of VMs leave out the guests whose steps in p need a confirmation. A refusal
// would leave the restored guests off. It reports whether the stage must plan again.
func (pl *stagePlanner) skipUnconfirmedGuests(p *homelabv1.Plan) (hasSkipped bool) {
	o := &pl.req.Options
	if len(o.Restored) == 0 {
		return false
	}

	for _, s := range pl.findUnapprovedSteps(p) {
		if name := s.GetGuest(); name != "" && !slices.Contains(o.Unconfirmed, name) {
			o.Unconfirmed = append(o.Unconfirmed, name)
			hasSkipped = true
		}
	}
	return hasSkipped
}

// yesConfirms reports whether --yes confirms p, which is not the plan that was shown.
func (pl *stagePlanner) yesConfirms(p *homelabv1.Plan) bool {
	noneShown := pl.req.Digest == ""
	return pl.req.Yes && (noneShown || !pl.destroysUnannounced(p))
}

// destroysUnannounced reports whether p or its next stage deletes Kubernetes objects, or destroys something of a guest
// that the run did not wait for. --yes does not confirm such a plan in place of the plan that was shown.
func (pl *stagePlanner) destroysUnannounced(p *homelabv1.Plan) bool {
	return len(p.GetNext().GetRecreates()) > 0 || slices.ContainsFunc(slices.Concat(p.GetSteps(), p.GetNext().GetPreview().GetSteps()), func(s *homelabv1.Step) bool {
		unexpectedLoss := action.Destroys(s) && !pl.awaited[s.GetGuest()]
		return unexpectedLoss || action.DeletesObjects(s) || len(s.GetPackages().GetRemovals()) > 0
	})
}

// describeSteps lists the first few steps in words.
func describeSteps(steps []*homelabv1.Step) string {
	const most = 5
	var texts []string
	for _, s := range steps[:min(len(steps), most)] {
		texts = append(texts, action.Describe(s))
	}
	if len(steps) > most {
		texts = append(texts, fmt.Sprintf("and %d more", len(steps)-most))
	}
	return strings.Join(texts, ", ")
}

// continueFix returns the command that plans a later stage again.
func (pl *stagePlanner) continueFix(purpose string) remediation.Fix {
	fix := pl.req.AsGoal().ContinueCommand(purpose)
	if pl.req.Options.Op != nil {
		return fix
	}
	if pl.restoring != "" {
		fix = remediation.Restore.To(purpose, pl.restoring)
	}
	if len(pl.req.Text) > 0 && pl.req.File != "" {
		fix.Args = append(fix.Args, "-f", pl.req.File)
	}
	return fix
}

// restrictToApproval keeps a later stage from updating the guests that the confirmed plan did not.
func (pl *stagePlanner) restrictToApproval() {
	if !pl.req.IsLater() || !pl.req.Is(assess.OpUpdate, assess.OpDownload, assess.OpHostUpdate) {
		return
	}
	confirmed := guestsWithInstallStep(pl.req.Approval.GetPreview())
	unconfirmed := map[string]bool{}
	for _, name := range pl.req.Options.Op.NamedGuests() {
		unconfirmed[name] = !confirmed[name]
	}
	pl.req.Options.Inspection.Unconfirmed = unconfirmed
}
