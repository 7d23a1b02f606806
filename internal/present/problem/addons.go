package problem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
)

// judgeAddOns adds the components of k3s that do not work, the charts that have failed, and the manifests that Kubernetes rejects.
func (j *judge) judgeAddOns() {
	outage := j.findOutage()
	for _, fault := range j.status.GetCluster().GetAddOnFaults() {
		if fault.GetReleaseNamespace() != "" {
			j.blame(j.addFailedChart(fault), outage)
			continue
		}
		if fault.GetKind() != homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_REJECTED {
			j.blame(j.addComponent(fault), cmp.Or(outage, j.findCauseOfUnready("kube-system/"+fault.GetName(), fault.GetNode())))
			continue
		}

		name := fault.GetName()
		p := j.add(ManifestRejected, Subject{Type: Cluster, Name: name}, remediation.K3sLogs.To("to see the error"), "Kubernetes rejects the manifest %s", name)
		p.Else = remediation.Edit("k3s.manifests", "", "correct k3s.manifests."+name).Then(remediation.Apply)
		j.blame(p, outage)
	}
}

func (j *judge) addFailedChart(fault *homelabv1.AddOnFault) *Problem {
	namespace, name, _ := strings.Cut(fault.GetName(), "/")
	title := "The upgrade of the Helm chart %s has failed"
	cure := remediation.Edit("k3s.manifests", "", "correct the chart's version or values").Then(remediation.Apply)
	switch fault.GetKind() {
	case homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_NEVER_DEPLOYED:
		title = "The installation of the Helm chart %s has failed"
		cure = remediation.Edit("k3s.manifests", "", "remove the chart from k3s.manifests and apply; add it again, corrected").Then(remediation.Apply)
	case homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_RELEASE_ABORTED:
		rollback := fmt.Sprintf("run \"helm -n %s rollback %s\", and correct the chart's version or values", fault.GetReleaseNamespace(), name)
		cure = remediation.Edit("k3s.manifests", "", rollback).Then(remediation.Apply)
	default:
	}

	showLog := j.kubectlFix("to see the error", "-n "+namespace+" logs job/helm-install-"+name)
	p := j.add(ChartFailed, Subject{Type: Cluster, Name: fault.GetName()}, showLog, title, fault.GetName())
	p.Else = cure
	return p
}

func (j *judge) addComponent(fault *homelabv1.AddOnFault) *Problem {
	name := fault.GetName()
	title := "k3s's component %s has no Ready pod"
	owner := "deployment/" + name
	if fault.GetKind() == homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_NOT_INSTALLED {
		title = "The installation of k3s's component %s keeps failing"
		owner = "job/helm-install-" + name
	}

	p := j.add(ComponentDown, Subject{Type: Cluster, Name: name}, j.kubectlFix("to see its log", "-n kube-system logs "+owner), title, name)
	p.Detail = evidence(fault.GetReason())
	p.Else = j.kubectlFix("to see the events", "-n kube-system get events")

	nodeIsStopped := slices.ContainsFunc(j.status.GetGuests(), func(g *controllerv1.GuestStatus) bool { return g.GetNodeName() != "" && words.StoppedOnPurpose(g) })
	nodeIsInRun := slices.ContainsFunc(j.status.GetGuests(), func(g *controllerv1.GuestStatus) bool { return g.GetNodeName() != "" && g.GetBusy() })
	awaitsNodeOfRun := nodeIsInRun && fault.GetNode() == ""
	if nodeIsStopped || awaitsNodeOfRun || j.status.GetCluster().GetExisting() || j.find(j.label, NoCNI) != nil {
		p.Severity = Info
	}
	return p
}

// findOutage returns the problem that keeps the whole cluster from working, or nil.
func (j *judge) findOutage() *Problem {
	return j.find(j.label, ClusterDown, ClusterLost, ClusterUnreachable, ClusterUnknown, RestoreUnfinished, EtcdFull)
}

// findCauseOfUnready returns the problem that explains why the workload NAMESPACE/NAME has no Ready pod, or nil. A pod without a Node
// may wait for any of them.
func (j *judge) findCauseOfUnready(path, nodeOfPod string) *Problem {
	cause := cmp.Or(j.find(j.label, NoCNI), j.find(Labelled(j.label, path), WorkloadNotBack))
	for _, g := range j.status.GetGuests() {
		if node := g.GetNodeName(); node != "" && cmp.Or(nodeOfPod, node) == node {
			cause = cmp.Or(cause, j.ofGuest[g.GetName()], j.find(g.GetName(), NodePressure))
		}
	}
	return cause
}

// OfUncheckedAddOns returns a remark for each cluster that answers, and whose add-ons could not be checked. Only doctor shows it.
func OfUncheckedAddOns(status *controllerv1.StatusResponse) (all List) {
	for _, s := range Specs(status) {
		if c := s.GetCluster(); c.GetAddOnsUnknown() != "" && fact.IsYes(c.GetApi()) {
			p := remarkOnCluster(s, ComponentsUnknown, "k3s's components and the applications could not be checked", hlctlFix("to try again", "doctor"))
			p.Detail = c.GetAddOnsUnknown()
			all = append(all, p)
		}
	}
	return all
}
