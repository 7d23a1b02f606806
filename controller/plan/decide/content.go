package decide

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
)

// allowSnippets adds that content to a host's storage for snippets, if it lacks it. A PVE cluster has one storage.cfg, so
// one step serves all its hosts.
func allowSnippets(p *planner, h *inventory.Host) []*Decision {
	storage, _ := h.Want.Storage(assess.KindSnippets)
	if s := h.Storages[storage]; s == nil || slices.Contains(s.GetContent(), assess.KindSnippets) {
		return nil
	}
	key := "allow " + inventory.PVEKey(h) + " " + storage
	if p.shared[key] == nil {
		reason := "the content snippets in storage " + storage + ", for cloud-init"
		if cluster := h.Obs.GetPveClusterName(); cluster != "" {
			reason += ", on all hosts of the Proxmox cluster " + cluster
		}
		p.shared[key] = p.add(Decision{Kind: AllowSnippets, Cause: Missing, Reason: reason + "; its other content stays", Details: Details{Host: h}})
	}
	return []*Decision{p.shared[key]}
}
