package workload

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

const hostnameLabel = "kubernetes.io/hostname"

var (
	systemFolder = regexp.MustCompile(`^/(|bin|boot|dev|etc|lib|lib64|opt/cni|proc|run|sbin|sys|tmp|usr|var/(log|run|tmp)|var/lib/(cni|containerd|docker|kubelet|rancher))(/|$)`)
	socketOrLog  = regexp.MustCompile(`(\.sock|\.socket|[./]logs?)$`)
)

// HostPaths returns the folders with data that pods use, and without a Node all hostPaths in the templates of the Owners.
func (c *Cluster) HostPaths() (all []*homelabv1.HostPathData) {
	for _, p := range filterPods(c.Pods, func(p *Pod) bool { return p.Spec.NodeName != "" }) {
		id, _ := p.workload()
		for _, folder := range c.dataFoldersOf(p) {
			all = append(all, &homelabv1.HostPathData{Name: id.Path(), Path: folder, Node: p.Spec.NodeName})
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

// HostPathWithData returns the first folder of its Node in which an application can write data, or "".
func (p *Pod) HostPathWithData() string { return cmp.Or(p.applicationFolders()...) }

// dataFoldersOf returns the folders with the data of an application or of a storage system. The other pods of a storage system
// mount folders below that with its data, which need no entry of their own.
func (c *Cluster) dataFoldersOf(p *Pod) []string {
	own := p.storageFolders()
	if len(own) == 0 {
		return p.applicationFolders()
	}

	var onNode []string
	for _, other := range podsOnNodes(c.Pods, []string{p.Spec.NodeName}) {
		onNode = append(onNode, other.storageFolders()...)
	}
	return xslices.Without(own, func(folder string) bool {
		return slices.ContainsFunc(onNode, func(above string) bool { return strings.HasPrefix(folder, above+"/") })
	})
}

func (p *Pod) applicationFolders() []string {
	id, _ := p.workload()
	if (id.Kind != Deployment && id.Kind != StatefulSet) || p.isCritical() || p.mayServeVolumes() {
		return nil
	}
	return p.dataFolders(p.writesTo)
}

// storageFolders includes a folder with mount propagation, because Longhorn mounts the folder with its replicas that way.
func (p *Pod) storageFolders() []string {
	if !p.isOfStorageSystem() {
		return nil
	}
	return p.dataFolders(func(v podVolume) bool { return p.hasMount(v, func(m volumeMount) bool { return !m.ReadOnly }) })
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

// dataFolders returns the folders of the hostPaths that can have data, and that match.
func (p *Pod) dataFolders(matches func(podVolume) bool) (all []string) {
	for _, v := range p.Spec.Volumes {
		folder := path.Clean("/" + v.HostPath.Path)
		isFolder := slices.Contains([]string{"", "Directory", "DirectoryOrCreate"}, v.HostPath.Type) && !socketOrLog.MatchString(folder)
		if isFolder && isDataFolder(folder) && matches(v) {
			all = append(all, folder)
		}
	}
	return all
}

func isDataFolder(folder string) bool {
	return !systemFolder.MatchString(folder) || k3s.InStorageDir(folder)
}

// writesTo is false for a volume in which a storage driver mounts other volumes.
func (p *Pod) writesTo(v podVolume) bool {
	return p.hasMount(v, func(m volumeMount) bool { return !m.ReadOnly && m.MountPropagation != "Bidirectional" })
}

func (p *Pod) hasMount(v podVolume, matches func(volumeMount) bool) bool {
	return slices.ContainsFunc(p.Spec.Containers, func(c container) bool {
		return slices.ContainsFunc(c.VolumeMounts, func(m volumeMount) bool { return m.Name == v.Name && matches(m) })
	})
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
