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
)

// checkConfirmation compares p with what was confirmed. It returns an error if p must not run. If the caller must see
// and confirm p first, it returns changed.
func (r *run) checkConfirmation(p *homelabv1.Plan) (changed bool, err error) {
	if err := specs.RefuseUnconfirmed(p.GetSpecChange(), r.req.NewSpec, r.req.RenamesSpec); err != nil {
		return false, err
	}
	if r.req.IsLater() {
		steps := goal.Unapproved(p, r.req.Approval)
		if r.restoring != "" {
			steps = goal.WithoutRestoredNodes(steps, p)
		}
		if len(steps) > 0 && r.req.Resumed {
			return false, errdefs.Errorf(errdefs.ErrRefused, "it was interrupted, and does not go on: it would now %s, and the plan that was confirmed did not say so\n  to see the new plan and continue: %s",
				describeSteps(steps), r.continueCommand())
		}
		if len(steps) > 0 {
			ended := "is done"
			if len(r.req.Approval.GetRepairs()) > 0 {
				ended = "did not help"
			}
			return false, errdefs.Errorf(errdefs.ErrRefused, "part %d %s, but part %d was not started: it would now %s, and the plan that you confirmed did not say so\n  to see the new plan and continue: %s",
				r.req.Number-1, ended, r.req.Number, describeSteps(steps), r.continueCommand())
		}
	} else if p.GetDigest() != r.req.Digest && !r.yesConfirms(p) {
		return true, nil
	}
	names := slices.Concat(p.GetByName(), p.GetNext().GetPreview().GetByName())
	names = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool { return r.req.Options.Destroy[name] })
	if len(names) > 0 {
		return false, errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: %s would be destroyed, and --yes does not confirm that; add --destroy %s",
			strings.Join(names, ", "), strings.Join(names, ","))
	}
	return false, nil
}

// yesConfirms reports whether --yes confirms p, which is not the plan that was shown.
func (r *run) yesConfirms(p *homelabv1.Plan) bool {
	noneShown := r.req.Digest == ""
	return r.req.Yes && (noneShown || !r.destroysUnannounced(p))
}

// destroysUnannounced reports whether p or its next stage deletes Kubernetes objects, or destroys something of a guest
// that the run did not wait for. --yes does not confirm such a plan in place of the plan that was shown.
func (r *run) destroysUnannounced(p *homelabv1.Plan) bool {
	return len(p.GetNext().GetRecreates()) > 0 || slices.ContainsFunc(slices.Concat(p.GetSteps(), p.GetNext().GetPreview().GetSteps()), func(s *homelabv1.Step) bool {
		unexpectedLoss := s.GetDestroys() && !r.awaited[s.GetGuest()]
		return unexpectedLoss || len(s.GetDeletes())+len(s.GetPackages().GetRemovals()) > 0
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

// continueCommand returns the command that plans a later stage again.
func (r *run) continueCommand() string {
	if r.req.Is(assess.OpRecreateOutdated) {
		return strings.TrimSpace("hlctl guests recreate --outdated " + r.req.Options.Op.Guest)
	}
	switch op := r.req.Options.Op; {
	case op.Is(assess.OpRecreate):
		return "hlctl guests recreate " + op.Guest
	case op != nil && op.Upkeep != nil:
		return "hlctl " + r.req.What
	case op.Is(assess.OpRestore):
		return "hlctl k3s restore " + op.Snapshot.GetName()
	case op.Is(assess.OpForgetCluster):
		return "hlctl apply --new-cluster"
	case op != nil && op.Maintains(op.Host):
		return fmt.Sprintf("hlctl hosts %s %s", op.Kind, op.Host)
	}
	command := "hlctl apply"
	if r.restoring != "" {
		command = "hlctl k3s restore " + r.restoring
	} else if r.req.Options.NoRestart {
		command += " --no-restart"
	}
	if r.req.Options.Prune {
		command += " --prune"
	}
	if len(r.req.Text) > 0 && r.req.File != "" {
		command += " -f " + r.req.File
	}
	return command
}
