package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/internal/fact"
)

// forgetCluster gives up a cluster in which no server answers, so that a new one can be created.
func forgetCluster(p *planner, _ assess.Operation) {
	if p.Spec.K3s == nil || !oldClusterInTheWay(p) {
		p.noteFleet(block.Info("there is no old cluster to give up"))
		return
	}
	v := mayGiveUp(p, "hlctl apply --new-cluster")
	if p.Cluster.Answers() {
		v = block.Info("the cluster answers and is kept: " + p.Cluster.Arithmetic())
	}
	if v.Blocks() {
		p.noteFleet(v)
		return
	}
	p.noteFleet(block.Warning("the old cluster is given up: the new one starts without its Deployments, Secrets and volume claims"))
	if _, t := survivors(p); t.Holds() {
		p.noteFleet(block.Warning(fmt.Sprintf("%d of its %d servers still run, so it may only need a fix: %s", t.Up, t.Voters, cmp.Or(p.Quorum.Apart, "hlctl k3s status"))))
	}
	giveUpCluster(p)
}

// oldClusterInTheWay reports whether a cluster, or the data of one, keeps a new cluster from starting.
func oldClusterInTheWay(p *planner) bool {
	first := p.Want.Cluster.GetFirstGuest()
	firstIsServer := slices.ContainsFunc(p.guests, func(g *assess.Guest) bool { return g.Name == first && g.Want.IsServer() })
	return p.ClusterExists || p.Want.Cluster != nil && !firstIsServer ||
		slices.ContainsFunc(p.guests, func(g *assess.Guest) bool { return g.Name != first && fact.IsYes(g.Look.GetK3S().GetServerData()) })
}
