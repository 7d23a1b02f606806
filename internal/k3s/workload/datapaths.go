package workload

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/k3s"
)

// systemPaths are the hostPaths whose files a new system has again, or does not need. The list is short on purpose: a path that is
// missing here costs a confirmation, and a wrong one costs the files.
var systemPaths = regexp.MustCompile(`^/(` + strings.Join([]string{
	// Only these paths themselves.
	`(|etc|usr|etc/(hosts|localtime|machine-id|os-release|resolv\.conf|timezone))$`,
	// These folders with all that is in them.
	`(bin|boot|dev|lib|lib64|opt/cni|proc|run|sbin|sys|tmp|var/(log|run|tmp))(/|$)`,
	`(etc/(cni|pki|rancher|ssl)|usr/(bin|lib|lib64|libexec|sbin|share))(/|$)`,
	`var/lib/(cni|containerd|docker|kubelet|rancher)(/|$)`,
	// The read positions and buffers of log and metrics collectors.
	`var/lib/(alloy|datadog-agent|fluent-bit|fluentd|netdata-k8s-child|otelcol|promtail|vector|(file|metric)beat-([a-z0-9-]+-)?data)(/|$)`,
}, "|") + `)`)

func isSystemPath(name string) bool {
	return systemPaths.MatchString(name) && !strings.HasPrefix(name+"/", k3s.StorageDir+"/")
}

// dataPaths returns the pod's hostPaths that have data. That is every writable one, except for system paths, and except in the
// critical pods of the system.
func (p *Pod) dataPaths() (all []string) {
	if p.Spec.Priority >= k3s.CriticalPriority && !p.isOfApplication() && !p.isOfStorageSystem() {
		return nil
	}

	for _, v := range p.Spec.Volumes {
		for _, m := range p.mountsOf(v) {
			name := path.Clean("/" + v.HostPath.Path)
			if isSystemPath(name) {
				name = path.Join(name, m.SubPath)
			}
			if v.HostPath.Path != "" && !m.ReadOnly && !isSystemPath(name) && !slices.Contains(all, name) {
				all = append(all, name)
			}
		}
	}
	return all
}

// isOfApplication reports whether the pod belongs to a Deployment or a StatefulSet.
func (p *Pod) isOfApplication() bool {
	id, _ := p.workload()
	return id.Kind == Deployment || id.Kind == StatefulSet
}

func (p *Pod) mountsOf(v podVolume) (mounts []volumeMount) {
	for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		for _, m := range c.VolumeMounts {
			if m.Name == v.Name {
				mounts = append(mounts, m)
			}
		}
	}
	return mounts
}
