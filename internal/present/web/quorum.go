package web

import (
	"fmt"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
)

// quorum shows the state of the cluster, and how many of its servers work.
type quorum struct {
	// Spec is set if the fleet has several.
	Spec  string
	State state
	// Voters has one entry for each etcd voter: true if it is healthy.
	Voters          []bool
	Healthy, Needed int
	// Spare says how many servers can fail. It is empty if a problem of the cluster says more.
	Spare string
}

// newQuorum returns nil without a current answer of etcd.
func newQuorum(r *report) *quorum {
	c := r.GetCluster()
	problems := r.problems.OfCluster()
	if r.stale || c.GetVoters() == 0 || countsAsVoter(r, isOff) { // a VM can go off after etcd was asked
		return nil
	}

	q := &quorum{Spec: r.specName(), State: r.stateOf(problems, "control plane healthy", true), Healthy: int(c.GetHealthyVoters()), Needed: int(c.GetQuorum()), Voters: make([]bool, c.GetVoters())}
	for i := range q.Voters {
		q.Voters[i] = i < q.Healthy
	}

	switch {
	case len(problems) > 0:
	case countsAsVoter(r, r.isUnseen):
		q.State = state{"partly unknown", idle}
	case c.GetMayFail() > 0:
		q.Spare = fmt.Sprintf("%s can fail without losing etcd quorum.", countWithNoun(int(c.GetMayFail()), "server"))
	default:
		q.State.Word = "one server"
		q.Spare = "Not highly available. If the server fails, the cluster cannot be changed, but pods on other nodes keep running."
	}
	return q
}

// countsAsVoter reports whether the last answer of etcd has a healthy member on a guest for which is returns true.
func countsAsVoter(r *report, is func(*controllerv1.GuestStatus) bool) bool {
	return slices.ContainsFunc(r.GetCluster().GetMembers(), func(m *controllerv1.MemberStatus) bool {
		g := r.guest(m.GetGuest())
		return g != nil && fact.IsYes(m.GetMember().GetHealthy()) && is(g)
	})
}

func isOff(g *controllerv1.GuestStatus) bool {
	return g.GetPower() != homelabv1.Power_POWER_RUNNING && g.GetPower() != homelabv1.Power_POWER_UNSPECIFIED
}

func (r *report) isUnseen(g *controllerv1.GuestStatus) bool {
	return !problem.IsReachable(r.hosts[g.GetHost()])
}
