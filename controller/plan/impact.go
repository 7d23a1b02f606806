package plan

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/remediation"
)

// Outage holds the steps of a plan that terminate pods at the same time: the step of one guest, the steps of a drained host,
// or the steps of hlctl guests stop.
type Outage []*homelabv1.Step

// Outages returns the outages of a plan.
func Outages(p *homelabv1.Plan) (all []Outage) {
	var together Outage
	for _, s := range p.GetSteps() {
		switch {
		case s.GetNode() == "", s.GetAction() == homelabv1.Action_ACTION_AWAIT:
		case slices.Contains(p.GetDrain().GetGuests(), s.GetGuest()), stopsByName(s):
			together = append(together, s)
		default:
			all = append(all, Outage{s})
		}
	}
	if len(together) > 0 {
		all = append(all, together)
	}
	return all
}

func stopsByName(s *homelabv1.Step) bool {
	return s.GetAction() == homelabv1.Action_ACTION_STOP && !s.GetRestarts() && !s.GetGuardsWorkloads()
}

// Message returns the outage as a protocol message for a host agent.
func (o Outage) Message() *homelabv1.Outage {
	m := &homelabv1.Outage{}
	for _, s := range o {
		m.Nodes = append(m.Nodes, s.GetNode())
		m.LostClaims = append(m.LostClaims, s.GetLostClaims()...)
		if s.GetAction() == homelabv1.Action_ACTION_DRAIN {
			m.Drained = true
			m.Restarts = s.GetRestarts()
			m.RetainedMounts = s.GetRetainedMounts()
			m.KeepsContainers = s.GetKeepsContainers()
			m.KeepsBudgets = m.GetKeepsBudgets() || s.GetKeepsBudgets()
			m.Surges = m.GetSurges() || s.GetGuardsWorkloads()
			m.OnlyServer = addWorker(m.GetOnlyServer(), s.GetOnlyServer())
		}
	}
	return m
}

// endsByItself reports whether the Nodes of an outage only restart. Those of a drained host may stay off until Kubernetes replaces their pods.
func (o Outage) endsByItself(p *homelabv1.Plan) bool {
	if slices.Contains(p.GetDrain().GetGuests(), o[0].GetGuest()) {
		return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_REBOOT })
	}
	return o[0].GetRestarts()
}

// addWorker adds up the memory of workers that are drained together. Each argument may be nil.
func addWorker(sum, next *homelabv1.OnlyServer) *homelabv1.OnlyServer {
	if sum == nil || next == nil {
		return cmp.Or(sum, next)
	}
	return &homelabv1.OnlyServer{
		Node: sum.GetNode(), AvailableBytes: min(sum.GetAvailableBytes(), next.GetAvailableBytes()), NeededBytes: sum.GetNeededBytes() + next.GetNeededBytes(),
	}
}

// AddImpacts adds the impact of each outage to a plan, with warnings that summarize the impacts. The plan's digest does not change.
func AddImpacts(p *homelabv1.Plan, impacts []*homelabv1.Impact) {
	for i, o := range Outages(p) {
		if o.endsByItself(p) { // the pods stay on their Nodes
			impacts[i].HostPaths = nil
		}
	}

	p.Impacts = impacts
	for _, text := range workload.Notes(impacts) {
		p.Notes = append(p.Notes, blocker.Info(text).Note("", ""))
	}
	for _, text := range workload.Warnings(impacts) {
		p.Notes = append(p.Notes, blocker.Warning(text).Note("", ""))
	}

	var closed [budgetProtectsDisk + 1][]*homelabv1.ClosedBudget
	for i, o := range Outages(p) {
		for _, b := range impacts[i].GetBudgets() {
			rule := budgetRuleOf(o[0], b)
			closed[rule] = append(closed[rule], b)
		}
	}
	for rule, budgets := range closed {
		if len(budgets) == 0 {
			continue
		}
		warning := budgetRule(rule).warning(workload.BlockedByBudgets(budgets))
		if slices.ContainsFunc(budgets, func(b *homelabv1.ClosedBudget) bool { return !b.GetMayOpen() }) {
			warning = warning.With(workload.ToOpenBudget)
		}
		p.Notes = append(p.Notes, warning.Note("", ""))
	}
}

// budgetRule says what happens if a PodDisruptionBudget still allows no disruptions at the end of a drain.
type budgetRule int

const (
	budgetOverridden budgetRule = iota
	budgetIgnored               // with --ignore-budgets
	budgetRespected
	budgetProtectsDisk
)

// BudgetProtectsData reports whether a budget refuses a drain because the guest may then lose the data of its pods.
func BudgetProtectsData(s *homelabv1.Step, b *homelabv1.ClosedBudget) bool {
	return action.ProtectsDisk(s) && !b.GetDataRetained()
}

func budgetRuleOf(s *homelabv1.Step, b *homelabv1.ClosedBudget) budgetRule {
	switch {
	case BudgetProtectsData(s, b):
		return budgetProtectsDisk
	case s.GetKeepsBudgets():
		return budgetRespected
	case s.GetIgnoresBudgets(), stopsByName(s):
		return budgetIgnored
	}
	return budgetOverridden
}

func (r budgetRule) warning(remaining workload.RemainingPods) blocker.Reason {
	text := remaining.String() + "\nif the pods still cannot be evicted, "
	switch r {
	case budgetRespected:
		return blocker.Warning(text + "the node keeps running (k3s.overrideBudgets)")
	case budgetProtectsDisk:
		return blocker.Warning(text + "the node keeps its disk and stays in the cluster, unless you name it with --ignore-budgets")
	case budgetIgnored:
		return blocker.Warning(text + "they are terminated when the node stops")
	default:
		return blocker.Warning(text + "they are terminated when the node stops").With(
			remediation.Edit("k3s.overrideBudgets", "never", "to prevent that, set k3s.overrideBudgets: never"))
	}
}

// NodesOfStages returns the Nodes of a Spec that the stages of an update or a reboot may drain.
func NodesOfStages(st *assess.State, stages []Stage) (nodes []string) {
	for _, g := range st.Guests {
		drains := func(s Stage) bool {
			return s.Op.Is(assess.OpHostUpdate) && s.Op.Reboot() != nil && s.Op.Host == g.Want.Host
		}
		if g.Want.IsK3sNode() && slices.ContainsFunc(stages, drains) {
			nodes = append(nodes, g.Want.NodeName())
		}
	}
	return nodes
}
