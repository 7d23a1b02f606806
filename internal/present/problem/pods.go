package problem

import (
	"fmt"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// outOfService is the taint with which a person tells Kubernetes that a Node is really off.
const outOfService = "node.kubernetes.io/out-of-service"

// judgeReleasedPods adds the pods that a drain has released, and not removed.
func (j *judge) judgeReleasedPods(s *controllerv1.SpecState) {
	for _, pod := range s.GetPods().GetReleased() {
		finish := remediation.Apply.To("to remove it once its replacement is Ready")
		p := j.add(PodReleased, Subject{Type: Cluster, Name: pod}, finish, "Pod %s is left over from a drain", pod)
		p.Detail = "the pod keeps serving, but its Deployment no longer manages it"

		namespace, name, _ := strings.Cut(pod, "/")
		p.Else = j.kubectlFix("to remove it now", "-n "+namespace+" delete pod "+name)
	}
}

// judgeNodes adds the Nodes that keep pods from running.
func (j *judge) judgeNodes() {
	guests := map[string]*controllerv1.GuestStatus{}
	for _, g := range j.status.GetGuests() {
		guests[g.GetNodeName()] = g
	}

	for _, n := range j.status.GetCluster().GetNodes() {
		if g := guests[n.GetName()]; g != nil && fact.IsYes(n.GetReady()) {
			j.judgeTaints(g, n)
		}
	}
	for _, stuck := range j.status.GetSpecState().GetPods().GetStuck() {
		if g := guests[stuck.GetNode()]; j.hosts[g.GetHost()].GetState() == homelabv1.HostState_HOST_STATE_SILENT {
			j.addStuckPods(g, stuck)
		}
	}
}

// judgeTaints adds the taints with which a Ready Node rejects pods. Kubernetes derives those for pressure from the Node's conditions.
func (j *judge) judgeTaints(g *controllerv1.GuestStatus, n *homelabv1.Node) {
	has := func(key string) bool {
		return slices.ContainsFunc(n.GetTaints(), func(taint string) bool { return strings.HasPrefix(taint, key) })
	}

	for _, key := range []string{"disk", "memory"} {
		if has("node.kubernetes.io/" + key + "-pressure") {
			raise := remediation.Edit("guests", "", fmt.Sprintf("increase %q for %s in the Spec", key, g.GetName())).Then(remediation.Apply)
			p := j.add(NodePressure, guestSubject(g), raise, "Node %s has %s pressure", n.GetName(), key)
			p.Detail = "the node evicts pods, and rejects new ones"
		}
	}
	if has(outOfService) {
		untaint := j.kubectlFix("to remove the taint", "taint node "+n.GetName()+" "+outOfService+":NoExecute-")
		j.add(NodeCordoned, guestSubject(g), untaint, "Node %s is running, but is marked as out of service", n.GetName())
	}
}

func (j *judge) addStuckPods(g *controllerv1.GuestStatus, stuck *homelabv1.StuckPods) {
	release := j.kubectlFix("to release the volumes, only if "+g.GetHost()+" is really powered off", "taint node "+stuck.GetNode()+" "+outOfService+"=nodeshutdown:NoExecute")
	p := j.add(PodsStuck, guestSubject(g), release, "Pods with volumes are stuck on %s", stuck.GetNode())
	p.Detail = human.Abbreviate(stuck.GetPods(), maxNames) + ". Releasing the volumes while the node still runs can corrupt their data"
}
