package decide

import (
	"cmp"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// backUpGuests has Proxmox back up the selected guests. The hosts work in parallel, each on one guest at a time, as in Proxmox's jobs.
func backUpGuests(p *planner, req *assess.ArchiveRequest) {
	guests := xslices.Filter(p.guests, func(g *assess.Guest) bool { return p.Spec.BacksUp(g.Name) && req.Selects(g.Name) })
	if reason := p.CheckRoomForBackups(guests); reason.Blocks() {
		p.noteFleet(reason)
		return
	}

	storage := p.Spec.BackupStorage()
	before := map[*inventory.Host][]*Decision{}
	for _, g := range guests {
		h, reason := findHostToBackUp(p, g)
		if reason = cmp.Or(p.CheckMayClaim(g, homelabv1.Action_ACTION_BACK_UP), reason); reason.Blocks() {
			p.block(g, BackUp, reason)
			continue
		}

		d := p.add(Decision{Guest: g, Kind: BackUp, Cause: Requested, Reason: "to " + storage, Host: h, Storage: storage, Needs: before[h]})
		d.ProtectsArchive = p.IsPrunedByOthers(storage)
		before[h] = []*Decision{d}
	}
}

// findHostToBackUp returns the host that has a guest's VM. Proxmox may have moved the VM away from the host in the Spec.
func findHostToBackUp(p *planner, g *assess.Guest) (*inventory.Host, blocker.Reason) {
	ours := p.Fleet.Ours[g.Name]
	if len(ours) != 1 || p.Fleet.Hosts[ours[0].Host] == nil {
		return nil, cmp.Or(g.Blocked, explainNoVM())
	}

	h := p.Fleet.Hosts[ours[0].Host]
	return h, h.Blocked
}
