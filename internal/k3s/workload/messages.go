package workload

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// Describe names a workload that has not recovered, and says why.
func Describe(s *homelabv1.WorkloadState) string {
	return IDOf(s.GetWorkload()).String() + " (" + s.GetReason() + ")"
}

// WaitingFor returns the progress line of a wait for workloads. There must be at least one.
func WaitingFor(states []*homelabv1.WorkloadState) string {
	text := "waiting for " + Describe(states[0])
	if len(states) > 1 {
		text += fmt.Sprintf(" and %d more", len(states)-1)
	}
	return text
}

// DescribeOutcome describes the result of a finished wait. needNode is empty if all workloads have recovered.
func DescribeOutcome(states []*homelabv1.WorkloadState) (back, needNode string) {
	var returned, waiting []string
	for _, s := range states {
		path := IDOf(s.GetWorkload()).Path()
		if s.GetRecovery() == Recovered {
			returned = append(returned, path)
		} else {
			waiting = append(waiting, path)
		}
	}

	if len(waiting) > 0 {
		needNode = "these workloads cannot recover until their node is schedulable again: " + abbreviateNames(withK3sLast(waiting))
	}
	if len(returned) == 0 {
		return "no workload to wait for", needNode
	}
	return "these workloads are Ready again: " + abbreviateNames(withK3sLast(returned)), needNode
}

// DescribeNotRecovered returns the message for workloads that have stopped a change, with its fixes. There must be at least one workload.
func DescribeNotRecovered(states []*homelabv1.WorkloadState, waited time.Duration) string {
	var lines, all []string
	for i, s := range states {
		id := IDOf(s.GetWorkload())
		all = append(all, id.Path())
		if i < maxNames {
			lines = append(lines, fmt.Sprintf("%s has not recovered after %s: %s", id, human.Span(waited), s.GetReason()))
		}
	}
	lines = append(lines,
		ToSeePods(IDOf(states[0].GetWorkload())).String(),
		ToContinueWithout(distinct(all)...).String(),
		"after that, or when the workload has recovered, run the same command again",
	)
	return strings.Join(lines, "\n")
}

// ToSeePods returns the next step that inspects a workload.
func ToSeePods(id ID) remediation.Fix {
	return remediation.OnHost("", "to see its pods", "kubectl -n %s get pods -o wide", id.Namespace)
}

// ToContinueWithout returns the fix that lets changes continue although workloads have not recovered.
func ToContinueWithout(paths ...string) remediation.Fix {
	return remediation.Resume.To("to continue without waiting for it", paths...)
}

// systemWorkloads are the workloads of k3s that all applications depend on, and what those lose without them.
var systemWorkloads = []struct{ path, name, loss string }{
	{"kube-system/coredns", "CoreDNS", "DNS lookups in pods fail"},
	{"kube-system/traefik", "Traefik", "Ingress traffic fails"},
}

// Warnings sums up which workloads and pods the outages take down, in a few lines however many there are.
func Warnings(impacts []*homelabv1.Impact) (lines []string) {
	down := map[homelabv1.DownCause][]string{}
	var all, bare, closed, jobs, majorities []string
	for _, impact := range impacts {
		for _, d := range impact.GetDown() {
			path := IDOf(d.GetWorkload()).Path()
			down[d.GetCause()] = append(down[d.GetCause()], path)
			all = append(all, path)
		}
		bare = append(bare, impact.GetBarePods()...)
		closed = append(closed, impact.GetClosedNodes()...)
		jobs = append(jobs, impact.GetJobs()...)
		for _, m := range impact.GetLostMajorities() {
			majorities = append(majorities, describeMajority(m))
		}
	}

	single := down[homelabv1.DownCause_DOWN_CAUSE_ONE_REPLICA]
	noNode := "no other node can run them"
	if len(closed) > 0 {
		noNode += " (cordoned or not Ready: " + abbreviateNames(distinct(closed)) + ")"
	}

	add := func(what string, names []string) {
		if len(names) > 0 {
			lines = append(lines, what+": "+abbreviateNames(withK3sLast(names)))
		}
	}
	add("these workloads will be unavailable while their node is down, because they use a local volume", down[homelabv1.DownCause_DOWN_CAUSE_LOCAL_VOLUME])
	add("these workloads will be unavailable while their node is down, because "+noNode, down[homelabv1.DownCause_DOWN_CAUSE_NO_OTHER_NODE])
	add("these workloads will be unavailable until their worker is back, because they could overload the only server", down[homelabv1.DownCause_DOWN_CAUSE_WAITS_FOR_WORKER])
	// Such a workload may have more replicas that are not Ready.
	if len(distinct(single)) == 1 {
		lines = append(lines, single[0]+" has one Ready replica and will be briefly unavailable")
	} else {
		add("these workloads have one Ready replica each and will be briefly unavailable", single)
	}
	add("these workloads are unavailable until their pods run again, because the node is not drained", down[homelabv1.DownCause_DOWN_CAUSE_NOT_DRAINED])
	add("these workloads have pods that will not start again, because their local volumes are removed", down[homelabv1.DownCause_DOWN_CAUSE_LOST_VOLUME])
	add("these workloads lose the majority of their replicas, and may stop accepting writes", majorities)
	add("these running Jobs are interrupted", jobs)

	for _, s := range systemWorkloads {
		text := "all applications are affected: while " + s.name + " is down, " + s.loss
		if slices.Contains(single, s.path) {
			text += " (to avoid this, see docs/reference/workloads.md)"
		}
		if slices.Contains(all, s.path) {
			lines = append(lines, text)
		}
	}
	add("these pods have no controller and will not be recreated", bare)
	return append(lines, warnOfHostPaths(impacts)...)
}

// warnOfHostPaths returns one warning for each Node. A workload has its data on the Node of its first outage.
func warnOfHostPaths(impacts []*homelabv1.Impact) (lines []string) {
	named := map[string]bool{}
	byHostname := map[string][]string{}
	for _, impact := range impacts {
		for _, data := range impact.GetHostPaths() {
			if !named[data.GetName()] {
				named[data.GetName()] = true
				byHostname[data.GetHostname()] = append(byHostname[data.GetHostname()], data.GetName()+" ("+data.GetPath()+")")
			}
		}
	}

	for _, hostname := range slices.Sorted(maps.Keys(byHostname)) {
		lines = append(lines, fmt.Sprintf("these workloads have data in a hostPath, and can start on another node with an empty folder: %s\n"+
			"to keep them with their data, add to their pod templates: nodeSelector: {%s: %s}", abbreviateNames(byHostname[hostname]), hostnameLabel, hostname))
	}
	return lines
}

func describeMajority(m *homelabv1.LostMajority) string {
	return fmt.Sprintf("%s (%d of %d left)", m.GetName(), m.GetRemaining(), m.GetReplicas())
}

// WhyWait says why an outage may cost less at a later time, or returns "".
func WhyWait(impact *homelabv1.Impact) string {
	for _, m := range impact.GetLostMajorities() {
		if m.GetAvoidable() {
			return describeMajority(m) + " would lose its majority, because another replica is down"
		}
	}
	if len(impact.GetJobs()) > 0 {
		return "these Jobs are running: " + abbreviateNames(impact.GetJobs())
	}
	return ""
}

// Notes says which workloads stay up, and at which addresses they do not answer.
func Notes(impacts []*homelabv1.Impact) (lines []string) {
	var surging, addresses []string
	down := map[string]bool{}
	for _, impact := range impacts {
		surging = append(surging, impact.GetSurging()...)
		addresses = append(addresses, impact.GetDownAddresses()...)
		for _, d := range impact.GetDown() {
			down[IDOf(d.GetWorkload()).Path()] = true
		}
	}

	surging = slices.DeleteFunc(surging, func(path string) bool { return down[path] })
	if len(surging) > 0 {
		lines = append(lines, "a replacement pod starts before the old pod stops: "+abbreviateNames(withK3sLast(surging)))
	}
	if len(addresses) > 0 {
		lines = append(lines, "applications that stay up do not answer at the address of a node while that node is down: "+abbreviateNames(distinct(addresses)))
	}
	return lines
}

// Colocated returns the workloads whose replicas share one Node. Of several states of a workload, the last counts.
func Colocated(states []*homelabv1.WorkloadState) (crowded []*homelabv1.WorkloadState) {
	for _, s := range states {
		id := IDOf(s.GetWorkload())
		crowded = slices.DeleteFunc(crowded, func(earlier *homelabv1.WorkloadState) bool { return IDOf(earlier.GetWorkload()) == id })
		if s.GetOnlyNode() != "" && (id.Kind == Deployment || id.Kind == StatefulSet) {
			crowded = append(crowded, s)
		}
	}
	return crowded
}

// Remarks returns what a summary says about applications: the overrides, and the replicas that share a Node.
func Remarks(sum *homelabv1.Summary) (remarks []string) {
	for _, o := range sum.GetOverrides() {
		remarks = append(remarks, DescribeOverride(o))
	}
	for _, s := range Colocated(sum.GetReplicated()) {
		id := IDOf(s.GetWorkload())
		spread := remediation.OnHost("", "to spread them", "kubectl -n %s rollout restart %s/%s", id.Namespace, strings.ToLower(id.Kind), id.Name)
		remarks = append(remarks, fmt.Sprintf("all replicas of %s now run on %s\n%v", id.Path(), s.GetOnlyNode(), spread))
	}
	return remarks
}

// ToSkip returns the fix that skips a long wait for workloads.
func ToSkip(purpose string, states []*homelabv1.WorkloadState) remediation.Fix {
	return remediation.Resume.To(purpose, IDOf(states[0].GetWorkload()).Path())
}

// withK3sLast sorts the names of objects, those of k3s last.
func withK3sLast(paths []string) []string {
	var own, system []string
	for _, path := range distinct(paths) {
		if strings.HasPrefix(path, "kube-system/") {
			system = append(system, path)
		} else {
			own = append(own, path)
		}
	}
	return append(own, system...)
}

// BlockedByBudgets returns the pods of PodDisruptionBudgets that allow no disruptions.
func BlockedByBudgets(budgets []*homelabv1.ClosedBudget) (s RemainingPods) {
	for _, b := range budgets {
		s.Budgets = append(s.Budgets, b.GetName())
		s.Blocked = append(s.Blocked, b.GetPods()...)
	}
	s.Budgets = distinct(s.Budgets)
	s.Blocked = distinct(s.Blocked)
	return s
}

// DatabasesPage is the manual's section about the databases of operators.
const DatabasesPage = "docs/reference/add-ons.md#cloudnativepg"

// PlainRestoreText says that a restore does not keep the present status of replicated workloads, and why.
func PlainRestoreText(why string) string {
	return "the snapshot is restored unchanged, because " + why + "\na replicated database can return to an earlier primary, and lose writes; see " + DatabasesPage
}

// ToOpenBudget is the fix for a PodDisruptionBudget that can never allow a disruption.
var ToOpenBudget = remediation.Manual("to let the pods be evicted, change or remove the PodDisruptionBudget; for a database, see " + DatabasesPage)

// DescribeOverride describes an override in one line.
func DescribeOverride(o *homelabv1.Override) string {
	if len(o.GetBudgets()) == 0 {
		return o.GetGuest() + ": continued although the node still had pods"
	}
	return o.GetGuest() + ": overrode PodDisruptionBudget " + abbreviateNames(o.GetBudgets())
}
