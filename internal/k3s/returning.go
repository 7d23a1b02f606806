package k3s

import (
	"slices"
	"strings"
	"unicode"

	"github.com/homeiac/homelab/internal/xslices"
)

// A Node that is deleted and comes back gets the settings that others had given it. A kubelet cannot register all of those, so
// it registers with a taint that keeps pods away until the API has set them.

// ReturningKey is the key of that taint.
const ReturningKey = "homelab/returning"

// ReturningConfigPath has the taint while the Node registers. In config.yaml, it would apply to every later registration too.
const ReturningConfigPath = ConfigPath + ".d/zz-homelab-returning.yaml"

// ReturningTaints returns the taints that stand in for a Node's own. A pod may tolerate all taints of one effect.
func ReturningTaints(own []string) []string {
	taints := []string{ReturningKey + ":NoSchedule"}
	if slices.ContainsFunc(own, func(t string) bool { return strings.HasSuffix(t, ":NoExecute") }) {
		taints = append(taints, ReturningKey+":NoExecute")
	}
	return taints
}

// IsReturningTaint reports whether a taint is one of ReturningTaints.
func IsReturningTaint(taint string) bool { return strings.HasPrefix(taint, ReturningKey+":") }

// ReturningConfig returns the content of ReturningConfigPath.
func ReturningConfig(taints []string) string {
	return "node-taint+:\n- " + strings.Join(taints, "\n- ") + "\n"
}

// The patterns below are the beginnings of keys. One that starts with a dot also matches the domain without subdomains.
var (
	// ownedByKubernetes are set by Kubernetes and k3s, for the new Node.
	ownedByKubernetes = []string{
		"kubernetes.io/hostname", "kubernetes.io/os", "kubernetes.io/arch", ".beta.kubernetes.io/", ".alpha.kubernetes.io/", "node.kubernetes.io/instance-type",
		"kubectl.kubernetes.io/", labelControlPlane, labelEtcd, labelMaster, ".k3s.io/", etcdAnnotation, "p2p.k3s.cattle.io/",
	}
	// discoveredLabels are set by programs that examine the machine, which may differ now.
	discoveredLabels = []string{
		".feature.node.kubernetes.io/", "nvidia.com/", ".amd.com/", ".intel.com/", ".kubevirt.io/", "cpumanager", "topology.", "plan.upgrade.cattle.io/", "kube-vip.io/has-ip",
	}
	// failureTaints are the taints of a Node that is down, short of resources, or being repaired.
	failureTaints = []string{".node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", ".medik8s.io/", "drbd.linbit.com/", "weave.works/kured", ReturningKey, RollingKey}
)

func matchesAny(setting string, patterns []string) bool {
	key, _, _ := strings.Cut(setting, "=")
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		if strings.HasPrefix(pattern, ".") {
			return strings.Contains("."+key, pattern)
		}
		return strings.HasPrefix(key, pattern)
	})
}

// LabelReturns reports whether a new Node gets a label of the old one. byHand are the keys that somebody set with kubectl.
func LabelReturns(label string, byHand []string) bool {
	if matchesAny(label, ownedByKubernetes) {
		return false
	}
	return slices.Contains(byHand, withoutValue(label)) || !matchesAny(label, discoveredLabels)
}

// TaintReturns reports whether a new Node gets a taint of the old one.
func TaintReturns(taint string) bool {
	return !IsStartupTaint(taint) && !matchesAny(taint, failureTaints)
}

// returningAnnotations returns the annotations that a new Node gets from the old one. Most annotations are a program's state,
// such as the MAC of flannel's tunnel, and an old value would do harm. Longhorn reads its own when it first sees a Node.
func returningAnnotations(all map[string]string, byHand []string) (returning []string) {
	for key, value := range all {
		isInput := slices.Contains(byHand, key) || strings.HasPrefix(key, "node.longhorn.io/default-")
		if isInput && !matchesAny(key, ownedByKubernetes) {
			returning = append(returning, key+"="+strings.Map(withoutControls, value))
		}
	}
	slices.Sort(returning)
	return returning
}

// withoutControls drops the characters that no agent accepts in a request, such as the CR of a Windows file.
func withoutControls(r rune) rune {
	if unicode.IsControl(r) && r != '\n' && r != '\t' {
		return -1
	}
	return r
}

// Except returns the labels or taints that none of others would replace.
func Except(all, others []string) []string {
	return xslices.Without(all, func(one string) bool {
		return slices.ContainsFunc(others, func(other string) bool { return withoutValue(other) == withoutValue(one) })
	})
}

// ManualCordonScript cordons a Node as a person would, so that homelab does not lift that cordon.
func ManualCordonScript(node string) string {
	return scriptEnv + "timeout -k 1 10 k3s kubectl cordon " + quote(node) + "\n"
}
