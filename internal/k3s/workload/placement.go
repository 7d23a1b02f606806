package workload

import (
	"slices"
	"strconv"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

// Node holds the parts of a Node that we need.
type Node struct {
	Metadata nodeMetadata
	Spec     struct {
		Unschedulable bool
		Taints        []taint
	}
	Status struct {
		Conditions conditions
		NodeInfo   struct{ KubeletVersion string }
		Addresses  []struct{ Type, Address string }
	}
}

type nodeMetadata struct {
	Name          string
	Labels        map[string]string
	ManagedFields k3s.ManagedFields
}

// node returns the Node with a name, or nil.
func (c *Cluster) node(name string) *Node {
	for i := range c.Nodes {
		if c.Nodes[i].Metadata.Name == name {
			return &c.Nodes[i]
		}
	}
	return nil
}

func (n *Node) isReady() bool { return n != nil && n.Status.Conditions.get("Ready").Status == "True" }

func (n *Node) isSchedulable() bool { return n.isReady() && !n.Spec.Unschedulable }

// keepsPodsReady reports whether the Node's pods stay in their Services while its kubelet restarts (KEP-4781).
func (n *Node) keepsPodsReady() bool {
	if n == nil {
		return false
	}
	version, err := k3s.ParseVersion(n.Status.NodeInfo.KubeletVersion)
	return err == nil && version.Minor >= 35
}

// onlyOtherNode returns the Node that is the only schedulable one beside those in away, or nil.
func (c *Cluster) onlyOtherNode(away []string) *Node {
	others := xslices.Without(c.Nodes, func(n Node) bool { return !n.isSchedulable() || slices.Contains(away, n.Metadata.Name) })
	if len(others) != 1 {
		return nil
	}
	return &others[0]
}

// cordonTaint is the key of the taint that Kubernetes gives a cordoned Node.
const cordonTaint = "node.kubernetes.io/unschedulable"

type taint struct{ Key, Value, Effect string }

type toleration struct{ Key, Operator, Value, Effect string }

func (p *Pod) tolerates(t taint) bool {
	return t.Effect == "PreferNoSchedule" || slices.ContainsFunc(p.Spec.Tolerations, func(o toleration) bool {
		key := o.Key == "" || o.Key == t.Key
		value := o.Operator == "Exists" || o.Value == t.Value
		effect := o.Effect == "" || o.Effect == t.Effect
		return key && value && effect
	})
}

// requirement is one condition on a label.
type requirement struct {
	Key, Operator string
	Values        []string
}

func (r requirement) isMetBy(labels map[string]string) bool {
	value, has := labels[r.Key]
	switch r.Operator {
	case "In":
		return has && slices.Contains(r.Values, value)
	case "NotIn":
		return !has || !slices.Contains(r.Values, value)
	case "Gt":
		return len(r.Values) == 1 && isNumericallyLess(r.Values[0], value)
	case "Lt":
		return len(r.Values) == 1 && isNumericallyLess(value, r.Values[0])
	}
	return has == (r.Operator == "Exists")
}

func isNumericallyLess(a, b string) bool {
	x, errA := strconv.Atoi(a)
	y, errB := strconv.Atoi(b)
	return errA == nil && errB == nil && x < y
}

func areAllMet(all []requirement, labels map[string]string) bool {
	return !slices.ContainsFunc(all, func(r requirement) bool { return !r.isMetBy(labels) })
}

func hasLabels(labels, wanted map[string]string) bool {
	for key, value := range wanted {
		if got, has := labels[key]; !has || got != value {
			return false
		}
	}
	return true
}

type nodeSelector struct {
	NodeSelectorTerms []struct{ MatchExpressions, MatchFields []requirement }
}

func (s nodeSelector) selects(n *Node) bool {
	for _, t := range s.NodeSelectorTerms {
		if areAllMet(t.MatchExpressions, n.Metadata.Labels) && areAllMet(t.MatchFields, map[string]string{"metadata.name": n.Metadata.Name}) {
			return true
		}
	}
	return len(s.NodeSelectorTerms) == 0
}

// Volume holds the parts of a PersistentVolume that we need.
type Volume struct {
	Spec struct {
		AccessModes     []string
		ClaimRef        struct{ Namespace, Name string }
		NodeAffinity    struct{ Required nodeSelector }
		HostPath, Local *struct{ Path string }
		NFS             *struct{}
	}
	Status struct{ Phase string }
}

func (v *Volume) isBoundTo(namespace, claim string) bool {
	return v.Status.Phase == "Bound" && v.Spec.ClaimRef.Namespace == namespace && v.Spec.ClaimRef.Name == claim
}

func (p *Pod) usesVolume(v *Volume) bool {
	for _, own := range p.Spec.Volumes {
		if v.isBoundTo(p.Metadata.Namespace, own.PersistentVolumeClaim.ClaimName) {
			return true
		}
	}
	return false
}

// attachesOnce reports whether only one Node at a time can use the volume. Nothing enforces that for a mere mount.
func (v *Volume) attachesOnce() bool {
	return slices.Equal(v.Spec.AccessModes, []string{"ReadWriteOnce"}) && v.Spec.NFS == nil && v.Spec.HostPath == nil
}

// isBoundByVolume reports whether a volume keeps the replacement pod off all other Nodes. A volume that attaches to one Node
// does so while another pod uses it there.
func (c *Cluster) isBoundByVolume(p *Pod, o *homelabv1.Outage) bool {
	if c.staysInPlace(p, o) {
		return true
	}

	for i := range c.Volumes {
		v := &c.Volumes[i]
		if !p.usesVolume(v) {
			continue
		}
		affinity := v.Spec.NodeAffinity.Required
		local := len(affinity.NodeSelectorTerms) > 0 && !c.anyOtherNode(o.GetNodes(), affinity.selects)
		shared := v.attachesOnce() && slices.ContainsFunc(c.Pods, func(other *Pod) bool { return other != p && other.isLive() && other.usesVolume(v) })
		if local || shared {
			return true
		}
	}
	return false
}

// canMove reports whether a Node that stays up can run the replacement pod.
func (c *Cluster) canMove(p *Pod, o *homelabv1.Outage) bool {
	return !c.isBoundByVolume(p, o) && c.hasOtherNode(p, o.GetNodes())
}

// movesAway reports whether a pod gets a replacement on another Node during a drain.
func (c *Cluster) movesAway(p *Pod, o *homelabv1.Outage) bool {
	if o.GetKeepsContainers() {
		return c.startsReplacementFirst(p, o)
	}
	return c.canMove(p, o) && !c.waitsForWorker(p, o)
}

func (c *Cluster) hasOtherNode(p *Pod, away []string) bool {
	return c.anyOtherNode(away, func(n *Node) bool { return n.isSchedulable() && c.admits(n, p) })
}

func (c *Cluster) admits(n *Node, p *Pod) bool {
	repelled := slices.ContainsFunc(n.Spec.Taints, func(t taint) bool { return !p.tolerates(t) })
	return !repelled && c.isSelectedBy(n, p)
}

// isSelectedBy reports whether the selectors of a pod and of its volumes allow a Node.
func (c *Cluster) isSelectedBy(n *Node, p *Pod) bool {
	for i := range c.Volumes {
		if v := &c.Volumes[i]; p.usesVolume(v) && !v.Spec.NodeAffinity.Required.selects(n) {
			return false
		}
	}
	return hasLabels(n.Metadata.Labels, p.Spec.NodeSelector) && p.Spec.Affinity.NodeAffinity.Required.selects(n)
}

func (c *Cluster) anyOtherNode(away []string, matches func(*Node) bool) bool {
	for i := range c.Nodes {
		if n := &c.Nodes[i]; !slices.Contains(away, n.Metadata.Name) && matches(n) {
			return true
		}
	}
	return false
}

// stuckPods returns the pods that could use their volumes elsewhere, if Kubernetes knew that their Node is really off.
func (c *Cluster) stuckPods() (all []*homelabv1.StuckPods) {
	for _, n := range c.Nodes {
		if n.isReady() {
			continue
		}

		down := []string{n.Metadata.Name}
		stuck := filterPods(podsOnNodes(c.Pods, down), func(p *Pod) bool {
			attached := slices.ContainsFunc(c.Volumes, func(v Volume) bool { return p.usesVolume(&v) && (v.attachesOnce() || p.InStatefulSet()) })
			return attached && !p.isFinished() && !p.belongsToNode() && c.hasOtherNode(p, down)
		})
		if len(stuck) > 0 {
			all = append(all, &homelabv1.StuckPods{Node: n.Metadata.Name, Pods: podPaths(stuck)})
		}
	}
	return all
}
