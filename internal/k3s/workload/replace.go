package workload

import (
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// claims returns the pod's claims as NAMESPACE/NAME.
func (p *Pod) claims() (all []string) {
	for _, v := range p.Spec.Volumes {
		if name := v.PersistentVolumeClaim.ClaimName; name != "" {
			all = append(all, p.Metadata.Namespace+"/"+name)
		}
	}
	return all
}

func (p *Pod) usesAny(claims []string) bool {
	return !p.isFinished() && slices.ContainsFunc(p.claims(), func(claim string) bool { return slices.Contains(claims, claim) })
}

func (c *Cluster) usersOf(claims []string) []*Pod {
	return filterPods(c.Pods, func(p *Pod) bool { return p.usesAny(claims) })
}

// WhyNotReplaceable returns why the claims must not get older files: a pod would not return.
func (c *Cluster) WhyNotReplaceable(claims []string) remediation.Text {
	for _, p := range filterPods(c.usersOf(claims), (*Pod).isLive) {
		if kind := p.controller().Kind; kind == "" || kind == "Node" {
			return remediation.Textf("pod %s has no controller, so it would not return\n%v", p.Path(),
				remediation.Manual("delete that pod, restore the claim, and create the pod again"))
		}
	}
	return remediation.Text{}
}

// MembersOf returns the pods that use one of the claims, and the other pods with claims of their StatefulSets and operators' workloads.
// Owners must have the StatefulSets.
func (c *Cluster) MembersOf(claims []string) (members []*homelabv1.ClaimUser) {
	affected := map[ID]bool{}
	for _, p := range c.usersOf(claims) {
		if id, ofOperator := c.groupOf(p); ofOperator || id.Kind == StatefulSet {
			affected[id] = true
		}
	}

	for _, p := range c.Pods {
		if id, ofOperator := c.groupOf(p); p.usesAny(claims) || (affected[id] && p.HasClaim() && !p.isFinished()) {
			members = append(members, &homelabv1.ClaimUser{Pod: p.Path(), Workload: id.String(), Claims: distinct(p.claims()), OfOperator: ofOperator})
		}
	}
	return members
}

// groupOf returns the workload of a pod, or the operator's object above its StatefulSet. Some operators give each member a StatefulSet.
func (c *Cluster) groupOf(p *Pod) (id ID, ofOperator bool) {
	id, keepsRunning := p.workload()
	if !keepsRunning {
		return ID{}, false
	}

	if above := c.Owners[id].Metadata.controller(); p.InStatefulSet() && above.isOperator() {
		return ID{Kind: above.Kind, Namespace: id.Namespace, Name: above.Name}, true
	}
	return id, p.isManagedByOperator()
}

// Replacement is the replacement of the pods that use some claims.
type Replacement struct {
	claims []string
	old    []*Pod
}

// PlanReplacement returns the replacement of the pods that use the claims now.
func (c *Cluster) PlanReplacement(claims []string) Replacement {
	return Replacement{claims, c.usersOf(claims)}
}

// Deletions returns the changes that begin the replacement. A budget could block an eviction.
func (r Replacement) Deletions() (all []Change) {
	for _, p := range filterPods(r.old, (*Pod).isLive) {
		all = append(all, Change{Delete, p.Path(), p.Spec.NodeName, k3s.DeletePodScript(p.Metadata.ObjectRef)})
	}
	return all
}

// Awaited names what the replacement still waits for, or returns "". A successor need not be Ready if its predecessor was not.
func (r Replacement) Awaited(now *Cluster) string {
	users := now.usersOf(r.claims)
	isOld := func(p *Pod) bool {
		return slices.ContainsFunc(r.old, func(old *Pod) bool { return old.Metadata.UID == p.Metadata.UID })
	}
	if left := filterPods(users, isOld); len(left) > 0 {
		return "the end of pod " + left[0].Path()
	}

	isServing := func(p *Pod) bool {
		_, keepsRunning := p.workload()
		return keepsRunning && p.isLive() && p.hasReadyCondition()
	}
	if len(filterPods(users, isServing)) >= len(filterPods(r.old, isServing)) {
		return ""
	}
	if starting := filterPods(users, func(p *Pod) bool { return !isServing(p) }); len(starting) > 0 {
		return human.Join(": ", "pod "+starting[0].Path(), starting[0].progressText())
	}
	return "new pods with " + human.Enumerate(r.claims)
}

// String describes a replacement that has ended.
func (r Replacement) String() string {
	if len(r.old) == 0 {
		return "no pod uses " + human.Enumerate(r.claims)
	}
	return "replaced " + strings.Join(podPaths(r.old), ", ")
}
