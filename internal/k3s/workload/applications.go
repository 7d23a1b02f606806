package workload

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// wantedPods returns the replicas of a Deployment or StatefulSet. Kubernetes' default is one.
func (o Owner) wantedPods() int {
	if o.Spec.Replicas == nil {
		return 1
	}
	return *o.Spec.Replicas
}

// LacksReadyPod reports whether an application wants pods, and has no Ready one.
func LacksReadyPod(a *homelabv1.Application) bool { return a.GetWanted() > 0 && a.GetReady() == 0 }

// isInDoubt reports whether only its pods can tell if a workload is Ready. One that has just become available may be between two crashes.
func (c *Cluster) isInDoubt(o Owner) bool {
	justChanged := c.Now.Sub(o.Status.Conditions.get("Available").LastTransitionTime).Abs() < steadyAfter
	return o.wantedPods() > 0 && (o.Status.ReadyReplicas == 0 || justChanged)
}

// NamespacesInDoubt returns the namespaces whose pods Applications needs.
func (c *Cluster) NamespacesInDoubt() (namespaces []string) {
	for id, owner := range c.Owners {
		if c.isInDoubt(owner) {
			namespaces = append(namespaces, id.Namespace)
		}
	}
	return distinct(namespaces)
}

// Applications returns the Deployments and StatefulSets by name, without the given components of k3s.
func (c *Cluster) Applications(components []string) (all []*homelabv1.Application) {
	pods := c.podsByWorkload()
	for _, id := range slices.SortedFunc(maps.Keys(c.Owners), compareIDs) {
		isComponent := id.Kind == Deployment && id.Namespace == k3s.SystemNamespace && slices.Contains(components, id.Name)
		if !isComponent {
			all = append(all, c.describeApplication(id, pods[id]))
		}
	}
	return all
}

func (c *Cluster) describeApplication(id ID, pods []*Pod) *homelabv1.Application {
	owner := c.Owners[id]
	app := &homelabv1.Application{Name: id.Path(), Kind: id.Kind, Wanted: int32(owner.wantedPods()), Ready: int32(owner.Status.ReadyReplicas)}
	if !c.isInDoubt(owner) {
		return app
	}

	app.Ready = int32(len(filterPods(pods, c.isServing)))
	if app.GetReady() > 0 {
		return app
	}
	if len(pods) == 0 {
		app.Reason = cmp.Or(owner.Status.Conditions.get("ReplicaFailure").Reason, "no pod exists")
		return app
	}

	newest := newestOf(pods)
	app.Reason = withoutQuotingMessage(cmp.Or(newest.failureReason(), newest.progressText()))
	app.Claims = newest.claims()
	app.Node = newest.Spec.NodeName
	if app.GetNode() == "" {
		app.AwaitsNode = slices.ContainsFunc(c.Nodes, isImpaired)
	} else if !c.node(app.GetNode()).isReady() {
		app.AwaitsNode = true
		app.Reason = "node " + app.GetNode() + " is not Ready"
	}
	return app
}

// isImpaired reports whether a Node is not Ready, or has one of the taints that Kubernetes sets for a cordon or for pressure.
func isImpaired(n Node) bool {
	return !n.isReady() || slices.ContainsFunc(n.Spec.Taints, func(t taint) bool { return strings.HasPrefix(t.Key, "node.kubernetes.io/") })
}

// withoutQuotingMessage drops the message after a reason, unless it is known to be harmless. Viewers see the result, and the message
// of a container that cannot start quotes its command or its environment.
func withoutQuotingMessage(text string) string {
	reason, message, _ := strings.Cut(text, ": ")
	if slices.Contains([]string{"Unschedulable", "ErrImagePull", "ImagePullBackOff"}, reason) || strings.HasPrefix(message, "exit code ") {
		return text
	}
	return reason
}
