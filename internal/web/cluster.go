package web

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// clusterView is the k3s cluster: what the Spec, Kubernetes and etcd say, side by side.
type clusterView struct {
	Version  string
	Quorum   *quorum
	Members  []memberRow
	Findings []trouble
	Snapshot string
}

type memberRow struct {
	Guest, Href, Node, Version, Role string
	Ready, Etcd                      state
}

func (s *site) cluster(r *http.Request) (any, error) {
	resp, err := s.watch.status(r.Context())
	if err != nil {
		return nil, err
	}
	return newClusterView(resp, s.Now()), nil
}

func newClusterView(resp *controllerv1.StatusResponse, now time.Time) *clusterView {
	c := resp.GetCluster()
	if c == nil {
		return &clusterView{}
	}
	v := &clusterView{Version: c.GetVersion(), Quorum: newQuorum(c), Snapshot: "There is no etcd snapshot yet."}
	if at := timeOf(c.GetLastSnapshot()); !at.IsZero() {
		v.Snapshot = fmt.Sprintf("The last etcd snapshot is %s old, on %s.", ago(at, now), abbreviate(c.GetLastSnapshotOn(), 3))
	}
	nodes, members := map[string]*homelabv1.Node{}, map[string]*controllerv1.MemberStatus{}
	for _, n := range c.GetNodes() {
		nodes[n.GetName()] = n
	}
	for _, m := range c.GetMembers() {
		members[cmp.Or(m.GetGuest(), m.GetNode(), m.GetMember().GetName())] = m
	}
	add := func(guest, node, role string) {
		n, m := nodes[node], members[cmp.Or(guest, node)]
		delete(nodes, node)
		delete(members, cmp.Or(guest, node))
		row := memberRow{Guest: guest, Node: node, Role: role, Version: n.GetVersion(), Ready: state{"no Node", warn}}
		if guest != "" {
			row.Href = guestPage(guest)
		}
		if n != nil {
			row.Ready = factState(n.GetReady(), "ready", "not ready")
		}
		if n.GetCordoned() {
			row.Ready = state{"cordoned", warn}
		}
		if m != nil {
			row.Etcd = factState(m.GetMember().GetHealthy(), "voter", "not healthy")
			if m.GetMember().GetLearner() {
				row.Etcd = state{"learner", busy}
			}
		}
		v.Members = append(v.Members, row)
	}
	for _, g := range resp.GetGuests() {
		if g.GetNodeName() != "" {
			add(g.GetName(), g.GetNodeName(), enumWord(g.GetRole(), "ROLE_"))
		}
	}
	for _, n := range c.GetNodes() { // Nodes that belong to no guest
		if nodes[n.GetName()] != nil {
			add("", n.GetName(), "")
		}
	}
	for _, m := range c.GetMembers() {
		if name := cmp.Or(m.GetNode(), m.GetMember().GetName()); members[name] == m {
			add("", name, "")
		}
	}
	for _, f := range c.GetFindings() {
		t := trouble{State: state{"note", warn}, About: f.GetGuest(), Text: f.GetText()}
		if f.GetBad() {
			t.State = state{"problem", bad}
		}
		if f.GetGuest() != "" {
			t.Href = guestPage(f.GetGuest())
		}
		v.Findings = append(v.Findings, t)
	}
	return v
}
