package cluster

import (
	"context"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/setting"
)

// label updates a Node's labels and taints through a server. It keeps those that others have set.
func (s *Steps) label(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	sh, err := s.Guests.Open(ctx, req.GetThrough())
	if err != nil {
		return nil, err
	}
	defer sh.Close()

	node := req.GetMember().GetNode()
	if req.GetOthersCordon() {
		if err := runOnNode(ctx, sh, e, "cordon", node, k3s.ManualCordonScript(node)); err != nil {
			return nil, err
		}
	}

	changes := map[setting.Key][]k3s.SettingChange{}
	for _, annotation := range req.GetNodeAnnotations() {
		changes["annotations"] = append(changes["annotations"], k3s.SettingChange{To: annotation})
	}
	for _, c := range req.GetStep().GetChanges() {
		key := setting.Parse(c).Key
		changes[key] = append(changes[key], k3s.SettingChange{From: c.GetFrom(), To: c.GetTo()})
	}

	// Taints come last, because their change may let pods onto the Node.
	for _, kind := range []struct {
		key  setting.Key
		verb string
	}{{"annotations", "annotate"}, {setting.K3sLabels, "label"}, {setting.K3sTaints, "taint"}} {
		if len(changes[kind.key]) == 0 {
			continue
		}
		if err := runOnNode(ctx, sh, e, kind.verb, node, k3s.LabelScript(kind.verb, node, changes[kind.key])); err != nil {
			return nil, err
		}
	}
	return step.Done(true, "set the labels and taints of node %s", node), nil
}
