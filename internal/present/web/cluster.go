package web

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// clusterView is the k3s cluster: what the Spec, Kubernetes and etcd say, side by side.
type clusterView struct {
	// Spec and Specs are set if the fleet has several.
	Spec     string
	Specs    []string
	Version  string
	Quorum   *quorum
	Nodes    []nodeRow
	Problems []problemRow
	Volumes  []volumeRow
	Gaps     []problem.BackupGap
	Reading  string // the age of Volumes; empty if they are current
	Snapshot string
	Etcd     string // the size of its database; empty if it is not known
}

type nodeRow struct {
	Guest, Href, Node, Version, Role string
	Ready, Etcd                      state
}

func (s *site) buildClusterView(r *http.Request, fleet *report) (any, error) {
	chosen := fleet.ofSpec(r.URL.Query().Get("spec"))
	v := newClusterView(chosen, s.Admin, s.Now())
	v.Volumes = volumeRows(chosen.GetCluster().GetVolumes(), s.Now())
	v.Gaps = problem.BackupGapsAmong(chosen.StatusResponse, chosen.GetCluster().GetVolumes())
	v.Reading = words.VolumeReading(chosen.GetCluster(), s.Now())
	v.Spec = chosen.specName()
	if v.Spec != "" {
		for _, one := range fleet.specs() {
			v.Specs = append(v.Specs, one.GetSpec())
		}
	}
	return v, nil
}

func newClusterView(r *report, admin bool, now time.Time) *clusterView {
	c := r.GetCluster()
	if c == nil {
		return &clusterView{}
	}

	v := &clusterView{Version: c.GetVersion(), Quorum: newQuorum(r), Snapshot: "There is no etcd snapshot yet."}
	if at := timeOf(c.GetLastSnapshot()); !at.IsZero() {
		v.Snapshot = fmt.Sprintf("The last etcd snapshot is %s old, on %s.", formatAgo(at, now), cmp.Or(human.Abbreviate(c.GetLastSnapshotOn(), 3), "a removed host"))
	}
	if k3s.UsesSQLite(c) {
		v.Snapshot = k3s.SQLiteLimits
	}
	if space := c.GetEtcdSpace(); space.GetQuotaBytes() > 0 {
		v.Etcd = formatUsage(space.GetBytes(), space.GetQuotaBytes())
	}

	nodes := map[string]*homelabv1.Node{}
	nodeStatuses := map[string]*controllerv1.MemberStatus{}
	for _, n := range c.GetNodes() {
		nodes[n.GetName()] = n
	}
	for _, m := range c.GetMembers() {
		nodeStatuses[cmp.Or(m.GetGuest(), m.GetNode(), m.GetMember().GetName())] = m
	}

	add := func(guest, node, role string) {
		n := nodes[node]
		m := nodeStatuses[cmp.Or(guest, node)]
		delete(nodes, node)
		delete(nodeStatuses, cmp.Or(guest, node))
		row := newNodeRow(r, guest, node, n, m.GetMember())
		row.Role = role
		v.Nodes = append(v.Nodes, row)
	}

	for _, g := range r.GetGuests() {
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
		if name := cmp.Or(m.GetNode(), m.GetMember().GetName()); nodeStatuses[name] == m {
			add("", name, "")
		}
	}

	v.Problems = r.problemRows(r.problems.AboutCluster(r.GetGuests()), admin, now)
	return v
}

// newNodeRow returns the row of a guest, or of a Node or an etcd member without one. n and m can be nil.
func newNodeRow(r *report, guest, node string, n *homelabv1.Node, m *homelabv1.EtcdMember) nodeRow {
	row := nodeRow{Guest: guest, Node: node, Version: n.GetVersion()}
	problems := r.ofGuest[guest]
	if guest != "" {
		row.Href = guestPage(guest)
	} else {
		problems = r.problemsOfSubject(problem.Cluster, problem.Labelled(problem.Label(r.StatusResponse), node))
	}

	// A cell says what Kubernetes or etcd says. If that is not well, it has the colour of the node's problem.
	// Both notice a failure late, so a yes is green only while nothing is down.
	works := guest == "" || r.health(r.guest(guest)) == "healthy"
	works = works && r.problems.OfCluster().Worst() < problem.Critical
	cell := func(f *homelabv1.Fact, yes, no string) state {
		switch {
		case fact.IsYes(f):
			return r.stateOf(nil, yes, works)
		case fact.IsNo(f) && !r.stale:
			return state{no, r.stateOf(problems, no, false).Class}
		}
		return state{"unknown", idle}
	}

	switch {
	case n == nil && fact.IsYes(r.GetCluster().GetApi()):
		row.Ready = cell(fact.No(""), "", "not registered")
	case n.GetCordoned():
		row.Ready = cell(fact.No(""), "", "cordoned")
	default:
		row.Ready = cell(n.GetReady(), "ready", "not ready")
	}

	switch {
	case m.GetId() == k3s.SQLiteMember:
		row.Etcd = state{"none (SQLite)", idle}
	case m.GetLearner():
		row.Etcd = state{"learner", busy}
	case m != nil:
		row.Etcd = cell(m.GetHealthy(), "member", "unhealthy")
	}
	return row
}
