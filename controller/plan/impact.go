package plan

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/workload"
)

// Outage is the steps of a plan that end pods at the same time: that of one guest, or those of a host that is drained.
type Outage []*homelabv1.Step

// Outages returns those of a plan.
func Outages(p *homelabv1.Plan) (all []Outage) {
	var ofHost Outage
	for _, s := range p.GetSteps() {
		switch {
		case s.GetNode() == "", s.GetAction() == homelabv1.Action_ACTION_AWAIT:
		case slices.Contains(p.GetDrain().GetGuests(), s.GetGuest()):
			ofHost = append(ofHost, s)
		default:
			all = append(all, Outage{s})
		}
	}
	if len(ofHost) > 0 {
		all = append(all, ofHost)
	}
	return all
}

// Message returns the outage for an agent.
func (o Outage) Message() *homelabv1.Outage {
	m := &homelabv1.Outage{}
	for _, s := range o {
		m.Nodes = append(m.Nodes, s.GetNode())
		m.Drained = m.GetDrained() || s.GetAction() == homelabv1.Action_ACTION_DRAIN
	}
	return m
}

// AddImpacts gives a plan the impact of each of its Outages, and the warnings that sum them up. Its digest stays.
func AddImpacts(p *homelabv1.Plan, impacts []*homelabv1.Impact) {
	p.Impacts = impacts
	for _, text := range workload.Warnings(impacts) {
		p.Notes = append(p.Notes, blocker.Warning(text).Note("", ""))
	}
	var closed [takesDisk + 1][]*homelabv1.ClosedBudget
	for i, o := range Outages(p) {
		rule := ruleOf(o[0])
		closed[rule] = append(closed[rule], impacts[i].GetBudgets()...)
	}
	for rule, budgets := range closed {
		if len(budgets) > 0 {
			p.Notes = append(p.Notes, budgetRule(rule).warning(workload.BlockedByBudgets(budgets)).Note("", ""))
		}
	}
}

// budgetRule is what follows if a budget stays closed.
type budgetRule int

const (
	overrides budgetRule = iota
	ignores              // with --ignore-budgets
	keeps
	takesDisk
)

func ruleOf(s *homelabv1.Step) budgetRule {
	switch {
	case s.GetKeepsBudgets():
		return keeps
	case s.GetIgnoresBudgets():
		return ignores
	case action.ProtectsDisk(s):
		return takesDisk
	}
	return overrides
}

func (r budgetRule) warning(kept workload.RemainingPods) blocker.Reason {
	text := kept.String() + "\nif that lasts, "
	switch r {
	case keeps:
		return blocker.Warning(text + "their guest keeps running (k3s.overrideBudgets)")
	case takesDisk:
		return blocker.Warning(text + "their guest keeps its disk and its place in the cluster, unless --ignore-budgets names it")
	case ignores:
		return blocker.Warning(text + "they stop with their guest all the same")
	default:
		return blocker.Warning(text + "they stop with their guest all the same").With(
			remediation.Edit("k3s.overrideBudgets", "never", "to prevent that, set k3s.overrideBudgets: never"))
	}
}
