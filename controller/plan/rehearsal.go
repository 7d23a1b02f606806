package plan

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// RehearseRestore returns the obstacles that a restore of the snapshot would meet if Kubernetes were down now. It assumes that
// the user confirms all that a flag can confirm.
func RehearseRestore(st *assess.State, seen assess.Observed, snap *homelabv1.Snapshot) []*homelabv1.Note {
	want := st.Desired
	want.OutageAssumed = true
	want.Unmanaged = st.Unmanaged
	want.Operation = &assess.Operation{Kind: assess.OpRestore, Snapshot: snap}
	for _, v := range st.UnmanagedVoters() {
		want.Operation.Despite = append(want.Operation.Despite, v.Name)
	}

	decided := decide.All(assess.Of(want, withKubernetesDown(seen), st.Now))
	return slices.DeleteFunc(decided.Notes, func(n *homelabv1.Note) bool { return !isObstacle(n.GetKind()) })
}

// withKubernetesDown returns the observations as they would be if k3s had stopped on all servers.
func withKubernetesDown(seen assess.Observed) assess.Observed {
	hosts := maps.Clone(seen.Hosts)
	for name, host := range seen.Hosts {
		for guest, probe := range host.Probes {
			if probe.GetK3S().GetNodes() == nil {
				continue
			}

			down := proto.CloneOf(probe)
			down.K3S.ServerActive = fact.No("inactive")
			down.K3S.Nodes = &homelabv1.NodesView{Known: fact.Unknown("k3s is stopped")}
			down.K3S.Etcd = &homelabv1.EtcdView{Known: fact.Unknown("k3s is stopped"), SelfName: cluster.SelfName(probe.GetK3S())}
			down.K3S.VipAnswers = nil

			host.Probes = maps.Clone(host.Probes)
			host.Probes[guest] = down
			hosts[name] = host
		}
	}
	return assess.Observed{Hosts: hosts}
}
