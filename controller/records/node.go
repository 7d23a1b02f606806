package records

import (
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// NodeSettings are what people and other programs had set on a Node that homelab deletes. The guest's next Node gets them.
type NodeSettings struct {
	// UID is that of the old Node.
	UID         string   `json:"uid"`
	Labels      []string `json:"labels,omitempty"`
	Taints      []string `json:"taints,omitempty"`
	Annotations []string `json:"annotations,omitempty"`
	Cordoned    bool     `json:"cordoned,omitempty"`
}

// OwnLabels returns the labels that the Spec has given the guest's Node so far.
func (r Guest) OwnLabels() []string {
	return append(strings.Fields(r.GuestSettings["k3s.labels"]), r.NodeLabels...)
}

// NextNodeSettings returns the settings for the Node that replaces node, or nil. node is nil if it is gone already. k3sNode is
// nil for a guest that the Spec has in no cluster.
func (r Guest) NextNodeSettings(node *homelabv1.Node, k3sNode *spec.K3sNode) *NodeSettings {
	var next NodeSettings
	switch unfinished := node == nil || r.NodeLacksSettings(node); {
	case !unfinished:
		next = r.settingsOf(node)
	case r.OldNode != nil:
		next = *r.OldNode
	}

	if k3sNode != nil {
		next.Labels = k3s.Except(next.Labels, k3sNode.LabelsOn(r.Host))
		next.Taints = k3s.Except(next.Taints, k3sNode.Taints)
	}
	if len(next.Labels)+len(next.Taints)+len(next.Annotations) == 0 && !next.Cordoned {
		return nil
	}
	return &next
}

func (r Guest) settingsOf(node *homelabv1.Node) NodeSettings {
	ownCordon := node.GetOwnCordon() || (r.Cordoned && !r.CordonManaged)
	s := NodeSettings{UID: node.GetUid(), Annotations: node.GetAnnotations(), Cordoned: node.GetCordoned() && !ownCordon}
	for _, label := range k3s.Except(node.GetLabels(), r.OwnLabels()) {
		if k3s.LabelReturns(label, node.GetLabelsByHand()) {
			s.Labels = append(s.Labels, label)
		}
	}
	for _, taint := range k3s.Except(node.GetTaints(), r.NodeTaints) {
		if k3s.TaintReturns(taint) {
			s.Taints = append(s.Taints, taint)
		}
	}
	return s
}

// NodeLacksSettings reports whether the guest's Node has registered, and still waits for the settings of the one before it.
func (r Guest) NodeLacksSettings(node *homelabv1.Node) bool {
	isReplacement := node != nil && r.OldNode != nil && r.OldNode.UID != node.GetUid()
	return isReplacement || slices.ContainsFunc(node.GetTaints(), k3s.IsReturningTaint)
}

// SaveNodeSettings returns the write that stores the settings for a guest's next Node. nil clears them.
func SaveNodeSettings(guest string, s *NodeSettings) Write {
	return Update(guest, func(rec *Guest) { rec.OldNode = s })
}
