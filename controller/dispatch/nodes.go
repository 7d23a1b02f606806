package dispatch

import (
	"cmp"
	"context"
	"fmt"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// Nodes gives a guest's new Node what others had set on its old one.
type Nodes struct {
	run     *run
	guests  *guestRecords
	servers *servers
}

func (n *Nodes) k3sNode(guest string) *spec.K3sNode {
	if g := n.run.sp.Guests[guest]; g != nil {
		return g.K3s
	}
	return nil
}

// storeNodeSettings stores the settings of the Node that a leave is about to delete.
func (n *Nodes) storeNodeSettings(ctx context.Context, req *agentv1.RunRequest, w fleet.State) error {
	guest := req.GetStep().GetGuest()
	rec, known := n.guests.lookup(guest)
	if !known {
		return nil
	}
	node := n.run.assess(w).Cluster.Node(req.GetMember().GetNode())
	return n.guests.write(ctx, records.SaveNodeSettings(guest, rec.NextNodeSettings(node, n.k3sNode(guest))))
}

// taintsUntilRestored returns the taints with which a guest's Node registers.
func (n *Nodes) taintsUntilRestored(guest string) []string {
	if old := n.guests.get(guest).OldNode; old != nil {
		return k3s.ReturningTaints(old.Taints)
	}
	return nil
}

// RestoreSettings completes a successful join: it gives the Node the settings of the old Node, and then makes it schedulable. It
// returns an unknown error while the cluster does not answer, and ignores other steps.
func (n *Nodes) RestoreSettings(ctx context.Context, s *homelabv1.Step) error {
	if s.GetAction() != homelabv1.Action_ACTION_JOIN {
		return nil
	}
	guest := s.GetGuest()
	rec := n.guests.get(guest)
	if rec.OldNode == nil && !rec.NodeLacksSettings(n.run.cluster.Node(rec.NodeName)) {
		return nil
	}

	w, err := n.run.observe(ctx)
	if err != nil {
		return err
	}
	st := n.run.assess(w)
	node := st.NodeOf(guest)
	if !fact.IsYes(st.Cluster.API) || node == nil {
		return errdefs.Unknownf("the k3s API does not list the node")
	}

	if rec.NodeLacksSettings(node) {
		req := restoreRequest(node, rec.NextNodeSettings(node, n.k3sNode(guest)))
		if err := n.servers.runForJoin(ctx, s, req); err != nil {
			return fmt.Errorf("node %s stays unschedulable until its earlier labels and taints are restored: %w", node.GetName(), err)
		}
	}
	return n.guests.write(ctx, records.SaveNodeSettings(guest, nil))
}

// restoreRequest returns the step that sets old on a Node. old is nil if the record is lost.
func restoreRequest(node *homelabv1.Node, old *records.NodeSettings) *agentv1.RunRequest {
	old = cmp.Or(old, &records.NodeSettings{})
	step := &homelabv1.Step{Action: homelabv1.Action_ACTION_LABEL}
	for _, label := range old.Labels {
		step.Changes = append(step.Changes, &homelabv1.Change{Setting: string(setting.K3sLabels), To: label})
	}
	for _, taint := range old.Taints {
		step.Changes = append(step.Changes, &homelabv1.Change{Setting: string(setting.K3sTaints), To: taint})
	}
	for _, taint := range node.GetTaints() {
		if k3s.IsReturningTaint(taint) {
			step.Changes = append(step.Changes, &homelabv1.Change{Setting: string(setting.K3sTaints), From: taint})
		}
	}
	return &agentv1.RunRequest{Step: step, NodeAnnotations: old.Annotations, OthersCordon: old.Cordoned}
}
