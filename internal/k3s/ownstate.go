package k3s

import (
	"slices"
	"strings"
)

// ownState has the folders and files in which k3s, its kubelet and homelab keep the identity and the state of a node.
var ownState = []string{
	"/var/lib/rancher/k3s", OldServerDir, "/etc/rancher", "/var/lib/kubelet", "/var/lib/hl", "/usr/local/bin/k3s",
	unitDir + "k3s.service", unitDir + "k3s.service.env", unitDir + "k3s-agent.service", unitDir + "k3s-agent.service.env",
}

// OverlapsOwnState reports whether a clean path is part of a node's own state, or contains some of it. The volumes are not such state.
func OverlapsOwnState(path string) bool {
	overlaps := func(own string) bool { return strings.HasPrefix(path+"/", own+"/") || strings.HasPrefix(own, path+"/") }
	return !strings.HasPrefix(path+"/", StorageDir+"/") && slices.ContainsFunc(ownState, overlaps)
}
