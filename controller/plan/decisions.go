package plan

import (
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
)

// dominantKinds are the decisions that say what happens to their guest, whatever else the plan does with it.
var dominantKinds = map[decide.Kind]homelabv1.DecisionKind{
	decide.Recreate: homelabv1.DecisionKind_DECISION_KIND_RECREATE,
	decide.Delete:   homelabv1.DecisionKind_DECISION_KIND_DELETE,
	decide.Forget:   homelabv1.DecisionKind_DECISION_KIND_DELETE,
	decide.Undo:     homelabv1.DecisionKind_DECISION_KIND_UNDO,
	decide.Rename:   homelabv1.DecisionKind_DECISION_KIND_RENAME,
	decide.Reclaim:  homelabv1.DecisionKind_DECISION_KIND_TAKE_BACK,
}

// summarizeDecisions returns one decision for each guest that has steps.
func summarizeDecisions(decided []*decide.Decision, steps []*homelabv1.Step) []*homelabv1.Decision {
	var all []*homelabv1.Decision
	byGuest := map[string]*homelabv1.Decision{}
	for _, s := range steps {
		if s.GetGuest() == "" || action.Of(s.GetAction()).Subject == action.Image {
			continue
		}
		sum := byGuest[s.GetGuest()]
		if sum == nil {
			sum = &homelabv1.Decision{Guest: s.GetGuest(), Kind: homelabv1.DecisionKind_DECISION_KIND_ACTION}
			all = append(all, sum)
			byGuest[s.GetGuest()] = sum
		}
		sum.Action = action.MostSignificant(sum.GetAction(), s)
	}

	for _, d := range decided {
		if d.Guest == nil || d.Blocked.Blocks() {
			continue
		}
		name := d.Guest.Name
		if d.Renaming != nil {
			name = d.Renaming.To
		}
		if sum := byGuest[name]; sum != nil {
			addDecision(sum, d)
		}
	}
	return all
}

func addDecision(sum *homelabv1.Decision, d *decide.Decision) {
	kind, whole := dominantKinds[d.Kind]
	switch {
	case whole && d.MoveTo == nil:
		sum.Kind = kind
	case sum.GetKind() != homelabv1.DecisionKind_DECISION_KIND_ACTION:
	case sum.GetAction() == homelabv1.Action_ACTION_LEAVE && d.Joins():
		sum.Kind = homelabv1.DecisionKind_DECISION_KIND_REJOIN
	case sum.GetAction() == homelabv1.Action_ACTION_STOP && d.Starts:
		sum.Kind = homelabv1.DecisionKind_DECISION_KIND_RESTART
	}

	if d.Kind == decide.Create {
		sum.NewGuest = d.Creation.New
	}
	if d.Kind == decide.AwaitReady {
		sum.AwaitsNode = true
	}
	if d.Alternative.Exists() {
		sum.Instead = remediation.ToProtos([]remediation.Fix{d.Alternative})
	}
}
