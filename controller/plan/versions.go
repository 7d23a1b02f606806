package plan

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/internal/k3s"
)

// mayUpgrade is why the cluster cannot go from one version of k3s to that of the Spec.
func (m *model) mayUpgrade(from string) block.Reason {
	want, err := k3s.ParseVersion(m.spec.K3s.Version)
	have, err2 := k3s.ParseVersion(from)
	if err != nil || err2 != nil {
		return block.Refused(fmt.Sprintf("%q is not a release of k3s", from))
	}
	at := m.at("k3s.version")
	back := m.want.Operation != nil && m.want.Operation.Back
	switch {
	case want.Compare(have) < 0 && !want.SameMinor(have):
		return block.Refused(fmt.Sprintf("k3s cannot go back to an earlier minor version: its data are those of %s\ncorrect k3s.version (%s); to go back with the data of then: hlctl k3s restore", from, at))
	case want.Compare(have) < 0 && !want.SameData(have):
		return block.Refused(fmt.Sprintf("%s has etcd 3.5, which cannot read the data of etcd 3.6 in %s\ncorrect k3s.version (%s); to go back with the data of then: hlctl k3s restore", want, from, at))
	case want.Compare(have) < 0 && !back:
		return block.Refused(fmt.Sprintf("the cluster runs a newer k3s, and an apply does not go back\ncorrect k3s.version (%s), or go back: hlctl k3s upgrade %s --back", at, want))
	}
	var early block.Reason
	begun := false // a server has etcd 3.6 already, so that going on is the only way
	for _, n := range m.cluster.Servers() {
		v, err := k3s.ParseVersion(n.GetVersion())
		begun = begun || v.HasEtcd36()
		switch {
		case err != nil:
		case want.Major != v.Major || want.Minor > v.Minor+1:
			return block.Refused(fmt.Sprintf("server %s runs %s, and k3s cannot skip a minor version: first write a release of v%d.%d into k3s.version (%s)", n.GetName(), v, v.Major, v.Minor+1, at))
		case m.byNode[n.GetName()] == nil && v.Compare(want) < 0:
			return block.Refused(fmt.Sprintf("server %s runs %s and is not a guest of the Spec: upgrade it first, since no member may be newer than a server", n.GetName(), v))
		case want.HasEtcd36() && !v.ReadyForEtcd36() && !early.Blocks():
			early = block.Refused(fmt.Sprintf("%s has etcd 3.6, which needs etcd 3.5.26 first, or removed members can come back and cost the quorum; server %s runs %s\nfirst write a release from %s to %s into k3s.version (%s), and apply that",
				want, n.GetName(), v, k3s.EtcdBridge, k3s.LastEtcd35, at))
		}
	}
	if begun {
		return block.Reason{}
	}
	return early
}
