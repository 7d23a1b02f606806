package status

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func volumeMessage(v cluster.Volume, node string) *homelabv1.LocalVolume {
	return &homelabv1.LocalVolume{Node: node, Claim: v.Claim, Path: v.Path, Name: v.Name}
}

func missingVolumes(st *assess.State) (all []*controllerv1.MissingVolume) {
	for _, v := range st.MissingVolumes() {
		all = append(all, &controllerv1.MissingVolume{Volume: volumeMessage(v.Volume, v.Node), Guest: v.Guest, NodeGone: v.NodeGone, FilesIn: v.FilesIn})
	}
	return all
}

// missingMounts returns the mounts of the Spec that a booted guest's /etc/fstab lacks.
func missingMounts(g *assess.Guest) (all []*homelabv1.Mount) {
	if g.Situation != assess.Booted || !g.Probe.GetMountsKnown() {
		return nil
	}
	for _, d := range g.Want.DataDisks {
		if d.Mount != "" && g.Disks().Mounts()[d.Slot] != d.Mount {
			all = append(all, &homelabv1.Mount{Slot: d.Slot, Path: d.Mount})
		}
	}
	return all
}
