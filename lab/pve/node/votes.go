package node

import (
	"slices"

	"github.com/homeiac/homelab/internal/xslices"
)

// ExpectVotes implements pvecm expected. The quorum lasts until the members change.
func (h *Node) ExpectVotes(votes int) error {
	return changeMembers(h.Pmxcfs(), func(s *ClusterState) {
		online := xslices.Filter(s.Nodes, func(n clusterNode) bool { return n.Online })
		s.Quorate = len(online) > votes/2
	})
}

// DeleteNode implements pvecm delnode, which leaves the node's folder and its VMs in /etc/pve.
func (h *Node) DeleteNode(name string) error {
	if err := h.CheckQuorum(); err != nil {
		return err
	}
	return changeMembers(h.Pmxcfs(), func(s *ClusterState) {
		s.Nodes = slices.DeleteFunc(s.Nodes, func(n clusterNode) bool { return n.Name == name })
	})
}
