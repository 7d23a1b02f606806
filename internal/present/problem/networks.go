package problem

import (
	"slices"

	"github.com/homeiac/homelab/internal/remediation"
)

// judgeNetworks adds the networks that no longer match the hosts, and lists the symptoms of that below them.
func (j *judge) judgeNetworks() {
	for _, n := range j.status.GetChangedNetworks() {
		about := Subject{Type: Fleet, Name: n.GetName()}
		if !n.GetOutsideSubnet() {
			j.addFromNote(GatewayDiffers, about, n.GetNote(), "The gateway of network %s differs from the hosts' gateway", n.GetName())
			continue
		}

		p := j.addFromNote(SubnetChanged, about, n.GetNote(), "Network %s is outside the hosts' subnet", n.GetName())
		if len(n.GetUnreachableGuests()) == 0 {
			p.Severity = Warning
		}
		for _, g := range j.status.GetGuests() {
			if !slices.Contains(n.GetUnreachableGuests(), g.GetName()) {
				continue
			}
			j.blameNetwork(j.find(g.GetName(), GuestUnknown, GuestStarting, GuestHangs, PartlyUnreachable, K3sDown), p)
			if g.GetVoter() {
				j.blameNetwork(j.find(j.label, ClusterUnreachable, ClusterUnknown, ClusterDown), p)
			}
		}
	}
}

// blameNetwork lists a symptom, which may be nil, below the problem of a network. No restart or restore would end that symptom.
func (j *judge) blameNetwork(symptom, network *Problem) {
	if symptom == nil {
		return
	}
	j.blame(symptom, network)
	symptom.Fix = network.Fix
	symptom.Else = remediation.Fix{}
}
