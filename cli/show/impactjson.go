package show

import (
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/text/human"
)

// ImpactDoc is what one drain, or one stop without a drain, does to applications, in JSON.
type ImpactDoc struct {
	Nodes          []string      `json:"nodes"`
	Drained        bool          `json:"drained"`
	Down           []downDoc     `json:"down"`
	BarePods       []string      `json:"barePods"`
	Budgets        []budgetDoc   `json:"closedBudgets"`
	ClosedNodes    []string      `json:"closedNodes"`
	Surging        []string      `json:"surging"`
	Jobs           []string      `json:"jobs"`
	LostMajorities []majorityDoc `json:"lostMajorities"`
	HostPaths      []hostPathDoc `json:"hostPaths,omitempty"`
	DownAddresses  []string      `json:"downAddresses,omitempty"`
}

type hostPathDoc struct {
	Name     string `json:"name"`
	Path     string `json:"path"`
	Hostname string `json:"hostname"`
}

type majorityDoc struct {
	Name      string `json:"name"`
	Replicas  int32  `json:"replicas"`
	Remaining int32  `json:"remaining"`
}

type downDoc struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Cause     string `json:"cause"`
}

type budgetDoc struct {
	Name    string   `json:"name"`
	Node    string   `json:"node"`
	Pods    []string `json:"pods"`
	MayOpen bool     `json:"mayOpen"`
}

// ImpactsJSON converts the impacts of a plan for JSON.
func ImpactsJSON(impacts []*homelabv1.Impact) (docs []ImpactDoc) {
	for _, impact := range impacts {
		doc := ImpactDoc{
			Nodes: impact.GetOutage().GetNodes(), Drained: impact.GetOutage().GetDrained(), Down: []downDoc{}, Budgets: []budgetDoc{},
			BarePods: terminal.EmptyIfNil(impact.GetBarePods()), ClosedNodes: terminal.EmptyIfNil(impact.GetClosedNodes()),
			Surging: terminal.EmptyIfNil(impact.GetSurging()), Jobs: terminal.EmptyIfNil(impact.GetJobs()), LostMajorities: []majorityDoc{},
			DownAddresses: impact.GetDownAddresses(),
		}

		for _, d := range impact.GetDown() {
			w := d.GetWorkload()
			doc.Down = append(doc.Down, downDoc{w.GetKind(), w.GetNamespace(), w.GetName(), human.Word(d.GetCause(), "DOWN_CAUSE_")})
		}
		for _, b := range impact.GetBudgets() {
			doc.Budgets = append(doc.Budgets, budgetDoc{b.GetName(), b.GetNode(), b.GetPods(), b.GetMayOpen()})
		}
		for _, m := range impact.GetLostMajorities() {
			doc.LostMajorities = append(doc.LostMajorities, majorityDoc{m.GetName(), m.GetReplicas(), m.GetRemaining()})
		}
		for _, data := range impact.GetHostPaths() {
			doc.HostPaths = append(doc.HostPaths, hostPathDoc{data.GetName(), data.GetPath(), data.GetHostname()})
		}
		docs = append(docs, doc)
	}
	return docs
}

// OverrideDoc is a guest whose change went on although pods had not left its Node, in JSON.
type OverrideDoc struct {
	Guest   string   `json:"guest"`
	Pods    []string `json:"pods"`
	Budgets []string `json:"budgets"`
}

func overridesJSON(overrides []*homelabv1.Override) (docs []OverrideDoc) {
	for _, o := range overrides {
		docs = append(docs, OverrideDoc{o.GetGuest(), terminal.EmptyIfNil(o.GetPods()), terminal.EmptyIfNil(o.GetBudgets())})
	}
	return docs
}

// CrowdedDoc is a workload whose replicas have ended up on one Node, in JSON.
type CrowdedDoc struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Node      string `json:"node"`
}

func crowdedJSON(states []*homelabv1.WorkloadState) (docs []CrowdedDoc) {
	for _, s := range workload.Colocated(states) {
		w := s.GetWorkload()
		docs = append(docs, CrowdedDoc{w.GetKind(), w.GetNamespace(), w.GetName(), s.GetOnlyNode()})
	}
	return docs
}
