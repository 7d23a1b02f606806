package workload

import (
	"cmp"
	"path"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

const hostnameLabel = "kubernetes.io/hostname"

// HostPaths returns the folders and files with data that pods use, and without a Node all hostPaths in the templates of the Owners.
func (c *Cluster) HostPaths() (all []*homelabv1.HostPathData) {
	for _, p := range filterPods(c.Pods, func(p *Pod) bool { return p.Spec.NodeName != "" }) {
		for _, folder := range c.dataFoldersOf(p) {
			all = append(all, &homelabv1.HostPathData{Name: p.ownerPath(), Path: folder, Node: p.Spec.NodeName})
		}
	}

	for id, owner := range c.Owners {
		for _, v := range owner.Spec.Template.Spec.Volumes {
			if v.HostPath.Path != "" {
				all = append(all, &homelabv1.HostPathData{Name: id.Path(), Path: path.Clean("/" + v.HostPath.Path)})
			}
		}
	}
	return all
}

// ownerPath returns NAMESPACE/NAME of the pod's workload, or else of its Job or of the pod itself.
func (p *Pod) ownerPath() string {
	if id, ok := p.workload(); ok {
		return id.Path()
	}
	if owner := p.controller(); owner.Kind == "Job" && objectName.MatchString(owner.Name) {
		return p.Metadata.Namespace + "/" + owner.Name
	}
	return p.Path()
}

// HostPathWithData returns the first hostPath with data that a replacement on another Node would lack, or "". A storage system
// takes care of its own data, and its budget decides about an eviction.
func (p *Pod) HostPathWithData() string {
	_, isReplaced := p.workload()
	isCriticalApplication := p.isOfApplication() && p.Spec.Priority >= k3s.CriticalPriority
	if !isReplaced || p.belongsToNode() || (p.isOfStorageSystem() && !isCriticalApplication) {
		return ""
	}
	return cmp.Or(p.dataPaths()...)
}

// dataFoldersOf returns the hostPaths with a pod's data. The other pods of a storage system mount folders below that with its data,
// which need no entry of their own.
func (c *Cluster) dataFoldersOf(p *Pod) []string {
	own := p.dataPaths()
	if len(own) == 0 || !p.isOfStorageSystem() {
		return own
	}

	var onNode []string
	for _, other := range filterPods(podsOnNodes(c.Pods, []string{p.Spec.NodeName}), (*Pod).isOfStorageSystem) {
		onNode = append(onNode, other.dataPaths()...)
	}
	return xslices.Without(own, func(folder string) bool {
		return slices.ContainsFunc(onNode, func(above string) bool { return strings.HasPrefix(folder, above+"/") })
	})
}

// isOfStorageSystem is false for critical DaemonSets and system pods, such as those of a network plugin or a log collector.
func (p *Pod) isOfStorageSystem() bool {
	if _, keepsRunning := p.workload(); !keepsRunning || !p.mayServeVolumes() {
		return false
	}

	onlyStoragePriority := p.hasStoragePriority() && p.Spec.Priority < k3s.CriticalPriority
	ofSystem := p.belongsToNode() || p.Metadata.Namespace == "kube-system"
	return onlyStoragePriority || !ofSystem
}

// staysInPlace reports whether a pod must outlast a restart of its Node, because a replacement pod could start without its files.
// Taints and cordons do not bind a replacement, because they may end while it is pending.
func (c *Cluster) staysInPlace(p *Pod, o *homelabv1.Outage) bool {
	if !o.GetRestarts() || p.HostPathWithData() == "" {
		return false
	}
	return c.anyOtherNode([]string{p.Spec.NodeName}, func(n *Node) bool { return c.isSelectedBy(n, p) })
}

// hostPathsAtRisk returns the data of those pods whose replacements another Node could run, during the outage or after it.
func (c *Cluster) hostPathsAtRisk(pods []*Pod) (all []*homelabv1.HostPathData) {
	for _, p := range pods {
		id, _ := p.workload()
		folder := p.HostPathWithData()
		node := c.node(p.Spec.NodeName)
		namesNode := c.Owners[id].Spec.Template.Spec.NodeName != ""
		if folder != "" && node != nil && !namesNode && c.hasOtherNode(p, []string{p.Spec.NodeName}) {
			all = append(all, &homelabv1.HostPathData{Name: id.Path(), Path: folder, Hostname: node.Metadata.Labels[hostnameLabel]})
		}
	}
	return all
}
